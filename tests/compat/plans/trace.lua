-- Prints every decision of the policies on seeded clusters, one line each. It runs with `veena run` of any release from
-- 0.6.0 on, so that two traces can be compared.
--
-- Usage: veena run trace.lua OLDER_TREE PART SEEDS

local tree, part, seeds = ...

local clusters = require "veena.spec.clusters"
local dice = require "veena.spec.dice"
local fleets = dofile("tests/compat/plans/fleets.lua")
local veena = require "veena.spec"

local sets = dofile("tests/compat/plans/policies.lua")(tree)
seeds = tonumber(seeds)

local function show(value)
	if type(value) ~= "table" then
		return tostring(value)
	end
	local items = {}
	for key, item in pairs(value) do
		table.insert(items, ("%4s=%s"):format(key, show(item)))
	end
	table.sort(items)
	return "{" .. table.concat(items, ",") .. "}"
end

local function complete(policies)
	for _, kind in ipairs{ "placement", "rebalance", "failover" } do
		policies[kind] = policies[kind] or veena.shipped(kind)
	end
	return policies
end

-- Calls one policy and applies its intents. The line starts with the instructions, which may differ between releases.
local function decide(name, policies, kind, c, arguments)
	arguments.kind, arguments.layout = kind, policies.layout
	arguments.placement = kind ~= "placement" and policies.placement or nil
	local ok, r = pcall(veena.try, policies[kind], c, arguments)
	if not ok then
		print(("0 %s %s fails: %s"):format(name, kind, type(r) == "table" and r.message or r))
		return { intents = {}, reason = "" }
	end
	print(("%d %s %s: %s %s"):format(r.instructions, name, kind, r.reason,
		show{ r.intents, r.refused, r.logs, r.warnings }))
	c:apply(r.intents, true)
	return r
end

local function elect_and_place(name, policies, c)
	for topic in c:topics() do
		local is_unplaced = #c:assignments(topic.name) < topic.partitions
		for _, a in ipairs(c:assignments(topic.name)) do
			local owner = c:member(a.owner_id)
			is_unplaced = is_unplaced or a.state == "unplaced"
			if a.replicas and owner and owner.status == "dead" then
				decide(name, policies, "failover", c, { assignment = a.topic .. "/" .. a.partition })
			end
		end
		if is_unplaced then
			decide(name, policies, "placement", c, { topic = topic.name })
		end
	end
end

local function disturb(d, name, policies, c, pass)
	local id, event = d:pick(c:members()).id, d:roll(5)
	if event == 1 then
		c:after({ dead = { id }, seconds = 130 }, true)
	elseif event == 2 then
		c:after({ draining = { id } }, true)
	elseif event == 3 then
		c:after({ alive = { id }, staying = { id } }, true)
	elseif event == 4 then
		c:with({ members = { { id = "new" .. pass, tags = { rack = "r1" } } } }, true)
	else
		c:with({ topics = { { name = "u" .. pass, partitions = d:roll(20), replicas = d:roll(3) } } }, true)
	end
	elect_and_place(name, policies, c)
end

-- Repairs have another order since 0.7.0, and the replicas of a dead member that drains, or that a goal forbids,
-- are among them.
local function may_need_repair(policies, c)
	local has_dead = #c:members{ status = "dead" } > 0
	for _, m in ipairs(c:members{ status = "dead", draining = true }) do
		if c:counts(m.id).replicas > 0 then
			return true
		end
	end
	local may_forbid = policies.layout and veena.inspect(policies.layout).source:find("forbids")
	return c:lacking(#c:members())() or has_dead and may_forbid
end

-- Runs passes until the cluster rests, or needs a repair.
-- In some of them the copies do not finish, and events disturb the first ones.
local function run(name, policies, description, options)
	local c, d = veena.cluster(description), dice.new(#description.assignments)
	if options.disturbs then
		elect_and_place(name, policies, c)
	end
	for pass = 1, options.passes do
		local at = name .. ", pass " .. pass
		if options.disturbs and pass <= 6 and d:chance(30) then
			disturb(d, at, policies, c, pass)
		end
		if may_need_repair(policies, c) then
			break
		end
		local r = decide(at, policies, "rebalance", c, {})
		local completes = not (options.disturbs and d:chance(30))
		if not r.intents[1] and not r.reason:find("in flight") and pass > 6 then
			break
		end
		c:after({ seconds = d:pick{ 10, 10, 200 }, complete = completes }, true)
	end
	print(("0 %s audit: %s"):format(name, show(select(2, pcall(veena.audit, policies, c)))))
end

local parts = {}

function parts.small()
	for number, set in ipairs(sets) do
		for seed = number * 1000 + 1, number * 1000 + seeds do
			local policies = complete(set.make()) -- A policy collects the warnings of all its runs.
			run(set.name .. ", seed " .. seed, policies, fleets.draw_brokers(seed), { passes = 14, disturbs = true })
		end
	end
end

-- Drains under a new Raft leader and an old one, with few free slots and with missing reports.
function parts.troubled()
	local policies = complete{}
	for seed = 1, 15 * seeds do
		local traits = { trouble = 30, has_load = true, unreported = 15, leader_for_s = seed % 2 == 0 and 20 or 5000 }
		run("troubled seed " .. seed, policies, fleets.draw_brokers(seed, traits), { passes = 4, disturbs = true })
	end
end

function parts.checker()
	for seed = 1, 8 * seeds do
		local case = clusters.draw(seed, { replicated = 50 })
		case.seed, case.events = nil, nil
		run("checker's seed " .. seed, complete{}, case, { passes = 10, disturbs = true })
	end
end

function parts.workers()
	local policies = complete{ rebalance = veena.shipped("rebalance", { extra_metrics = "cpu" }) }
	for seed = 1, 8 * seeds do
		run("workers' seed " .. seed, policies, fleets.draw_workers(seed), { passes = 1 })
	end
end

-- Late, lost and noisy reports exercise the ledgers of the disks and the averages.
function parts.reports()
	for seed = 1, seeds do
		local description = fleets.draw_brokers(seed, { has_load = true, unreported = 0, trouble = 0 })
		local brokers = veena.brokers(veena.cluster(description), { noise = 0.1, late_s = 20, loss = 0.1, stall = 0.1 })
		local policies = complete(sets[seed % 5 + 1].make())
		local report = brokers:run(policies, 900)
		print(("0 reports' seed %d: %s %s"):format(seed, report.reason, show(report.moves)))
	end
end

parts[part]()
