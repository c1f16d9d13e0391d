-- `veena dump` and `veena load`: validation before any change, policies and grants, and drift.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local OPTIONS = { alone = true, nodes = 1, auth = "correct horse" }
local QUOTA = [[--!veena 2
local text = require "lib.text"
return { params = { quota = 5 }, admit = function(cluster, request)
	return (request.body.partitions or 0) <= cluster.params.quota, text.too_large
end }
]]

local function veena(c, want, ...)
	local argv = { VEENA, "--url", "127.0.0.1:" .. c.nodes[1].http_port, "--user", "admin", "--password-file",
		c.dir .. "/admin-password", out = c.dir .. "/out", ... }
	os.remove(argv.out)
	local code = proc.wait(assert(proc.spawn(argv)), 60000)
	local text = harness.read(argv.out)
	assert(code == want, ("exit %s: %s"):format(code, text))
	return text
end

local function write(c, name, text)
	assert(assert(io.open(c.dir .. "/" .. name, "wb")):write(text)):close()
	return c.dir .. "/" .. name
end

describe("load", function()
	harness.case("leaves a new cluster healthy, until a broker reports old data", OPTIONS, function(c)
		local node, old = c.nodes[1], "/v1/confirm/topics/t/partitions/0?member=b1&id=0123456789abcdef"
		veena(c, 0, "load", write(c, "f", '{"kind":"topic","name":"t","partitions":3}'))
		assert.matches("deletions_held", veena(c, 0, "health", "--wait"))
		assert.matches("next +nothing", veena(c, 0, "recovery", "status"))
		node:get(old, 503)

		local broker = Fleet.build(c):add_broker("b1")
		local log = { topic = "t", topic_id = "0123456789abcdef", partition = 0, epoch = 1, leo = 7 }
		broker:post("inventory", { partitions = { log }, complete = true })
		assert.matches("recovery_hold", veena(c, 1, "health"))
		node:get(old, 503)
	end)

	harness.case("keeps the partitions of a grown topic with --allow-grown", OPTIONS, function(c)
		local node = c.nodes[1]
		local function load(exit, partitions, ...)
			local line = '{"kind":"topic","name":"t","labels":{"team":"a"},"partitions":%s}'
			return veena(c, exit, "load", write(c, "f", line:format(partitions)), ...)
		end
		node:post("/v1/topics", { name = "t", partitions = 8 }, 201)
		assert.matches("cannot shrink", load(1, 4))
		assert.matches("team", load(0, 4, "--allow-grown"))
		assert.matches("nothing to do", load(0, 4, "--allow-grown", "--exit-code"))
		assert.equal(8, node:get("/v1/topics/t", 200).json.partitions)
		load(1, -4, "--allow-grown")
		load(1, '"4"', "--allow-grown")
		load(0, 9, "--allow-grown")
		assert.equal(9, node:get("/v1/topics/t", 200).json.partitions)
	end)

	harness.case("does not keep a drained member that cannot report", OPTIONS, function(c)
		veena(c, 0, "load", write(c, "f", '{"kind":"topic","name":"t","partitions":3}'))
		veena(c, 0, "control", "pause", "rebalance", "b1 stays empty")
		Fleet.build(c, { brokers = 1 })
		veena(c, 0, "--yes", "decommission", "b1", "--wait")
	end)

	harness.case("reports every invalid line and changes nothing", OPTIONS, function(c)
		c.nodes[1]:post("/v1/topics", { name = "old", partitions = 6, schema = { type = "string" } }, 201)
		c.nodes[1]:post("/v1/users", { username = "ann", password = "correct horse" }, 201)
		local before = veena(c, 0, "dump", "--all")
		local function rejects(exit, cases)
			local lines = { '\u{FEFF}{"kind":"topic","name":"good"}', "", "# a comment" }
			for i, case in ipairs(cases) do lines[3 + i] = '{"kind":' .. case[1] .. "}" end
			local text = veena(c, exit, "load", "--all", write(c, "f", table.concat(lines, "\r\n")))
			for i, case in ipairs(cases) do assert.matches(("/f:%d: [^\n]*%s"):format(3 + i, case[2]), text) end
			assert.matches(#cases .. " errors", text)
			assert.equal(before, veena(c, 0, "dump", "--all"))
		end
		rejects(2, {
			{ '"topic","name":"good","partitions":4', "already defined in line 1" },
			{ '"topic","name":"a","labels":"x"', "labels must be an object" },
			{ '"policy","name":"drain","file":"absent.lua"', "absent.lua" },
			{ '"topic",', "one JSON object per line" },
		})
		rejects(1, {
			{ '"topic","name":"a","partitions":-5', "topic a: partitions" },
			{ '"topic","name":"b","partitions":"3"', "partitions" },
			{ '"topic","name":"c","partitions":500', "max_partitions" },
			{ '"topic","name":"d","min_in_sync":2', "min_in_sync" },
			{ '"topic","name":"e","parent":"none"', "neither in the file nor" },
			{ '"topic","name":"g","replicas":null', "replicas" },
			{ '"topic","name":"OLD"', "conflicts" },
			{ '"topic","name":"old","partitions":3', "cannot shrink" },
			{ '"child","name":"far","parent":"old","remote":"eu"', "remote eu" },
			{ '"schema","topic":"good","version":2,"schema":true', "no gaps" },
			{ '"schema","topic":"old","version":2,"schema":{"type":"integer"}', "type" },
			{ '"setting","name":"max_move","value":1', "unknown setting" },
			{ '"setting","name":"max_moves","value":-1', "from 0 to" },
			{ '"setting","name":"dead_after_s","value":1', "twice" },
			{ '"policy","name":"drain","source":"return {"', "drain.lua:1" },
			{ '"policy","name":"rebalance","params":{"nosuch":1}', "nosuch" },
			{ '"user","name":"ann","grants":[{"action":"fly"}]', "action" },
			{ '"user","name":"bob","grants":[]', "users create" },
		})
	end)

	harness.case("restores policies, parameters and grants, and signals drift", OPTIONS, function(c)
		local node = c.nodes[1]
		node:post("/v1/users", { username = "ann", password = "correct horse" }, 201)
		local pristine = write(c, "pristine", veena(c, 0, "dump", "--all"))
		write(c, "quota.lua", QUOTA)
		local file = write(c, "f", table.concat({
			'{"kind":"policy","name":"admission","file":"quota.lua","params":{"quota":9},'
				.. [["lib":{"text":"return { too_large = 'zu groß' }"}}]],
			'{"kind":"user","name":"ann","grants":[{"action":"observe"},{"action":"create","patterns":["*"]}]}',
			'{"kind":"setting","name":"dead_after_s","value":4}',
			'{"kind":"setting","name":"member_heartbeat_ms","value":500}',
			'{"kind":"topic","name":"a","labels":{"team":"pay"}}',
			'{"kind":"topic","name":"b"}',
			'{"kind":"schema","topic":"a","version":1,"schema":{"anyOf":[{"type":"string","title":"t","minLength":1}]}}',
			'{"kind":"schema","topic":"b","version":1,"schema":true}',
			'{"kind":"topic","name":"big"}',
			'{"kind":"schema","topic":"big","version":1,"schema":{"enum":[1e400,18446744073709551617]}}',
		}, "\n"))
		assert.matches("f:1: a policy is loaded only with %-%-all", veena(c, 2, "load", file))
		assert.matches("would push policy admission", veena(c, 5, "load", "--all", "--exit-code", file))
		node:get("/v1/topics/a", 404)
		veena(c, 0, "load", "--all", file)
		veena(c, 0, "load", "--all", "--exit-code", file)
		assert.equal(1, #node:get("/v1/policies/admission/history", 200).json.versions)

		local large = write(c, "large", '{"kind":"topic","name":"c","partitions":9}\n'
			.. '{"kind":"topic","name":"d","partitions":10}')
		assert.matches("large:2: cannot create topic d: zu groß.*after 1 of 2", veena(c, 1, "--user", "ann", "load", large))
		assert.equal("nothing to do\n", veena(c, 0, "load", write(c, "short", '{"kind":"topic","name":"a"}')))

		local dumped = veena(c, 0, "dump", "--all")
		assert.truthy(dumped:find('[{"minLength":1,"title":"t","type":"string"}]', 1, true))
		assert.truthy(dumped:find("[1e400,18446744073709551617]", 1, true))
		assert.is_nil(veena(c, 0, "dump"):find("admission"))
		file = write(c, "f", dumped)
		local other = write(c, "other",
			'{"kind":"policy","name":"admission","source":"return { admit = function() return true end }"}')
		for _, drift in ipairs { { "policy", "set", "admission", "quota=1" }, { "load", "--all", pristine },
			{ "load", "--all", other } } do
			veena(c, 0, table.unpack(drift))
			if drift[1] == "load" then veena(c, 0, "load", "--all", "--exit-code", drift[3]) end
			veena(c, 5, "load", "--all", "--exit-code", file)
			veena(c, 0, "load", "--all", file)
			assert.equal(dumped, veena(c, 0, "dump", "--all"))
		end
	end)
end)
