-- Parses a watch stream into atomic changes. It validates every field that the view relies on.

local json = require "veena.json"

local LINE_MAX = 16 << 20 -- bytes

local stream = {}

local function is_integer(value)
  return math.type(value) == "integer"
end

local function is_assignment(a)
  local replicas = a.replicas or {}
  if type(replicas) ~= "table" or a.replicas == false or a.replicas and not is_integer(a.leader_epoch) then
    return false
  end
  for _, replica in ipairs(replicas) do
    if type(replica) ~= "table" or type(replica.id) ~= "string" then
      return false
    end
  end
  -- The key becomes a file name.
  return type(a.topic) == "string" and type(a.topic_id) == "string" and not (a.topic .. a.topic_id):find("[/%c]") and
    is_integer(a.partition) and is_integer(a.version) and type(a.owner_id) == "string"
end

local function is_change(event)
  return type(event.key) == "string" and type(event.domain) == "string" and (event.op == "delete" or
    type(event.record) == "table" and (event.domain ~= "assignments" or is_assignment(event.record)))
end

-- Returns a function that takes the next bytes. That function returns true to continue. Otherwise the stream is over,
-- and the second result is the server's error code, "malformed", or nil if `on_line` returned false.
---@param on_line fun(index: integer, changes: table[]?): boolean gets the puts and deletes with an index's last line
---@return fun(bytes: string): boolean, string?
function stream.parser(on_line)
  local changes, rest = {}, ""
  return function(bytes)
    local from = 1
    while true do
      local line_end = bytes:find("\n", from, true)
      if not line_end then
        rest = rest .. bytes:sub(from)
        return #rest <= LINE_MAX, #rest > LINE_MAX and "malformed" or nil
      end
      local event = json.decode(rest .. bytes:sub(from, line_end - 1))
      from, rest = line_end + 1, ""
      if type(event) ~= "table" or not is_integer(event.index) then
        return false, "malformed"
      elseif event.op == "error" then
        return false, type(event.code) == "string" and event.code or "malformed"
      elseif event.op == "put" or event.op == "delete" then
        if not is_change(event) then
          return false, "malformed"
        end
        changes[#changes + 1] = event
      end
      if not on_line(event.index, not event.more and changes or nil) then
        return false
      elseif not event.more then
        changes = {}
      end
    end
  end
end

return stream
