-- veena's side of the balance comparison, for `veena run`: the shipped policies with the test kit's realistic brokers.
-- It reads the case from the JSON file CASE, and prints the results as JSON.

local controller = require "veena.spec.controller"
local veena = require "veena.spec"

local MB = 1e6
local json = dofile(assert(os.getenv("DKJSON")))
local file <close> = assert(io.open(assert(os.getenv("CASE"))))
local case = json.decode(file:read("a"))

local function new_member(number)
	return { id = "b" .. number, kind = "broker", features = { "load" },
		stats = { bytes = 0, capacity = case.capacity * MB } }
end

local function new_cluster()
	local members, topics, assignments = {}, {}, {}
	for i in ipairs(case.brokers) do members[i] = new_member(i) end
	for t, sizes in ipairs(case.topics) do
		topics[t] = { name = "t" .. t - 1, partitions = #sizes, replicas = 3 }
		for p, size in ipairs(sizes) do
			local ids, replicas = case.placement[topics[t].name .. "_" .. p - 1], {}
			for i, id in ipairs(ids) do
				local stats = members[tonumber(id:sub(2))].stats
				replicas[i], stats.bytes = { id = id }, stats.bytes + size * MB
			end
			assignments[#assignments + 1] = { topic = topics[t].name, partition = p - 1, owner_id = ids[1],
				replicas = replicas, stats = { bytes = size * MB } }
		end
	end
	return veena.cluster { members = members, topics = topics, assignments = assignments }
end

-- Planning time is the CPU time of the leader's controllers, up to the last turn that changed something.
local spent_s, planning_s, turn = 0, 0, controller.turn
function controller.turn(...)
	local began = os.clock()
	local result = turn(...)
	spent_s = spent_s + os.clock() - began
	planning_s = result.has_changed and spent_s or planning_s
	return result
end

local brokers = veena.brokers(new_cluster())

local function settle()
	spent_s, planning_s = 0, 0
	local report, placement = brokers:settle { rebalance = veena.shipped("rebalance", case.params) }, {}
	assert(report.converged, report.reason)
	assert(report.bytes == 0 or planning_s > 0, "data has moved, but no planning was timed")
	for topic in brokers.cluster:topics() do
		for _, a in ipairs(brokers.cluster:assignments(topic.name)) do
			local ids = {}
			for i, replica in ipairs(a.replicas) do ids[i] = replica.id end
			placement[topic.name .. "_" .. a.partition] = ids
		end
	end
	return { placement = placement, moved = report.bytes / MB, planning_s = planning_s }
end

local results = { start = settle() }
brokers:with { members = { new_member(#case.brokers + 1) } }
results.add = settle()
brokers:after { draining = { "b1" } }
results.drain = settle()
print(json.encode(results))
