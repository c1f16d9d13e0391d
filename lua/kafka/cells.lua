-- Split one line of a table into cells.

local text = require "veena.kafka.text"

local cells = {}

local QUOTES = { ['"'] = true, ["'"] = true }

---@param s string
---@return string
function cells.trim(s)
  local first = s:find("%S")
  return first and s:match("^.*%S", first) or ""
end

-- Returns the value and the position after it, or nothing if the quote is not closed. A doubled quote is a literal one.
local function read_quoted(line, first)
  local quote = line:sub(first, first)
  local last = line:find(quote, first + 1, true)
  while last and line:sub(last + 1, last + 1) == quote do
    last = line:find(quote, last + 2, true)
  end
  if last then
    return line:sub(first + 1, last - 1):gsub(quote .. quote, quote), last + 1
  end
end

-- A `#` starts a comment, except in a name such as "Rack #1".
local function cut_comment(value)
  local at = (value .. " "):find("#%D")
  if at then
    return value:sub(1, at - 1), true
  end
  return value, false
end

local function take_tags(value, tags)
  return (value:gsub("%S+", function(word)
    local name, tag_value = word:match("^([^=]+)=(.*)$")
    if name then
      tags[name] = tag_value:match('^"(.*)"$') or tag_value
      return ""
    end
  end))
end

---Words of the form TAG=VALUE are not part of any cell, unless they are quoted. Empty cells at the end are dropped.
---@param line string
---@param separators string each character separates cells; with a space among them, a run counts as one
---@param number integer of the line
---@return string[] cells
---@return table<string, string> tags
function cells.split(line, separators, number)
  local list, tags, at = {}, {}, 1
  local keeps_empty = not separators:find(" ")
  while at <= #line do
    at = line:match("^ *()", at)
    local quoted
    if QUOTES[line:sub(at, at)] then
      quoted, at = read_quoted(line, at)
      if not quoted then
        text.fail(number, "a quote is not closed")
      end
    end
    local stop = line:find("[" .. separators .. "]", at) or #line + 1
    local bare, is_last = cut_comment(line:sub(at, stop - 1))
    local value = cells.trim((quoted or "") .. take_tags(bare, tags))
    if quoted or value ~= "" or keeps_empty then
      table.insert(list, value)
    end
    at = is_last and #line + 1 or stop + 1
  end
  while list[#list] == "" do
    table.remove(list)
  end
  return list, tags
end

---Cuts a line of an aligned table where the words of its header start.
---@param line string
---@param header string
---@return string[]? cells nil if the line is not aligned with the header
function cells.split_aligned(line, header)
  local list = {}
  for first, after in header:gmatch("()%S+%s*()") do
    local start, stop = first --[[@as integer]], after --[[@as integer]]
    local value = line:sub(start, stop > #header and -1 or stop - 1)
    if line:sub(start - 1, start - 1):find("%S") or value:find("^%s+%S") then
      return nil
    end
    table.insert(list, cells.trim(value))
  end
  return list
end

return cells
