-- Policies that are pushed: what acts and where, what is refused, what stands in when one fails, brakes, admission.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local history = require "cluster.history"

local LUA = { ["Content-Type"] = "text/x-lua" }

-- Places everything on one member; the reason says which text it was.
local function all_on(member, mark)
	return ("return { place = function(c, t, ps) local o = {} for _, p in ipairs(ps) do o[p] = %q end return o, %q end }")
		:format(member, mark or member)
end

local function owners(node, topic)
	local set, n = {}, 0
	for _, a in ipairs(node:get("/v1/topics/" .. topic .. "/assignments", 200).json.assignments) do
		if not set[a.owner_id] then set[a.owner_id], n = true, n + 1 end
	end
	return n == 1 and next(set) or "several"
end

-- Creates topics until one is placed as the policy that is to be in force would.
local made = 0
local function acts(node, member)
	harness.eventually(10000, "a policy that places on " .. member, function()
		made = made + 1
		local r = node:post("/v1/topics", { name = "t" .. made })
		local got = r.status == 201 and owners(node, "t" .. made) or r.body
		return got == member, got
	end)
end

local function policy(node, kind)
	for _, p in ipairs(node:get("/v1/policies", 200).json.policies) do
		if p.kind == kind then return p end
	end
end

describe("policies", function()
	-- Who is killed is given partitions all the same: it is not dead before the end.
	harness.case("act on the next leader, and go back under load", { flags = { "--dead-after-s", "3600" } }, function(c)
		local leader, follower = c:leader(), c:follower()
		harness.eventually(10000, "three members", function()
			return #leader:get("/v1/cluster/members", 200).json.members == 3
		end)
		local put = follower:put("/v1/policies/placement?note=first", all_on("n1"), 200, LUA).json
		assert.equal(1, put.version)
		acts(leader, "n1")
		acts(follower, "n1")
		-- Somebody else's push in between is seen.
		local etag = leader:get("/v1/policies/placement", 200).headers.etag
		local mine = { ["Content-Type"] = "text/x-lua", ["If-Match"] = etag }
		assert.equal(2, follower:put("/v1/policies/placement", all_on("n2"), 200, mine).json.version)
		assert.equal("changed", follower:put("/v1/policies/placement", all_on("n3"), 412, mine).json.code)
		assert.equal(412, leader:put("/v1/policies", { kinds = { placement = all_on("n3") }, expected_version = 1 }).status)
		acts(leader, "n2")

		follower:post("/v1/control/drain/pause", { reason = "for all" }, 200)

		leader:kill()
		local heir = c:leader(20000)
		acts(heir, "n2")
		assert.equal("for all", heir:status().paused[1].reason)
		local now = policy(heir, "placement")
		assert.same({ 2, "pushed", "active", "anonymous" }, { now.version, now.source, now.state, now.author })

		-- A rollback while topics are made: each create is placed by one text or the other, whole, and none is lost.
		local load = history.start_load(c, "load")
		local function created()
			local names = {}
			for _, line in ipairs(load.lines()) do
				if line.status == "201" then names[#names + 1] = line.name end
			end
			return names
		end
		local function goes_on(count, what)
			local from = #created()
			harness.eventually(20000, what, function() return #created() >= from + count end)
		end
		goes_on(30, "creates before the rollback")
		assert.equal(3, heir:post("/v1/policies/placement/rollback", { version = 1, note = "back" }, 200).json.version)
		goes_on(harness.scaled(100, 1000), "creates behind the rollback")
		load.stop()
		local seen = {}
		for _, name in ipairs(created()) do
			local who = owners(heir, name)
			assert(who == "n1" or who == "n2", name .. " is placed on " .. who)
			assert(who ~= "n2" or not seen.n1, name .. " is placed by the version before")
			seen[who] = true
		end
		assert.same({ n1 = true, n2 = true }, seen)
		local newest = heir:get("/v1/policies/placement/history", 200).json.versions[1]
		assert.same({ 3, 1, "back" }, { newest.version, newest.copy_of, newest.note })
		assert.equal(all_on("n2"), heir:get("/v1/policies/placement?version=2", 200).body)
		heir:delete("/v1/policies/placement", 200)
		assert.equal("shipped", policy(heir, "placement").source)
	end)

	-- What fails is refused before it is written; when it fails later, the last good version answers.
	harness.case("F39, F42: are refused or fall back when they run wild", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		local wild = {
			{ "return {", 1 }, { "return { place = function(c)\n  return c.no.such\nend }", 2 }, { "return {}" },
			{ "return { place = function() return 7 end }" },
			{ "while true do end" },
			{ "return { place = function() while true do pcall(function() while true do end end) end end }" },
			{ "return { place = function() local s = 'x' while true do s = s .. s end end }" },
			{ "return { place = function() return ('x'):rep(1e9) end }" },
		}
		for _, w in ipairs(wild) do
			local r = node:put("/v1/policies/placement", w[1], 422, LUA).json
			assert.equal("bad_policy", r.code)
			assert.equal("placement", r.kind)
			if w[2] then assert.equal(w[2], r.line) end
		end
		assert.equal(0, policy(node, "placement").version)

		node:put("/v1/policies/placement", all_on("n1", "good"), 200, LUA)
		local sly = "return { place = function(c, t, ps) while t.name == 'evil' do end local o = {} "
			.. "for _, p in ipairs(ps) do o[p] = 'n1' end return o, 'sly' end }"
		node:put("/v1/policies/placement", sly, 200, LUA)
		harness.eventually(5000, "the second version", function()
			return node:post("/v1/policies/placement/try", { topic = "x" }, 200).json.reason == "sly"
		end)
		node:post("/v1/topics", { name = "evil" }, 201)
		assert.equal("n1", owners(node, "evil"))
		local p = policy(node, "placement")
		assert.same({ 2, "active" }, { p.version, p.state })
		assert.matches("budget", p.fault.message)
		assert.equal("policy_fault", node:status().alarms[1].code)
		-- One overrun disables nothing.
		local began = harness.proc.now_ms()
		for i = 1, 5 do node:post("/v1/topics", { name = "calm" .. i }, 201) end
		assert.equal(1, policy(node, "placement").fault.count, harness.proc.now_ms() - began .. " ms")
		assert.equal("sly", node:get("/v1/decisions?topic=calm5", 200).json.decisions[1].reason)
		node:put("/v1/policies/placement", sly, 200, LUA)
		assert.is_nil(policy(node, "placement").fault)
	end)

	-- Several kinds and their modules come as one: no run ever sees the one without the other.
	harness.case("F43: come whole, with the modules that they share", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		local function push(n)
			local text = ("return { place = function(c, t, ps) local n = require 'lib.number' "
				.. "if n ~= %d then error('half of it: ' .. n) end local o = {} for _, p in ipairs(ps) do o[p] = 'n1' end "
				.. "return o, 'v' .. n end }"):format(n)
			return node:put("/v1/policies", { kinds = { placement = text }, lib = { number = "return " .. n },
				note = "v" .. n }, 200).json.version
		end
		for n = 1, harness.scaled(10, 100) do
			assert.equal(n, push(n))
			for i = 1, 3 do node:post("/v1/topics", { name = ("v%d-%d"):format(n, i) }, 201) end
		end
		assert.same({}, node:status().policy_faults)
		local r = node:put("/v1/policies", { kinds = { placement = all_on("n1"), drain = "return 1" } }, 422).json
		assert.equal("drain", r.kind)
		assert.equal("v" .. harness.scaled(10, 100), policy(node, "placement").note)
		assert.equal(0, policy(node, "drain").version)
	end)

	-- Files stand behind what is pushed; they should be the same everywhere, for any server may lead next.
	harness.case("come from files that are the same on all servers", { start = false }, function(c)
		local function write(node, text)
			local file = assert(io.open(node.policy_dir .. "/placement.lua", "w"))
			file:write(text)
			file:close()
		end
		for _, node in ipairs(c.nodes) do
			node.policy_dir = ("%s/policies-%s"):format(c.dir, node.id)
			assert(os.execute("mkdir '" .. node.policy_dir .. "'"))
			write(node, all_on("n1"))
			node:start({ "--policy-dir", node.policy_dir, "--member-heartbeat-ms", "300" })
		end
		local leader = c:leader()
		local function alarm(wanted)
			harness.eventually(15000, wanted and "an alarm" or "no alarm", function()
				local found
				for _, a in ipairs(leader:status().alarms) do found = found or (a.code == "policy_files_differ" and a.message) end
				return (found ~= nil) == wanted, found
			end)
		end
		acts(leader, "n1")
		alarm(false)
		assert.equal("file", policy(leader, "placement").source)
		write(leader, all_on("n2"))
		leader:signal(harness.proc.SIGHUP)
		acts(leader, "n2")
		alarm(true)
		-- A push counts before any file; taken back, the file is in force again.
		leader:put("/v1/policies/placement", all_on("n3"), 200, LUA)
		acts(leader, "n3")
		leader:delete("/v1/policies/placement", 200)
		acts(leader, "n2")
		for _, node in ipairs(c.nodes) do write(node, all_on("n2")) end
		alarm(false)
	end)

	-- What a policy decided can be looked up, with what it saw; why says what stands in the way.
	harness.case("leave decisions behind, and say why", { nodes = 1, alone = true,
		flags = { "--member-heartbeat-ms", "500", "--own-partitions", "off" } }, function(c)
		local node = c.nodes[1]
		local function why(topic, p)
			return node:get(("/v1/why/topics/%s/partitions/%d"):format(topic, p), 200).json.partitions[1]
		end
		-- A decision is there before it is known what became of it.
		local function settled(path)
			return harness.eventually(10000, "an outcome", function()
				local answer = node:get(path, 200).json
				local d = answer.decisions and answer.decisions[1] or answer
				return d.intents[1].outcome ~= "pending" and d
			end)
		end
		node:post("/v1/topics", { name = "orders", partitions = 3 }, 201)
		local w = why("orders", 0)
		assert.same({ "unplaced", "no_receivers" }, { w.state, w.code })
		assert.truthy(w.since and w.next)
		local fleet = Fleet.build(c, { brokers = 1 })
		fleet:wait("placed")
		w = why("orders", 0)
		assert.equal("placed", w.code)
		local all = node:get("/v1/why/topics/orders", 200).json.partitions
		assert.same({ 3, 0, 1, 2 }, { #all, all[1].partition, all[2].partition, all[3].partition })
		local d = settled("/v1/decisions/" .. w.decision_id)
		assert.equal(d.kind, w.decision_kind)
		assert.equal("placement", d.kind)
		assert.same({ "b1", "applied" }, { d.intents[1].to, d.intents[1].outcome })
		assert.equal("b1", d.saw.cluster.members[1].id)
		assert.equal("orders", d.saw.calls[1].topic.name)
		-- The decision again, made of what it saw.
		local veena = require "veena.spec"
		local saw = veena.json(require("cluster.http").encode(d.saw))
		local r = veena.try(veena.policy("policies/placement.lua"), veena.cluster(saw.cluster), saw.calls[1])
		assert.equal(3, #r.intents)
		for i, intent in ipairs(r.intents) do
			assert.same({ d.intents[i].partition, d.intents[i].to, d.intents[i].reason },
				{ intent.partition, intent.to, intent.reason })
		end
		assert.equal(1, #node:get("/v1/decisions?topic=orders&partition=2&limit=1", 200).json.decisions)
		assert.equal("decision_not_found", node:get("/v1/decisions/1-999", 404).json.code)
		assert.equal("policy_not_found", node:get("/v1/decisions?kind=weather", 404).json.code)

		node:post("/v1/control/rebalance/pause", { reason = "by hand" }, 200)
		fleet:add_broker("b2")
		node:post("/v1/topics/orders/partitions/0/move", { target = "b2" }, 202)
		w = why("orders", 0)
		assert.same({ "moving", "b2", "alive" }, { w.state, w.blocked_by.member, w.blocked_by.status })
		node:post("/v1/cluster/members/b1/decommission", {}, 204)
		w = why("orders", 1)
		assert.same({ "placed", "owner_draining", "b1" }, { w.state, w.code, w.blocked_by.member })
		assert.matches("paused rebalance %(by hand%)", w.next)
		fleet.brokers.b1:silence()
		node:patch("/v1/settings", { dead_after_s = 2 }, 200) -- not before: nobody dies while we look
		harness.eventually(20000, "a dead owner", function() return why("orders", 1).state == "owner_dead" end)
		w = why("orders", 1)
		assert.same({ "owner_dead", "b1", "dead" }, { w.code, w.blocked_by.member, w.blocked_by.status })
		assert.equal("source_dead", why("orders", 0).code)
		local dead = settled("/v1/decisions?kind=liveness&member=b1")
		assert.same({ true, "applied" }, { dead.intents[1].dead, dead.intents[1].outcome })
		-- Since when it is so outlives the process.
		local since = why("orders", 0).since
		node:stop()
		node:start()
		c:leader()
		assert(math.abs(since - why("orders", 0).since) <= 1)
	end)

	-- That a veenad lives says nothing of the broker beside it, from which the target copies.
	harness.case("name the server whose broker may be missing", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		local topic = node:post("/v1/topics", { name = "t", partitions = 3 }, 201).json
		local broker = Fleet.build(c):add_broker("b1")
		local move = node:post("/v1/topics/t/partitions/0/move", { target = "b1", pin = true }, 202).json
		local function blocker()
			return node:get("/v1/why/topics/t/partitions/0", 200).json.partitions[1].blocked_by
		end
		assert.same({ member = "n1", status = "alive" }, blocker())
		broker:post("/v1/topics/t/partitions/0/move/progress", { topic_id = topic.id, move_id = move.move_id,
			phase = "copying", copied_bytes = 1, total_bytes = 2 })
		assert.same({ member = "b1", status = "alive" }, blocker())
	end)

	harness.case("are tried without effect", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		Fleet.build(c, { brokers = 2 })
		node:post("/v1/topics", { name = "orders", partitions = 6 }, 201)
		-- Not the digest, which each heartbeat of the node's own member changes.
		local function state()
			local members = {}
			for _, m in ipairs(node:get("/v1/cluster/members", 200).json.members) do
				members[m.id] = { m.status, m.draining }
			end
			return { members, node:topic_names(), node:get("/v1/topics/orders/assignments", 200).json }
		end
		local before = state()
		local function try(kind, body, want)
			return node:post("/v1/policies/" .. kind .. "/try", body, want or 200).json
		end
		local r = try("placement", { topic = { name = "new", partitions = 9 } })
		assert.equal(9, #r.intents)
		-- With a member dead nothing goes there; the policy is told, and the core would refuse it too.
		r = try("placement", { topic = "new", member = { id = "b1", status = "dead" } })
		for _, intent in ipairs(r.intents) do assert.not_equal("b1", intent.to) end
		r = try("placement", { source = all_on("b1"), topic = "new", member = { id = "b1", status = "dead" } })
		assert.same({ 0, 3, "target_not_alive" }, { #r.intents, #r.refused, r.refused[1].code })
		r = try("rebalance", { member = { id = "b1", draining = true }, passes = 10 })
		assert(#r.intents > 0)
		for _, intent in ipairs(r.intents) do assert.not_equal("b1", intent.to) end
		r = try("liveness", { member = { id = "b2", silent_s = 1000 } })
		assert.is_true(r.intents[1].dead)
		r = try("schema", { old = { type = "object" }, new = { type = "string" } })
		assert.equal("schema_conflict", r.refused[1].code)
		assert.equal(2, try("rebalance", { source = "return {\n plan = function() error('x') end }" }, 422).line)
		assert.equal("bad_field", try("placement", { passes = 1000 }, 400).code)
		assert.equal("bad_field", try("placement", { nonsense = 1 }, 400).code)
		assert.equal("policy_not_found", try("weather", {}, 404).code)
		assert.same(before, state())
	end)

	-- What costs a policy little may cost whoever copies it much: one long text, or one table, that stands in a list many
	-- times. Neither a question nor a pass may be made to hold all of it.
	harness.case("cannot fill the memory of who asks them", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		local function try(kind, body, want)
			return node:post("/v1/policies/" .. kind .. "/try", body, want).json
		end
		local function plan(text) return { source = "return { plan = function() " .. text .. " end }" } end
		local LONG = "local s = string.rep('x', 60000) "
		local r = try("rebalance", plan(LONG .. "return {{ topic = s, partition = 0, to = s, reason = s }}, s"), 200)
		local intent = r.refused[1].intent
		assert.same({ 256, 256, 256 }, { #intent.topic, #intent.to, #intent.reason })
		r = try("placement", { source = "return { place = function() " .. LONG .. "return { [0] = 'n1' }, s end }" }, 200)
		assert.equal(256, #r.intents[1].reason)
		r = try("rebalance", plan(LONG .. [[
			for _ = 1, 4 do s = s .. s end
			local list = {}
			for i = 1, 1000 do list[i] = s end
			return list]]), 422)
		assert.matches("an intent is a string", r.error)
		r = try("placement", { topic = { name = "new", partitions = 1000000000000 } }, 400)
		assert.matches("partitions: must be 1 to 4096", r.error)
	end)

	harness.case("are paused and go on", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		local function pause(kind, body, want) return node:post("/v1/control/" .. kind .. "/pause", body, want).json end
		pause("placement", { reason = "night" }, 200)
		local topic = node:post("/v1/topics", { name = "late" }, 201).json
		assert.equal("", owners(node, topic.name))
		local paused = node:status().paused[1]
		assert.same({ "placement", "night", "anonymous" }, { paused.kind, paused.reason, paused.author })
		assert.truthy(node:get("/metrics").body:find('veena_control_paused{kind="placement"} 1', 1, true))
		assert.is_true(node:get("/v1/control", 200).json.control[1].paused)
		node:post("/v1/control/placement/resume", {}, 200)
		harness.eventually(15000, "the owner that was missing", function() return owners(node, "late") == "n1" end)
		assert.same({}, node:status().paused)
		pause("placement", { reason = "a moment", for_s = 1 }, 200)
		harness.eventually(15000, "the end of the pause", function() return #node:status().paused == 0 end)
		-- What is under way can be taken back with it.
		pause("rebalance", { reason = "quiet" }, 200)
		Fleet.build(c, { brokers = 1 })
		for p = 0, 1 do node:post(("/v1/topics/late/partitions/%d/move"):format(p), { target = "b1" }, 202) end
		local stopped = pause("rebalance", { reason = "no more", abort_moves = true }, 200)
		assert.same({ 2, false }, { stopped.aborted, stopped.more })
		assert.same({}, node:get("/v1/cluster/moves", 200).json.moves)
		assert.equal("n1", owners(node, "late"))
		assert.equal("bad_field", pause("schema", { reason = "x" }, 400).code)
		assert.equal("bad_field", pause("drain", { reason = "" }, 400).code)
		assert.equal("bad_field", pause("drain", { reason = "x", abort_moves = true }, 400).code)
	end)

	harness.case("say who may do what, even to root", { nodes = 1, alone = true, start = false }, function(c)
		local node = c.nodes[1]
		c:use_auth("secret")
		c:start()
		local grants = { { action = "create", patterns = { "*" } } }
		node:post("/v1/users", { username = "ann", password = "password1", grants = grants }, 201)
		local ann = harness.as("ann:password1")
		node:put("/v1/policies/admission", [[return { admit = function(cluster, request)
			if request.op == "topic.delete" and cluster:topic(request.topic).labels.protected then
				return false, request.topic .. " is protected"
			end
			return request.op ~= "topic.create" or request.body.partitions ~= 9, "nine is too many for " .. request.user
		end }]], 200, LUA)
		local r = node:post("/v1/topics", { name = "many", partitions = 9 }, 403, ann).json
		assert.same({ "refused_by_policy", "nine is too many for ann" }, { r.code, r.error })
		node:post("/v1/topics", { name = "few", partitions = 3, labels = { protected = "yes" } }, 201, ann)
		assert.equal("few is protected", node:delete("/v1/topics/few", 403, ann).json.error)
		local advice = node:delete("/v1/topics/few", 403).json.error:match("^few is protected; .*`(.*)`")
		require "cluster.shell"(c):ok("VEENA_USER=admin VEENA_PASSWORD=secret " .. advice)
		node:delete("/v1/topics/few", 204)
		node:post("/v1/control/admission/resume", {}, 200)
		node:post("/v1/topics", { name = "many", partitions = 9 }, 403)
		-- One that fails lets nothing pass, until root says so.
		node:put("/v1/policies/admission", [[return { admit = function(cluster, request)
			return request.topic ~= "x" or request.no.such end }]], 200, LUA)
		node:post("/v1/topics", { name = "fine" }, 201, ann)
		node:post("/v1/control/admission/pause", { reason = "it fails" }, 200)
		node:post("/v1/topics", { name = "x" }, 201, ann)
		node:delete("/v1/policies/admission", 200)
		node:post("/v1/control/admission/resume", {}, 200)
		node:post("/v1/topics", { name = "y" }, 201, ann)
	end)
end)
