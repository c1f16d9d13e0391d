-- Visit maps in a fixed order, so that results and messages do not depend on that of `pairs`.

local maps = {}

---@generic K
---@param map table<K, any>
---@return K[]
function maps.sorted_keys(map)
  local keys = {}
  for key in pairs(map) do
    table.insert(keys, key)
  end
  table.sort(keys)
  return keys
end

return maps
