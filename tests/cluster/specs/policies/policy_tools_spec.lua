-- A policy author's path through the command: init, test, check, push, set, fixture. And a quota under load.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local VEENA = os.getenv("VEENA") or "build/veena"

local function shell(command, want)
	local pipe = assert(io.popen("(" .. command .. ") 2>&1"))
	local text = pipe:read("a")
	assert.equal(want or 0, select(3, pipe:close()), command .. "\n" .. text)
	return text
end

local function write(path, text)
	local file = assert(io.open(path, "w"))
	file:write(text)
	file:close()
	return path
end

local function url(node)
	return ("http://127.0.0.1:%d"):format(node.http_port)
end

local function command_of(node)
	return function(words, want) return shell(("%s --url %s %s"):format(VEENA, url(node), words), want) end
end

local ONE = { nodes = 1, alone = true, flags = { "--dead-after-s", "3600" } }

describe("policy tools", function()
	harness.case("set rules that placement and failover obey, and simulate real brokers", ONE, function(c)
		local fleet = Fleet.build(c, { timeouts = false, paused = { "rebalance" }, brokers = { "a1", "b1", "b2" },
			broker = function(_, id) return { tags = { rack = id:sub(1, 1) } } end })
		local node = fleet.node
		local veena = command_of(node)
		assert.matches("no member has the tag rack=z", veena("policy set layout leader_site=z"))
		veena([[policy set layout leader_site=b 'keep_apart=[ ["x", "y.*"] ]']])
		local topic = node:post("/v1/topics", { name = "t", partitions = 6, replicas = 4 }, 201).json
		local function led(id) return node:get("/v1/assignments?owner=" .. id, 200).json.assignments end
		assert.same({ 3, 3 }, { #led("b1"), #led("b2") })

		node:post("/v1/cluster/members/b1/stats", { stats = { bytes = 5e9, capacity = 1e12 }, partitions = {
			{ topic = "t", topic_id = topic.id, partition = led("b1")[1].partition, stats = { bytes = 5e9 } } } },
			200, fleet.brokers.b1.headers)
		assert.matches("warning: metric: no partition reports a number named 'byte'",
			veena("policy set rebalance metric=byte"))
		veena("policy set rebalance metric=")
		assert.matches("fullest disk%s+b1", veena("simulate --add 1 --brokers noise=0.1 --brokers keep_s=1m --for 600"))
		assert.matches("unknown option 'nois'", veena("simulate --brokers nois=0.1", 1))

		node:post("/v1/cluster/members/b1/decommission", {}, 204)
		harness.eventually(20000, "b2 takes over from b1", function() return #led("b2") == 6 end)
		local decision = harness.eventually(20000, "the decision", function()
			return node:get("/v1/decisions?kind=failover", 200).json.decisions[1]
		end)
		veena(("policy fixture %s %s/failover"):format(decision.id, c.dir))
		assert.matches(" 0 failures / 0 errors", veena(("policy test %s/failover"):format(c.dir)))
	end)

	harness.case("go from an empty directory to a regression test", ONE, function(c)
		local node, dir = c.nodes[1], c.dir .. "/mine"
		local veena = command_of(node)
		veena("policy init " .. dir)
		shell(("cd %s && luacheck ."):format(dir))
		assert.matches("already exists", veena("policy init " .. dir, 1))
		veena("policy push --no-check placement " .. dir .. "/placement.lua")
		assert.matches('key%s+"start"', veena("policy set placement"))
		assert.matches('key%s+"7"', veena("policy set placement key=7"))
		assert.matches("no parameter 'kye'", veena("policy set placement kye=zone", 1))
		veena("policy set placement key=deal")
		veena("settings set site_tag=region")
		veena("policy push --no-check layout " .. dir .. "/layout.lua")
		Fleet.build(c, { brokers = 1 })
		veena("members label b1 region=eu")
		assert.matches("new/0%s+to b1", veena(("policy try layout %s/layout.lua --topic new --labels region=eu"):format(dir)))
		node:post("/v1/topics", { name = "t", labels = { region = "eu" } }, 201)
		assert.equal(3, #node:get("/v1/assignments?owner=b1", 200).json.assignments)
		local id = node:get("/v1/decisions?kind=placement&topic=t", 200).json.decisions[1].id
		veena(("policy fixture %s %s"):format(id, dir))
		assert.matches("7 successes / 0 failures", veena("policy test " .. dir))

		node:post("/v1/topics", { name = "s", schema = { exclusiveMinimum = 0 } }, 201)
		assert.matches("minimum", node:put("/v1/topics/s/schema/2", { minimum = 0 }, 400).json.error)
		veena("policy set schema widening=true")
		node:stop()
		node:start()
		c:leader():put("/v1/topics/s/schema/2", { minimum = 0 }, 200)
	end)

	harness.case("pass their own templates, examples and built-in policies #extended",
		{ nodes = 1, start = false }, function(c)
		shell(("%s policy init %s/mine"):format(VEENA, c.dir))
		local pattern = harness.scaled("placement.lua", "*.lua contrib/policies/*/*.lua policies/*.lua")
		for file in shell(("ls %s/mine/%s"):format(c.dir, pattern)):gmatch("[^\n]+") do
			if not (file:find("_spec.lua$") or file:find("schema.lua$")) then
				assert.matches("200 random clusters: all properties hold", shell(VEENA .. " policy check " .. file), file)
			end
		end
	end)

	harness.case("show warnings, tracebacks and logs", ONE, function(c)
		local node = c.nodes[1]
		local veena = command_of(node)
		local noisy = write(c.dir .. "/noisy.lua",
			'return { admit = function(_, r) veena.warn("mind the gap") return true, r.op end }')
		for _, words in ipairs{ "push admission", "push admission --dry-run", "try admission", "check --clusters 2" } do
			local out = veena(("policy %s %s"):format(words, noisy))
			assert.matches("warning: [^\n]*mind the gap", out)
			assert.equal(1, select(2, out:gsub("warning:", "")), out)
		end
		local request = { op = "replicas.set", topic = "t" }
		assert.equal("replicas.set", node:post("/v1/policies/admission/try", { request = request }, 200).json.reason)

		local bad = write(c.dir .. "/bad.lua",
			"--!veena 2\nlocal function weigh() error('no') end\nreturn { plan = function() print('hi\\xff') weigh() end }")
		assert.matches("in function 'weigh'\n%s+rebalance.lua:3.*log: hi", veena("policy push rebalance " .. bad, 1))
		node:put("/v1/policies/placement", { source = "return { place = function(c) c:log('hello') return {} end }" }, 200)
		node:post("/v1/topics", { name = "t" }, 201)
		assert.matches("log: hello", veena("decisions " .. node:get("/v1/decisions?topic=t", 200).json.decisions[1].id))
	end)

	-- An election would fail the creates in flight, so a stall must not cause one.
	harness.case("keep a quota under parallel creates on all servers",
		{ start = false, flags = { "--election-ms", "2000" } }, function(c)
		c:use_auth("secret")
		c:start()
		local leader = c:leader()
		leader:post("/v1/users", { username = "ann", password = "password1", grants = { { action = "admin" } } }, 201)
		leader:put("/v1/policies/admission", { source = shell("cat contrib/policies/admission/admission.lua") }, 200)
		c:follower():patch("/v1/policies/admission", { params = { quota = 30 } }, 200)
		local commands = {}
		for _, node in ipairs(c.nodes) do
			harness.eventually(10000, "ann's login", function()
				return node:get("/v1/topics", nil, harness.as("ann:password1")).status == 200
			end)
			for i = 1, 10 do
				commands[#commands + 1] = ([[curl -s -u ann:password1 --json '{"name":"pay.%s%d"}' %s/v1/topics &]])
					:format(node.id, i, url(node))
			end
		end
		assert.equal(20, select(2, shell(table.concat(commands, " ") .. " wait"):gsub("refused_by_policy", "")))
		assert.equal(10, #leader:get("/v1/topics", 200).json.topics)
	end)
end)
