-- A record has one declaration, from which the command's tables, the prompt and scripts all read.

local Fleet = require "cluster.fleet"
local with_screen = require "cluster.screen"

local FLEET = {
	servers = { nodes = 1, auth = "secret-password", flags = { "--own-partitions", "off", "--remote-ports", "1" } },
	timeouts = false, brokers = 3, paused = { "rebalance" },
	broker = function(position) return { tags = { rack = "r" .. position } } end,
	topics = { { name = "web", partitions = 3, replicas = 1 }, { name = "copy", partitions = 3, replicas = 1 },
		{ name = "pay", partitions = 3, replicas = 2 }, { name = "jobs", partitions = 3, stateless = true } },
	workers = 1,
}

-- In this order, each call finds something to show.
local CALLS = [[
topics.create("new", { dry_run = true })
topics.create("new", { labels = "a=b" })
topics.create("new", { if_not_exists = true })
topics.alter("new", { partitions = 9 })
topics.alter("new", { partitions = 9 })
topics.alter("new", { retention_ms = "1h", dry_run = true })
topics.delete("new", { dry_run = true })
topics.accept_loss("web")
restart("jobs/0", { no_wait = true })
topics.stop("jobs", { dry_run = true })
topics.start("jobs")
topic("web")
topic("jobs"):assignments()
topics{ detail = true }
assignments()
leader("pay/0")
confirm("pay/0", { member = "b1" })
children.attach("web", "copy", { delay_ms = 1000 })
children.attach("web", "copy", { delay_ms = 1000 })
children.list("web")
schemas.put("pay", "schema.json")
schemas.list("pay")
moves.set("web/0", leader("web/0").leader == "b1" and "b2" or "b1")
moves()
moves.abort("web/0")
members()
members.get("b1")
members.label("b1", { team = "a" })
members.cordon("b3")
members.uncordon("b3")
members.decommission("b3", { dry_run = true })
members.lost("b3", { dry_run = true })
members.maintenance("start", "b1", { ignore = "only_replica,min_in_sync_at_risk" })
members.maintenance()
members.maintenance("stop", "b1")
users.create("ann", { grant = "observe", user_password_file = "password" })
users.grant("ann", { grant = "create:a*", add = true })
users()
users.get("ann")
tokens.create("ann", { ttl = "1h" })
tokens()
logins()
servers()
transfer("n1")
servers.add("n2", "127.0.0.1:1", { dry_run = true })
snapshot()
barrier()
compact{ all = true }
log{ all = true }
status()
status{ all = true }
health{ without = "n1" }
stats()
stats("web")
route("jobs", "key")
why("pay")
simulate{ fail = "b1" }
simulate{ restart = "b1", realistic = true }
policy.set("rebalance", { tolerance = 0.2 })
policy.set("rebalance", { tolerance = 0.2 })
policy.set("rebalance", { tolerance = 0.3, dry_run = true })
policy.try("rebalance")
policy.pull("pulled")
policy.push("drain", "drain.lua", { no_check = true })
policy.push("drain", "drain.lua", { no_check = true })
policy()
policy.history("rebalance")
policy.rollback("rebalance")
decisions()
decisions(decisions()[1].id)
control.pause("drain", "test")
control()
control.resume("drain")
settings()
settings.set{ max_moves = 3 }
recovery.hold() or recovery.status()
recovery.finish{ dry_run = true }
remotes.create("eu", { url = "https://127.0.0.1:1", username = "u", remote_password_file = "password" })
remotes.list()
contexts.set("here", { url = "http://127.0.0.1:1" })
contexts()
whoami()
]]

describe("a record", function()
	Fleet.case("declares every field that a command returns or prints", FLEET, function(fleet)
		fleet.sh:write("calls", CALLS)
		fleet.sh:ok("veena policy show drain >drain.lua")
		fleet.sh:write("schema.json", "{}")
		fleet.sh:write("password", "a password that is long enough")
		fleet.sh:ok("veena --yes --style terminal run $OLDPWD/tests/cluster/programs/record_fields.lua <calls")
	end)

	Fleet.case("has the same columns at the prompt and in a script", {
		timeouts = false, brokers = 1, topics = { { name = "web", partitions = 3 } },
	}, function(fleet, c)
		fleet.brokers.b1:post("stats", { stats = { bytes = 9300, capacity = 1 << 30 } })
		local expected = {
			["servers()[1].role"] = "leader", ["status().node"] = "n1", ["math.type(status().up)"] = "integer",
			["stats()[1].member"] = "b1", ["stats()[1].bytes == 9300"] = "true", ['route("web", "k").owner'] = "b1",
			["control()[1].state"] = "runs", ["health().voters"] = "1", ['why("web/0").why == why("web")[1].why'] = "true",
		}
		with_screen(c, 120, 40, function(s)
			for expression, value in pairs(expected) do
				assert.equal(value, s:run(expression), expression)
				assert.equal(value .. "\n", fleet.sh:ok(("veena -e 'return %s'"):format(expression)), expression)
			end
		end)
		assert.not_matches("role", fleet.sh:ok([[veena -e 'print(require("veena.json").encode(servers()))']]))
	end)
end)

describe("a script", function()
	local TOPICS = { timeouts = false, brokers = 2, topics = { { name = "web", replicas = 2, labels = { env = "prod" } },
		{ name = "jobs", stateless = true } } }

	Fleet.case("stops at a misspelt name or field, however it is run", TOPICS, function(fleet, c)
		local TYPOS = {
			['local wanted = "env=test" for _, t in ipairs(topics{ label = wnated }) do t:delete() end'] =
				"1: wnated was never set; did you mean wanted?",
			["for _, t in ipairs(topics()) do if not t.statless then t:delete() end end"] =
				"1: no topic record has the field `statless`; did you mean `stateless`?",
			['if not assignments("web")[1].replicas[1].insync then topics.delete("web") end'] = "did you mean `in_sync`?",
			['if not health().quorum.availabel then topics.delete("web") end'] = "did you mean `available`?",
			['if not topic("web").env then topics.delete("web") end'] = "did you mean `labels.env`?",
			['if not topic("web").type then topics.delete("web") end'] = "the fields are ",
			['if not settings().dead_after then topics.delete("web") end'] = "did you mean `dead_after_s`?",
			['if not settings.max_moves then topics.delete("web") end'] = "settings is a function, so call it first",
			['if not why("web/0").blockedby then topics.delete("web") end'] = "did you mean `blocked_by`?",
			['if not moves().mroe then topics.delete("web") end'] = "did you mean `more`?",
			['if not topics.delete("web", { dry_run = true }).wuold then topics.delete("web") end'] = "mean `would`?",
			['if not simulate().after.ofline then topics.delete("web") end'] = "did you mean `offline`?",
			['topics.delet("web")'] = "did you mean topics.delete?",
		}
		for code, message in pairs(TYPOS) do
			fleet.sh:write("typo.lua", code .. "\n")
			for _, how in ipairs { "run typo.lua", '-e "$(<typo.lua)"', "repl <typo.lua" } do
				fleet.sh:exits(1, "veena --yes " .. how, message)
			end
		end
		with_screen(c, 200, 40, function(s)
			s:run('local wanted = "env=test"')
			assert.matches("did you mean wanted?", s:run("topics{ label = wnated }"), 1, true)
			assert.matches("did you mean `stateless`?", s:run('topic("web").statless'), 1, true)
		end)
		assert.equal("jobs\nweb\n", fleet.sh:ok("veena topics -o name"))
	end)

	Fleet.case("reads nil for what is absent, or what it has declared", TOPICS, function(fleet)
		fleet.sh:write("absent.lua", [[
			off = nil
			local all = topics()
			local web = topic("web")
			assert(off == nil and _G.jit == nil)
			assert(web.stateless == nil and web.parent == nil and web.labels.team == nil and web[1] == nil)
			assert(all[2].partition_stats == nil and member("b1").tags.rack == nil and leader("web/0").target_id == nil)
			assert(topics.create("new").would == nil and topics.create("other", { dry_run = true }).name == nil)
			all[1].is_chosen = true
			assert(all[1].is_chosen and all[2].is_chosen == nil and web.is_chosen == nil)
			local a = leader("web/0")
			a.count = nil
			a.count = (a.count or 0) + 1
			assert(a.count == 1 and not pcall(function() return web.count end))
			local copy = {}
			for name, value in pairs(web) do copy[name] = value end
			setmetatable(copy, getmetatable(web))
			copy.note = 1
			assert(copy.note == 1 and copy.name == "web" and not pcall(function() return copy.state end))
		]])
		fleet.sh:ok("veena run absent.lua")
		fleet.sh:ok([[veena -e 'return require("veena.client").current:call("GET", "/v1/topics/web").name']], "web")
		assert.not_matches("_G", fleet.sh:exits(1, "veena -e 'return arg'", "arg was never set"))
		assert.not_matches("ran", fleet.sh:exits(1, "echo 'print \"ran\"' | iconv -t UTF-16 | veena repl", "is not UTF-8"))
	end)

	-- The command forgets a field here, which makes the server one of another release.
	Fleet.case("reads the fields that only the server knows", TOPICS, function(fleet)
		fleet.sh:write("newer.lua", [[
			local api = require "veena.records.api"
			local kinds = require "veena.records.kinds"
			local mark = require("veena.repl.fields").mark
			for name, fields in pairs(api) do
				api[name] = ""
				local record = {}
				mark(record, name)
				kinds.get(name).readers = {}
				kinds.get(name).inner = nil
				for field in fields:gmatch("([%w_]+)%S*") do
					assert(record[field] == nil)
				end
				for _, word in ipairs{ "description", "format", "properties", "items", "required", "enum", "allOf" } do
					assert(fields:find(" " .. word .. " ") or not pcall(function() return record[word] end), name .. word)
				end
			end
			local all = assignments()
			assert(all[1].stateless and all[#all].stateless == nil)
		]])
		fleet.sh:ok("veena run newer.lua")
	end)
end)
