-- A broker joins while the balancing guide's rule holds the balance. It gets its share once the window opens.

local harness = require "cluster.harness"
local operator = require "journeys.operator"
local setup = require "journeys.setup"
local await, run = operator.await, operator.run

local GUIDE = "docs/policies/balancing.md"
local NEW = "b8"
local LEADS_MAX = 2 -- Of six partitions on seven brokers, three would be a skew.

-- The step may run at any hour, so the rule gets a night that never comes.
local function push_rule()
	local source = assert(harness.read(GUIDE):match('```lua\n([^`]-name = "nights".-)```'))
	local always_day, count = source:gsub("hour < 6", "hour < 0")
	assert(count == 1, "the guide's rule has changed")
	operator.write("nights.lua", always_day)
	run("veena --yes policy push rebalance nights.lua")
end

local function check_leaders()
	local counts = {}
	for id in run("veena assignments orders --json"):gmatch('"owner_id":"(%w+)"') do
		counts[id] = (counts[id] or 0) + 1
		assert(counts[id] <= LEADS_MAX, id .. " leads too much of orders")
	end
end

return function()
	push_rule()
	setup.add_broker(NEW, "a", "ssd")
	await("the rule holds the balance", "veena why orders | grep 'it is daytime'")
	run("veena assignments >list && ! grep -w %s list", NEW)

	operator.follow_inline(GUIDE, "veena policy set rebalance open=true")
	await(NEW .. " gets replicas", ("veena assignments orders | grep ' %s\\*'"):format(NEW))
	await("the balance rests", "veena moves -q >list && ! grep . list && veena policy try rebalance | grep balanced")
	check_leaders()
	operator.follow_inline(GUIDE, "veena policy rollback rebalance")

	-- The closed window must not hold up a drain.
	operator.follow("docs/operations/routine.md", "Replace a broker", { replace = { b7 = NEW } })
	run("ssh %s systemctl disable --now example-broker@%s", NEW, NEW)
	run("veena --yes policy rollback rebalance && veena --json health >list && ! grep endless_moves list")
end
