-- The longest pause that a step may cause, as docs/operations/machine-failure.md promises for its kind of event.

local json = require "dkjson"
local operator = require "journeys.operator"

-- In periods of failover_after_s.
local PROMISED = { planned = 0.3, dead_machine = 1.5, slow_disk = 2 }
local BUSY_MACHINE = 0.3

local pauses = {}

function pauses.setting(name)
	local output = operator.run("veena settings get %s", name)
	return assert(json.decode(output), output)
end

function pauses.limit_s(event)
	return (assert(PROMISED[event], event) + BUSY_MACHINE) * pauses.setting("failover_after_s")
end

-- Returns the limit of each client. A step that stops a client's servers on purpose adds that time in `outage_s`.
function pauses.limits(step, client_names)
	local limit_s, limits = pauses.limit_s(step.event or "planned"), {}
	for _, client in ipairs(client_names) do limits[client] = limit_s + ((step.outage_s or {})[client] or 0) end
	return limits
end

return pauses
