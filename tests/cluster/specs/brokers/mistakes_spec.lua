-- An operator's ordinary mistakes, with real brokers: expired and revoked credentials, a deleted topic, a lost volume.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local page = require "docs.page"
local shell = require "cluster.shell"
local eventually = harness.eventually

local PASSWORD = "correct horse"
local FLAGS = { "--own-partitions", "off", "--member-heartbeat-ms", "300" }
local IDS = { "b1", "b2", "b3" }

local function begin(c)
	local sh, urls = shell(c), {}
	for i in ipairs(c.nodes) do urls[i] = "$N" .. i end
	sh.variables = ("%s VEENA_URL=%s VEENA_USER=admin VEENA_PASSWORD_FILE=admin-password")
		:format(sh.variables, table.concat(urls, ","))
	sh:ok("veena users create brokers --user-password-file admin-password --grant 'member:b*'")
	c.datanode_user = "brokers"
	return sh
end

local function reason(node, code)
	for _, r in ipairs(node:get("/v1/health", 200).json.reasons) do
		if r.code == code then return r.message end
	end
end

describe("a broker's credentials", function()
	harness.case("warn before they expire, and are named as the cause afterwards", { auth = PASSWORD, flags = FLAGS },
		function(c)
		local sh, node = begin(c), c:follower()
		sh:ok("veena settings set failover_after_s=2 && veena tokens create brokers --ttl 1d >token")
		c.token_user = "brokers"
		c:settle()
		Fleet.build(c, { datanodes = { "b1", "b2" } })
		sh:ok("veena topics create orders -p 1 -r 2")
		assert.is_nil(reason(node, "token_expiring"))

		local brief = node:post("/v1/tokens", { username = "brokers", ttl_s = 6 }, 201).json
		sh:write("token", brief.token)
		local warning = eventually(6000, "the warning", function() return reason(node, "token_expiring") end)
		assert.matches(("token %s of user brokers expires in %%d s; 2 members need a new token: b1, b2"):format(brief.id),
			warning)
		assert.matches("\nveena_broker_token_not_after_seconds " .. brief.expires_at_ms // 1000,
			node:get("/metrics", 200).body)

		-- The cause outlives the leader that saw the token.
		c:leader():stop()
		eventually(15000, "the cause", function()
			local message = reason(node, "members_down")
			return message:find("b1 cannot log in with token " .. brief.id .. " of user brokers: its token has expired"), message
		end)
		eventually(5000, "the advice", function() return sh:ok("veena why orders/0", "because its token has expired") end)
		sh:ok("veena tokens create brokers >token")
		eventually(10000, "the brokers return", function() return not reason(node, "members_down") end)
		-- b1 can return before b2 has counted as down.
		eventually(10000, "both use the new token", function()
			return not node:get("/v1/logins", 200).body:find(brief.id, 1, true)
		end)
		assert.not_matches("\nveena_broker_token_not_after_seconds", node:get("/metrics", 200).body)
	end)

	harness.case("are named by each command that takes them away", { nodes = 1, auth = PASSWORD, flags = FLAGS },
		function(c)
		local sh, node = begin(c), c.nodes[1]
		local function assert_problems(b1, b2)
			local logins = node:get("/v1/logins", 200).json.logins
			assert.same({ b1, b2 }, { logins[1].problem, logins[2].problem })
		end
		datanodes.start(c, "b1")
		sh:ok("veena tokens create brokers >token && veena tokens create brokers >unused")
		c.token_user = "brokers"
		datanodes.start(c, "b2")
		Fleet.build(c):wait("registered", { "b1", "b2" })
		assert.equal(2, #node:get("/v1/logins", 200, harness.as("brokers:" .. PASSWORD)).json.logins)
		node:post("/v1/users", { username = "other", password = PASSWORD }, 201)
		assert.same({}, node:get("/v1/logins", 200, harness.as("other:" .. PASSWORD)).json.logins)
		sh:ok("veena logins | grep 'b1 .*(password)' && veena logins | grep b2 | grep $(cut -d_ -f2 token)")
		assert.not_matches("warning", sh:ok("veena --yes tokens revoke $(cat unused)"))

		sh:ok("veena --yes users grant brokers --grant member:b2", "1 live broker (b1) can no longer log in")
		assert_problems("its user lacks the member grant", nil)
		assert.not_matches("warning", sh:ok("veena users grant brokers --grant 'member:*'"))
		sh:ok("echo other | veena --yes users passwd brokers --user-password-stdin",
			"1 live broker (b1) can no longer log in")
		sh:ok("veena --yes tokens revoke $(cat token)", "this token is in use by 1 live broker (b2)")
		assert_problems("its password was changed", "its token was revoked")
		sh:ok("veena users delete brokers --dry-run", "this user is in use by 2 live brokers (b1, b2)")
		sh:ok("veena --yes users delete brokers", "this user is in use by 2 live brokers (b1, b2)")
		assert.matches("user was deleted", node:get("/v1/logins", 200).json.logins[2].problem)
	end)
end)

describe("a deleted topic", function()
	local function acknowledged(c, a)
		local acks = datanodes.lines(c, a.owner_id, "acknowledged", a)
		return tonumber(acks[#acks]:match("^%d+"))
	end

	local function wait_for_writes(c, above)
		return eventually(20000, "orders takes writes", function()
			local a = c.nodes[1]:get("/v1/topics/orders/partitions/0", 200).json
			return acknowledged(c, a) > above and a
		end)
	end

	-- The load leaves its own hold, during which the topic is deleted.
	harness.case("comes back by the manual, with its records, settings and schemas",
		{ nodes = 1, auth = PASSWORD, flags = FLAGS }, function(c)
		local sh, node = begin(c), c.nodes[1]
		c.datanode_keep_s = 3
		Fleet.build(c, { datanodes = IDS })
		sh:write("first.jsonl", [[
			{"kind":"topic","name":"orders","partitions":2,"replicas":3,"min_in_sync":2,"visibility_timeout_ms":7000}
			{"kind":"topic","name":"other","partitions":1,"replicas":3,"labels":{"team":"orders"}}
			{"kind":"schema","topic":"orders","version":1,"schema":{"type":"object","maximum":12345678901234567890}}
			{"kind":"schema","topic":"orders","version":2,"schema":{"type":"object"}}]])
		sh:ok("veena load first.jsonl && veena topics alter orders --labels team=a && veena dump >before.jsonl")
		sh:ok("veena backup monday.backup && veena dump --backup monday.backup | cmp - before.jsonl")
		sh:exits(1, "veena dump --backup before.jsonl", "before.jsonl")
		sh:exits(1, "veena load --topic typo before.jsonl", "has no topic typo")
		local a = wait_for_writes(c, 5)
		sh:ok("veena --yes topics delete orders", "veena topics undelete orders")
		assert.equal(0, node:get("/v1/recovery", 200).json.deletable_count, "the hold of a load keeps no deleted topic")

		assert.matches("the hold stays active",
			sh:exits(1, "veena topics undelete orders --from missing.backup", "missing.backup"))
		eventually(15000, "the hold lists every log", function()
			local status = node:get("/v1/recovery", 200).json
			return status.deletable_count == 6 and #status.waiting_for == 0
		end)
		for _, id in ipairs(IDS) do
			node:get(("/v1/confirm/topics/orders/partitions/0?id=%s&member=%s"):format(a.topic_id, id), 503)
		end
		assert.matches("recovery hold is active", reason(node, "recovery_hold"))
		local records = table.move(datanodes.lines(c, a.owner_id, "live", a), 1, acknowledged(c, a), 1, {})
		local undelete, finish = table.unpack(page.commands("docs/operations/recovery.md", "Undo a delete"))
		sh:ok(undelete, "orders is back, with the id " .. a.topic_id)
		sh:ok(undelete, "nothing was brought back")
		sh:ok((finish:gsub("veena", "%0 --yes")))
		local back = wait_for_writes(c, #records)
		assert.equal(a.topic_id, back.topic_id)
		assert.same(records, table.move(datanodes.lines(c, back.owner_id, "live", back), 1, #records, 1, {}))
		sh:ok("veena dump | cmp - before.jsonl && veena health --wait")
		assert.is_false(node:get("/v1/recovery", 200).json.active)
	end)

	harness.case("is adopted only from inventories that are newer than the hold", { nodes = 1, flags = FLAGS }, function(c)
		local sh, node = shell(c), c.nodes[1]
		local broker = Fleet.build(c):add_broker("b1")
		local id = node:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201).json.id
		local function report(leo)
			assert.is_true(broker:post("heartbeat").json.recovery.inventory_wanted)
			broker:post("inventory", { complete = true,
				partitions = { { topic = "t", topic_id = id, partition = 0, epoch = 0, leo = leo } } })
		end
		sh:ok("veena recovery hold")
		sh:ok("veena recovery status", "wait for those members; then undo a delete")
		report(1)
		sh:ok("veena --yes topics delete t")
		node:get("/v1/confirm/topics/t?id=" .. id, 503)
		sh:exits(1, "veena --yes recovery adopt t --id " .. id, "topic_not_found")
		sh:ok("veena recovery hold")
		sh:exits(1, "veena --yes recovery adopt t --id " .. id, "have not reported")
		sh:ok("veena recovery status", "veena recovery release TOPIC --id ID")
		report(2)
		sh:ok("veena recovery status", "undo a delete")
		sh:exits(1, "veena recovery adopt t", ("with id %s; to undo a delete, add --id"):format(id))
		sh:ok(("veena --yes recovery adopt t --id %s && veena --yes recovery finish"):format(id))
		assert.equal(id, node:get("/v1/topics/t", 200).json.id)
		sh:ok("veena --yes topics delete t")
		node:get("/v1/confirm/topics/t?id=" .. id, 200)
	end)
end)

describe("a forgotten --max-entry-type", function()
	harness.case("is named by the status and by a refused write",
		{ nodes = 1, flags = { "--max-entry-type", "37" } }, function(c)
		local sh = shell(c)
		sh:ok("veena status", "by --max-entry-type 37 on n1")
		sh:exits(1, "veena members admit b1", "remove its --max-entry-type")
	end)
end)

describe("a broker's lost volume", function()
	harness.case("fills again without a flag, and the old one keeps its data",
		{ nodes = 1, auth = PASSWORD, flags = FLAGS },
		function(c)
		local sh, node = begin(c), c.nodes[1]
		sh:ok("veena settings set failover_after_s=2")
		Fleet.build(c, { datanodes = IDS })
		sh:ok("veena topics create orders -p 1 -r 3 --min-in-sync 2 && veena health --wait")
		local a = node:get("/v1/topics/orders/partitions/0", 200).json
		local id = a.owner_id
		local count = eventually(10000, "a write", function()
			local acks = datanodes.lines(c, id, "acknowledged", a)
			return tonumber(acks[#acks]:match("^%d+"))
		end)
		datanodes.kill(c, id)
		local records = table.move(datanodes.lines(c, id, "live", a), 1, count, 1, {})
		sh:ok(("mkdir old && mv disks/%s old/ && cp -r old/%s/live logs"):format(id, id))
		datanodes.start(c, id)
		eventually(15000, id .. " has the records again", function()
			assert.same(records, table.move(datanodes.lines(c, id, "live", a), 1, count, 1, {}))
			return true
		end)
		sh:ok("veena health --wait")

		sh:exits(1, ("veena run %s/contrib/datanode/datanode.lua --id %s --root old"):format(os.getenv("PWD"), id),
			"this disk was replaced")
		sh:ok(("diff -r logs old/%s/live && veena health"):format(id), id .. " cannot register")
	end)
end)
