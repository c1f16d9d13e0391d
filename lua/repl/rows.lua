-- Let a command's result act as the rows that it prints, and a row as an argument of the next command.

local formats = require "veena.formats"

local rows = {}

-- The word that `-o name` prints for each record that a command has returned.
local names = setmetatable({}, { __mode = "k" })

---@param record table
---@param name any
function rows.set_name(record, name)
  names[record] = name
end

---Returns the word that a record stands for, or nil for any other value.
---@param value any
---@return string?
function rows.name_of(value)
  if type(value) == "table" and names[value] ~= nil then
    return tostring(names[value])
  end
  return nil
end

---A response wraps its list in an object. Its fields and its JSON stay, and `ipairs` and `#` see the list.
---@param response table
---@param list table[]
local function expose(response, list)
  setmetatable(response, {
    __index = function(_, key)
      if math.type(key) == "integer" then
        return list[key]
      end
      return nil
    end,
    __len = function() return #list end,
  })
end

---Returns the list that the response prints as rows. One with several lists needs the command's `rows`.
---@param verb table
---@param response table
---@return table[]?
local function find_list(verb, response)
  if verb.rows then
    return response[verb.rows]
  end
  local found
  for _, value in pairs(response) do
    if type(value) == "table" and type(value[1]) == "table" then
      if found then
        return nil
      end
      found = value
    end
  end
  return found
end

---@param verb table
---@param result any
---@param is_read boolean the command has changed nothing
function rows.mark(verb, result, is_read)
  if type(result) ~= "table" then
    return
  elseif verb.names == "one" or verb.names and result.id then
    rows.set_name(result, formats.name_of(result, result))
    return
  end
  local list = result
  if not result[1] then
    list = is_read and not getmetatable(result) and find_list(verb, result) or {}
  end
  for _, record in ipairs(list) do
    if type(record) == "table" then
      rows.set_name(record, formats.name_of(record, result))
    end
  end
  if list[1] and list ~= result then
    expose(result, list)
  end
end

return rows
