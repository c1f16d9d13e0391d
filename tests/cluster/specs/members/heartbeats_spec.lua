-- Heartbeats are cheap to store, and overtake bulk work.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local http = require "cluster.http"

local MEMBERS = "/v1/cluster/members"
local OPTIONS = { nodes = 1, auth = "heartbeat-password", flags = { "--own-partitions", "off", "--http-threads", "1",
	"--snapshot-entries", "100", "--snapshot-interval-s", "1" } }

local function register(c, id)
	local broker = Fleet.build(c):add_broker(id, { features = { "lease" }, heartbeats = false })
	local headers = c:with_credentials(broker.headers)
	return { id = id, headers = headers, conn = assert(http.connect(c:leader().http_port, 30)) }
end

local function send(broker, path, body)
	assert(broker.conn:send(http.format("POST", path, body or "{}", broker.headers)))
end

local function send_heartbeat(broker)
	send(broker, ("%s/%s/heartbeat"):format(MEMBERS, broker.id))
end

local function count_snapshots(node)
	return select(2, node:log():gsub("snapshot%.taken", ""))
end

describe("heartbeats", function()
	harness.case("share entries, fail alone and make no snapshot due", OPTIONS, function(c)
		local node, brokers, entries, renewed = c:leader(), {}, {}, 0
		for i = 1, 20 do brokers[i] = register(c, "b" .. i) end
		register(c, "b7")
		for _, broker in ipairs(brokers) do send_heartbeat(broker) end
		for _, broker in ipairs(brokers) do
			local r = assert(broker.conn:receive())
			assert.equal(broker.id == "b7" and 409 or 200, r.status)
			if r.status == 200 then
				assert.equal(9000, r.json.lease_ms)
				renewed, entries[r.json.index] = renewed + (entries[r.json.index] and 0 or 1), true
			end
		end
		assert(renewed < 19, "each heartbeat had its own entry")

		node:patch("/v1/settings", { member_heartbeat_ms = 50 }, 200)
		node:post("/v1/cluster/snapshot", "{}", 200)
		node:wait_said("snapshot.taken")
		local snapshots = count_snapshots(node)
		for _ = 1, 150 do
			send_heartbeat(brokers[1])
			assert.equal(200, assert(brokers[1].conn:receive()).status)
		end
		local checked = os.time() + 2
		harness.eventually(5000, "the next check for a snapshot", function() return os.time() >= checked end)
		assert.equal(snapshots, count_snapshots(node))
		for i = 1, 100 do node:post("/v1/topics", { name = "t" .. i }, 201) end
		harness.eventually(10000, "a snapshot after writes", function() return count_snapshots(node) > snapshots end)
	end)

	harness.case("overtake bulk requests that arrived earlier", OPTIONS, function(c)
		local node, senders, reports = c:leader(), {}, {}
		local broker = register(c, "b1")
		local topic = node:post("/v1/topics", { name = "t" }, 201).json
		for i = 1, 1000 do
			reports[i] = ('{"topic":"t","topic_id":"%s","partition":0,"stats":{"bytes":%d}}'):format(topic.id, i)
		end
		local body = '{"partitions":[' .. table.concat(reports, ",") .. "]}"
		local request = http.format("POST", MEMBERS .. "/b1/stats", body, broker.headers)
		send_heartbeat(broker)
		assert(broker.conn:receive())
		for i = 1, 200 do
			senders[i] = assert(http.connect(node.http_port, 30))
			assert(senders[i]:send(request:sub(1, -2)))
		end
		node:pause()
		for _, conn in ipairs(senders) do assert(conn:send(request:sub(-1))) end
		send_heartbeat(broker)
		node:resume()
		-- A response shows the index that was applied when it was written.
		local index, later = assert(broker.conn:receive()).json.index, 0
		for _, conn in ipairs(senders) do
			local r = assert(conn:receive())
			assert.equal(200, r.status)
			later = later + (tonumber(r.headers["x-veena-index"]) >= index and 1 or 0)
			conn:close()
		end
		assert(later > 100, ("only %d of 200 bulk requests came after the heartbeat"):format(later))
	end)
end)
