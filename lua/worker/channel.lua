-- Messages between the processes of `veena worker`: one JSON object per line, on a socket pair or a pipe.

local json = require "veena.json"

local channel = {}

-- Calls `on_message` for each message, and with nil once the other process has gone. Returns the function that sends.
---@param pipe any
---@param on_message fun(message: table?)
---@return fun(message: table)
function channel.open(pipe, on_message)
  local rest = ""
  assert(pipe:read_start(function(_, bytes)
    if not bytes then
      pipe:close()
      return on_message(nil)
    end
    local from = 1
    rest = rest .. bytes
    for line, after in rest:gmatch("([^\n]*)\n()") do
      from = after
      on_message(json.decode(line))
    end
    rest = rest:sub(from)
  end))
  return function(message)
    if not pipe:is_closing() then
      pipe:write(json.encode(message) .. "\n")
    end
  end
end

return channel
