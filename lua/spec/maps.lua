-- Helpers for tables that are maps.

local maps = {}

---Results and messages must not depend on the order of `pairs`.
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

---@param base table
---@param changes table
---@return table merged a new one
function maps.merge(base, changes)
  local merged = {}
  for _, source in ipairs{ base, changes } do
    for name, value in pairs(source) do
      merged[name] = value
    end
  end
  return merged
end

return maps
