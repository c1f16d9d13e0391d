-- The end of each step: the cluster comes to rest, and health must then stay `healthy`.

local clients = require "journeys.clients"
local harness = require "cluster.harness"
local operator = require "journeys.operator"
local ledger = clients.ledger

local REPORT_DELAY_S = 2 -- Servers exchange their alarms, so the others' verdicts can lag that of the first.
local SLOW_S = 1.2 -- Health reports a write that takes a second, and the clients wait 0.2 s between writes.
local ATTEMPTS = 6

-- The output changes with each Raft election, handover and move.
local SHOW_ROLES = [[veena -e 'print(status().term)
for _, a in ipairs(assignments()) do
	print(a.topic, a.partition, a.owner_id, a.leader_epoch)
	for _, replica in ipairs(a.replicas or {}) do print(replica.id) end
end']]

-- Returns health's false alarm, if any, and what kept the cluster from resting meanwhile, if anything.
local function watch(seconds)
	clients.await_progress()
	operator.await("the moves end", "veena moves -q >list && ! grep . list")
	local roles = operator.run(SHOW_ROLES)
	operator.run("veena health --wait --timeout 90s")
	local began = operator.now()
	harness.proc.sleep_ms(1000 * (REPORT_DELAY_S + seconds))
	clients.await_progress()

	local pauses = ledger:longest_pauses(operator.now(), began)
	local alarm = ledger:find_wrong_health(began + REPORT_DELAY_S, true)
	if operator.run(SHOW_ROLES) ~= roles then return alarm, "a leader or replica changed" end
	for client, pause in pairs(pauses) do
		if pause > SLOW_S then return alarm, ("the client %s paused for %.1f s"):format(client, pause) end
	end
	return alarm
end

-- The rebalance continues a step for a while, and an overloaded machine causes real delays. Health is right to report
-- both, so the watch then starts again. An alarm without such a cause is a problem at once.
return function(seconds)
	for attempt = 1, ATTEMPTS do
		local alarm, disturbance = watch(seconds)
		if not alarm then return end
		if not disturbance or attempt == ATTEMPTS then
			table.insert(ledger.problems, alarm)
			return
		end
		print(("#   not yet at rest: %s"):format(disturbance))
	end
end
