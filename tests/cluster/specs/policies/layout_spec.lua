-- The layout on real servers, with authentication: fleet settings, `policy edit`, causes and broken rules.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"

local VEENA = os.getenv("VEENA") or "build/veena"

local function options(nodes, more)
	local all = { nodes = nodes, auth = "a long password", flags = { "--own-partitions", "off" } }
	for name, value in pairs(more or {}) do all[name] = value end
	return all
end

local function write(path, text)
	assert(assert(io.open(path, "w")):write(text)):close()
	return path
end

-- Returns a function that runs a shell command, in which `veena` is logged in and the editor is the file `editor`.
local function shell_of(c)
	local veena = table.concat(datanodes.command(c, "$(realpath " .. VEENA .. ")", "admin"), " ")
	assert(os.execute(("mkdir -p %s/bin %s/tmp && echo \"exec %s\" '\"$@\"' >%s/bin/veena && chmod +x %s/bin/veena")
		:format(c.dir, c.dir, veena, c.dir, c.dir)))
	return function(command, want)
		local pipe = assert(io.popen(
			("cd %s; export PATH=$PWD/bin:$PATH TMPDIR=$PWD/tmp VISUAL='sh editor'; (%s) 2>&1 </dev/null")
			:format(c.dir, command)))
		local text = pipe:read("a")
		assert.equal(want or 0, select(3, pipe:close()), command .. "\n" .. text)
		return text
	end
end

-- An id such as "a1" gives the zone a and the rack 1. Returns all brokers by id.
local function register(c, ids, features)
	local fleet = Fleet.build(c, { timeouts = false })
	for id in ids:gmatch("%S+") do
		fleet:add_broker(id, { tags = { zone = id:sub(1, 1), rack = id:sub(2) }, features = features })
	end
	return fleet.brokers
end

local function setting(c, name)
	return c:leader():get("/v1/settings", 200).json[name]
end

local function shares_zone(c, topic)
	for _, a in ipairs(c:leader():get("/v1/topics/" .. topic .. "/assignments", 200).json.assignments) do
		if a.replicas[1].id:sub(1, 1) == a.replicas[2].id:sub(1, 1) then return true end
	end
	return false
end

local function notice(c, code)
	for _, reason in ipairs(c:leader():get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
end

local function why(c, partition)
	return c:leader():get("/v1/why/topics/t/partitions/" .. partition, 200).json.partitions[1]
end

local ADD_GOAL = [[sed -i 's/^  -- Rules. Your own go here.*/  add{ name = "%s", %s }/' "$1"]]
local ADD_PARAM = [[sed 's/^  params = {/& %s,/']]
local OFF_A1 = [[problem = "is a1", leader_cost = function(_, _, m) return m.id == "a1" and 1 or 0 end]]

describe("the layout", function()
	harness.case("is edited with one command, and explains its changes after an election", options(3), function(c)
		local sh = shell_of(c)
		local function edit_with(script) write(c.dir .. "/editor", script) end
		register(c, "a1 b2 c3")
		sh("veena topics create t --partitions 3 --replicas 3")
		assert.equal("placed by the placement policy (built-in)", why(c, 0).last_change.message)

		local preview = c:leader():post("/v1/policies/layout/try", { simulate = { add = 0 }, source = -- The dashboard's.
			('--!veena 2\nreturn require("shipped.layout").with{ name = "off_a1", %s }'):format(OFF_A1) }, 200).json.simulation
		assert.same({ 1, "off_a1", {} },
			{ preview.leader_changes, preview.before.violations[1].goal, preview.after.violations })

		edit_with("true")
		assert.matches("no change", sh("veena policy edit layout"))
		edit_with(ADD_GOAL:format("mine", "forbid = type"))
		local out = sh("veena --yes policy edit layout", 1)
		assert.matches("the goal mine: unknown field 'forbid'", out)
		assert.matches("forbid = type", harness.read(out:match("continue with `veena policy edit layout '?([^' ]+)")))

		edit_with(ADD_GOAL:format("off_a1", OFF_A1) .. "\nveena policy set layout max_per_broker=9")
		out = sh("veena --yes policy edit layout --no-check", 1)
		assert.matches("someone else has pushed version 1", out)
		edit_with("true")
		out = sh(out:match("continue with `([^`]+)`"):gsub("^veena", "veena --yes"), 0)
		assert.matches("checked on 30 random.*moves%s+0.*leader changes%s+1.*off_a1: 1 %-> 0.*at version 2", out)

		local moved = harness.eventually(20000, "a1 gives up its leadership", function()
			for p = 0, 2 do
				if why(c, p).last_change.goal == "off_a1" then return p end
			end
		end)
		sh("veena control pause rebalance test")
		local other = (moved + 1) % 3
		sh(("veena leader t/%d a1"):format(other))
		c:leader():stop()
		assert.equal("leader changed by the rebalance policy (built-in; layout version 2) for: off_a1",
			why(c, moved).last_change.message)
		assert.equal("admin", why(c, other).last_change.actor)

		local broken = harness.eventually(20000, "the notice", function() return notice(c, "rule_broken") end)
		assert.same({ "notice", ("1 partition breaks the rule off_a1, such as t/%d: a1 is a1"):format(other) },
			{ broken.severity, broken.message })
		assert.same({ { goal = "off_a1", message = "a1 is a1" } }, why(c, other).violations)
		assert.matches('\nveena_layout_violations{goal="off_a1"} 1\n', c:leader():get("/metrics", 200).body)

		write(c.dir .. "/plain.lua", '--!veena 2\nreturn require("shipped.layout").with()')
		assert.matches("drops the goals: off_a1", sh("veena policy push --no-check layout plain.lua", 2))
		edit_with([[echo '-- from the REPL' >>"$1"]])
		sh([[echo 'policy.edit("layout", { ["no-check"] = true })' | veena --yes repl]])
		assert.matches("from the REPL\n$", sh("veena policy show layout"))
	end)

	harness.case("has a `why` that cites only current decisions", options(1, { alone = true }), function(c)
		local sh, node = shell_of(c), c:leader()
		local function leader() return node:get("/v1/topics/t/assignments", 200).json.assignments[1].owner_id end
		register(c, "a1 b2")
		sh("veena topics create t --partitions 1 --replicas 2 && veena control pause rebalance test")
		register(c, "c3 d4")
		local first = leader()
		node:post(("/v1/cluster/members/%s/decommission"):format(first), {}, 204)
		harness.eventually(20000, "the handover", function() return leader() ~= first end)
		sh("veena control pause failover test")
		node:post(("/v1/cluster/members/%s/decommission"):format(leader()), {}, 204)
		local found = why(c, 0)
		assert.same({ "owner_draining", leader() .. " is draining" }, { found.code, found.reason, found.decision_id })

		write(c.dir .. "/eu.lua", [[--!veena 2
			local shipped = require "shipped.placement"
			return { params = shipped.params, place = shipped.place,
				allowed = function(_, topic) return not topic.labels.region, "must stay in region eu" end }]])
		sh("veena --yes policy push --no-check placement eu.lua && veena topics create eu --labels region=eu")
		assert.matches("must stay in region eu", sh("veena why eu/0"))
	end)

	harness.case("that fails raises an alarm, and stops no failover", options(1, { alone = true }), function(c)
		local sh, node = shell_of(c), c:leader()
		register(c, "a1 b2")
		sh("veena topics create t --partitions 2 --replicas 2")
		node:put("/v1/policies/layout", { source = [[--!veena 2
			return require("shipped.layout").with{ name = "mine", leader_cost = function(plan)
				return assert(not plan.by_id.a1.draining, "no") and 0
			end }]] }, 200)
		register(c, "c3")
		node:post("/v1/cluster/members/a1/decommission", {}, 204)
		harness.eventually(20000, "the fault and the failover", function()
			return notice(c, "policy_fault") and #node:get("/v1/assignments?owner=b2", 200).json.assignments == 2
		end)
		assert.matches("layout%s+pushed.*layout.lua:3: no", sh("veena policy"))
	end)

	harness.case("lets the policies that read it be pushed #extended", options(1, { alone = true }), function(c)
		local sh = shell_of(c)
		register(c, "a1 b2")
		write(c.dir .. "/layout.lua", '--!veena 2\nreturn require("shipped.layout").with()')
		sh("veena policy push --no-check layout layout.lua")
		for _, kind in ipairs { "placement", "rebalance", "failover" } do
			local out = sh(("veena policy show K >K.lua && veena policy push K K.lua"):gsub("K", kind), 0)
			assert.matches("^" .. kind .. " is at version", out)
		end
		sh("veena policy push --no-check layout=layout.lua placement=placement.lua")
		write(c.dir .. "/idle.lua", "return { plan = function() return {} end }")
		assert.matches("ignores the layout", sh("veena policy push rebalance idle.lua"))
	end)

	harness.case("announces what a push drops, changes or ignores", options(1, { alone = true }), function(c)
		local sh = shell_of(c)
		register(c, "a1 b2")
		sh("veena policy show placement >plain.lua; " .. ADD_PARAM:format("max_per_broker = 5")
			.. " plain.lua >limit.lua")
		assert.not_matches("warning", sh("veena policy push placement limit.lua"))
		assert.matches("drops the goals: max_per_broker", sh("veena policy push --no-check placement plain.lua --dry-run"))
		write(c.dir .. "/layout.lua", '--!veena 2\nreturn require("shipped.layout").with()')
		assert.matches("drops the goals: max_per_broker",
			sh("veena policy push --no-check placement=plain.lua layout=layout.lua", 2))

		write(c.dir .. "/editor", ADD_PARAM:format("max_disk = 0.5") .. ' -i "$1"')
		assert.matches("the edit is saved in /.*changes the cluster setting max_disk to 0.5",
			sh("veena policy edit placement --no-check --all", 2))
		assert.matches("standard input cannot be edited", sh("veena policy edit placement -", 2))

		write(c.dir .. "/layout.lua", [[--!veena 2
			local layout = require("shipped.layout").with{ name = "power", spreads = { "zone", "powr" } }
			layout.params.site_tag = "zone"
			return layout]])
		assert.matches("warning: the goal power: no member has the tag 'powr'\nwarning: the layout's parameter site_tag",
			sh("veena policy push --no-check layout layout.lua"))
	end)

	harness.case("is warned of a server that changes a goal's result", options(1, { alone = true }), function(c)
		local sh = shell_of(c)
		register(c, "a1 b2")
		local source = [[--!veena 2
			return require("shipped.layout").with{ name = "few", accepts = function(plan) return #plan.%s <= 2 end }]]
		write(c.dir .. "/layout.lua", source:format("members"))
		assert.matches("warning: the result of the goal few depends on n1",
			sh("veena policy push --no-check layout layout.lua"))
		write(c.dir .. "/layout.lua", [[--!veena 2
			return require("shipped.layout").with{ name = "few", accepts = function() return true end,
				prepare = function(plan) for _, m in ipairs(plan.members) do m.tags.zone:upper() end end }]])
		assert.matches("attempt to index.*it works without n1", sh("veena policy push layout layout.lua", 1))
		write(c.dir .. "/layout.lua", source:format("brokers"))
		assert.not_matches("warning", sh("veena policy push layout layout.lua"))
	end)

	harness.case("is previewed once a new leader has the load reports", options(1, { alone = true }), function(c)
		local sh, node = shell_of(c), c:leader()
		local brokers = register(c, "a1 b2", { "load" })
		sh("veena topics create t --partitions 4")
		assert.matches("warning: a1 and 1 more have no load report", sh("veena simulate"))
		assert.matches("no load report",
			node:post("/v1/policies/layout/try", { simulate = { add = 0 } }, 200).json.warnings[1])

		write(c.dir .. "/editor",
			ADD_GOAL:format("off_a1", [[problem = "is a1", cost = function(_, _, m) return m.id == "a1" and 1 or 0 end]]))
		local function await(text)
			return harness.eventually(20000, text, function() return harness.read(c.dir .. "/out"):match(".*" .. text) end)
		end
		sh(": >out; veena policy edit layout --no-check >out 2>&1 &")
		await("waiting up to 75 s for load reports")
		for _, broker in pairs(brokers) do
			broker:post("stats", { stats = { bytes = 0, capacity = 1e12 } })
		end
		assert.matches("\nmoves%s+2\n", await("needs %-%-yes"))
	end)

	harness.case("has fleet settings that no push drops", options(1, { alone = true }), function(c)
		local sh = shell_of(c)
		register(c, "a1 a2 b1 b2")
		assert.matches("no member has the tag 'zome'", sh("veena settings set site_tag=zome"))
		assert.truthy(notice(c, "tag_unused"))
		assert.matches("max_disk: must be", sh("veena settings set max_disk=2", 1))
		sh("veena settings set site_tag=zone")
		write(c.dir .. "/mine.lua", 'return { place = require("engine").place }')
		sh("veena policy push --no-check placement mine.lua && veena topics create t --partitions 16 --replicas 2")
		assert.same({ "zone", false }, { setting(c, "site_tag"), shares_zone(c, "t") })

		sh("veena policy show placement 0 | " .. ADD_PARAM:format("max_disk = 0.5") .. " >edited.lua")
		assert.matches("max_disk is now 0.5", sh("veena policy push --no-check placement edited.lua"))
		sh("veena dump --all >before.jsonl && veena policy rollback placement")
		assert.same({ "zone", 0.85 }, { setting(c, "site_tag"), setting(c, "max_disk") })
		sh("veena settings set site_tag= && veena load --all before.jsonl && veena load --all --exit-code before.jsonl")
		assert.same({ "zone", 0.5 }, { setting(c, "site_tag"), setting(c, "max_disk") })

		assert.matches("will break the rule sites", sh("veena --yes decommission b1; veena decommission b2 --dry-run"))
		sh("veena topics create three --partitions 2 --replicas 3")
		assert.equal("notice",
			harness.eventually(20000, "a notice", function() return notice(c, "sites_shared") end).severity)
	end)

	harness.case("in a single site has no notice until a second appears", options(1, { alone = true }), function(c)
		register(c, "a1 b1")
		c:leader():post("/v1/topics", { name = "t", partitions = 1, replicas = 2 }, 201)
		c:leader():post("/v1/control/rebalance/pause", { reason = "the replicas stay" }, 200)
		harness.eventually(20000, "the metric", function()
			return c:leader():get("/metrics", 200).body:find('\nveena_layout_violations{goal="sites"} 1\n')
		end)
		assert.is_nil(notice(c, "sites_shared"))
		register(c, "c2")
		assert.truthy(notice(c, "sites_shared"))
	end)

	harness.case("is degraded on every server while a full rack keeps replicas together", options(3), function(c)
		local brokers = register(c, "a1 b1 c2")
		local topic = c:leader():post("/v1/topics", { name = "t", partitions = 2, replicas = 3 }, 201).json
		local function report(id, used)
			local partitions = {}
			for p = 0, 1 do
				partitions[p + 1] = { topic = "t", topic_id = topic.id, partition = p, stats = { bytes = 5 << 30 } }
			end
			brokers[id]:post("stats", { stats = { bytes = used << 30, capacity = 100 << 30 }, partitions = partitions })
		end
		local function reason_on(node)
			for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
				if reason.code == "protection_lost" then return reason end
			end
		end
		c:leader():post("/v1/control/rebalance/pause", { reason = "the replicas stay" }, 200)
		register(c, "d3")
		for id, used in pairs { a1 = 10, b1 = 10, c2 = 10, d3 = 79 } do report(id, used) end
		for _, node in ipairs(c.nodes) do
			local reason = harness.eventually(40000, "the alarm", function() return reason_on(node) end)
			assert.equal("degraded", reason.severity)
			assert.matches("^2 partitions have .* such as t/%d: rack 3 is full, and lacks 9.0 GiB; add a", reason.message)
		end
		local metrics = c:leader():get("/metrics", 200).body
		for _, line in ipairs { "veena_partitions_unprotected 2",
			'veena_member_disk_used_bytes{member="d3",site="3",pool=""} ' .. (79 << 30),
			'veena_member_disk_capacity_bytes{member="d3",site="3",pool=""} ' .. (100 << 30) } do
			assert.truthy(metrics:find("\n" .. line .. "\n", 1, true), line)
		end
		assert.near(0.85, tonumber(metrics:match("\nveena_max_disk_ratio (%S+)")), 1e-9)
		assert.same({ "3" }, c:leader():get("/v1/map", 200).json.full_sites)

		report("d3", 60)
		harness.eventually(40000, "the end of the alarm", function() return not reason_on(c:leader()) end)
		assert.truthy(notice(c, "sites_shared"))
	end)

	harness.case("keeps a higher replica count below the disk limit", options(1, { alone = true }), function(c)
		local node = c:leader()
		local brokers = register(c, "a1")
		local topic = node:post("/v1/topics", { name = "t", partitions = 2, replicas = 1 }, 201).json
		node:post("/v1/control/rebalance/pause", { reason = "until the reports are in" }, 200)
		register(c, "b2")
		local partitions = {}
		for p = 0, 1 do
			partitions[p + 1] = { topic = "t", topic_id = topic.id, partition = p, stats = { bytes = 20e9 } }
		end
		for _, broker in pairs(brokers) do
			broker:post("stats", { stats = { bytes = 55e9, capacity = 100e9 }, partitions = partitions })
		end
		assert.same({ disks_full = 1 }, node:patch("/v1/topics/t", { replicas = 2 }, 200).json.affected_partitions)
		assert.equal(1, #node:post("/v1/policies/rebalance/try", "{}", 200).json.intents)
	end)

	-- Unlike a push, a file stores no setting.
	harness.case("keeps a value to the placement policy if its source does not call the engine",
		options(1, { alone = true, start = false }), function(c)
		local sh = shell_of(c)
		sh("mkdir files")
		write(c.dir .. "/files/placement.lua",
			'local placement = require "shipped.placement" placement.params.site_tag = "zone" return placement')
		c.nodes[1].flags = { "--policy-dir", c.dir .. "/files" }
		c:start()
		register(c, "a1 a2 b1 b2")
		sh("veena control pause rebalance test && veena topics create t --partitions 16 --replicas 2")
		assert.same({ "rack", false }, { setting(c, "site_tag"), shares_zone(c, "t") })
		assert.truthy(notice(c, "placement_only"))
		assert.truthy(c:leader():post("/v1/policies/rebalance/try", "{}", 200).json.intents[1]) -- It separates racks.
		assert.matches("only placement follows the site_tag", sh("veena policy push placement files/placement.lua"))
		write(c.dir .. "/mine.lua", 'return { place = require("engine").place }')
		assert.matches("the push drops the site_tag", sh("veena policy push placement mine.lua"))
		assert.is_nil(notice(c, "placement_only"))
	end)
end)

describe("veena simulate without a server", function()
	harness.case("reads a dump, and writes one", options(1, { alone = true }), function(c)
		local sh = shell_of(c)
		register(c, "a1 a2 b1 b2")
		sh("veena settings set site_tag=zone && veena topics create t --partitions 8 --replicas 2")
		sh("veena dump --assignments --all >fleet.jsonl && veena load --all --exit-code fleet.jsonl")
		local live = sh("veena simulate --drain a1")
		c.nodes[1]:stop()
		assert.equal(live:match("\nmoves.*"),
			sh("veena simulate --from fleet.jsonl --drain a1 --out after.jsonl"):match("\nmoves.*"))
		assert.equal("8\n", sh([[grep '"assignment"' after.jsonl | grep -c '"a2"']]))
		assert.matches("moves%s+0\n", sh("veena simulate --from after.jsonl"))

		sh("mkdir lib")
		write(c.dir .. "/lib/mine.lua", [[return { name = "off_a1", ]] .. OFF_A1 .. " }")
		write(c.dir .. "/mine.lua", '--!veena 2\nreturn require("shipped.layout").with((require "lib.mine"))')
		sh("veena simulate --from fleet.jsonl mine.lua --set leaders=preferred --set layout.max_per_broker=9 --out new.jsonl")
		assert.matches("moves%s+0\n.*leader changes%s+0\n", sh("veena simulate --from new.jsonl"))
		c.nodes[1]:start():wait_ready()
		sh("veena load --all new.jsonl")
		assert.matches("lib.mine.*max_per_broker%s+9.*leaders%s+\"?preferred",
			sh("veena policy show layout; veena policy set layout; veena policy set rebalance"))
	end)

	local KAFKA = [[{"version":1,"partitions":[
		{"topic":"t","partition":5,"replicas":[1,2],"log_dirs":["any","any"]},
		{"topic":"t","partition":9,"replicas":[3,1],"log_dirs":["/a","any"]}]}]]

	harness.case("reads and writes Kafka's format, and rejects bad input", options(1, { start = false }), function(c)
		local sh = shell_of(c)
		local function simulate(document, brokers, want)
			write(c.dir .. "/in.json", document)
			write(c.dir .. "/brokers", brokers)
			return sh("veena simulate --from in.json --members brokers --out out.json", want)
		end
		for _, brokers in ipairs { "1 a\n2 a\n3 b\n", "\u{FEFF}id,rack\r\n1,a\r\n\r\n2,a\r\n3,b", '{"1":"a","2":"a","3":"b"}',
			"h:1 (id: 1 rack: a) -> (\n\tFetch(1): 0 to 9\n)\nh:2 (id: 2 rack: a) -> (\nh:3 (id: 3 rack: b) -> (" } do
			assert.matches("t/5%s+1%s+3.*site violations%s+1 %-> 0", simulate("\u{FEFF}" .. KAFKA:gsub("\n", "\r\n"), brokers))
			assert.equal([[{"version":1,"partitions":[
{"log_dirs":["any","any"],"partition":5,"replicas":[2,3],"topic":"t"},
{"log_dirs":["/a","any"],"partition":9,"replicas":[3,1],"topic":"t"}
]}
]], harness.read(c.dir .. "/out.json"))
		end
		assert.matches("t/5%s+1%s+3", simulate("Current partition replica assignment\r\n" .. KAFKA:gsub("%s", "") ..
			'\r\n\r\nProposed partition reassignment configuration\r\n{"partitions":[]}\r\n', "1 a\n2 a\n3 b"))
		assert.matches("with %-%-members", sh("veena simulate --from in.json", 1))
		assert.matches("warning: t: the replica counts differ.* 1 of 2 partitions to 3 replicas, add %-%-replicas t=3",
			simulate(KAFKA:gsub("3,1", "3,1,2"), "1\n2\n3"))
		assert.matches("broker 3 has a replica of t/9 but is not in the list", simulate(KAFKA, "1 a\n2 a"))
		assert.matches("t/5 is listed twice", simulate(KAFKA:gsub(":9", ":5"), "1\n2\n3", 1))
	end)

	harness.case("rejects a value of the wrong type anywhere #extended", options(1, { start = false }), function(c)
		local sh = shell_of(c)
		-- Each value in turn is replaced by one of another type. Nothing may end in a Lua error.
		local dump = [[{"kind":"topic","name":"t","partitions":1,"replicas":2,"labels":{"k":"v"}}
			{"kind":"setting","name":"max_disk","value":0.5}
			{"kind":"member","name":"a","tags":{"rack":"r"},"state":"draining","stats":{"bytes":1}}
			{"kind":"member","name":"b"}
			{"kind":"assignment","topic":"t","partition":0,"replicas":["a","b"],"pinned":true,"stats":{"bytes":1}}]]
		local commands = {}
		for text, more in pairs { [dump] = "", [KAFKA] = "--members brokers" } do
			for _, pattern in ipairs { ':()"[^"]*"()', ":()[%w.]+()", ":()%b[]()", ":()%b{}()", "%[()[^,{]+()" } do
				for first, after in text:gmatch(pattern) do
					for _, value in ipairs { "null", "-1", '"?"', "[{}]" } do
						local name = write(("%s/bad%d"):format(c.dir, #commands), text:sub(1, first - 1) .. value .. text:sub(after))
						commands[#commands + 1] = ("veena simulate --from %s %s --out out 2>&1 >/dev/null"):format(name, more)
					end
				end
			end
		end
		write(c.dir .. "/brokers", "1\n2\n3")
		write(c.dir .. "/all", table.concat(commands, "\n") .. "\ntrue")
		local errors = sh("sh all")
		assert(#commands > 100 and errors:find("is not in the list"), #commands .. errors)
		assert.is_nil(errors:match("[^\n]*%.lua:%d+[^\n]*") or errors:match("[^\n]*attempt to[^\n]*"))
	end)
end)
