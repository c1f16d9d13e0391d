-- Restore, rollback and a second cluster never make a broker destroy live data.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
local proc, eventually = harness.proc, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"
local OTHER_ID = "0123456789abcdef"
local CLOCK_START_S, TICKS_PER_S = 1704067200, 100000 -- of the clock from which a restore continues the tokens
local FLAGS = { "--own-partitions", "off", "--member-heartbeat-ms", "300" }
local ALONE = { nodes = 1, alone = true, flags = FLAGS }

local function veena(c, want, ...)
	local argv = datanodes.command(c, VEENA, "admin", "--yes", ...)
	argv.out = c.dir .. "/veena.out"
	os.remove(argv.out)
	local code = proc.wait(assert(proc.spawn(argv)), 60000)
	local text = harness.read(argv.out)
	assert(code == want, text)
	return text
end

-- Destroys every server and builds a new cluster from the backup.
local function restore(c)
	local first = c.nodes[1]
	for _, node in ipairs(c.nodes) do
		node:kill()
		node:wipe()
		node.joiner = node ~= first
	end
	c.join, c.peers = first:cluster_addr(), nil
	veena(c, 0, "restore", c.dir .. "/backup", "--data", first.data)
	for _, node in ipairs(c.nodes) do
		node:start(#c.nodes > 1 and node == first and { "--bootstrap" } or nil):wait_ready()
	end
end

local function row(c, topic)
	return datanodes.get(c, "/v1/topics/" .. topic .. "/partitions/0?consistency=strong")
end

local function create(c, name, replicas)
	datanodes.post(c, "/v1/topics", { name = name, partitions = 1, replicas = replicas }, 201)
	return eventually(5000, name .. " is placed", function() return row(c, name).owner_id ~= "" and row(c, name) end)
end

local function has_alarm(node, code)
	for _, alarm in ipairs(node:status().alarms) do
		if alarm.code == code then return true end
	end
	return false
end

-- A broker that only makes HTTP requests. Returns a function that posts in its session, and the registration.
local function register(node, id, query, tags)
	local r = node:post("/v1/cluster/members" .. (query or ""), { id = id, addr = "127.0.0.1:1", tags = tags }, 201).json
	return function(action, body, want)
		return node:post(("/v1/cluster/members/%s/%s"):format(id, action), body or "{}", want or 200,
			{ ["X-Veena-Session"] = id .. ":" .. r.session, ["Content-Type"] = "application/json" }).json
	end, r
end

local function confirm(node, a, member, want, query)
	return node:get(("/v1/confirm/topics/%s/partitions/0?id=%s&member=%s%s"):format(a.topic, a.topic_id, member,
		query or ""), want).json
end

local function stored(a, leo, partition)
	return { topic = a.topic, topic_id = a.topic_id, partition = partition or 0, epoch = 0, leo = leo }
end

local GONE = { topic = "gone", topic_id = OTHER_ID }

describe("the cluster id", function()
	harness.case("is checked before anything else, on every node", { flags = FLAGS }, function(c)
		for _, node in ipairs { c:leader(), c:follower() } do
			for _, path in ipairs { "members", "members/b9/heartbeat", "members/b9/inventory" } do
				assert.equal("other_cluster",
					node:post("/v1/cluster/" .. path .. "?cluster=" .. OTHER_ID, { x = 1 }, 409).json.code)
			end
			for _, path in ipairs { "confirm/topics/t", "confirm/topics/t/partitions/0", "watch" } do
				assert.equal("other_cluster", node:get("/v1/" .. path .. "?cluster=" .. OTHER_ID, 409).json.code)
			end
			local own = "cluster=" .. node:status().cluster_id
			local b1, registration = register(node, "b1", "?" .. own)
			own = ("%s&seen_index=%d"):format(own, registration.index)
			assert.is_nil(b1("heartbeat?" .. own).rolled_back)
			assert.is_false(confirm(node, GONE, "b1", 200, "&" .. own).holds)
		end
	end)

	harness.case("and index reveal a rollback, also after the log has grown again", ALONE, function(c)
		local node = c.nodes[1]
		local b1, registration = register(node, "b1")
		create(c, "old", 1)
		node:stop()
		assert(os.execute(("cp -a %s %s.old"):format(node.data, node.data)))
		node:start():wait_ready()
		for _ = 1, 100 do b1("heartbeat") end
		local young = create(c, "young", 1)
		local seen = ("cluster=%s&seen_index=%d"):format(registration.cluster_id, young.version)
		node:stop()
		node:wipe()
		assert(os.rename(node.data .. ".old", node.data))
		node:start():wait_ready()

		assert.equal("not_confirmed", confirm(node, young, "b1", 503, "&" .. seen).code)
		assert.is_true(b1("heartbeat?" .. seen).rolled_back)
		assert.is_true(select(2, register(node, "b2", "?" .. seen)).rolled_back)
		assert.is_true(has_alarm(node, "rolled_back"))
		assert.equal(0, b1("heartbeat?cluster=" .. registration.cluster_id).lease_ms)
		assert.equal("rolled_back", b1("heartbeat", nil, 409).code)
		node:post("/v1/topics", { name = "new" }, 201)
		assert.equal("unplaced", row(c, "new").state)
		repeat
			local response = b1("heartbeat?" .. seen)
			assert.is_true(response.rolled_back)
		until response.index > young.version
		confirm(node, young, "b1", 503, "&" .. seen)
		confirm(node, young, "b3", 503)
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))

		node:stop()
		veena(c, 0, "recover", "--data", node.data, "--id", node.id)
		node:start():wait_ready()
		register(node, "b1", "?" .. seen)("inventory", { partitions = { stored(young, 5) }, complete = true })
		register(node, "b2", "?" .. seen)("inventory", { complete = true })
		veena(c, 0, "recovery", "adopt")
		veena(c, 0, "recovery", "finish")
		assert.equal("owner", confirm(node, young, "b1", 200).as)
		assert.is_false(has_alarm(node, "rolled_back"))
	end)

	harness.case("and index of a member without partitions stop only that member",
		{ nodes = 1, alone = true, auth = "correct horse" }, function(c)
		local node, as_broker = c.nodes[1], harness.as("broker:correct horse")
		node:post("/v1/users", { username = "broker", password = "correct horse",
			grants = { { action = "member", patterns = { "b*" } } } }, 201)
		as_broker["Content-Type"] = "application/json"
		local b1 = register(node, "b1")
		local ahead, own = "seen_index=1000000", "&cluster=" .. node:status().cluster_id
		local function post(path, want)
			local body = path:find("^%?") and { id = "b9", addr = "127.0.0.1:1" } or "{}"
			return node:post("/v1/cluster/members" .. path, body, want, as_broker).json.code
		end
		node:get("/v1/confirm/topics/gone?" .. ahead, 503, as_broker)
		node:get("/v1/confirm/topics/gone/partitions/0?member=b1&" .. ahead .. own, 503, as_broker)
		assert.equal("rolled_back", post("?" .. ahead, 409))
		assert.equal("rolled_back", b1("heartbeat?" .. ahead, nil, 409).code)
		assert.equal("rolled_back", b1("inventory?" .. ahead .. own, nil, 409).code)
		assert.equal("forbidden", post("/x1/heartbeat?" .. ahead .. own, 403))
		node:get("/v1/cluster/members/b9?consistency=strong", 404)
		assert.is_false(has_alarm(node, "rolled_back") or has_alarm(node, "member_ahead"))
		node:get("/v1/confirm/topics/gone", 200)

		assert.equal("rolled_back", post("?" .. ahead .. own, 409))
		eventually(5000, "the alarm", function() return has_alarm(node, "member_ahead") end)
		node:stop()
		node:start():wait_ready()
		assert.is_false(has_alarm(node, "rolled_back"))
		assert.is_true(b1("heartbeat").lease_ms > 0)
		node:get("/v1/confirm/topics/gone", 200)
		-- The report counts even after the log has passed its index.
		assert.equal("rolled_back", post("?seen_index=1" .. own, 409))
		node:get("/v1/confirm/topics/gone/partitions/0?member=b9&seen_index=1" .. own, 503, as_broker)
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
		assert.matches("b9 %(user broker%) had seen index 1000000 .*recovery finish %-%-accept%-data%-loss",
			veena(c, 1, "health"))
		assert.matches("\nb9 +broker +1000000 +%d+\n", veena(c, 0, "recovery", "status"))
		node:wait_said("recovery.rollback_reported node=n1 member=b9 user=broker")
		veena(c, 0, "recovery", "finish", "--accept-data-loss")
		assert.is_false(has_alarm(node, "member_ahead"))
		assert.is_true(select(2, register(node, "b9")).lease_ms > 0)

		assert.equal("rolled_back", b1("heartbeat?" .. ahead .. own, nil, 409).code)
		eventually(5000, "the alarm", function() return has_alarm(node, "member_ahead") end)
		assert.equal("rolled_back", b1("heartbeat", nil, 409).code)
		assert.is_false(has_alarm(node, "rolled_back"))
	end)
end)

describe("the recovery hold", function()
	harness.case("ends sessions, advances tokens and waits for every broker", ALONE, function(c)
		local node = c.nodes[1]
		local b1, old = register(node, "b1")
		register(node, "b2")
		local before = create(c, "t", 2)
		veena(c, 0, "backup", c.dir .. "/backup")
		restore(c)
		node:kill()
		local export = { "export", "--drop", "--data", node.data, c.dir .. "/fsm.db" }
		assert.matches("recovery finish", veena(c, 1, table.unpack(export)))
		node:start():wait_ready()

		local held, predecessor = row(c, "t"), "cluster=" .. old.cluster_id
		assert.equal("", held.owner_id)
		assert.is_true(held.version >= before.version + 1e10 and held.leader_epoch >= before.leader_epoch + 1e6)
		assert.is_true(has_alarm(node, "recovery_hold"))
		assert.matches("recovery status", veena(c, 0, "why", "t/0"):gsub("%s+", " "), nil)
		assert.equal("member_not_found", b1("heartbeat?" .. predecessor, nil, 404).code)
		b1 = register(node, "b1", "?" .. predecessor)
		assert.is_true(b1("heartbeat?" .. predecessor).recovery.inventory_wanted)
		assert.equal("not_confirmed", confirm(node, GONE, "b1", 503).code)
		node:get("/v1/confirm/topics/gone", 503)
		assert.is_true(confirm(node, before, "b1", 200).holds)

		assert.equal("partitions[0].partition", b1("inventory", { partitions = { stored(GONE, 1, 4096) } }, 400).field)
		b1("inventory?" .. predecessor, { partitions = { stored(before, 3), stored(GONE, 9) }, complete = true })
		assert.same({ "b2" }, node:get("/v1/recovery", 200).json.waiting_for)
		assert.matches("recovery_hold", veena(c, 1, "recovery", "adopt"))
		assert.matches("member_not_found", veena(c, 1, "recovery", "release", "t/0", "--leader", "b9"))
		assert.matches("topic_not_found", veena(c, 1, "recovery", "release", "typo"))
		assert.matches("1 partition%(s%) would resume", veena(c, 0, "recovery", "release", "t/0", "--dry-run"))
		assert.equal("", row(c, "t").owner_id)
		veena(c, 0, "recovery", "release", "t/0")
		assert.equal("b1", row(c, "t").owner_id)

		assert.matches("gone/0 .* b1 +0 +9 +yes", veena(c, 1, "recovery", "finish"))
		veena(c, 0, "recovery", "finish", "--accept-data-loss", "--dry-run")
		confirm(node, GONE, "b1", 503)
		veena(c, 0, "recovery", "finish", "--accept-data-loss")
		assert.is_false(confirm(node, GONE, "b1", 200).holds)
		assert.equal("other_cluster", confirm(node, GONE, "b1", 409, "&" .. predecessor).code)
		assert.is_false(has_alarm(node, "recovery_hold"))
		node:stop()
		veena(c, 0, table.unpack(export))
	end)

	harness.case("begins once, wherever the first start is killed", { nodes = 1, alone = true, faults = true }, function(c)
		local node = c.nodes[1]
		local version, old_id = create(c, "t", 1).version, node:status().cluster_id
		veena(c, 0, "backup", c.dir .. "/backup")
		for _, point in ipairs { "rename fsm.mdb", "rename snapshots/#-#.mdb", "unlink snapshots/#-#.mdb" } do
			node:kill()
			node:wipe()
			veena(c, 0, "restore", c.dir .. "/backup", "--data", node.data)
			node:faults { strike = { at = point, how = "k" } }
			node:start():wait_exit()
			assert(node:struck(), point)
			node:faults {}
			node:start():wait_ready()
			-- The same backup is restored each time, and the tokens still rise. A second hold could overtake the clock.
			local held = row(c, "t")
			assert.is_true(held.version > version and held.version <= (os.time() + 1 - CLOCK_START_S) * TICKS_PER_S)
			assert.equal(held.version + 1, held.log_epoch)
			version = held.version
			assert.is_true(select(2, register(node, "b1", "?cluster=" .. old_id)).recovery.inventory_wanted)
		end
	end)

	harness.case("does not finish while a broker without a session may run beside a server",
		{ nodes = 1, alone = true }, function(c)
		local before = create(c, "t", 1)
		veena(c, 0, "backup", c.dir .. "/backup")
		restore(c)
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
		confirm(c.nodes[1], GONE, "n1", 503)
		veena(c, 0, "recovery", "finish", "--accept-data-loss")
		assert.is_true(confirm(c.nodes[1], before, "n1", 200).holds)
	end)

	harness.case("after load covers only unknown ids, which can be adopted in bulk", ALONE, function(c)
		local node, old = c.nodes[1], { topic = "t", topic_id = OTHER_ID }
		assert(assert(io.open(c.dir .. "/dump", "w")):write('{"kind":"topic","name":"t","retention_ms":7200000}\n')):close()
		veena(c, 0, "load", c.dir .. "/dump")
		veena(c, 0, "recovery", "hold", "--predecessor", OTHER_ID)
		local b1 = register(node, "b1", "?cluster=" .. OTHER_ID)
		local own = create(c, "own", 1)
		node:delete("/v1/topics/own", 204)
		assert.is_false(confirm(node, own, "b1", 200).holds)
		confirm(node, old, "b1", 503)

		local pages = harness.scaled(3, 100)
		for page = 1, pages do
			local items = {}
			for i = 0, 999 do items[i + 1] = stored({ topic = page .. "-" .. i // 50, topic_id = OTHER_ID }, 1, i % 50) end
			b1("inventory", { partitions = items })
		end
		b1("inventory", { partitions = { stored(old, 7) }, complete = true })
		assert.same({ conflict = 1, new_topic = pages * 1000 }, node:get("/v1/recovery", 200).json.counts)
		assert.matches(("resumed %d partition"):format(pages * 1000), veena(c, 0, "recovery", "adopt"))
		veena(c, 0, "recovery", "adopt", "--replace")
		assert.is_true(b1("heartbeat").recovery.inventory_wanted, "b1 may have written to the replaced id")
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
		b1("inventory", { partitions = { stored(old, 7) }, complete = true })
		assert(assert(io.open(c.dir .. "/adopt.lua", "w")):write(
			"recovery.finish() assert(recovery.status().active == false)")):close()
		veena(c, 0, "run", c.dir .. "/adopt.lua")
		assert.equal("owner", confirm(node, old, "b1", 200).as)
		assert.equal(7200000, node:get("/v1/topics/t", 200).json.retention_ms)
	end)

	for _, action in ipairs { "adopt", "release" } do
		local tag = action == "adopt" and "" or " #extended"
		harness.case("keeps a topic in the pool of its newest log, with " .. action .. tag, ALONE, function(c)
			local node = c.nodes[1]
			local function log(topic, leo, partition) return stored({ topic = topic, topic_id = OTHER_ID }, leo, partition) end
			veena(c, 0, "settings", "set", "pool_tag=tier")
			local plain, gold = register(node, "b1"), register(node, "b2", nil, { tier = "gold", rack = "a" })
			veena(c, 0, "topics", "create", "known", "--partitions", "1", "--labels", "tier=silver")
			veena(c, 0, "recovery", "hold")
			plain("inventory", { partitions = { log("hot", 0, 1), log("cold", 9) }, complete = true })
			gold("inventory", { partitions = { log("hot", 7, 1), log("cold", 3), log("known", 5) }, complete = true })

			veena(c, 0, "recovery", action)
			veena(c, 0, "recovery", action, "known", "--id", OTHER_ID)
			local function labels(topic) return node:get("/v1/topics/" .. topic, 200).json.labels or {} end
			assert.same({ tier = "gold" }, labels("hot"))
			assert.same({}, labels("cold"))
			assert.same({ tier = "silver" }, labels("known"))
			assert.equal("b2", datanodes.get(c, "/v1/topics/hot/partitions/1").owner_id)
			eventually(5000, "the unreported partition is placed", function() return row(c, "hot").owner_id ~= "" end)
			assert.equal("b2", row(c, "hot").owner_id)
		end)
	end
end)

describe("the last reachable replica", function()
	harness.case("is kept while the owner is down", ALONE, function(c)
		local node = c.nodes[1]
		node:post("/v1/control/failover/pause", { reason = "keep the dead leader" }, 200)
		local brokers = { b1 = register(node, "b1"), b2 = (register(node, "b2")) }
		local single, replicated = create(c, "single", 1), create(c, "replicated", 2)
		local other = single.owner_id == "b1" and "b2" or "b1"
		assert.is_false(confirm(node, single, other, 200).holds)
		assert.equal("unknown_member", confirm(node, single, "typo", 200).as)
		brokers[single.owner_id]("leave", { mode = "restart" })
		assert.equal("fallback", confirm(node, single, other, 200).as)
		brokers[single.owner_id] = register(node, single.owner_id)
		assert.is_false(confirm(node, single, other, 200).holds)
		brokers[single.owner_id]("faults", { sequence = 1, broker = "disk error" })
		assert.equal("fallback", confirm(node, single, other, 200).as)
		brokers[single.owner_id]("faults", { sequence = 2 })
		assert.is_false(confirm(node, single, other, 200).holds)

		node:patch("/v1/settings", { dead_after_s = 2, failover_after_s = 2 }, 200)
		brokers[other]("heartbeat")
		eventually(15000, "the leader is dead", function()
			brokers[single.owner_id]("heartbeat")
			return row(c, "replicated").state == "owner_dead"
		end)
		assert.equal("owner_dead", node:patch("/v1/topics/replicated", { replicas = 1 }, 409).json.code)
		assert.is_true(confirm(node, replicated, single.owner_id, 200).holds)
	end)
end)

describe("data nodes", function()
	local IDS = { "b1", "b2", "b3" }

	local function lines(c, id, a, folder) return datanodes.lines(c, id, folder or "live", a) end

	-- Waits until the partition's leader has acknowledged more, and returns all that it has acknowledged.
	local function wait_for_writes(c, topic)
		local first
		return eventually(20000, topic .. " accepts writes", function()
			local a = row(c, topic)
			local acks, log = lines(c, a.owner_id, a, "acknowledged"), lines(c, a.owner_id, a)
			local count = a.replicas and tonumber(acks[#acks]:match("^%d+")) or #log
			first = first or count
			-- After a move, the copied records appear later than the new owner, and are not its own writes.
			local has_written = a.replicas or log[count]:match("^%d+ (%S+)") == a.owner_id
			return has_written and count > first + 1 and table.move(log, 1, count, 1, {})
		end)
	end

	-- Backs up, and then creates, moves and fails over. Returns the acknowledged records and the broker that is down.
	local function diverge_from_backup(c)
		c:leader():patch("/v1/settings", { failover_after_s = 3 }, 200)
		c:leader():post("/v1/control/rebalance/pause", { reason = "the test moves partitions" }, 200)
		Fleet.build(c, { datanodes = IDS })
		local leader, moved = create(c, "failed", 3).owner_id, create(c, "moved", 1)
		create(c, "same", 1)
		wait_for_writes(c, "failed")
		veena(c, 0, "backup", c.dir .. "/backup")

		create(c, "young", 3)
		datanodes.post(c, "/v1/topics/moved/partitions/0/move", { target = moved.owner_id == "b1" and "b2" or "b1" }, 202)
		eventually(20000, "the source deletes its copy", function()
			return row(c, "moved").owner_id ~= moved.owner_id and #lines(c, moved.owner_id, moved) == 0
		end)
		local acknowledged = { moved = wait_for_writes(c, "moved"), same = wait_for_writes(c, "same"),
			young = wait_for_writes(c, "young") }
		datanodes.kill(c, leader)
		eventually(20000, "the failover", function() return row(c, "failed").owner_id ~= leader end)
		acknowledged.failed = wait_for_writes(c, "failed")
		return acknowledged, leader
	end

	local function assert_served(c, topic, records)
		assert.same(records, table.move(wait_for_writes(c, topic), 1, #records, 1, {}))
		local a = row(c, topic)
		for _, id in ipairs(IDS) do
			local acks, log = lines(c, id, a, "acknowledged"), lines(c, a.owner_id, a)
			for _, ack in ipairs(acks) do assert.equal(ack:match(": (.*)"), log[tonumber(ack:match("^%d+"))]) end
		end
	end

	harness.case("serve every acknowledged record again after all servers are lost #extended",
		{ auth = "correct horse", tls = true, flags = FLAGS }, function(c)
		c:leader():post("/v1/users", { username = "broker", password = "correct horse",
			grants = { { action = "member", patterns = { "b*" } }, { action = "observe" } } }, 201)
		c.datanode_user = "broker"
		local acknowledged, down = diverge_from_backup(c)
		restore(c)
		eventually(20000, "the running brokers report", function()
			return table.concat(datanodes.get(c, "/v1/recovery").waiting_for) == down
		end)
		datanodes.start(c, down)
		assert_served(c, "same", acknowledged.same)
		assert.same({ leader_changed = 1, moved = 1, new_topic = 1 }, datanodes.get(c, "/v1/recovery").counts)
		assert.matches("young/0 +%x+ +new_topic", veena(c, 0, "recovery", "status"))
		local refusal = veena(c, 1, "recovery", "finish")
		assert.matches("(data_loss); run `veena recovery adopt`", refusal, 1, true)
		assert.not_matches("accept.data.loss", refusal)
		veena(c, 0, "recovery", "adopt", "--dry-run")
		assert.equal("", row(c, "failed").owner_id)
		veena(c, 0, "recovery", "adopt")
		-- The killed leader may have appended a record that it never acknowledged. No other log can be at risk.
		local report = datanodes.get(c, "/v1/recovery")
		for _, log in ipairs(report.deletable) do assert.is_true(not log.at_risk or log.member == down) end
		veena(c, 0, "recovery", "finish", report.at_risk > 0 and "--accept-data-loss" or nil)
		for topic, records in pairs(acknowledged) do assert_served(c, topic, records) end

		local same = row(c, "same")
		veena(c, 0, "topics", "delete", "same")
		eventually(10000, "deletions work again", function() return #lines(c, same.owner_id, same) == 0 end)
		-- Digests can be compared only while the log is quiet.
		for _, id in ipairs(IDS) do datanodes.kill(c, id) end
		c:leader():patch("/v1/settings", { failover_after_s = 20, member_heartbeat_ms = 5000 }, 200)
		c:settle()
	end)

	-- Starts data nodes with a token that has only their grant. No policy moves anything.
	local function start_fleet(c, ...)
		local node = c.nodes[1]
		node:patch("/v1/settings", { failover_after_s = 2 }, 200)
		node:post("/v1/control/rebalance/pause", { reason = "the test moves partitions" }, 200)
		node:post("/v1/users", { username = "broker", password = "correct horse",
			grants = { { action = "member", patterns = { "b*" } } } }, 201)
		datanodes.rotate_token(c, "broker")
		c.datanode_user, c.datanode_keep_s = "broker", 600
		Fleet.build(c, { datanodes = { ... } })
		return node
	end

	local function shell(c, command) assert(os.execute(("cd %s/disks && %s"):format(c.dir, command))) end

	local function stop(c, id)
		proc.kill(c.datanodes[id], proc.SIGTERM)
		assert.equal(0, (proc.wait(c.datanodes[id], 15000)))
	end

	local function move(c, topic, target)
		datanodes.post(c, "/v1/topics/" .. topic .. "/partitions/0/move", { target = target }, 202)
		eventually(20000, "the move", function() return row(c, topic).owner_id == target end)
		return wait_for_writes(c, topic)
	end

	local function wait_for_reports(c)
		return eventually(20000, "the brokers report", function()
			local report = datanodes.get(c, "/v1/recovery")
			return #report.waiting_for == 0 and report
		end)
	end

	local SECURED = { nodes = 1, alone = true, auth = "correct horse", flags = FLAGS,
		state = { "/v1/recovery", "/v1/assignments", logs = "*.datanode.log" } }

	harness.case("lose nothing to an older or foreign disk after a clean stop", SECURED, function(c)
		local node = start_fleet(c, "b1", "b2")
		create(c, "t", 2)
		node:patch("/v1/topics/t", { min_in_sync = 2 }, 200)
		wait_for_writes(c, "t")
		datanodes.hold(c, "b1", function() shell(c, "cp -a b1 snapshot") end)
		local records = wait_for_writes(c, "t")
		stop(c, "b2")
		stop(c, "b1")
		for command, message in pairs { ["cp -a b1 b3"] = "holds the data of b1",
			["cp -a b1 b3 && rm b3/member"] = "store_id belongs to b1" } do
			shell(c, "rm -rf b3 ../b3.datanode.log && " .. command)
			datanodes.start(c, "b3")
			assert.equal(1, (proc.wait(c.datanodes.b3, 15000)))
			assert.matches(message, harness.read(c.dir .. "/b3.datanode.log"))
		end
		shell(c, "rm -r b1 b3 && mv snapshot b1")
		datanodes.start(c, "b1")
		eventually(10000, "b1 is distrusted", function()
			for _, replica in ipairs(row(c, "t").replicas) do
				if replica.id == "b1" then return not (replica.in_sync or replica.eligible) end
			end
		end)
		datanodes.start(c, "b2")
		assert_served(c, "t", records)
	end)

	harness.case("finish an ordinary restore with the leftovers of moves", SECURED, function(c)
		local node = start_fleet(c, "b1", "b2", "b3")
		local first, replicated = create(c, "single", 1), create(c, "double", 2)
		local function other_than(x, y)
			for _, id in ipairs(IDS) do
				if id ~= x and id ~= y then return id end
			end
		end
		wait_for_writes(c, "single")
		local second = other_than(first.owner_id)
		move(c, "single", second)
		assert.equal(first.log_epoch + 1, row(c, "single").log_epoch)
		veena(c, 0, "backup", c.dir .. "/backup")
		local dropped = replicated.replicas[2].id
		node:post("/v1/topics/double/partitions/0/replicas",
			{ topic_id = replicated.topic_id, add = other_than(replicated.owner_id, dropped), remove = dropped }, 200)
		create(c, "young", 1)
		local records = { single = move(c, "single", other_than(first.owner_id, second)),
			young = move(c, "young", other_than(row(c, "young").owner_id)), double = wait_for_writes(c, "double") }
		restore(c)
		assert.equal(0, wait_for_reports(c).at_risk)
		veena(c, 0, "recovery", "adopt")
		assert.matches("4 reported log%(s%) become deletable", veena(c, 0, "recovery", "finish"))
		assert.equal(1, node:get("/v1/topics/young", 200).json.replicas)
		for topic, acknowledged in pairs(records) do assert_served(c, topic, acknowledged) end
	end)

	harness.case("keep the newer log of a broker that starts late", SECURED, function(c)
		local node = start_fleet(c, "b1")
		local a = create(c, "t", 1)
		wait_for_writes(c, "t")
		veena(c, 0, "backup", c.dir .. "/backup")
		c.fleet:add_datanodes { "b2" }
		move(c, "t", "b2")
		datanodes.kill(c, "b2")
		local newer = lines(c, "b2", a)
		restore(c)
		wait_for_reports(c)
		veena(c, 0, "recovery", "adopt")
		wait_for_writes(c, "t")
		datanodes.start(c, "b2")
		eventually(15000, "b2 reports", function() return datanodes.get(c, "/v1/recovery").counts.diverged end)
		assert.equal("recovery_hold", node:post("/v1/topics/t/partitions/0/move", { target = "b2" }, 409).json.code)
		node:patch("/v1/topics/t", { replicas = 2 }, 200)
		node:post("/v1/control/rebalance/resume", "{}", 200, { ["Content-Type"] = "application/json" })
		eventually(15000, "the policy asks for a replica on b2", function()
			return node:get("/v1/decisions?kind=rebalance", 200).body:find("recovery_hold")
		end)
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
		assert.same(newer, lines(c, "b2", a))

		-- Both logs have records of their own, so only the operator's choice changes the leader.
		node:patch("/v1/topics/t", { replicas = 1 }, 200)
		node:post("/v1/control/rebalance/pause", { reason = "the test moves partitions" }, 200)
		veena(c, 0, "recovery", "adopt")
		local served = wait_for_writes(c, "t")
		assert.equal("b1", row(c, "t").owner_id)
		local status = veena(c, 0, "recovery", "status"):gsub("%s+", " ")
		assert.matches("`veena recovery adopt t/0 --leader b2`, which stops serving the current", status, 1, true)
		assert.matches("b2 %d+ %d+ yes, from offset %d+", status)
		local warning = "Do not adopt the log of a former leader.*recovery.md#the%-diverged%-log%-of%-a%-former%-leader"
		assert.matches(warning, veena(c, 1, "recovery", "finish"))
		assert.matches(warning, node:post("/v1/recovery/finish", { accept_data_loss = false }, 409).body)
		assert.matches("partition is required", veena(c, 1, "recovery", "adopt", "t", "--leader", "b2"))
		assert.matches("cannot adopt a log of b1", veena(c, 1, "recovery", "adopt", "t/0", "--leader", "b1"))
		assert.matches("1 partition%(s%) would stop", veena(c, 0, "recovery", "adopt", "t/0", "--leader", "b2", "--dry-run"))
		assert.matches("0 still held, 1 log", veena(c, 0, "recovery", "adopt", "t/0", "--leader", "b2"))
		assert.equal("b2", row(c, "t").owner_id)
		assert.same(newer, table.move(wait_for_writes(c, "t"), 1, #newer, 1, {}))
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
		assert.same(served, table.move(lines(c, "b1", a), 1, #served, 1, {}))
	end)

	harness.case("are protected if the hold ends without one that has no partition", SECURED, function(c)
		local node = start_fleet(c, "b1")
		local a = create(c, "t", 1)
		wait_for_writes(c, "t") -- A release does not resume on an empty log.
		c.fleet:add_datanodes { "b2" }
		veena(c, 0, "backup", c.dir .. "/backup")
		move(c, "t", "b2")
		datanodes.kill(c, "b2")
		local newer = lines(c, "b2", a)
		restore(c)
		eventually(20000, "b1 reports", function()
			return table.concat(datanodes.get(c, "/v1/recovery").waiting_for) == "b2"
		end)
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
		veena(c, 0, "recovery", "release")
		veena(c, 0, "recovery", "finish")
		wait_for_writes(c, "t")

		datanodes.start(c, "b2")
		eventually(15000, "b2 reports", function() return datanodes.get(c, "/v1/recovery").counts.diverged end)
		confirm(node, a, "b2", 503)

		-- While either broker is down, the advice is to start it, and not to give up the late log.
		for _, id in ipairs { "b1", "b2" } do
			datanodes.kill(c, id)
			eventually(15000, id .. " is missed", function()
				return datanodes.get(c, "/v1/recovery").differences[1].absent_member == id
			end)
			assert.matches("(data_loss); start " .. id, veena(c, 1, "recovery", "finish"), 1, true)
			datanodes.start(c, id)
			eventually(15000, id .. " reports", function()
				local report = datanodes.get(c, "/v1/recovery")
				return #report.waiting_for == 0 and report.differences[1].can_choose
			end)
		end
		veena(c, 0, "recovery", "adopt", "t/0", "--leader", "b2")
		assert.same(newer, table.move(wait_for_writes(c, "t"), 1, #newer, 1, {}))
		assert.matches("data_loss", veena(c, 1, "recovery", "finish"))
	end)

	-- A data node that receives no response to its inventory. While ROOT/ID/stall exists, it keeps waiting for one.
	local LOSES_RESPONSES = [[
		package.path = "contrib/datanode/?.lua;" .. package.path
		local api, loop = require "veena.member.api", require "veena.member.loop"
		local request = api.request
		function api.request(action, method, path, options)
			if not path:find("/inventory") then return request(action, method, path, options) end
			if request(action, method, path, options) then api.log("veena has the inventory") end
			while require("luv").fs_stat(%q) do loop.sleep(0.1) end
		end
		assert(loadfile "contrib/datanode/datanode.lua")(...)]]

	if harness.scaled(false, true) then
		harness.case("join a restored cluster only once they know that it has their inventory", SECURED, function(c)
			local function wait_logged(text)
				eventually(10000, text, function() return harness.read(c.dir .. "/b1.datanode.log"):find(text, 1, true) end)
			end
			c.datanode_script = c.dir .. "/deaf.lua"
			assert(io.open(c.datanode_script, "w")):write(LOSES_RESPONSES:format(c.dir .. "/disks/b1/stall")):close()
			start_fleet(c, "b1")
			wait_logged("the data belongs to")
			shell(c, "touch b1/stall")
			veena(c, 0, "backup", c.dir .. "/backup")
			restore(c)
			wait_logged("veena has the inventory") -- The hold does not wait for a broker without partitions.
			eventually(20000, "the hold ends", function() return veena(c, 0, "recovery", "finish") end)
			datanodes.kill(c, "b1")
			shell(c, "rm b1/stall")
			datanodes.start(c, "b1")
			wait_logged("run `veena recovery hold`")
			veena(c, 0, "recovery", "hold")
			eventually(10000, "b1 knows", function() return harness.read(c.dir .. "/disks/b1/cluster"):find("reported_to") end)
			eventually(20000, "the hold ends", function() return veena(c, 0, "recovery", "finish") end)
			wait_logged("the data belongs to cluster " .. c.nodes[1]:status().cluster_id)
		end)
	end

	harness.case("catch up on a long log after replicas went to 1 and back", SECURED, function(c)
		local node = start_fleet(c, "b1", "b2")
		local a = create(c, "t", 2)
		wait_for_writes(c, "t")
		node:patch("/v1/topics/t", { replicas = 1 }, 200)
		assert.equal(a.log_epoch + 1, row(c, "t").log_epoch)
		stop(c, a.owner_id)
		shell(c, ("rm */live/*.log; seq -f '%%g b1 1 1 0' 1500 >%s/live/t-%s-0.log"):format(a.owner_id, a.topic_id))
		datanodes.start(c, a.owner_id)
		local records = wait_for_writes(c, "t")
		veena(c, 0, "topics", "accept-loss", "t/0") -- The broker may have noticed that its log was replaced.
		node:patch("/v1/topics/t", { replicas = 2 }, 200)
		node:post("/v1/topics/t/partitions/0/replicas", { topic_id = a.topic_id, add = a.replicas[2].id }, 200)
		eventually(15000, "the follower is in sync", function() return row(c, "t").replicas[2].in_sync end)
		assert.same(records, table.move(lines(c, a.replicas[2].id, a), 1, #records, 1, {}))
	end)

	harness.case("beside a server register again and resume by themselves",
		{ nodes = 1, alone = true, flags = { "--member-heartbeat-ms", "300" } }, function(c)
		c:leader():patch("/v1/settings", { failover_after_s = 2 }, 200)
		datanodes.start(c, "n1", true)
		create(c, "t", 1)
		local records = wait_for_writes(c, "t")
		veena(c, 0, "backup", c.dir .. "/backup")
		restore(c)
		assert_served(c, "t", records)
		veena(c, 0, "recovery", "finish")
	end)

	harness.case("keep their data from a second cluster", ALONE, function(c)
		local node = c.nodes[1]
		datanodes.start(c, "b1")
		local a = create(c, "t", 1)
		local records = wait_for_writes(c, "t")
		datanodes.kill(c, "b1")
		node:kill()
		node:wipe()
		node:start():wait_ready()
		datanodes.start(c, "b1")
		eventually(10000, "the broker is refused", function()
			return harness.read(c.dir .. "/b1.datanode.log"):find("cannot watch[^\n]*other_cluster")
		end)
		node:get("/v1/cluster/members/b1", 404)
		assert.same(records, table.move(lines(c, "b1", a), 1, #records, 1, {}))
	end)

	if not release.has_first then return pending("of release 0.1.0 are protected by the hold: " .. release.missing) end
	harness.case("of release 0.1.0 are protected by the hold #extended", ALONE, function(c)
		release.use_first_datanode(c)
		local acknowledged, down = diverge_from_backup(c)
		local before = { moved = row(c, "moved"), failed = row(c, "failed"), young = row(c, "young") }
		restore(c)
		datanodes.start(c, down)
		eventually(20000, "the brokers try to delete", function()
			local metrics = c.nodes[1]:get("/metrics", 200).body
			return tonumber(metrics:match('confirm[^\n]*503[^\n]* (%d+)\n')) >= 8
		end)
		local kept = lines(c, before.young.owner_id, before.young)
		assert.same(acknowledged.young, table.move(kept, 1, #acknowledged.young, 1, {}))
		for _, topic in ipairs { "moved", "failed" } do
			veena(c, 0, "recovery", "release", topic, "--leader", before[topic].owner_id)
			assert_served(c, topic, acknowledged[topic])
		end
	end)
end)
