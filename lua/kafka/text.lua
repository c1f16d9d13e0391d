-- What the modules for Kafka's files share: encodings, lines, errors, names and counts.

local text = {}

local ID_DIGITS_MAX = 10
local IS_NO_VALUE = { [""] = true, null = true, ["-"] = true, ["n/a"] = true }

---@class veena.FileError
---@field problem string
---@field line? integer

---@alias veena.Warn fun(format: string, ...: any)

---Raises a veena.FileError. The caller of a reader adds the name of the file.
---@param line integer?
---@param format string
---@param ... any
function text.fail(line, format, ...)
  error{ line = line, problem = format:format(...) }
end

---@param content string with any kind of line ending
---@return string[]
function text.lines(content)
  if content:find("\r", 1, true) then
    content = content:gsub("\r\n?", "\n")
  end
  local lines = {}
  local start = 1
  while start <= #content + 1 do
    local stop = content:find("\n", start, true) or #content + 1
    lines[#lines + 1] = content:sub(start, stop - 1)
    start = stop + 1
  end
  return lines
end

---@param value any decoded JSON
---@return boolean
function text.is_list(value)
  return type(value) == "table" and (value[1] ~= nil or next(value) == nil)
end

---@param value any a cell of a table, or decoded JSON
---@return boolean
function text.has_value(value)
  local kind = type(value)
  return (kind == "string" or kind == "number" or kind == "boolean") and not IS_NO_VALUE[tostring(value):lower()]
end

---@param value any decoded JSON
---@return string id empty if the value cannot be a broker's id
function text.broker_id(value)
  if type(value) == "number" then
    return tostring(math.tointeger(value) or "")
  end
  return type(value) == "string" and value or ""
end

---@param id string
---@return boolean
function text.is_broker_id(id)
  return id:find("^%d+$") ~= nil and #id <= ID_DIGITS_MAX
end

---@param number integer
---@param noun string
---@return string
function text.count(number, noun)
  return ("%d %s%s"):format(number, noun, number == 1 and "" or "s")
end

---@param p veena.KafkaPartition
---@return string
function text.name_of(p)
  return p.topic .. "/" .. p.partition
end

---Returns the name that Kafka's log directories have for a partition.
---@param p veena.KafkaPartition
---@return string
function text.log_name_of(p)
  return p.topic .. "-" .. p.partition
end

---@param names string[]
---@return table<string, boolean>
function text.set_of(names)
  local set = {}
  for _, name in ipairs(names) do
    set[name] = true
  end
  return set
end

return text
