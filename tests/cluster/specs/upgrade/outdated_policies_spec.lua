-- A policy that this release would misread is found before an upgrade, and otherwise stops it without doing harm.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local release = require "cluster.release"
local shell = require "cluster.shell"

local MARKER = "--!veena 2\n"
local OLD_ADMISSION = [[return { admit = function(_, request)
  return not (request.topic or ""):match("prod-*"), "reserved"
end }]]
local NEW_ADMISSION = MARKER ..
	OLD_ADMISSION:gsub('%(request.topic or ""%):match%(', 'veena.glob(request.topic or "", ')

-- For each kind, a policy that the last release runs, and its conversion.
local CONVERSIONS = {
	admission = { OLD_ADMISSION, NEW_ADMISSION },
	drain = { 'return { finished = function(_, m)\nreturn m.id:match("b*") end }',
		MARKER .. 'return { finished = function(_, m) return veena.glob(m.id, "b*") end }' },
	failover = { MARKER .. 'return { elect = function(c, a) return require("shipped.failover").elect(c, a, {}) end }',
		MARKER .. 'return (require "shipped.failover")' },
	layout = { 'return require("shipped.layout").with{ name = "a",\n' ..
		'forbids = function(_, _, m) return m.id:find(".") end }',
		MARKER .. 'return require("shipped.layout").with{ name = "a", '
			.. 'forbids = function(_, _, m) return m.id:find(".", 1, true) end }' },
	liveness = { MARKER .. "return { judge = function() return nil, 'an operator decides' end }",
		MARKER .. 'return require("shipped.liveness").with{ name = "patient", overrides = { dead_after_s = 86400 } }' },
	placement = { MARKER .. 'return { place = function(...) return require("lib.spread").place(...) end }',
		MARKER .. 'return { place = require("engine").place }' },
	rebalance = { MARKER .. 'return { plan = function(c) return require("lib.balance").plan(c) end }',
		MARKER .. 'return { plan = require("engine").plan }' },
	schema = { 'return { compatible = function(_, _, topic)\nreturn not topic.name:match("frozen*") end }',
		MARKER .. 'return { compatible = function(_, _, topic) return not veena.glob(topic.name, "frozen*") end }' },
}

local function options(nodes)
	return { nodes = nodes, alone = nodes == 1, steady = true, start = false, flags = { "--own-partitions", "off" } }
end

local function alarm(node)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == "policy_unloadable" then return reason end
	end
end

local function restart(node, program)
	node:stop()
	node.program = program
	node:start():wait_ready()
end

local function await_migration(node)
	harness.eventually(20000, "the migration", function() return node:status().database.format == harness.FORMAT end)
end

describe("an outdated policy", function()
	Fleet.case("is refused at a push and in a dump, with its line", {}, function(fleet)
		local node, sh = fleet.node, fleet.sh
		local refusal = node:put("/v1/policies/admission", { source = OLD_ADMISSION }, 422).json
		assert.same({ "bad_policy", 2 }, { refusal.code, refusal.line })
		assert.matches("veena.glob", refusal.error)
		sh:write("old.jsonl", '{"kind":"topic","name":"t","partitions":3}\n'
			.. require("dkjson").encode { kind = "policy", name = "admission", source = OLD_ADMISSION } .. "\n")
		sh:exits(1, "veena --yes load --all old.jsonl", "admission.lua:2: match takes")
		assert.same({}, node:topic_names())
	end)

	harness.case("in a file fails closed, holds the migration, and is no target of a rollback", options(1), function(c)
		local node, sh = c.nodes[1], shell(c)
		sh:ok("mkdir files")
		node.flags = { "--policy-dir", c.dir .. "/files" }
		node:start { "--max-entry-type", "169" }:wait_ready()
		harness.eventually(20000, "the previous format", function() return node:status().database.format == 8 end)
		sh:write("files/admission.lua", OLD_ADMISSION)
		restart(node)
		local reason = harness.eventually(10000, "the alarm", function() return alarm(node) end)
		assert.equal("servers", reason.scope)
		assert.matches("admission.lua:2: .*stays in format 8", reason.message)
		node:post("/v1/topics", { name = "prod-1" }, 503)
		sh:exits(1, "veena policy check --active", "admission.lua:2: ")
		assert.equal(8, node:status().database.format)

		node:put("/v1/policies/admission", { source = NEW_ADMISSION }, 200)
		await_migration(node)
		assert.is_nil(alarm(node))
		assert.equal(2, node:delete("/v1/policies/admission", 422).json.line)
		node:post("/v1/topics", { name = "prod-1" }, 403)
		sh:ok("veena policy check --active", "every active policy loads")
	end)

	if not release.tree then return pending(release.missing) end

	harness.case("of each kind is found and converted before the upgrade #extended", options(1), function(c)
		local node, sh = c.nodes[1], shell(c)
		node.program = release.veenad
		c:start()
		for kind, sources in pairs(CONVERSIONS) do
			node:put("/v1/policies/" .. kind, { source = sources[1] }, 200)
		end
		sh:ok("veena policy pull p")
		for _, command in ipairs { "veena policy check --active", "veena policy check p" } do
			local report = sh:exits(1, command)
			for kind in pairs(CONVERSIONS) do
				assert.matches(("the %s policy does not load: %s.lua:2: "):format(kind, kind), report, 1, true)
			end
		end
		for kind, sources in pairs(CONVERSIONS) do
			sh:write(("p/%s.lua"):format(kind), sources[2])
		end
		sh:ok("veena --yes policy push p --no-check && veena policy check --active")
		restart(node)
		await_migration(node)
		node:post("/v1/topics", { name = "prod-1" }, 403)

		local versions = node:get("/v1/policies/admission/history", 200).json.versions
		assert.equal(OLD_ADMISSION, node:get("/v1/policies/admission?version=" .. versions[2].version, 200).body)
		sh:exits(1, "veena --yes policy rollback admission", "admission.lua:2: ")
		sh:exits(1, "veena --yes policy undo " .. versions[1].version, ".lua:2: ")
	end)

	harness.case("stops the guide's loop at the first server, with either command #extended", options(3), function(c)
		for _, node in ipairs(c.nodes) do node.program = release.veenad end
		c:start()
		local sh, leader, first = shell(c), c:leader(), c:follower()
		leader:put("/v1/policies/admission", { source = OLD_ADMISSION }, 200)
		local old_command = release.run("realpath %s", release.veena):match("%S+")
		restart(first)
		for _, program in ipairs { old_command, "veena" } do
			for i = 1, 3 do
				local code, out = sh:start(("%s --url $N%d --timeout 3 health --wait --scope servers"):format(program, i))()
				assert(code ~= 0 and out:find("the admission policy (pushed) does not load", 1, true), out)
			end
		end
		assert.matches("admission.lua:2: ", alarm(leader).message)
		first:post("/v1/topics", { name = "prod-1" }, 403)

		-- An operator who goes on regardless can still go back.
		for _, node in ipairs(c.nodes) do
			if node ~= first then restart(node) end
		end
		c:leader():post("/v1/topics", { name = "prod-1" }, 503)
		for _, node in ipairs(c.nodes) do restart(node, release.veenad) end
		c:leader():post("/v1/topics", { name = "prod-1" }, 403)
	end)

	harness.case("can be replaced by a push after the upgrade #extended", options(1), function(c)
		local node, sh = c.nodes[1], shell(c)
		node.program = release.veenad
		c:start()
		for kind, sources in pairs(CONVERSIONS) do
			node:put("/v1/policies/" .. kind, { source = sources[1] }, 200)
		end
		restart(node)
		for _, kind in ipairs { "rebalance", "failover", "layout", "liveness", "placement", "drain", "schema",
			"admission" } do
			assert.same({ 8, true }, { node:status().database.format, alarm(node) ~= nil })
			sh:ok("veena policy", kind .. " failed (disabled)")
			sh:write(kind .. ".lua", CONVERSIONS[kind][2])
			sh:ok(("veena --yes policy push %s %s.lua"):format(kind, kind))
		end
		await_migration(node)
		sh:ok("veena health --wait --scope servers")
	end)
end)
