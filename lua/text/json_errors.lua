-- Describe a syntax error in a JSON file by its line and column.

local json = require "veena.json"

local json_errors = {}

---@class veena.JsonError
---@field line integer
---@field column integer in characters
---@field problem string

---@param text string
---@param first? integer the position at which the JSON begins, if it is only a part of the text
---@param last? integer
---@return veena.JsonError?
function json_errors.locate(text, first, last)
  first = first or 1
  local offset, problem = json.find_error(text:sub(first, last))
  if not offset then
    return nil
  end
  local before = text:sub(1, first - 1 + offset):gsub("\r\n?", "\n")
  local _, breaks = before:gsub("\n", "")
  local start = before:match("^.*\n()") or 1
  local characters = utf8.len(before, start) or #before - start + 1
  return { line = breaks + 1, column = characters + 1, problem = problem }
end

---@param text string
---@param first? integer as for `locate`
---@param last? integer
---@return string? description nil for valid JSON
function json_errors.describe(text, first, last)
  local found = json_errors.locate(text, first, last)
  return found and ("not JSON at line %d, column %d: %s"):format(found.line, found.column, found.problem)
end

return json_errors
