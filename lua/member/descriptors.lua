-- File descriptors. Clients must not use up those that failover needs, and children must not inherit any: a child
-- that holds the agent's lock or its connections keeps them open after the agent is gone.

local process = require "veena.process"
local uv = require "luv"

local descriptors = {}

-- libcurl and io.open do not set close-on-exec, so set it on everything just before a child starts.
local function guard(module, name)
  local start = module[name]
  module[name] = function(...)
    process.close_on_exec()
    return start(...)
  end
end

local limit = 0

-- Call once, before the first child starts.
function descriptors.setup()
  limit = process.raise_file_limit()
  guard(uv, "spawn")
  guard(io, "popen")
  guard(os, "execute")
end

-- How many connections a driver may accept from clients. The other half is for partitions, peers and veena.
---@return integer
function descriptors.client_limit()
  return limit // 2
end

return descriptors
