-- Who is called dead: only members that the leader itself has not heard of for the whole time.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local http = harness.http

local DEAD_AFTER_S = 2
local BROKERS = 8
-- Stamps are of whole seconds: who was silent for this long may count as silent for the whole time.
local MAY_BE_SILENT_MS = (DEAD_AFTER_S - 1) * 1000

local function status_of(c)
	local dead = {}
	for _, m in ipairs(c:leader():get("/v1/cluster/members", 200).json.members) do
		if m.status == "dead" then dead[m.id] = true end
	end
	return dead
end

-- How often a server said that a broker is dead.
local function marked(c, id)
	local n = 0
	for _, node in ipairs(c.nodes) do
		for _ in node:log():gmatch("member%.dead [^\n]*member=" .. id) do n = n + 1 end
	end
	return n
end

local function running(c)
	local up = {}
	for _, node in ipairs(c.nodes) do up[#up + 1] = node:is_up() and node or nil end
	return up
end

-- Registers brokers. Returns one round of their heartbeats, through any node that answers, and the same for a while
-- with a look at who is dead; `silent` says nothing.
local function brokers(c)
	local fleet = Fleet.build(c)
	for i = 1, BROKERS do fleet:add_broker(("b%02d"):format(i), { heartbeats = false }) end
	-- All at once: on a slow machine one after another would take as long as they may be silent.
	local function beat_through(node, silent)
		local conn, sent = http.connect(node.http_port, 5), 0
		for id, broker in pairs(conn and fleet.brokers or {}) do
			if id ~= silent then
				sent = sent + 1
				conn:send(http.format("POST", ("/v1/cluster/members/%s/heartbeat"):format(id), "{}", broker.headers))
			end
		end
		local taken = 0
		for _ = 1, sent do
			local r = conn:receive("POST")
			if not r or r.status ~= 200 then break end
			taken = taken + 1
		end
		if conn then conn:close() end
		return conn and taken == sent
	end
	local function beat(silent)
		for _, node in ipairs(running(c)) do
			if beat_through(node, silent) then break end
		end
	end
	-- Beats for a while, and once more if the machine held one up for longer than they may be silent: then these must be
	-- dead and no other.
	local function expect_dead(dead, ms, silent)
		local longest, before
		repeat
			beat(silent)
			local begun, last = harness.proc.now_ms(), harness.proc.now_ms()
			longest, before = 0, marked(c, "b")
			repeat
				local at = harness.proc.now_ms()
				beat(silent)
				longest, last = math.max(longest, harness.proc.now_ms() - last), at
				harness.proc.sleep_ms(50)
			until harness.proc.now_ms() - begun > ms
			ms = math.max(ms, 3000) -- the next time, for those that are dead by now
		until longest < MAY_BE_SILENT_MS
		assert.are.same(dead, status_of(c))
		assert.are.equal(before, marked(c, "b"))
	end
	return beat, expect_dead
end

describe("members", function()
	harness.case("F34: are not dead for a time without a leader, nor when its wall clock jumps", { faults = true,
		flags = { "--own-partitions", "off", "--dead-after-s", tostring(DEAD_AFTER_S), "--member-heartbeat-ms", "500" },
	}, function(c)
		local beat, expect_dead = brokers(c)

		-- Longer than the dead time nobody leads, and no heartbeat is taken.
		local first = c:leader()
		local others = {}
		for _, node in ipairs(c.nodes) do
			if node ~= first then others[#others + 1] = node end
		end
		for _, node in ipairs(others) do node:pause() end
		harness.proc.sleep_ms(harness.scaled(DEAD_AFTER_S * 1000 + 1000, 60000))
		for _, node in ipairs(others) do node:resume() end
		c:leader(20000)
		expect_dead({}, DEAD_AFTER_S * 1000 + 1000)

		-- The leader changes again and again: nobody may die of that either.
		for _ = 1, 2 do
			c:leader():post("/v1/cluster/leader", { x = nil }, nil, { ["X-Veena-Client"] = "test" })
			c:leader()
			expect_dead({}, 700)
		end

		-- Silence is counted by a clock that does not jump; stamps do jump. The leader stays: a machine that holds it up for
		-- too long does so once at most.
		local function jump(hours)
			local leader = c:leader()
			leader:faults { clock_s = hours * 3600 }
			local stamp = leader:post("/v1/topics", { name = "t" .. hours }, 201).json.created_at
			assert(math.abs(stamp - os.time() - hours * 3600) < 60, "the clock did not jump: " .. stamp)
			return leader
		end
		local leader = jump(1)
		expect_dead({}, DEAD_AFTER_S * 1000 + 1000)
		local stayed = c:leader() == leader

		-- Who really says nothing is dead, and only that one; then it says something again.
		leader = jump(-1)
		local said = marked(c, "b07")
		harness.eventually(20000, "b07 is dead", function()
			beat("b07")
			return status_of(c).b07
		end)
		harness.eventually(2000, "the line about it", function() return marked(c, "b07") > said end)
		expect_dead({ b07 = true }, 500, "b07")
		assert.are.equal(said + 1, marked(c, "b07"))
		assert.is_true(stayed or c:leader() == leader)
		harness.eventually(5000, "b07 is alive", function()
			beat()
			return not status_of(c).b07
		end)
	end)

	-- Its consensus thread stands still, then all of it; its control plane goes on meanwhile, as in a process that is
	-- woken. What it decided under its old office is dropped, and so is what a client gave it.
	harness.case("F06: are not judged by a leader whose time was over", { faults = true,
		flags = { "--own-partitions", "off", "--dead-after-s", tostring(DEAD_AFTER_S), "--member-heartbeat-ms", "500" },
	}, function(c)
		local beat = brokers(c)
		local old = c:leader()
		local term, topic = old:status().term, old:post("/v1/topics", { name = "orders", partitions = 4 }, 201).json
		for p = 0, 2 do
			local owner = old:get("/v1/topics/orders/partitions/" .. p, 200).json.owner_id
			old:post(("/v1/topics/orders/partitions/%d/move"):format(p),
				{ target = owner == "b01" and "b02" or "b01" }, 202)
		end
		-- A stalled leader counts no silence. So the brokers fall silent first, and the policy waits for a clock jump that
		-- comes with the stall. A pending timeout would hold up the verdict, so their leases must have run out by then.
		old:patch("/v1/settings", { failover_after_s = 3600 }, 200)
		old:put("/v1/policies/liveness", ([[return { rules = { { name = "late", decide = function(cluster, member)
			return { dead = member.kind == "broker" and cluster.now > %d, reason = "the clock decides" }
		end } } }]]):format(os.time() + 1800), 200, { ["Content-Type"] = "text/x-lua" })
		beat()
		harness.eventually(20000, "the policy is asked about the silent brokers", function()
			local all = old:get("/v1/decisions?kind=liveness", 200).json.decisions
			return all[#all].repeated >= 2
		end)
		c:settle()
		local before = {}
		for _, d in ipairs(old:get("/v1/decisions?kind=liveness", 200).json.decisions) do before[d.id] = true end
		old:faults { held = "R", clock_s = 3600 }
		old.paused = true -- for the others, and for heartbeats
		local in_hand = assert(http.connect(old.http_port, 60))
		assert(in_hand:send(http.format("POST", "/v1/topics", { name = "in-hand", partitions = 3 })))
		local function decided()
			local dead, outcomes = 0, {}
			for _, d in ipairs(old:get("/v1/decisions?kind=liveness", 200).json.decisions) do
				for _, intent in ipairs(d.term == term and not before[d.id] and d.intents or {}) do
					if intent.dead then dead, outcomes[intent.outcome] = dead + 1, true end
				end
			end
			return dead, outcomes
		end
		local new = c:leader()
		harness.eventually(20000, "it has decided that some are dead", function()
			beat()
			return decided() > 0
		end)
		assert.are.same({ pending = true }, select(2, decided()))
		old:pause()
		new:post("/v1/cluster/moves/abort", {}, 202)
		-- A write that has waited for less than a second would be forwarded to the new leader, and succeed there.
		local until_ms = harness.proc.now_ms() + harness.scaled(1000, 10000)
		repeat beat() until harness.proc.now_ms() >= until_ms
		old:faults {}
		old:resume()

		local r = assert(in_hand:receive("POST"))
		assert.are.equal(503, r.status, r.body)
		in_hand:close()
		old:wait_ready()
		beat()
		c:settle()
		local newest = 0
		for _, entry in ipairs(new:get("/v1/log?limit=1000", 200).json.entries) do
			assert.is_true(entry.term >= newest, ("index %d is of term %d"):format(entry.index, entry.term))
			newest = entry.term
			for _, command in ipairs(entry.node == old.id and entry.term > term and entry.commands or {}) do
				assert.is_nil(command.name:find("^member dead"), "index " .. entry.index)
			end
		end
		assert.is_true(newest > term)
		assert.are.equal(0, #new:get("/v1/cluster/moves", 200).json.moves)
		new:get("/v1/topics/in-hand", 404)
		assert.are.equal(topic.id, new:get("/v1/topics/orders", 200).json.id)

		-- Decisions are shown by who leads: once it does again, they are dropped.
		new:post("/v1/cluster/leader", { to = old.id }, 200)
		harness.eventually(10000, "it leads again", function() return old:status().role == "leader" end)
		assert.are.same({ dropped = true }, select(2, decided()))
	end)

	-- narad 85: a leader that drains hands over first, then leaves the configuration, then its record goes. Behind the
	-- minimum of voters nobody goes.
	harness.case("drain behind the minimum of voters, the leader handing over first", { nodes = 4 }, function(c)
		local leader = c:leader()
		harness.eventually(10000, "four members", function()
			return #leader:get("/v1/cluster/members", 200).json.members == 4
		end)
		leader:post("/v1/cluster/members/" .. leader.id .. "/decommission", { x = nil }, 204, { ["X-Veena-Client"] = "t" })
		local rest = {}
		for _, node in ipairs(c.nodes) do
			if node ~= leader then rest[#rest + 1] = node end
		end
		local function list(what)
			local ids = {}
			local rows = rest[1]:get("/v1/cluster/" .. what, 200).json
			for _, row in ipairs(rows.members or rows) do ids[row.id] = row end
			return ids
		end
		harness.eventually(20000, leader.id .. " is gone", function()
			return not list("servers")[leader.id] and not list("members")[leader.id]
		end)
		leader:wait_said("drain.hands_over")
		assert.are_not.equal(leader.id, rest[1]:status().leader)

		-- Three are left: the next one may not go.
		local answer = rest[1]:post("/v1/cluster/members/" .. rest[1].id .. "/decommission", { x = nil }, nil,
			{ ["X-Veena-Client"] = "t" })
		assert.are.equal(409, answer.status, answer.body)
		assert.are.equal("below_min_voters", answer.json.reasons[1].code)
		assert.is_false(list("members")[rest[1].id].draining)
	end)
end)
