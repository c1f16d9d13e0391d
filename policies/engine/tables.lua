--!veena 2
-- Helpers for plain maps and lists.

local tables = {}

---Returns a new map with the fields of both. Those of `second` win. Either may be nil.
---@type fun(first: table?, second: table?): table
function tables.merge(first, second)
  local result = {}
  for _, map in ipairs{ first or {}, second } do
    for key, value in pairs(map) do
      result[key] = value
    end
  end
  return result
end

---@type fun(map: table): string[]
function tables.sorted_keys(map)
  local names = {}
  for name in pairs(map) do
    table.insert(names, tostring(name))
  end
  table.sort(names)
  return names
end

---@type fun(list: any[], value: any): boolean
function tables.contains(list, value)
  for i = 1, #list do
    if list[i] == value then
      return true
    end
  end
  return false
end

---Returns the position of the first record whose `field` is set, or with `value` the first that has that value there.
---@type fun(records: table[], field: string, value: any): integer?
function tables.find(records, field, value)
  for i = 1, #records do
    local found = records[i][field]
    if found and (value == nil or found == value) then
      return i
    end
  end
  return nil
end

return tables
