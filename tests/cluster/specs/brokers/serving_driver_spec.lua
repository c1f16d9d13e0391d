-- Faults that the member library infers from a driver's callbacks.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local eventually, get, post = harness.eventually, datanodes.get, datanodes.post

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }

local function partition(c)
	return get(c, "/v1/topics/t/assignments").assignments[1]
end

local function has_started(c, id)
	return harness.read(("%s/%s.log"):format(c.dir, id)):find("leads in epoch")
end

-- Starts the brokers and one partition with a replica on each. Returns its assignment and the processes.
local function begin(c, brokers)
	local pids = {}
	c.nodes[1]:patch("/v1/settings", { failover_after_s = 4, dead_after_s = 600 }, 200)
	for i = 1, brokers do
		local id = "b" .. i
		local argv = datanodes.command(c, os.getenv("VEENA") or "build/veena", "admin", "agent",
			"tests/cluster/programs/scripted_driver.lua", "--id", id, "--dir", c.dir .. "/" .. id, "--addr", "127.0.0.1:" .. i)
		argv.out = c.dir .. "/" .. id .. ".log"
		pids[id] = c:spawn(argv)
	end
	eventually(30000, "the brokers register", function() return #get(c, "/v1/cluster/members").members > brokers end)
	post(c, "/v1/topics", { name = "t", partitions = 1, replicas = brokers, min_in_sync = 2 }, 201)
	return eventually(30000, "the leader starts", function()
		local a = partition(c)
		return a and a.owner_id ~= "" and has_started(c, a.owner_id) and a
	end), pids
end

local function inject(c, id, fault)
	assert(io.open(("%s/%s.%s"):format(c.dir, id, fault), "w")):close()
end

local function wait_for_successor(c, former)
	eventually(30000, "another broker takes over", function()
		local a = partition(c)
		return a.owner_id ~= former and a.owner_id ~= "" and not a.fault and has_started(c, a.owner_id)
	end)
end

describe("a leader is replaced", function()
	harness.case("if its driver stops being ready", CLUSTER, function(c)
		local former = begin(c, 3).owner_id
		inject(c, former, "unready")
		wait_for_successor(c, former)
	end)

	harness.case("if its followers have failed to reach it for a long time #extended", CLUSTER, function(c)
		local a = begin(c, 3)
		-- The followers' own failures come first, as when the handover is delayed.
		for i = 2, 3 do
			inject(c, a.replicas[i].id, "follow")
			eventually(30000, "the follower leaves the in-sync set", function() return not partition(c).replicas[i].in_sync end)
		end
		inject(c, a.owner_id, "cut")
		for i = 2, 3 do assert(os.remove(("%s/%s.follow"):format(c.dir, a.replicas[i].id))) end
		wait_for_successor(c, a.owner_id)
	end)

	harness.case("if most of the replicas that are still up accuse it", CLUSTER, function(c)
		local a, pids = begin(c, 4)
		harness.proc.kill(pids[a.replicas[4].id], harness.proc.SIGKILL)
		inject(c, a.owner_id, "cut")
		wait_for_successor(c, a.owner_id)
	end)
end)
