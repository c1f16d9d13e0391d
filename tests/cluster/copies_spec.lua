-- Data nodes that keep copies of partitions (contrib/datanode): killed, frozen, restarted one after another, drained.
-- In the end each partition's leader has every record that anybody was told is safe.

local harness = require "cluster.harness"
local datanodes = require "cluster.datanodes"
local records = require "cluster.records"
local streams = require "cluster.stream"

local proc = harness.proc
local get, post = datanodes.get, datanodes.post
local PARTITIONS = harness.scaled(6, 30)
local ROUNDS = harness.scaled(2, 12)

local lines, rows, check = datanodes.lines, records.assignments, records.check
local wait_whole, wait_progress = records.wait_in_sync, records.wait_progress

describe("data nodes with copies", function()
	harness.case("lose no acknowledged record, and restart without a leaderless moment", {
		flags = { "--own-partitions", "off", "--dead-after-s", "4", "--member-heartbeat-ms", "300" },
	}, function(c)
		local ids = { "b1", "b2", "b3", "b4" }
		c:leader():patch("/v1/settings", { failover_after_s = 2, replica_lag = 20 }, 200)
		assert(os.execute("mkdir -p " .. c.dir .. "/disks"))
		for _, id in ipairs(ids) do datanodes.start(c, id) end
		harness.eventually(15000, "four data nodes", function()
			return #get(c, "/v1/cluster/members").members == 7
		end)
		post(c, "/v1/topics", { name = "orders", partitions = PARTITIONS, replicas = 3 }, 201)
		wait_progress(c, ids, wait_whole(c, 3))

		-- A rolling restart: the leaders of who goes are others before it counts as gone. Watchers see no partition
		-- without one, at no index.
		local watch = assert(streams.open(c:follower(), "domains=assignments,members"))
		for _, id in ipairs(ids) do
			datanodes.restart(c, id)
			wait_whole(c, 3)
		end
		local seen, gone = 0, 0
		for _, event in ipairs((watch:lines())) do
			if event.domain == "assignments" then
				seen = seen + 1
				assert(event.op == "put" and event.record.state == "placed",
					("%s is %s at %d"):format(event.key, event.record.state, event.index))
			elseif event.domain == "members" and event.record.status == "dead" then
				gone = gone + 1
			end
		end
		assert.are.equal(#ids, gone)
		assert(seen >= PARTITIONS, "hardly anything happened")

		-- Killed and frozen, with the metadata leader killed in between.
		for round = 1, ROUNDS do
			local list = wait_whole(c, 3)
			local victim = list[round % #list + 1].owner_id
			if round % 2 == 0 then
				proc.kill(c.datanodes[victim], proc.SIGSTOP)
			else
				datanodes.kill(c, victim)
			end
			harness.eventually(30000, victim .. " leads nothing", function()
				for _, a in ipairs(rows(c)) do
					if a.owner_id == victim or a.owner_id == "" then return nil, a.partition .. " waits" end
				end
				return #rows(c) == PARTITIONS
			end)
			wait_progress(c, ids, rows(c))
			if round % 2 == 0 then
				proc.kill(c.datanodes[victim], proc.SIGCONT)
			else
				datanodes.start(c, victim)
			end
			local leader = c:leader()
			leader:kill()
			c:leader(10000)
			leader:start():wait_ready()
		end

		-- One drains: its copies go elsewhere, and it is let go.
		wait_whole(c, 3)
		post(c, "/v1/cluster/members/b4/decommission", {}, 204)
		harness.eventually(40000, "b4 is no member any more", function()
			for _, m in ipairs(get(c, "/v1/cluster/members").members) do
				if m.id == "b4" then return nil, m.status end
			end
			return true
		end)
		wait_progress(c, ids, wait_whole(c, 3))
		for _, id in ipairs { "b1", "b2", "b3" } do datanodes.kill(c, id) end
		assert(check(c, ids) > PARTITIONS)
		c:settle()
	end)

	-- A veenad owns partitions by default, and its own data node comes last: whoever copies from it waits, and says so.
	harness.case("wait for the broker of a server that has none yet", { nodes = 1, alone = true }, function(c)
		assert(os.execute("mkdir -p " .. c.dir .. "/disks"))
		post(c, "/v1/topics", { name = "single", partitions = 4 }, 201)
		for _, id in ipairs { "b1", "b2" } do datanodes.start(c, id) end
		harness.eventually(15000, "both data nodes", function() return #get(c, "/v1/cluster/members").members == 3 end)
		post(c, "/v1/topics", { name = "orders", partitions = PARTITIONS, replicas = 3 }, 201)
		for _, id in ipairs { "b1", "b2" } do
			harness.eventually(15000, id .. " says for whom it waits", function()
				return harness.read(("%s/%s.datanode.log"):format(c.dir, id)):find("waits for n1, which has no data node", 1, true)
			end)
		end
		datanodes.start(c, "n1", true)
		wait_progress(c, { "b1", "b2", "n1" }, wait_whole(c, 3))
		harness.eventually(15000, "no move is left", function() return #get(c, "/v1/cluster/moves").moves == 0 end)
	end)

	-- Each record says by which version of the topic's schema it was checked. One that was replaced before the broker
	-- looked at the topic again is never used.
	harness.case("check records by the latest version of the schema", {
		nodes = 1, alone = true, flags = { "--own-partitions", "off" },
	}, function(c)
		assert(os.execute("mkdir -p " .. c.dir .. "/disks"))
		datanodes.start(c, "b1")
		harness.eventually(15000, "the data node", function() return #get(c, "/v1/cluster/members").members == 2 end)
		post(c, "/v1/topics", { name = "orders", partitions = 1, replicas = 2 }, 201)
		local function put_schema(version)
			c.nodes[1]:put("/v1/topics/orders/schema/" .. version, { maxLength = 100 + version }, 200)
		end
		local function wait_used(...)
			local want = table.concat({ ... }, " ")
			harness.eventually(15000, "records are checked by " .. want, function()
				local used = {}
				for _, line in ipairs(lines(c, "b1", "live", rows(c)[1])) do
					local version = line:match("%d+$")
					if version ~= used[#used] then used[#used + 1] = version end
				end
				used = table.concat(used, " ")
				return used == want, used
			end)
		end
		wait_used(0)
		put_schema(1)
		wait_used(0, 1)
		datanodes.hold(c, "b1", function()
			put_schema(2)
			put_schema(3)
		end)
		wait_used(0, 1, 3)
	end)
end)
