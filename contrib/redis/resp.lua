-- The Redis wire format. An error is { err = text }, a status { ok = text } when written, and null is false.
-- A list with the field `map` or `push` has that type in RESP3, which is only written.

local resp = {}

local DEPTH_MAX = 4

---@param value string|integer|false|table
---@param is_resp3 boolean?
---@return string
function resp.encode(value, is_resp3)
  if type(value) == "string" then
    return "$" .. #value .. "\r\n" .. value .. "\r\n"
  elseif type(value) ~= "table" then
    return value and (":%d\r\n"):format(value) or is_resp3 and "_\r\n" or "*-1\r\n"
  elseif value.err or value.ok then
    return (value.err and "-" or "+") .. (value.err or value.ok):gsub("%c", " ") .. "\r\n"
  end
  local parts = { is_resp3 and value.map and "%" .. #value // 2 or (is_resp3 and value.push and ">" or "*") .. #value,
    "\r\n" }
  for i, item in ipairs(value) do
    parts[i + 2] = resp.encode(item, is_resp3)
  end
  return table.concat(parts)
end

---@param words (string|integer)[]
---@return string
function resp.command(words)
  local texts = {}
  for i, word in ipairs(words) do
    texts[i] = tostring(word)
  end
  return resp.encode(texts)
end

local function check(condition)
  return condition or error("Protocol error", 0)
end

-- Raises "Protocol error" on malformed input.
---@param bytes string
---@param at integer
---@param depth integer?
---@return any value nil if more bytes are needed
---@return integer after
function resp.decode(bytes, at, depth)
  local line_end = bytes:find("\r\n", at, true)
  if not line_end then
    return nil, at
  end
  local kind, line, after = bytes:sub(at, at), bytes:sub(at + 1, line_end - 1), line_end + 2
  if kind == "+" or kind == "-" then
    return kind == "+" and line or { err = line }, after
  end
  local n = check(kind:find("[:$*]") and line:find("^%-?%d+$") and math.tointeger(tonumber(line)))
  if kind == ":" or n < 0 then
    return kind == ":" and n, after
  elseif kind == "$" then
    if n > #bytes - after - 1 then
      return nil, at
    end
    check(bytes:sub(after + n, after + n + 1) == "\r\n")
    return bytes:sub(after, after + n - 1), after + n + 2
  end
  check((depth or 0) < DEPTH_MAX)
  local items = {}
  for i = 1, n do
    items[i], after = resp.decode(bytes, after, (depth or 0) + 1)
    if items[i] == nil then
      return nil, at
    end
  end
  return items, after
end

-- Like `decode`, for a command: a list of strings, or words on a line as a person types them. It may be empty.
---@param bytes string
---@param at integer
---@return string[]? words nil if more bytes are needed
---@return integer after
function resp.decode_command(bytes, at)
  if bytes:sub(at, at) == "*" then
    local words, after = resp.decode(bytes, at)
    for _, word in ipairs(words or {}) do
      check(type(word) == "string")
    end
    return words == false and {} or words, after
  end
  local line_end, words = bytes:find("\n", at, true), {}
  for word in bytes:sub(at, line_end or 0):gmatch("%S+") do
    words[#words + 1] = word
  end
  return line_end and words, line_end and line_end + 1 or at
end

-- Few of INFO's fields are used, so they are parsed on demand.
local Info = { __index = function(info, name)
  local _, colon = info.text:find("\n" .. name .. ":", 1, true)
  return colon and info.text:match("[^\r]*", colon + 1)
end }

---@param text string the reply to INFO
---@return table fields
function resp.info(text)
  return setmetatable({ text = text }, Info)
end

return resp
