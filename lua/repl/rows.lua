-- Let a command's result act as the rows that it prints, and a row as an argument of the next command.

local fields = require "veena.repl.fields"
local formats = require "veena.shell.formats"

local rows = {}

-- For each record that a command has returned, the response that it came in.
local responses = setmetatable({}, { __mode = "k" })
local is_result = setmetatable({}, { __mode = "k" })

---@param record table
---@param response? table
function rows.mark_record(record, response)
  responses[record] = response or record
end

---@param list table
function rows.mark_list(list)
  is_result[list] = true
end

---Returns the word that `-o name` prints for a record as it is now, or nil for any other value.
---@param value any
---@return string?
function rows.name_of(value)
  if type(value) ~= "table" or not responses[value] then
    return nil
  end
  local _ <close> = fields.suspend_checks()
  local name = formats.name_of(value, responses[value])
  if name then
    return tostring(name)
  end
  return nil
end

---An empty list as an argument is no argument at all, and so selects everything.
---@param value any
---@return boolean
function rows.is_empty_result(value)
  return type(value) == "table" and is_result[value] == true and value[1] == nil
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

---@param result table
---@param is_read boolean
---@return any
local function is_record(result, is_read)
  return rawget(result, "id") or rawget(result, "partition") or rawget(result, "name") and not is_read
end

---@param verb table
---@param result any
---@param is_read boolean the command has changed nothing
function rows.mark(verb, result, is_read)
  if type(result) ~= "table" then
    return
  elseif verb.names == "one" or is_record(result, is_read) then
    rows.mark_record(result)
    return
  end
  if verb.names == "many" then
    rows.mark_list(result)
  end
  local list = result
  if not result[1] then
    list = is_read and find_list(verb, result) or {}
  end
  for _, record in ipairs(list) do
    if type(record) == "table" then
      rows.mark_record(record, result)
    end
  end
  if list[1] and list ~= result then
    fields.expose_rows(result, list)
  end
end

return rows
