-- What only the agents and shard directories of 0.2.0 and 0.3.0 need. Their primaries write no marks.

local loop = require "veena.member.loop"
local net = require "net"

local TIMEOUT_S = 2

local legacy = {}

-- Such a checkpoint has the size of the AOF in place of a mark.
---@param saved table state.json
---@param files redis.Files?
---@return boolean?
function legacy.is_short(saved, files)
  return saved.aof and files and files.base == saved.aof.base and files.size < saved.aof.size or nil
end

local function refuse_crashed_primary(at, request)
  if at.led > 0 and not (at.exact or at.single) then
    error(("it has crashed; upgrade the agent %s, which cannot read its position"):format(request.id), 0)
  end
end

-- An agent of 0.2.0 prefers a crashed primary without comparing any files. One that wrote no marks is exempt: 0.2.0
-- records no clean stop, so refusing it would block an upgrade.
---@param at redis.Position
---@param request table
function legacy.check_lend(at, request)
  if at.mark and not request.can_shift then
    refuse_crashed_primary(at, request)
  end
end

-- Such an agent takes `exact` for running, and `offset` for a lower bound that was checked against the files. If the
-- running replicas do not suffice, it asks for the ends of the AOFs. Without them it would let a crashed primary
-- replace a running replica that has more.
---@param at redis.Position
---@param scanned redis.Found?
---@param request table
function legacy.export_position(at, scanned, request)
  if request.tail and not (at.short or at.damaged) then
    refuse_crashed_primary(at, request)
  end
  at.offset = at.exact and at.offset or scanned and at.mark and not at.short and at.mark.offset or 0
  at.exact, at.durable = at.exact and not at.resumed, at.durable or at.resumed
end

-- Such an agent lets its server acknowledge commands that it cannot apply, so the primary's agent changes that.
---@param addr string of the follower's server
function legacy.enforce_errors(addr)
  loop.spawn(pcall, function()
    local client <close> = net.client(addr, TIMEOUT_S)
    client:call{ "CONFIG", "SET", "propagation-error-behavior", "panic-on-replicas" }
  end)
end

return legacy
