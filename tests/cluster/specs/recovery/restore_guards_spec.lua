-- What a restore promises while a broker is missing, what it holds still, and what it says that it has guessed.
-- The brokers only make HTTP requests, so each case decides what they report.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local ALONE = { nodes = 1, alone = true, flags = { "--own-partitions", "off" } }
local TAGS = { b1 = { tier = "gold" } }
local LATE = { topic = "late", topic_id = "0123456789abcdef" }

local function eventually(what, condition) return harness.eventually(15000, what, condition) end

local Site = {}
Site.__index = Site

function Site:register(id)
	return self.fleet:add_broker(id, { tags = TAGS[id], heartbeats = false })
end

function Site:report(id, logs)
	self:register(id):post("inventory", { partitions = logs[1] and logs, complete = true })
end

function Site:row(topic, partition)
	return self.node:get(("/v1/topics/%s/partitions/%d"):format(topic, partition or 0), 200).json
end

function Site:create(name, partitions, replicas)
	self.node:post("/v1/topics", { name = name, partitions = partitions, replicas = replicas }, 201)
	return self:row(name)
end

function Site:restore()
	self.sh:ok("veena backup backup")
	self.node:kill()
	self.node:wipe()
	self.sh:ok("veena restore backup --data " .. self.node.data)
	self.node:start { "--allow-second-cluster" }:wait_ready() -- There is no other cluster to wait for.
end

function Site:moving() return self.node:get("/v1/summary", 200).json.moving end

function Site:wait_decision(text)
	eventually("a plan says: " .. text, function()
		local decisions = self.node:get("/v1/decisions?kind=rebalance", 200).body
		return decisions:find(text, 1, true), decisions
	end)
end

local function begin(c, ...)
	local site = setmetatable({ node = c.nodes[1], sh = shell(c), fleet = Fleet.build(c) }, Site)
	for _, id in ipairs { ... } do site:register(id) end
	return site
end

local function log(a, partition, leo, epoch)
	return { topic = a.topic, topic_id = a.topic_id, partition = partition, epoch = epoch or 0, leo = leo }
end

describe("a release while a broker has not reported", function()
	-- b1 had all three topics at the backup. Since then, "moved" has gone to b2, which also got late/0.
	local function release(c)
		local site = begin(c, "b1")
		local kept, idle, moved = site:create("kept", 1, 1), site:create("idle", 1, 1), site:create("moved", 1, 1)
		site:register("b2")
		site:restore()
		site:report("b1", { log(kept, 0, 5), log(idle, 0, 0), log(LATE, 1, 5) })
		site.sh:ok("veena --yes recovery release", "3 partition(s) stay held")
		for name, owner in pairs { kept = "b1", idle = "", moved = "", late = "" } do
			assert.equal(owner, site:row(name).owner_id, name)
		end
		assert.equal("b1", site:row("late", 1).owner_id)
		return site, moved
	end

	harness.case("starts no partition empty, and that broker's logs are served when it returns", ALONE, function(c)
		local site, moved = release(c)
		local status = site.sh:ok("veena recovery status", "release --accept-data-loss")
		assert.matches("late/0 [^\n]*could start empty", status)
		assert.matches("late +partitions +2 ", status)
		site.sh:exits(1, "veena --yes recovery finish", "data_loss")
		site.sh:exits(1, "veena topics alter kept -p 2", "b2 has not reported")
		site.sh:ok("veena topics create new -p 1 && veena topics alter new -p 2")
		site:report("b2", { log(moved, 0, 7), log(LATE, 0, 7) })
		site.sh:ok("veena recovery adopt && veena --yes recovery finish")
		assert.same({ "b2", "b2" }, { site:row("moved").owner_id, site:row("late").owner_id })
	end)

	harness.case("starts a partition empty only once the loss is accepted, even on a named leader", ALONE, function(c)
		local site = release(c)
		for _, name in ipairs { "moved", "idle" } do
			site.sh:ok(("veena --yes recovery release %s/0 --leader b1"):format(name), "1 partition(s) stay held")
			assert.equal("", site:row(name).owner_id)
		end
		site.sh:ok("veena --yes recovery release moved/0 --leader b1 --accept-data-loss")
		assert.equal("b1", site:row("moved").owner_id)
		site.sh:ok("veena --yes recovery release --accept-data-loss", "0 still held")
		eventually("late/0 is placed", function() return site:row("late").owner_id ~= "" end)
	end)

	harness.case("holds a partition again if its leader then reports no records", ALONE, function(c)
		local site, rows = begin(c, "b1"), {}
		for _, name in ipairs { "kept", "idle", "moved", "named", "accepted" } do rows[name] = site:create(name, 1, 1) end
		site:register("b2")
		site:register("b3")
		site:restore()
		site.sh:exits(1, "veena health", "leaderless: Run `veena recovery status`")
		site.sh:ok("veena --yes recovery release accepted --accept-data-loss --wait-s 0")
		site.sh:ok("veena --yes recovery release named --leader b3")
		site.sh:ok("veena --yes recovery release --wait-s 0", "0 still held")
		local entries = site.sh:ok("veena log", "resume named/0 on b3 before its leader has reported")
		assert.matches("resume accepted/0 on b1", entries)
		assert.not_matches("resume accepted/0 on b1 before", entries)
		site:report("b1", { log(rows.kept, 0, 5), log(rows.idle, 0, 0) })
		site:report("b3", {})
		for name, owner in pairs { kept = "b1", accepted = "b1", idle = "", moved = "", named = "" } do
			assert.equal(owner, site:row(name).owner_id, name)
		end
		site.sh:ok("veena why kept", "until `veena recovery finish`")
		site.sh:ok("veena recovery status", "release --accept-data-loss")
		site.sh:exits(1, "veena --yes recovery finish", "data_loss")
		site:report("b2", { log(rows.idle, 0, 7), log(rows.moved, 0, 7), log(rows.named, 0, 7) })
		site.sh:ok("veena recovery adopt && veena --yes recovery finish")
		for _, name in ipairs { "idle", "moved", "named" } do assert.equal("b2", site:row(name).owner_id, name) end
	end)

	harness.case("holds it again also if the member with the records reports before that leader", ALONE, function(c)
		local site = begin(c, "b1")
		local t = site:create("t", 1, 1)
		site:register("b2")
		site:restore()
		site.sh:ok("veena --yes recovery release --wait-s 0", "0 still held")
		site:report("b2", { log(t, 0, 7) })
		site:report("b1", {})
		assert.equal("", site:row("t").owner_id)
		site.sh:ok("veena recovery adopt && veena --yes recovery finish")
		assert.equal("b2", site:row("t").owner_id)
	end)

	harness.case("keeps an unclean topic held until its leader has reported records", ALONE, function(c)
		local site = begin(c, "b1", "b2")
		local t = site:create("t", 1, 2)
		site.node:patch("/v1/topics/t", { unclean = true }, 200)
		site:restore()
		site.sh:ok("veena --yes recovery release --wait-s 0", "1 partition(s) stay held")
		site:report(t.owner_id, { log(t, 0, 7, t.leader_epoch) })
		site.sh:ok("veena --yes recovery release", "0 still held")
		assert.equal(t.owner_id, site:row("t").owner_id)
	end)

	harness.case("lets no empty follower take over from a leader that has not reported", ALONE, function(c)
		local site = begin(c, "b1", "b2")
		local t = site:create("t", 1, 2)
		site:restore()
		site.sh:ok("veena --yes recovery release --wait-s 0", "0 still held")
		local function count_in_sync()
			local count = 0
			for _, replica in ipairs(site:row("t").replicas) do count = count + (replica.in_sync and 1 or 0) end
			return count
		end
		assert.equal(2, count_in_sync())
		site:report(t.owner_id == "b1" and "b2" or "b1", {})
		assert.equal(1, count_in_sync())
		site:report(t.owner_id, {})
		assert.equal(t.owner_id, site:row("t").owner_id, "every member has reported, so it may start empty")
	end)

	harness.case("waits for running followers, so that no partition is left to a leader that is down", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local t = site:create("t", 1, 3)
		site:restore()
		local wait, out = site.sh:start("veena --yes recovery release")
		eventually("the command prints a line", function()
			local file <close> = io.open(out)
			return file and file:read("l")
		end)
		local newest
		for i, id in ipairs { "b1", "b2", "b3" } do
			if id ~= t.owner_id then
				site:report(id, { log(t, 0, 5 + i, t.leader_epoch) })
				newest = id
			end
		end
		local code, text = wait()
		assert.same({ 0, newest }, { code, site:row("t").owner_id })
		assert.matches("for the reports of b1, b2, b3", text)
		assert.not_matches("warning", text)
	end)

	harness.case("waits only if that can help, and then names the members that stayed silent", ALONE, function(c)
		local site = begin(c, "b1")
		for _, name in ipairs { "named", "silent", "last" } do site:create(name, 1, 1) end
		site:register("b2")
		site:restore()
		site:report("b3", { log(LATE, 0, 5) })
		assert.not_matches("waiting up to", site.sh:ok("veena --yes recovery release named --leader b1"))
		site.sh:exits(2, "veena --yes recovery release --wait-s -1", "must not be negative")
		-- The leader of `late` has reported, but a silent member may have a newer log.
		for _, arguments in ipairs { "--dry-run", "late", "silent" } do
			site.sh:ok("veena --yes recovery release --wait-s 1 " .. arguments, "b1, b2 did not report")
		end
		assert.equal("b1", site:row("silent").owner_id)
		site:report("b2", {})
		assert.not_matches("waiting up to", site.sh:ok("veena --yes recovery release", "0 still held"))
	end)

	harness.case("warns in the route's response while a member has not reported", ALONE, function(c)
		local site = begin(c, "b1", "b2")
		local early = site:create("early", 1, 2)
		site:restore()
		local function post(query)
			return site.node:post("/v1/recovery/release" .. query, { topic = "early" }, 200).json
		end
		assert.matches("^2 member.* have not reported", post("?dry_run=true").intents[1].warning)
		site:report(early.owner_id, { log(early, 0, 5, early.leader_epoch) })
		local response = post("")
		assert.equal(1, response.resumed)
		assert.matches("^1 member.* have not reported", response.warning)
		assert.is_nil(post("").warning)
	end)

	harness.case("does not hold up the drain of the partitions that have resumed", ALONE, function(c)
		local site = release(c)
		site:report("b3", {})
		site.sh:ok("veena --yes decommission b1")
		eventually("kept/0 moves", function() return site:row("kept").target_id == "b3" end)
	end)
end)

describe("the rebalance", function()
	local function restore_uneven(c)
		local site = begin(c, "b1")
		local a, logs = site:create("t", 4, 1), {}
		for i = 1, 4 do logs[i] = log(a, i - 1, 5) end
		site:restore()
		site:report("b1", logs)
		site:report("b2", {})
		site.sh:ok("veena recovery adopt")
		return site
	end

	harness.case("moves nothing for balance or pools until a restore's hold is lifted", ALONE, function(c)
		local site = restore_uneven(c)
		site:wait_decision("replicas move only for repairs and drains")
		site.sh:ok("veena --yes settings set pool_tag=tier")
		assert.same({}, site.node:post("/v1/policies/rebalance/try", {}, 200).json.intents)
		assert.equal(0, site:moving())
		site.sh:ok("veena control pause rebalance test") -- Otherwise the controller could start the moves first.
		site.sh:ok("veena moves set t/0 b2 && veena --yes recovery finish")
		assert.equal(3, #site.node:post("/v1/policies/rebalance/try", {}, 200).json.intents)
	end)

	harness.case("cannot get around that with a policy of its own", ALONE, function(c)
		local site = restore_uneven(c)
		site.sh:write("mine.lua", [[--!veena 2
			return { plan = function() return { { topic = "t", partition = 0, to = "b2", goal = "repair" } } end }]])
		site.sh:ok("veena --yes policy push rebalance mine.lua --no-check --force")
		site:wait_decision("recovery_hold")
		assert.equal(0, site:moving())
	end)

	harness.case("goes on under the hold of a load", ALONE, function(c)
		local site = begin(c, "b1")
		site.sh:ok("veena recovery hold --predecessor " .. LATE.topic_id)
		site:create("t", 4, 1)
		site:register("b2")
		eventually("the moves begin", function() return site:moving() == 2 end)
	end)
end)

describe("guessed settings", function()
	harness.case("are listed with their commands until they are changed", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local raised, same = site:create("raised", 1, 2), site:create("same", 1, 3)
		site:restore()
		for _, id in ipairs { "b1", "b2", "b3" } do
			site:report(id, { log(raised, 0, 5, 1), log(same, 0, 5, 1), log(LATE, 0, 5, 1) })
		end
		for _, command in ipairs { "status", "adopt", "status", "finish --dry-run" } do
			local out = site.sh:ok("veena recovery " .. command)
			for _, remedy in ipairs { "raised --replicas N", "raised --min-in-sync N", "late --replicas N",
				"late --retention-ms", "late --labels" } do
				assert.matches("veena topics alter " .. remedy, out, 1, true)
			end
			assert.not_matches("alter same", out)
			-- A decommission after the backup leaves the same reports as a raised count.
			assert.matches("raised +replicas +2 +brokers store 3 logs, but moves also leave logs", out)
			assert.not_matches("raised [^\n]*guessed", out)
		end
		harness.eventually(20000, "the default minimum", function()
			return site.node:get("/v1/topics/late", 200).json.min_in_sync == 2
		end)
		site.sh:ok("veena --yes topics alter late --retention-ms 7d --labels team=a")
		local left = site.node:get("/v1/recovery?topic=late", 200).json.settings
		assert.same({ 1, "replicas" }, { #left, left[1].setting })
		site.sh:ok("veena --yes recovery finish", "raised --replicas N")
		assert.not_matches("alter", site.sh:ok("veena recovery hold && veena recovery status"))
	end)

	harness.case("include a replica count that a late broker shows to be too low", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		site:restore()
		site:report("b1", { log(LATE, 0, 5, 1) })
		site:report("b2", { log(LATE, 0, 5, 1) })
		site.sh:ok("veena --yes recovery release")
		site:report("b3", { log(LATE, 0, 5, 1) })
		site.sh:ok("veena recovery status", "brokers store 3 logs")
		site.sh:ok("veena recovery status", "check the settings below; then")
	end)

	harness.case("include those of a topic that was created again with fewer replicas", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local old = { topic = "t", topic_id = LATE.topic_id } -- The servers have no record of it.
		site.sh:ok("veena topics create t -p 1 -r 1 && veena recovery hold")
		for _, id in ipairs { "b1", "b2", "b3" } do site:report(id, { log(old, 0, 5, 1) }) end
		site.sh:ok("veena --yes recovery adopt t --id " .. old.topic_id, "t --replicas N")
		site.sh:ok("veena recovery status", "t --replicas N")
		site.sh:ok("veena recovery status", "t --min-in-sync N")
	end)
end)

describe("veena topics undelete", function()
	local function report_if_asked(site, id, logs)
		local path, session = "/v1/cluster/members/" .. id, site.fleet.brokers[id].headers
		local heartbeat = site.node:post(path .. "/heartbeat", {}, 200, session).json
		if heartbeat.recovery and heartbeat.recovery.inventory_wanted then
			site.node:post(path .. "/inventory", { partitions = logs[1] and logs, complete = true }, 200, session)
		end
	end

	-- Runs the command while b1 reports these logs whenever it is asked to. `others` has the logs of further brokers.
	local function undelete(site, arguments, logs, others)
		local wait, out = site.sh:start("veena topics undelete " .. arguments .. "; echo exit=$?")
		eventually("the command ends", function()
			report_if_asked(site, "b1", logs)
			for id, own in pairs(others or {}) do
				report_if_asked(site, id, own)
			end
			local file <close> = io.open(out)
			return file and file:read("a"):find("exit=")
		end)
		return select(2, wait())
	end

	harness.case("stops at a failed step, can be repeated, and keeps the other deleted topics", ALONE, function(c)
		local site = begin(c, "b1")
		local t, u = site:create("t", 1, 1), site:create("u", 1, 1)
		local logs = { log(t, 0, 5), log(u, 0, 5) }
		site.sh:ok("veena topics alter t --retention-ms 9d && veena dump >dump")
		site.sh:ok("veena --yes topics delete t && veena --yes topics delete u")
		site.sh:exits(1, "veena topics undelete t --wait-s 0", "b1 did not report")
		assert.matches("no broker stores a deleted topic typo.*recovery finish.*exit=1", undelete(site, "typo", logs))
		assert.matches("under the id " .. LATE.topic_id .. ", only under " .. t.topic_id .. ".*exit=1",
			undelete(site, "t --from dump --id " .. LATE.topic_id, logs))
		site.node:get("/v1/topics/t", 404)

		assert.matches("t is back.*1 reported log.*\nu/0 .*exit=0", undelete(site, "t --from dump", logs))
		assert.same({ t.topic_id, "b1" }, { site:row("t").topic_id, site:row("t").owner_id })
		assert.equal(9 * 86400000, site.node:get("/v1/topics/t", 200).json.retention_ms)
		assert.not_matches("paused", site.sh:ok("veena control show"))
		site.node:get("/v1/confirm/topics/u?id=" .. u.topic_id, 503)
		assert.matches("alter u %-%-labels.*exit=0", undelete(site, "u", logs))
	end)

	harness.case("restores what the servers knew, and waits only for the topic's brokers", ALONE, function(c)
		local site = begin(c, "b1", "b2")
		site.sh:ok("veena topics create t --partitions 3 --replicas 2 --min-in-sync 2 --retention-ms 9d --labels a=secret")
		local before = site.node:get("/v1/topics/t", 200).json
		local t = site:row("t")
		site.node:post("/v1/control/rebalance/pause", { reason = "b3 must get no replica" }, 200)
		site:register("b3")
		site.sh:ok("veena --yes topics delete t && veena backup backup && ! grep -q secret backup")
		site.sh:exits(1, "veena topics undelete typo --wait-s 0", "the hold is lifted")
		assert.is_false(site.node:get("/v1/recovery", 200).json.active)
		site.sh:exits(1, "veena topics undelete t --wait-s 0", "b1, b2 did not report; the hold keeps the data")
		local out = undelete(site, "t", { log(t, 0, 5, 1) }, { b2 = {} })
		assert.matches("no broker has a log of t/1, t/2;.*exit=0", out)
		assert.not_matches("%-%-replicas", out)
		for _, text in ipairs { out, (site.sh:ok("veena recovery status")) } do
			assert.matches("has its former numeric settings, but no schema or owner", text)
			assert.not_matches("defaults for all else", text)
		end
		local after = site.node:get("/v1/topics/t", 200).json
		for _, field in ipairs { "id", "partitions", "replicas", "min_in_sync", "retention_ms", "created_at" } do
			assert.equal(before[field], after[field], field)
		end
		assert.equal("b1", site:row("t").owner_id)
		assert.equal(2, #site:row("t").replicas)
		assert.matches("nothing was brought back.*exit=0", undelete(site, "t", { log(t, 0, 5, 1) }, { b2 = {} }))

		site.sh:write("short", '{"kind":"topic","name":"t","retention_ms":7200000,"labels":{"a":"b"}}')
		site.sh:ok("veena --yes topics delete t")
		assert.matches("t is back.*exit=0", undelete(site, "t --from short", { log(t, 0, 5, 1) }, { b2 = {} }))
		after = site.node:get("/v1/topics/t", 200).json
		assert.same({ 3, 2, 7200000, { a = "b" } }, { after.partitions, after.min_in_sync, after.retention_ms, after.labels })
	end)

	harness.case("leaves a hold that can end without a broker that never had the topic", ALONE, function(c)
		local site = begin(c, "b1")
		local t, u = site:create("t", 1, 1), site:create("u", 1, 1)
		local logs = { log(t, 0, 5), log(u, 0, 5) }
		local function list_needed() return site.node:get("/v1/recovery", 200).json.members_at_risk end
		site.node:post("/v1/control/rebalance/pause", { reason = "b2 must get no replica" }, 200)
		site:register("b2")
		site.sh:ok("veena --yes topics delete t && veena recovery hold")
		assert.same({ "b1", "b2" }, list_needed())
		assert.matches("t is back.*exit=0", undelete(site, "t", logs))
		assert.same({}, list_needed())
		site:register("b3")
		assert.same({ "b3" }, list_needed())
		site:report("b3", {})
		assert.matches("warning: b2 did not report", site.sh:ok("veena --yes recovery finish", "no recovery hold is active"))

		-- The first adoption has advanced the versions beyond the log's indexes.
		site.sh:ok("veena --yes topics delete t")
		assert.matches("t is back.*exit=0", undelete(site, "t --wait-s 3", logs))
		site.sh:ok("veena --yes recovery finish", "no recovery hold is active")

		-- This hold was not started for the deletion, so it may protect something else on b2.
		site.sh:ok("veena recovery hold && veena --yes topics delete u")
		assert.matches("u is back.*exit=0", undelete(site, "u", logs, { b2 = {}, b3 = {} }))
		site.sh:ok("veena recovery hold")
		assert.same({ "b1", "b2", "b3" }, list_needed())
	end)

	harness.case("leaves a hold that needs the brokers of another deleted topic", ALONE, function(c)
		local site = begin(c, "b2")
		local function list_needed() return site.node:get("/v1/recovery", 200).json.members_at_risk end
		site.node:post("/v1/control/rebalance/pause", { reason = "the topics must stay apart" }, 200)
		site:create("u", 1, 1)
		site:register("b1")
		site.sh:ok("veena --yes members cordon b2")
		local t = site:create("t", 1, 1)
		assert.equal("b1", t.owner_id)
		site:register("b3")
		site.sh:ok("veena --yes topics delete u && veena --yes topics delete t")
		assert.matches("t is back.*exit=0", undelete(site, "t --wait-s 2", { log(t, 0, 5) }))
		assert.same({ "b2" }, list_needed())
		site.sh:exits(1, "veena --yes recovery finish", "data_loss")

		-- A deletion that leaves no record may concern any broker.
		site.sh:ok("veena topics create jobs --partitions 1 --stateless && veena --yes topics delete jobs")
		assert.same({ "b2", "b3" }, list_needed())
	end)

	harness.case("holds a partition with only outdated logs until it is released", ALONE, function(c)
		local site = begin(c, "b2")
		local t = site:create("t", 1, 1)
		site:register("b1")
		site.sh:ok("veena --yes topics delete t")
		local out = undelete(site, "t", { log(t, 0, 5) }, { b2 = {} })
		assert.matches("t/0 stays held.*exit=0", out)
		site.sh:ok("veena recovery adopt", "only logs that were out of sync")
		site.sh:exits(1, "veena --yes recovery finish", "t/0 has only logs that were out of sync")
		assert.equal("", site:row("t").owner_id)
		site.sh:ok(out:match("`(veena recovery release [^`]*)`") .. " --yes")
		assert.equal("b1", site:row("t").owner_id)
		site.sh:ok("veena --yes recovery finish")
	end)

	harness.case("resumes an outdated partition once its in-sync log is back, without other brokers", ALONE, function(c)
		local site = begin(c, "b2")
		local t = site:create("t", 1, 1)
		site:register("b1")
		site:register("b3")
		site.sh:ok("veena --yes topics delete t && veena recovery hold")
		report_if_asked(site, "b1", { log(t, 0, 5) })
		site.sh:ok("veena --yes recovery release t --wait-s 0 --id " .. t.topic_id)
		local hint = site.sh:ok("veena recovery status"):match("run `veena topics undelete (.-)`")
		local out = undelete(site, hint .. " --wait-s 3", { log(t, 0, 5) }, { b2 = { log(t, 0, 9) } })
		assert.matches("resumed 1 partition%(s%) of t.*exit=0", out)
		assert.equal("b2", site:row("t").owner_id)
	end)

	harness.case("changes nothing in a dry run, and names the partitions that are gone", ALONE, function(c)
		local site = begin(c, "b1")
		local t = site:create("t", 4, 1)
		local logs = { log(t, 0, 5), log(t, 2, 5) }
		site.sh:ok("veena dump >dump && veena --yes topics delete t")
		site.sh:ok("veena topics undelete t --from dump --dry-run", "would create topic t")
		assert.is_false(site.node:get("/v1/recovery", 200).json.active)
		undelete(site, "typo", logs)
		site.sh:ok("veena topics undelete t --dry-run", "would bring back t with the id " .. t.topic_id)
		site.node:get("/v1/topics/t", 404)
		assert.matches("no broker has a log of t/1, t/3;.*exit=0", undelete(site, "t --from dump", logs))
	end)

	harness.case("leaves placement running if the file cannot be applied", ALONE, function(c)
		local site = begin(c, "b1")
		local t = site:create("t", 1, 1)
		site.sh:ok("veena --yes topics delete t")
		site.sh:write("orphan", '{"kind":"child","name":"t","parent":"gone"}')
		site.sh:write("refused", '{"kind":"topic","name":"t","partitions":1,"replicas":1,"min_in_sync":3}')
		for _, file in ipairs { "orphan", "refused" } do
			assert.matches("topics undelete: " .. file .. ":1.*exit=[12]", undelete(site, "t --from " .. file, { log(t, 0, 5) }))
			assert.not_matches("paused", site.sh:ok("veena control show"))
		end
	end)

	harness.case("replaces guesses with a file's settings, but not those of a topic that was never deleted", ALONE,
		function(c)
			local site = begin(c, "b1")
			local logs = { log(site:create("t", 1, 1), 0, 5), log(site:create("live", 1, 1), 0, 5) }
			site.sh:ok("veena topics alter t --retention-ms 9d && veena dump >dump && veena --yes topics delete t")
			site.sh:ok("veena topics alter live --retention-ms 90d")
			undelete(site, "t", logs)
			assert.matches("exit=0", undelete(site, "t --from dump", logs))
			assert.equal(9 * 86400000, site.node:get("/v1/topics/t", 200).json.retention_ms)
			assert.matches("veena load DUMP %-%-topic live", undelete(site, "live --from dump", logs))
			assert.equal(90 * 86400000, site.node:get("/v1/topics/live", 200).json.retention_ms)
		end)

	harness.case("does not list a setting as guessed that the file confirms", ALONE, function(c)
		local site = begin(c, "b1")
		site.sh:ok("veena topics create t -p 1 -r 1 && veena dump >dump && veena --yes topics delete t")
		-- The servers have no record of these ids, as of topics that were deleted more than a day ago.
		local t, u = { topic = "t", topic_id = ("a"):rep(16) }, { topic = "u", topic_id = ("b"):rep(16) }
		local logs = { log(t, 0, 5), log(u, 0, 5) }
		site.sh:write("short", '{"kind":"topic","name":"t","replicas":1}')
		undelete(site, "u --id " .. u.topic_id, logs)
		assert.matches("alter t %-%-replicas", undelete(site, "t --id " .. t.topic_id, logs))
		local out = undelete(site, "t --from short", logs)
		assert.matches("alter t %-%-labels.*exit=0", out)
		assert.not_matches("alter t %-%-replicas", out)
		assert.matches("needs %-%-yes.*older than 7d.*exit=2", undelete(site, "t --from dump", logs))
		out = undelete(site, "t --from dump --yes", logs)
		assert.matches("alter u %-%-replicas.*exit=0", out)
		assert.not_matches("alter t %-%-", out)
		assert.not_matches("and %d+ more", out)
	end)

	harness.case("replaces a newer topic that has records only if asked to", ALONE, function(c)
		local site = begin(c, "b1")
		local old = site:create("t", 1, 1)
		site.sh:ok("veena --yes topics delete t")
		local new = site:create("t", 1, 1)
		local logs = { log(old, 0, 5), log(new, 0, 2) }
		assert.matches("pass %-%-replace.*exit=1", undelete(site, "t", logs))
		site.sh:exits(2, "veena topics undelete t --replace", "--yes")
		assert.equal(new.topic_id, site:row("t").topic_id)
		for _, outcome in ipairs { "its retention .* also applies to the old records", "nothing was brought back" } do
			assert.matches(outcome .. ".*exit=0", undelete(site, "t --replace --yes", logs))
			assert.equal(old.topic_id, site:row("t").topic_id)
		end
		site.sh:exits(1, "veena --yes recovery finish", "data_loss")
	end)

	local PROTECTED = "veena topics create t --partitions 2 --replicas 3 --min-in-sync 2 --retention-ms 0"

	local function protection(site)
		local topic = site.node:get("/v1/topics/t", 200).json
		return { topic.replicas or 1, topic.min_in_sync or 1, topic.retention_ms }
	end

	-- Deletes a well-protected topic, and creates it again with these options. Returns the logs of the deleted one.
	local function create_again(site, options)
		site.sh:ok(PROTECTED)
		local old = site:row("t")
		site.sh:ok("veena --yes topics delete t && veena topics create t " .. options)
		return { log(old, 0, 5, 1), log(old, 1, 5, 1) }
	end

	local function report_all(site, logs)
		for _, id in ipairs { "b1", "b2", "b3" } do report_if_asked(site, id, logs) end
	end

	harness.case("raises a newer topic's settings to those of the deleted one", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local logs = create_again(site, "--labels team=new")
		site.sh:ok("veena recovery hold")
		report_all(site, logs)
		local raise = "replicas from 1 to 3, min_in_sync from 1 to 2, retention_ms from 604800000 to 0"
		site.sh:ok("veena topics undelete t --dry-run", "would raise " .. raise)
		local out = undelete(site, "t", logs, { b2 = logs, b3 = logs })
		assert.matches(raise .. ".*exit=0", out)
		assert.not_matches("may have had other values", out)
		assert.not_matches("lower settings", out)
		assert.same({ 3, 2, 0 }, protection(site))
		assert.same({ team = "new" }, site.node:get("/v1/topics/t", 200).json.labels)
		report_all(site, logs)
		site.sh:ok("veena --yes recovery finish", "0 reported log(s) become deletable")
		assert.equal(3, #site:row("t", 1).replicas)
	end)

	harness.case("reports no loss for the partitions that only a newer topic has", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local logs = create_again(site, "--partitions 6")
		site.sh:ok("veena recovery hold")
		report_all(site, { logs[1] })
		site.sh:ok("veena topics undelete t --dry-run", "no broker has a log of t/1; these")
		report_all(site, logs)
		local out = undelete(site, "t", logs, { b2 = logs, b3 = logs })
		assert.matches("t is back.*exit=0", out)
		assert.not_matches("no broker has a log", out)
	end)

	harness.case("raises them in a plain adoption too, and lowers none", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3", "b4")
		local logs = create_again(site, "--partitions 2 --replicas 4 --min-in-sync 1 --retention-ms 1h")
		site.sh:ok("veena recovery hold")
		report_all(site, logs)
		report_if_asked(site, "b4", {})
		local body = { topic = "t", topic_id = logs[1].topic_id, keep_settings = { "labels" } }
		assert.equal("keep_settings", site.node:post("/v1/recovery/adopt", body, 400).json.field)
		site.sh:ok("veena --yes recovery adopt t --id " .. logs[1].topic_id)
		assert.same({ 4, 2, 0 }, protection(site))
	end)

	harness.case("lowers only the settings that a file names, and warns of them", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local logs = create_again(site, "")
		site.sh:write("short", '{"kind":"topic","name":"t","retention_ms":7200000}')
		local out = undelete(site, "t --from short", logs, { b2 = logs, b3 = logs })
		assert.same({ 3, 2, 7200000 }, protection(site))
		site.sh:ok((out:match("lower settings than when it was deleted.-`(.-)`.*exit=0")))
		assert.same({ 3, 2, 0 }, protection(site))
	end)

	harness.case("keeps the settings that a released command has taken from a file", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local logs = create_again(site, "--retention-ms 2h")
		site.sh:ok("veena recovery hold")
		report_all(site, logs)
		site.node:post("/v1/control/placement/pause", { reason = "undeleting t" }, 200)
		site.node:post("/v1/recovery/adopt", { topic = "t", topic_id = logs[1].topic_id }, 200)
		assert.equal(7200000, protection(site)[3])
	end)

	-- Deletes a topic whose replicas on b3 are out of sync. Returns the logs of its two partitions.
	local function delete_without_b3(site)
		site.node:post("/v1/control/rebalance/pause", { reason = "the replicas must stay" }, 200)
		site.sh:ok(PROTECTED)
		site.fleet.brokers.b3:stop()
		local logs = {}
		for partition = 0, 1 do
			local row = eventually("b3 is out of sync", function()
				local current = site:row("t", partition)
				for _, replica in ipairs(current.replicas) do
					if replica.id == "b3" then return not replica.in_sync and current end
				end
			end)
			table.insert(logs, log(row, partition, 5, row.leader_epoch))
		end
		site.sh:ok("veena --yes topics delete t")
		return logs
	end

	harness.case("does not wait for a replica that was out of sync, and neither does the finish", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local logs = delete_without_b3(site)
		assert.matches(": b2 did not report.*exit=1", undelete(site, "t --wait-s 2", logs))
		assert.matches("t is back.*exit=0", undelete(site, "t --wait-s 3", logs, { b2 = logs }))
		assert.same({ 3, 2, 0 }, protection(site))
		assert.not_equal("", site:row("t", 1).owner_id)
		site.sh:ok("veena --yes recovery finish", "no recovery hold is active")
	end)

	harness.case("holds what only such a replica may store, and does not serve its log unasked", ALONE, function(c)
		local site = begin(c, "b1", "b2", "b3")
		local logs = delete_without_b3(site)
		assert.matches(": b3 did not report; the hold keeps.*exit=1", undelete(site, "t --wait-s 2", {}, { b2 = {} }))
		assert.is_true(site.node:get("/v1/recovery", 200).json.active)

		local first = { logs[1] }
		local out = undelete(site, "t --wait-s 2", first, { b2 = first })
		assert.matches("t/1 stays held: only b3.*exit=0", out)
		assert.not_matches("start empty", out)
		assert.not_equal("", site:row("t", 0).owner_id)
		site.sh:exits(1, "veena --yes recovery finish", "data_loss")
		site:register("b3")
		out = undelete(site, "t", first, { b2 = first, b3 = { log(logs[2], 1, 3, 1) } })
		assert.matches("t/1 stays held: its best log, on b3.*exit=0", out)
		assert.equal("", site:row("t", 1).owner_id)
	end)

	harness.case("waits for the other running brokers if the topic's own have no log", ALONE, function(c)
		local site = begin(c, "b2")
		local t = site:create("t", 1, 1)
		site:register("b1")
		site.sh:ok("veena --yes topics delete t")
		local wait = site.sh:start("veena topics undelete t")
		eventually("b2 has reported", function()
			report_if_asked(site, "b2", {})
			local report = site.node:get("/v1/recovery", 200).json
			return report.active and #report.waiting_for == 1
		end)
		harness.proc.sleep_ms(1000) -- The command polls several times, and must not conclude anything.
		report_if_asked(site, "b1", { log(t, 0, 5) })
		local code, out = wait()
		assert.equal(0, code, out)
		assert.matches("t/0 stays held: its best log, on b1", out)
	end)
end)
