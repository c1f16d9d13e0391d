-- The controller dies in the middle of a change to all partitions of a large broker, and its successor finishes it.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local http = require "cluster.http"

local MEMBERS = "/v1/cluster/members"
local PARTITIONS = harness.scaled(6000, 30000) -- One step updates 1,024.
local OPTIONS = { nodes = 3, faults = true, steady = true, auth = "steps-password",
	flags = { "--own-partitions", "off" } }

-- Three brokers have a replica of each partition, and never time out. Returns the headers for the requests of b1.
local function fill(c)
	local fleet = Fleet.build(c, { timeouts = false, settings = { max_partitions = 1000 }, paused = { "rebalance" },
		brokers = { "b3", "b2", "b1" }, broker = { features = { "lease" } } })
	for i = 1, PARTITIONS // 1000 do
		fleet.node:post("/v1/topics", { name = "t" .. i, partitions = 1000, replicas = 3 }, 201)
	end
	fleet:wait("placed")
	return c:with_credentials(fleet.brokers.b1.headers)
end

-- The number of times that a pattern occurs in all assignments.
local function count(node, pattern)
	local found, token = 0, nil
	repeat
		local page = node:get("/v1/assignments?limit=1000" .. (token and "&page_token=" .. token or ""), 200).body
		found, token = found + select(2, page:gsub(pattern, "")), page:match('"next_page_token":"([^"]+)"', -600)
	until not token
	return found
end

local function set_control_held(c, is_held)
	for _, node in ipairs(c.nodes) do node:faults { held = is_held and "C" or nil } end
end

-- Sends the request, and kills the controller at most two entries after its decision, after which reading b1
-- returns `status`. Returns the next controller, whose control threads are held, and the killed one.
local function kill_during(c, path, body, headers, status)
	local leader, follower = c:leader(), c:follower()
	set_control_held(c, true)
	local conn = assert(http.connect(leader.http_port, 60))
	local before = leader:get(MEMBERS .. "/b1", 200).headers.etag
	assert(conn:send(http.format("POST", path, body, headers)))
	harness.eventually(10000, "the decision", function()
		local r = leader:get(MEMBERS .. "/b1")
		return r.status == status and r.headers.etag ~= before
	end)
	follower:kill() -- Now no step commits without a sync by the leader.
	leader:faults { strike = { at = "fdatasync wal/#.seg", passed = 2, how = "k" } }
	leader:wait_exit(30000)
	local response = conn:receive()
	assert(not response or response.status == 503, "the response preceded the last step")
	conn:close()
	follower:start()
	local successor = c:leader(30000)
	harness.eventually(10000, "a barrier", function() return successor:post("/v1/barrier", {}, 200) end)
	return successor, leader
end

local function is_available(r) return r.status ~= 503 end
local function is_done(r) return is_available(r) and r.json.code ~= "idempotency_in_progress" end

local function repeat_until(is_final, node, path, body, headers)
	return harness.eventually(30000, "a response to the repeated request", function()
		local r = node:post(path, body, nil, headers)
		return is_final(r) and r, r.body
	end)
end

local IN_SYNC, REPLICA, LEADER = '"id":"b1","in_sync":true', '"id":"b1","in_sync"', '"owner_id":"b1"'

describe("a change of controller", function()
	harness.case("finishes a broker's stop and its loss, and responds only then", OPTIONS, function(c)
		local path, body, headers = MEMBERS .. "/b1/leave", { mode = "restart" }, fill(c)
		local node, killed = kill_during(c, path, body, headers, 200)
		assert(count(node, IN_SYNC) > 0)
		set_control_held(c, false)
		assert.equal(200, repeat_until(is_done, node, path, body, headers).status)
		assert.same({ 0, 0, PARTITIONS }, { count(node, LEADER), count(node, IN_SYNC), count(node, REPLICA) })
		killed:start():wait_ready()
		c:settle()

		path, body = MEMBERS .. "/b1/lost", { if_nothing_lost = true }
		headers = c:with_credentials { ["Idempotency-Key"] = "lose-b1" }
		node = kill_during(c, path, body, headers, 404)
		assert(count(node, REPLICA) > 0)
		assert.equal("idempotency_in_progress", repeat_until(is_available, node, path, body, headers).json.code)
		set_control_held(c, false)
		assert.equal(PARTITIONS, repeat_until(is_done, node, path, body, headers).json.replicas_dropped)
		assert.same({ 0, PARTITIONS }, { count(node, REPLICA), count(node, '"owner_id":"b[23]"') })
		node:get(MEMBERS .. "/b1", 404)
		c:settle()
	end)
end)
