-- What the control plane says of itself on a real daemon, and who is given partitions.

local harness = require "cluster.harness"

local function metric(node, series)
	local text = node:get("/metrics").body
	for line in text:gmatch("[^\n]+") do
		if line:sub(1, #series + 1) == series .. " " then return tonumber(line:sub(#series + 2)) end
	end
	error(series .. " is not in:\n" .. text)
end

describe("control", function()
	-- A policy file that fails is passed over, and everybody can see it: status, its alarm, the series. F29: who restarts
	-- nodes by their health does not.
	harness.case("shows a policy that fails", { nodes = 1, alone = true, start = false }, function(c)
		local node = c.nodes[1]
		local dir = c.dir .. "/policies"
		assert(os.execute("mkdir '" .. dir .. "'"))
		local file = assert(io.open(dir .. "/placement.lua", "w"))
		file:write("return { place = function(cluster)\n  return cluster.no.such\nend }\n")
		file:close()
		node:start({ "--policy-dir", dir })
		node:wait_ready()
		harness.eventually(10000, "the server has registered, so that the create calls the policy", function()
			return node:log():find("member.registered", 1, true)
		end)
		node:post("/v1/topics", { name = "t" }, 201)
		local status = node:status()
		assert.equal("placement", status.policy_faults[1].kind)
		assert.equal("file", status.policy_faults[1].source)
		assert.equal(2, status.policy_faults[1].line)
		assert.equal("policy_fault", status.alarms[1].code)
		node:get("/healthz", 200)
		assert.truthy(status.alarms[1].since > 1700000000)
		assert.equal(1, metric(node, 'veena_policy_faults_total{kind="placement"}'))
		assert.equal(2, metric(node, 'veena_policy_run_seconds_count{kind="placement"}'))
		assert.equal(3, metric(node, 'veena_intents_total{kind="placement",outcome="applied"}'))
		assert.equal(1, metric(node, 'veena_alarm{code="policy_fault"}'))
		assert.equal(0, metric(node, 'veena_control_paused{kind="placement"}'))
		assert.equal(3, metric(node, 'veena_partitions{state="placed"}'))
	end)

	-- A setting that nobody patched is the leader's flag: where those differ, the next leader changes it unasked.
	harness.case("tells of flags that differ between servers", { start = false }, function(c)
		local beats = { "--member-heartbeat-ms", "400" } -- the same on all, so no alarm
		for i, node in ipairs(c.nodes) do node:start(i == 2 and { "--max-moves", "4", table.unpack(beats) } or beats) end
		c:leader()
		local function shows(wanted)
			for _, node in ipairs(c.nodes) do
				harness.eventually(15000, wanted and "the alarm" or "no alarm", function()
					local all = node:status().alarms
					local said = all[1] and all[1].code .. ": " .. all[1].message or "none"
					return #all == (wanted and 1 or 0)
						and (not wanted or said:find("flags_differ: max_moves is 8 on n1 and 4 on n2", 1, true)), said
				end)
				assert.equal(wanted and 1 or 0, metric(node, 'veena_alarm{code="flags_differ"}'))
			end
		end
		shows(true)
		c:leader():patch("/v1/settings", { max_moves = 8 }, 200) -- counts on all, whoever leads
		shows(false)
		c:leader():patch("/v1/settings", { max_moves = harness.http.null }, 200)
		shows(true)
		c.nodes[2]:stop()
		c.nodes[2]:start(beats)
		shows(false)
	end)

	harness.case("tells of snapshots that cannot be taken", { nodes = 1, alone = true, faults = true }, function(c)
		local node = c.nodes[1]
		node:post("/v1/topics", { name = "t" }, 201)
		node:faults { strike = { at = "rename snapshots/#-#.mdb", how = "i" } }
		node:post("/v1/cluster/snapshot", nil, 503, { ["X-Veena-Client"] = "test" })
		harness.eventually(5000, "the alarm", function() return node:status().alarms[1].code == "snapshot_failed" end)
		assert.equal(1, metric(node, 'veena_alarm{code="snapshot_failed"}'))
		node:post("/v1/cluster/snapshot", nil, 200, { ["X-Veena-Client"] = "test" })
		harness.eventually(5000, "no alarm", function() return #node:status().alarms == 0 end)
	end)

	harness.case("counts and logs backups as snapshots", { nodes = 1, alone = true, faults = true }, function(c)
		local node = c.nodes[1]
		local function wait_counted(series)
			harness.eventually(30000, series, function() return metric(node, series) >= 1 end)
		end
		node:post("/v1/topics", { name = "t" }, 201)
		node:faults { strike = { at = "pwrite fsm.snapshot-#", how = "i" } }
		node:get("/v1/cluster/backup", 503)
		node:wait_said("could not copy the database for a raft snapshot")
		wait_counted("veena_metastore_snapshot_failures_total")
		node:faults {}
		node:get("/v1/cluster/backup", 200)
		node:wait_said("snapshot.taken")
		wait_counted("veena_metastore_snapshots_total")
	end)

	-- F43: whatever is written over a policy, the one behind it acts on, the next good text is in force, and a node starts
	-- beside a broken file.
	harness.case("F43: takes edits in place, good and bad", { nodes = 1, alone = true, start = false }, function(c)
		local node = c.nodes[1]
		local path = c.dir .. "/policies/placement.lua"
		local GOOD = "return { place = function(c, t, ps) local o = {} for _, p in ipairs(ps) do "
			.. "o[p] = p == 1 and 'nobody' or 'n1' end return o, 'good' end }"
		local function write(text)
			local file = assert(io.open(path, "w"))
			file:write(text)
			file:close()
		end
		local made = 0
		local function owners()
			made = made + 1
			node:post("/v1/topics", { name = "t" .. made }, 201)
			local n = 0
			for _, a in ipairs(node:get("/v1/topics/t" .. made .. "/assignments", 200).json.assignments) do
				n = n + (a.owner_id == "n1" and 1 or 0)
			end
			return n
		end
		-- All three that the shipped policy names are placed; of the good file's three one is nobody, and refused.
		local function in_force(count, what)
			harness.eventually(5000, what, function()
				local n = owners()
				return n == count, n .. " placed"
			end)
		end
		-- Each of the two lanes looks at the file for itself, and a fault stands until both have seen it go.
		local function no_faults(what)
			harness.eventually(5000, what .. " without a fault", function()
				return #node:status().policy_faults == 0
			end)
		end
		local bad = {
			{ "a syntax error", "return {" }, { "an error while it loads", "error('no')" }, { "a number", "return 7" },
			{ "no function", "return {}" }, { "a loop while it loads", "while true do end" },
			{ "an empty file", "" }, { "half a file", GOOD:sub(1, #GOOD // 2) },
			{ "too much", "--" .. ("x"):rep(1024 * 1024) .. "\n" .. GOOD, placed = 0 }, -- unread, it may have `allowed`
		}
		assert(os.execute("mkdir '" .. c.dir .. "/policies'"))
		write(bad[1][2])
		node:start({ "--policy-dir", c.dir .. "/policies" })
		node:wait_ready()
		harness.eventually(5000, "the broken file is a fault before anybody needs it", function()
			return (node:status().policy_faults or {})[1]
		end)
		in_force(3, "the shipped policy beside a broken file")
		for i = 1, harness.scaled(3, #bad) do
			write(GOOD)
			in_force(2, "the good file before " .. bad[i][1])
			no_faults("the good file before " .. bad[i][1])
			write(bad[i][2])
			in_force(bad[i].placed or 3, "the shipped policy after " .. bad[i][1])
			if #bad[i][2] <= 1024 * 1024 then
				harness.eventually(5000, bad[i][1] .. " is a fault", function() -- the second lane reads it a moment later
					local fault = node:status().policy_faults[1]
					return fault and fault.kind == "placement"
				end)
			end
		end
		write(GOOD)
		in_force(2, "the good file again")
		assert(metric(node, 'veena_intents_total{kind="placement",outcome="refused"}') > 0, "nobody is no member")
		os.remove(path)
		in_force(3, "the shipped policy without a file")
		no_faults("no file")
	end)

	-- While policies of all kinds run wild, writes and heartbeats go on. F39 to F42 in a daemon.
	harness.case("F39: keeps writes and heartbeats undisturbed", { nodes = 1, alone = true, start = false }, function(c)
		local node = c.nodes[1]
		local dir = c.dir .. "/policies"
		assert(os.execute("mkdir '" .. dir .. "'"))
		node:start({ "--policy-dir", dir, "--dead-after-s", "3", "--member-heartbeat-ms", "500" })
		node:wait_ready()
		node:post("/v1/topics", { name = "t" }, 201)
		local function measure(ms, meanwhile)
			local took, until_ms, next_ms, n = {}, harness.proc.now_ms() + ms, 0, 0
			while harness.proc.now_ms() < until_ms do
				local began = harness.proc.now_ms()
				if began >= next_ms then
					next_ms, n = began + 1100, n + 1
					meanwhile(n)
					began = harness.proc.now_ms()
				end
				node:patch("/v1/topics/t", { retention_ms = 3600000 + #took }, 200)
				took[#took + 1] = harness.proc.now_ms() - began
			end
			table.sort(took)
			return took[math.ceil(#took * 0.99)], #took
		end
		local WILD = {
			placement = "return { place = function() while true do pcall(function() while true do end end) end end } -- %d",
			rebalance = "return { plan = function() local t = {} "
				.. "while true do t[#t + 1] = ('x'):rep(60000) .. #t end end } -- %d",
			drain = "return { finished = function() local s = 'x' while true do s = s .. s end end } -- %d",
		}
		local calm = measure(1000, function() end)
		local wild, writes = measure(harness.scaled(4000, 20000), function(n)
			for kind, text in pairs(WILD) do
				local file = assert(io.open(dir .. "/" .. kind .. ".lua", "w"))
				file:write(text:format(n))
				file:close()
			end
			node:post("/v1/topics", { name = "w" .. n }, 201)
		end)
		print(string.format("\n# writes while policies run wild: p99 %.1f ms of %d, %.1f ms before", wild, writes, calm))
		-- If writes waited for policies, there would be about one for each run.
		local runs = metric(node, 'veena_policy_faults_total{kind="placement"}') +
			metric(node, 'veena_policy_faults_total{kind="rebalance"}')
		assert(writes > 2 * runs, ("%d writes beside %d runs"):format(writes, runs))
		harness.eventually(60000, "the rebalance to spend its CPU budget", function()
			return metric(node, 'veena_policy_faults_total{kind="rebalance"}') > 0
		end)
		assert.truthy(metric(node, 'veena_policy_faults_total{kind="placement"}') > 0)
		assert.equal("alive", node:get("/v1/cluster/members", 200).json.members[1].status)
		assert.is_nil(node:log():find("member.dead", 1, true))
	end)

	-- A server that may hold nothing holds nothing, and a restart that says otherwise is heard.
	harness.case("follows --own-partitions both ways", { nodes = 1, alone = true, start = false }, function(c)
		local node = c.nodes[1]
		node:start({ "--own-partitions", "off" })
		node:wait_ready()
		node:post("/v1/topics", { name = "t" }, 201)
		assert.equal(3, metric(node, 'veena_partitions{state="unplaced"}'))
		node:stop()
		node:start({ "--own-partitions", "on" })
		node:wait_ready()
		harness.eventually(5000, "the partitions to be placed", function()
			return metric(node, 'veena_partitions{state="placed"}') == 3
		end)
		assert.equal(0, metric(node, 'veena_partitions{state="unplaced"}'))
	end)
end)
