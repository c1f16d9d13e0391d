-- RESP2, the Redis wire format. An error is { err = text }, a status { ok = text } when written, and null is false.

local resp = {}

local DEPTH_MAX = 4

---@param value string|integer|false|table
---@return string
function resp.encode(value)
  if type(value) == "string" then
    return "$" .. #value .. "\r\n" .. value .. "\r\n"
  elseif type(value) ~= "table" then
    return value and (":%d\r\n"):format(value) or "*-1\r\n"
  elseif value.err or value.ok then
    return (value.err and "-" or "+") .. (value.err or value.ok):gsub("%c", " ") .. "\r\n"
  end
  local parts = { "*" .. #value .. "\r\n" }
  for i, item in ipairs(value) do
    parts[i + 1] = resp.encode(item)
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

return resp
