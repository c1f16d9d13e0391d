-- Who belongs to a cluster, seen from outside: servers that come, go, come back wiped, elsewhere or never were there.

local harness = require "cluster.harness"
local history = require "cluster.history"
local http, proc = harness.http, harness.proc

local SERVERS = "/v1/cluster/servers"

-- Until the leader shows the server as "voter", "learner", "promotable" or "gone".
local function await(c, node, what, ms)
	return harness.eventually(ms or 15000, node.id .. " is " .. what, function()
		local row = c:server(node.id)
		local is = row and (what == "promotable" and row.promotable or what == "voter" and row.voter or
			what == "learner" and not row.voter)
		return is or (what == "gone" and not row), row and http.encode(row) or "it has no row"
	end)
end

local AT_ONCE = 20 -- requests under way, each on a connection of its own: they share a sync, which may be slow

local function create(node, prefix, count)
	local conns = {}
	for i = 1, count + AT_ONCE do
		local at = i % AT_ONCE
		if conns[at] then
			local r = assert(conns[at]:receive("POST"))
			assert.equal(201, r.status, r.body)
		end
		if i <= count then
			conns[at] = conns[at] or assert(http.connect(node.http_port, 60))
			assert(conns[at]:send(http.format("POST", "/v1/topics", { name = prefix .. "-" .. i, partitions = 3 })))
		elseif conns[at] then
			conns[at]:close()
			conns[at] = nil
		end
	end
end

local function set_server(on, node, voter, status)
	local body = { id = node.id, cluster_addr = node:cluster_addr(), voter = voter }
	return on:post(SERVERS, body, status)
end

local function refused(r, code, ...)
	assert.equal(code, r.json.code, r.body)
	for _, word in ipairs { ... } do assert.truthy(r.json.error:find(word, 1, true), r.body) end
	assert.truthy(r.json.index, "a refusal by the state carries its index: " .. r.body)
end

local function hand_over(on, to, status)
	return on:post("/v1/cluster/leader", { to = to }, status)
end

-- Until the leader counts a server that is killed or frozen as gone: after two election timeouts.
local function await_missed(c, node)
	harness.eventually(5000, "the leader misses " .. node.id, function() return c:server(node.id).contact_ms > 1500 end)
end

-- No election was begun by this node behind the first `from` bytes of its log, so nobody has a newer term from it.
local function stood_for_nothing(node, from)
	assert.is_nil(node:log():find("role=candidate", from + 1, true))
end

describe("a server that joins", function()
	harness.case("is a learner, catches up, is promoted, and leads", { joiners = 1 }, function(c)
		local n4 = c.nodes[4]
		create(c:leader(), "before", 20)
		n4:start()
		await(c, n4, "voter")
		n4:wait_ready()
		c:settle()
		assert.same({ "n1", "n2", "n3", "n4" }, n4:status().voters)
		assert.equal(20, #n4:topic_names())
		n4:post("/v1/topics", { name = "through-n4", partitions = 3 }, 201)
		assert.equal("n4", hand_over(c:follower(), "n4", 200).json.leader)
		assert.equal("n4", c:leader().id)
		n4:stop()
		c:leader()
		n4:start():wait_ready() -- it is a member, whatever its flags say
		c:settle()
	end)

	-- An older release cannot read what the log holds or will hold; another cluster's server brings another history.
	harness.case("is refused when it is older or of another cluster", { joiners = 2 }, function(c)
		local old, stranger = c.nodes[4], c.nodes[5]
		old.flags = { "--max-entry-type", "22" }
		old:start()
		harness.eventually(10000, "the join is refused", function() return old:log():find("join.refused", 1, true) end)
		refused(set_server(c.nodes[2], old, false, 409), "older_release", "entry types up to 22")
		assert.equal(3, #c.nodes[1]:get(SERVERS, 200).json)
		local ready, why = old:is_ready()
		assert.is_false(ready, why)
		old:get("/v1/topics", 503)

		c.join, stranger.joiner, c.peers = nil, false, nil
		stranger.flags = { "--bootstrap" }
		stranger:start():wait_ready()
		refused(set_server(c.nodes[1], stranger, true, 409), "other_cluster", stranger:cluster_addr())
		assert.same({ "n5" }, stranger:status().voters)
	end)
end)

describe("a change of the servers", function()
	-- Both ways in: on the leader and forwarded by a follower, with the same answers. One that began with --learner stays
	-- a learner, and answers reads.
	harness.case("is judged alike on leader and follower, and a dry run changes nothing", { joiners = 1 }, function(c)
		local n4 = c.nodes[4]
		n4.flags = { "--learner" }
		create(c:leader(), "t", 5)
		n4:start():wait_ready()
		await(c, n4, "learner")
		local joined = proc.now_ms()
		assert.equal(5, #n4:topic_names())
		assert.equal(5, #n4:get("/v1/topics?consistency=strong", 200).json.topics)
		refused(set_server(c:leader(), n4, true, 409), "learner_only", "--learner")
		refused(hand_over(c:leader(), "n4", 409), "not_a_voter")
		local cases = {
			{ "POST", SERVERS, { id = "n9" }, 404 },
			{ "POST", SERVERS, { id = "n9", cluster_addr = c.nodes[1]:cluster_addr() }, 409 },
			{ "POST", SERVERS, { id = "a/b", cluster_addr = "x:1" }, 400 },
			{ "POST", SERVERS, { id = "n9", cluster_addr = "x" }, 400 },
			{ "POST", SERVERS, { id = "n9", voter = "yes" }, 400 },
			{ "POST", SERVERS, { cluster_addr = "x:1" }, 400 },
			{ "DELETE", SERVERS .. "/n9", nil, 404 },
			{ "DELETE", SERVERS .. "/n1", nil, 204, "dry" },
			{ "POST", "/v1/cluster/leader", { to = "n9" }, 404 },
			{ "POST", "/v1/cluster/leader", { to = "n4" }, 409 },
			{ "POST", "/v1/cluster/leader", { who = "n4" }, 400 },
		}
		local before = c:leader():status().voters
		local function judge(case)
			for _, target in ipairs { case[2], case[2] .. "?dry_run=true" } do
				local is_dry = target ~= case[2]
				if is_dry or not case[5] then
					local a = assert(http.request(c:leader().http_port, case[1], target, case[3]))
					local b = assert(http.request(c:follower().http_port, case[1], target, case[3]))
					local want = is_dry and case[4] ~= 400 and 200 or case[4]
					assert.equal(want, a.status, case[1] .. " " .. target .. ": " .. a.body)
					if a.json then a.json.index = nil end
					if b.json then b.json.index = nil end
					assert.same(a.json, b.json, case[1] .. " " .. target)
					if is_dry and want == 200 then
						assert.is_true(a.json.dry_run)
						assert.equal(case[4] < 300 and case[5] ~= "dry", a.json.would, a.body)
					end
				end
			end
		end
		for _, case in ipairs(cases) do judge(case) end
		proc.sleep_ms(math.max(0, joined + 1500 - proc.now_ms())) -- so long a learner keeps up before it is promoted
		local row = c:server("n4")
		assert.is_false(row.voter or row.promotable)
		assert.equal("it was started with --learner", row.reason)
		judge { "POST", SERVERS, { id = "n4", voter = false }, 200 }
		assert.same(before, c:leader():status().voters)
		for _, node in ipairs(c.nodes) do assert.is_nil(node:log():find("raft.transfer", 1, true)) end
	end)

	harness.case("F10: leaves neither too few voters nor a minority of living ones", {}, function(c)
		local leader, follower = c:leader(), c:follower()
		refused(leader:delete(SERVERS .. "/" .. follower.id, 409), "below_min_voters", "2 voters", "minimum is 3")
		refused(leader:post(SERVERS, { id = follower.id, voter = false }, 409), "below_min_voters")
		leader:patch("/v1/settings", { min_voters = 1 }, 200)
		follower:kill()
		local living
		for _, node in ipairs(c.nodes) do
			if node ~= leader and node ~= follower then living = node end
		end
		await_missed(c, follower)
		refused(leader:delete(SERVERS .. "/" .. living.id, 409), "no_healthy_majority", follower.id)
		leader:delete(SERVERS .. "/" .. follower.id, 204)
		leader:delete(SERVERS .. "/" .. living.id, 204)
		assert.same({ leader.id }, leader:status().voters)
		leader:post("/v1/topics", { name = "alone", partitions = 3 }, 201)
	end)

	-- The dead stay in the configuration, so that a quorum is one of all five and the next loss is no silent end.
	harness.case("F10: is made by nobody but an operator, however many die", {
		nodes = 5, flags = { "--dead-after-s", "1", "--member-heartbeat-ms", "200" },
	}, function(c)
		local five = { "n1", "n2", "n3", "n4", "n5" }
		create(c:leader(), "t", 20)
		c:settle()
		local dead = {}
		for i = 1, 2 do
			dead[i] = c:follower()
			dead[i]:kill()
		end
		harness.eventually(10000, "both are called dead", function()
			local marked = {}
			for _, m in ipairs(c:leader():get("/v1/cluster/members", 200).json.members) do marked[m.id] = m.status == "dead" end
			return marked[dead[1].id] and marked[dead[2].id]
		end)
		proc.sleep_ms(harness.scaled(0, 60000))
		assert.same(five, c:leader():status().voters)
		create(c:leader(), "u", 5)
		local kept = c:follower().id
		local no = c:leader():post("/v1/cluster/members/" .. kept .. "/decommission", {}, 409).json
		assert.equal("no_healthy_majority", no.code)
		assert.equal("no_healthy_majority", no.reasons[1].code)
		local survivor = c:follower()
		dead[3] = c:leader()
		dead[3]:kill()
		harness.eventually(10000, "two of five have no leader", function() return survivor:status().leader == "" end)
		local r = survivor:post("/v1/topics", { name = "refused", partitions = 3 }, 503)
		assert.equal("no_leader", r.json.code)
		assert.equal("none", r.json.outcome)
		assert.equal("no_leader", survivor:delete(SERVERS .. "/" .. dead[1].id, 503).json.code)
		dead[1]:start():wait_ready()
		assert.same(five, c:leader():status().voters)
		c:settle()
		assert.equal(25, #dead[1]:topic_names())
	end)

	-- A voter becomes a learner and a voter again; the leader may demote and remove itself, and another goes on.
	harness.case("reaches every standing, the leader's own too", { joiners = 1 }, function(c)
		local n4 = c.nodes[4]
		n4:start():wait_ready()
		await(c, n4, "voter")
		local row = n4:post(SERVERS, { id = "n4", voter = false }, 200).json
		assert.same({ id = "n4", cluster_addr = n4:cluster_addr(), voter = false, staged = false }, row)
		c:settle()
		assert.same({ "n4" }, c.nodes[1]:status().learners)
		await(c, n4, "promotable")
		assert.is_true(n4:post(SERVERS, { id = "n4" }, 200).json.voter)
		assert.is_true(n4:post(SERVERS, { id = "n4" }, 200).json.voter) -- once more: all is as asked
		local old = c:leader()
		local gone = old:delete(SERVERS .. "/" .. old.id, 204)
		assert.truthy(tonumber(gone.headers["x-veena-index"]))
		local left = {}
		for _, node in ipairs(c.nodes) do
			if node ~= old then left[#left + 1] = node end
		end
		harness.eventually(5000, "another leads without it", function()
			local status = left[1]:status()
			return status.leader ~= "" and status.leader ~= old.id and #status.voters == 3
		end)
		left[1]:post("/v1/topics", { name = "goes-on", partitions = 3 }, 201)
		harness.eventually(5000, old.id .. " knows it", function() return old:log():find("node.removed", 1, true) end)
	end)

	-- A removed server says so, asks nobody for votes, and comes back only when it is added.
	harness.case("that removes a server stops it, until it is added again", { joiners = 1 }, function(c)
		local n4 = c.nodes[4]
		n4:start():wait_ready()
		await(c, n4, "voter")
		c:leader():delete(SERVERS .. "/n4", 204)
		harness.eventually(5000, "n4 knows that it was removed", function() return n4:log():find("node.removed", 1, true) end)
		n4:stop()
		local before = #n4:log()
		n4:start()
		n4:wait_said("role=precandidate", 10000, before) -- it asks whether it might lead, and after 15 s whether it may join
		if harness.scaled(false, true) then n4:wait_said("node.removed", 30000, before) end
		assert.is_nil(c.nodes[1]:get(SERVERS, 200).json[4])
		stood_for_nothing(n4, before)
		assert.equal(201, set_server(c.nodes[2], n4, true).status)
		await(c, n4, "voter")
		n4:wait_ready()
		c:settle()
	end)
end)

describe("handing over", function()
	-- 50,000 entries behind, dead, itself, a learner, unknown: at once, and the leader goes on.
	harness.case("F07: to a server that cannot take over is refused at once", {}, function(c)
		local leader, behind = c:leader(), c:follower()
		behind:pause()
		create(leader, "t", harness.scaled(500, 50000))
		await_missed(c, behind)
		refused(hand_over(leader, behind.id, 409), "target_not_alive", behind.id)
		behind:resume()
		local r = hand_over(leader, behind.id)
		assert.truthy(r.status == 200 or r.json.code == "target_behind" or r.json.code == "target_not_alive" or
			r.json.code == "transfer_failed", r.body)
		leader = c:leader()
		refused(hand_over(leader, leader.id, 409), "already_leader")
		refused(hand_over(leader, "n9", 404), "member_not_found")
		leader:post("/v1/topics", { name = "goes-on", partitions = 3 }, 201)
	end)

	-- Under load: no write is lost or doubled, and none waits long.
	harness.case("F07: again and again loses no write", {}, function(c)
		local loads = { history.start_load(c, "a"), history.start_load(c, "b") }
		harness.eventually(10000, "the load gets through", function() return history.first_created(loads, 0) end)
		for i = 1, harness.scaled(8, 20) do
			local leader = c:leader()
			local to = c.nodes[leader == c.nodes[i % 3 + 1] and (i + 1) % 3 + 1 or i % 3 + 1]
			local begun = proc.now_ms()
			-- Who does not take over in time is asked again; it may have done so a moment later.
			harness.eventually(10000, to.id .. " leads", function()
				local r = hand_over(c.nodes[i % 2 + 1], to.id)
				return r.status == 200 or c:leader() == to, r.body
			end)
			harness.eventually(1000, "a create succeeds again", function() return history.first_created(loads, begun) end)
		end
		for _, load in ipairs(loads) do load.stop() end
		c:settle()
		history.check(c, loads)
	end)
end)

describe("a server that was cut off", function()
	-- It raises nothing while it is gone, and topples nobody when it is back: not before and not after it is added.
	harness.case("F09: and removed meanwhile topples no leader", { faults = true, flags = { "--min-voters", "2" } },
		function(c)
			local leader, gone = c:leader(), c:follower()
			local began = #gone:log()
			c:isolate(gone, true)
			leader:delete(SERVERS .. "/" .. gone.id, 204)
			create(leader, "meanwhile", 50)
			harness.eventually(40000, "it was cut off for several elections' time", function()
				return tonumber(gone:get("/v1/topics", 200).headers["x-veena-contact-ms"]) > harness.scaled(2000, 30000)
			end)
			local before = #gone:log()
			c:isolate(gone, false)
			for _, node in ipairs(c.nodes) do
				if node ~= gone then gone:wait_said("peer.up node=" .. gone.id .. " peer=" .. node.id, 10000, before) end
			end
			proc.sleep_ms(1000) -- the longest until it asks for votes again, if it ever does
			local added = proc.now_ms()
			assert.equal(201, set_server(leader, gone, false).status)
			await(c, gone, "promotable")
			-- How well it kept up before it was removed says nothing about now.
			assert.is_true(proc.now_ms() - added > 900, "promotable before it was watched for a second")
			c:settle()
			stood_for_nothing(gone, began)
			assert.equal(50, #gone:topic_names())
		end)
end)

describe("a server that is not there", function()
	harness.case("F11: changes nothing, and a lagging learner says how far it is behind", { nodes = 1, joiners = 1 },
		function(c)
			local n1, n2 = c.nodes[1], c.nodes[2]
			-- It is looked for during seconds, and all else goes on meanwhile.
			local absent = "127.0.0.1:" .. proc.free_ports(1)[1]
			local looking = assert(http.connect(n1.http_port, 60))
			assert(looking:send(http.format("POST", SERVERS, { id = "n9", cluster_addr = absent, voter = true })))
			create(n1, "still", 1)

			n2.flags = { "--learner" }
			n2:start():wait_ready()
			await(c, n2, "learner")
			n2:pause()
			create(n1, "t", 300)
			local r = n1:post(SERVERS, { id = "n2", voter = true }, 409)
			assert.equal("learner_only", r.json.code, "its flag counts first: " .. r.body)
			n2:kill()
			n2.flags = nil
			n2:start()
			await(c, n2, "promotable")
			n2:pause()
			create(n1, "u", 300)
			r = n1:post(SERVERS, { id = "n2", voter = true }, 409)
			refused(r, "target_behind", "entries behind")
			assert.same({ "n1" }, n1:status().voters)
			create(n1, "goes-on", 1)
			n2:resume()
			await(c, n2, "promotable")
			local r9 = assert(looking:receive("POST"))
			looking:close()
			assert.equal(409, r9.status, r9.body)
			refused(r9, "target_not_alive", absent)
			assert.same({ "n1" }, n1:status().voters)
			n1:post(SERVERS, { id = "n2", voter = true }, 200)
			await(c, n2, "voter")
		end)
end)

describe("a server that never registered", function()
	-- narad 25, 58, 59, 60: taken in, and gone before it had written anything: a leader that never heard it holds newer
	-- entries back for it. Any node takes the word that it may be forgotten, also while a voter is down.
	harness.case("is forgotten, and nobody who is somebody", { joiners = 1, faults = true }, function(c)
		local n4 = c.nodes[4]
		local function forget(node, id, status)
			return node:post("/v1/cluster/members/" .. id .. "/forget", "{}", status).json
		end
		local first, others = c:leader(), {}
		for i = 1, 3 do
			if c.nodes[i] ~= first then
				others[#others + 1] = c.nodes[i]
				c.nodes[i]:faults { cut = { n4 } } -- of who is to lead next none hears it
			end
		end
		n4:faults { cut = { c.nodes[1], c.nodes[2], c.nodes[3] } }
		n4:start()
		harness.eventually(10000, "n4 runs", function()
			local ok, r = pcall(n4.get, n4, "/healthz")
			return ok and r.status == 200
		end)
		n4:faults { sync = "r", cut = others } -- it reaches the leader now, and never says what it is
		harness.eventually(10000, "n4 is taken in", function()
			return #first:get(SERVERS, 200).json == 4
		end)
		n4:kill()
		first:post("/v1/cluster/leader", "{}", 200)
		harness.eventually(10000, "another leads", function()
			return c:leader() ~= first
		end)
		table.remove(c.nodes)
		local leader, follower = c:leader(), c:follower()
		assert.same({}, leader:status().held_back) -- the state is already in the newest format
		assert.equal("member_exists", forget(follower, follower.id, 409).code)
		assert.equal("bad_parameter", forget(follower, leader.id, 400).code)
		assert.equal("member_not_found", forget(follower, "n9", 404).code)
		local third
		for _, node in ipairs(c.nodes) do
			if node ~= leader and node ~= follower then third = node end
		end
		third:kill()
		assert.same({ id = "n4", voter = false }, forget(follower, "n4", 200))
		harness.eventually(10000, "n4 leaves the configuration", function()
			return #leader:get(SERVERS, 200).json == 3
		end)
		leader:post("/v1/topics", { name = "labelled", labels = { k = "v" } }, 201)
		third:start():wait_ready()
		c:settle()
	end)
end)

describe("a machine that comes back", function()
	-- A vote of a disk that is gone must not count: with n2 stale, the empty n3 would elect a leader without what n1 and
	-- n3 acknowledged.
	harness.case("F12: with an empty disk counts for nothing until it is admitted anew", {}, function(c)
		local n1, n2, n3 = c.nodes[1], c.nodes[2], c.nodes[3]
		n2:stop()
		create(c:leader(), "acknowledged", 20)
		n1:kill()
		n3:kill()
		n3:wipe()
		local before = #n3:log()
		n2:start()
		n3:start()
		n2:wait_said("role=precandidate", 10000) -- and from here on again and again
		n3:wait_said("bootstrap.waiting", 10000, before) -- two seconds behind its start
		proc.sleep_ms(harness.scaled(0, 10000))
		for _, node in ipairs { n2, n3 } do
			assert.equal("", node:status().leader, node.id)
			assert.is_false((node:is_ready()))
		end
		n3:get("/v1/topics", 503) -- not an empty 200
		n1:start()
		harness.eventually(15000, "n3 is admitted and votes", function()
			local row = c:server("n3")
			return row and row.voter and n3:is_ready()
		end)
		c:settle()
		assert.equal(20, #n3:topic_names())
		assert.same({ "n1", "n2", "n3" }, n3:status().voters)
	end)

	harness.case("F12: with its disk at another address is found there", {}, function(c)
		local moved = c:follower()
		moved:stop()
		moved.cluster_port, moved.http_port = table.unpack(proc.free_ports(2))
		-- Its own entry follows; the others' --peers still say where it was.
		c.peers = c.peers:gsub(moved.id .. "@[^,]+", moved.id .. "@" .. moved:cluster_addr())
		moved:start()
		harness.eventually(10000, "everybody knows the new address", function()
			for _, node in ipairs(c.nodes) do
				for _, row in ipairs(node:get(SERVERS, 200).json) do
					if row.id == moved.id and (row.cluster_addr ~= moved:cluster_addr() or
						row.http_addr ~= "127.0.0.1:" .. moved.http_port) then
						return nil, node.id .. " says " .. http.encode(row)
					end
				end
			end
			return true
		end)
		moved:wait_ready()
		assert.equal(moved.id, hand_over(c:leader(), moved.id, 200).json.leader)
		moved:post("/v1/topics", { name = "there", partitions = 3 }, 201)
		c:settle()
	end)

	-- The full list of peers, an empty disk, no place in the cluster: neither a cluster of its own nor an empty answer.
	harness.case("F14: for the first time is not ready until it is admitted", { nodes = 4, start = false }, function(c)
		local n4 = c.nodes[4]
		c.flags = { "--initial-members", "n1,n2,n3" }
		n4:start()
		harness.eventually(10000, "n4 listens", function() return n4:get("/readyz", 503) end)
		proc.sleep_ms(1000) -- two rounds in which it would have formed one
		assert.is_false((n4:is_ready()))
		n4:get("/v1/topics", 503)
		n4:get("/v1/topics?consistency=strong", 503)
		for i = 1, 3 do c.nodes[i]:start() end
		for i = 1, 3 do c.nodes[i]:wait_ready() end
		create(c.nodes[1], "t", 10)
		n4:wait_ready()
		await(c, n4, "voter")
		assert.equal(10, #n4:topic_names())
		assert.equal(c.nodes[1]:status().cluster_id, n4:status().cluster_id)
		c:settle()
	end)
end)
