-- A change that locks members out or moves replicas shows that first. A lockout always needs consent, and only
-- a person is asked about moves.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local screen = require "cluster.screen"

local SERVER = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
local TAGS = { { rack = "a", zone = "x" }, { rack = "b", zone = "x" }, { rack = "c", zone = "y" },
	{ rack = "d", zone = "y" } }

-- The rebalance is paused and scripted brokers finish no move, so every simulation starts from the same layout.
local FLEET = { servers = SERVER, timeouts = false, paused = { "rebalance" }, brokers = 4,
	broker = function(i) return { tags = TAGS[i] } end, topics = { { name = "t", partitions = 12, replicas = 2 } } }

local LAYOUT = [[
--!veena 2
return require("shipped.layout").with{ name = "mine", forbids = function(_, p, m)
  return m.tags.retired == "yes" or p.labels.tier == "cold" and m.id == "b1"
end }
]]

local function push_layout(fleet)
	fleet.node:put("/v1/policies/layout", { source = LAYOUT }, 200)
end

-- Adds the user `fleet`, as which the broker b9 and one worker log in.
local function add_logins(fleet)
	local grants = { { action = "member", patterns = { "b*" } }, { action = "work", patterns = { "jobs" } } }
	fleet.node:post("/v1/users", { username = "fleet", password = "pw", grants = grants }, 201)
	fleet.node:post("/v1/topics", { name = "jobs", stateless = true, partitions = 2 }, 201)
	fleet.worker_headers = harness.as("fleet:pw")
	fleet.node:post("/v1/cluster/members", { id = "b9", addr = "127.0.0.1:1" }, 201, fleet.worker_headers)
	local worker = fleet:add_worker { "jobs" }
	-- The placement would otherwise add to the log while a test compares it.
	fleet:wait("the worker has both shards", function() return #worker.shards == 2 end)
	return worker
end

describe("a change of credentials", function()
	Fleet.case("names the brokers and workers that it locks out", { servers = SERVER, timeouts = false }, function(fleet)
		local sh = fleet.sh
		local worker = ("1 live worker (%s)"):format(add_logins(fleet).id)
		local both = "1 live broker (b9) and " .. worker
		local before = sh:ok("veena log")
		local out = sh:ok("veena users grant fleet --grant observe --dry-run", both .. " can no longer log in")
		assert.matches("from member:b* work:jobs to observe would succeed", out, 1, true)
		sh:ok("veena users grant fleet --remove --grant work --dry-run", "change, " .. worker)
		sh:ok("veena users grant fleet --grant member:b9 --grant work:web --dry-run", "change, " .. worker)
		sh:ok("veena users grant fleet --grant member:c* --grant 'work:j*' --dry-run", "(b9) can no longer")
		sh:ok("veena users passwd fleet --dry-run", both)
		sh:ok("veena --json users delete fleet --dry-run 2>/dev/null", '"code":"lockout"')
		for _, words in ipairs { "--add --grant observe", "--grant admin", "--grant 'member:*' --grant 'work:*'" } do
			assert.not_matches("warning", sh:ok("veena users grant fleet --dry-run " .. words))
		end
		sh:exits(1, "veena users grant fleet --grant nonsense --dry-run", "bad_field")
		sh:exits(1, "veena tokens revoke 0123456789abcdef --dry-run", "would be refused")
		assert.equal(before, sh:ok("veena log"))

		sh:ok("veena tokens create fleet >token; veena tokens revoke $(cat token) --dry-run", "would succeed")
		sh:ok("veena tokens", "active")
		sh:exits(2, "veena users grant fleet --grant work:jobs", "1 live broker (b9) can no longer log in")
		sh:exits(2, "echo new | veena users passwd fleet --user-password-stdin", both)
		assert.equal("fleet now has: work:jobs\n", sh:ok("veena --yes users grant fleet --grant work:jobs 2>errors"))
		sh:ok("cat errors", "1 live broker (b9) can no longer log in")
		-- This user may not list the members.
		local own_change = "echo new | VEENA_USER=fleet VEENA_PASSWORD=pw veena users passwd fleet --user-password-stdin"
		sh:exits(2, own_change, "2 live members (b9, ")
		assert.equal("changed the password of fleet\n", sh:ok(own_change .. " --yes 2>/dev/null "
			.. "&& echo pw | veena --yes users passwd fleet --user-password-stdin >/dev/null 2>&1"))
	end)

	Fleet.case("is reviewed in a load too", { servers = SERVER, timeouts = false },
		function(fleet, c)
		local sh = fleet.sh
		local warning = ("1 live broker (b9) and 1 live worker (%s) can no longer log in"):format(add_logins(fleet).id)
		local function first_action() return fleet.node:get("/v1/users/fleet", 200).json.grants[1].action end
		sh:write("observe.jsonl", '{"kind":"user","name":"fleet","grants":[{"action":"observe"}]}')
		sh:write("admin.jsonl", '{"kind":"user","name":"fleet","grants":[{"action":"admin"}]}')
		sh:ok("veena load --all observe.jsonl --dry-run", warning)
		assert.not_matches("warning", sh:ok("veena load --all admin.jsonl --dry-run"))
		assert.matches("^would [^\n]*\n$", sh:exits(5, "veena load --all observe.jsonl --exit-code 2>errors"))
		sh:ok("cat errors", warning)
		assert.not_matches("warning", sh:exits(5, "veena load --all admin.jsonl --exit-code"))
		sh:ok("(export -p; echo \"cd $PWD; PS1='$ '\") >rc")

		screen(c, 200, 50, function(terminal)
			terminal:line('veena load --all observe.jsonl; echo "end: $?"')
			terminal:wait("continue? [y/N]", 30000)
			assert.matches(warning, terminal:text(), 1, true)
			terminal:line("n")
			terminal:wait("end: 1", 30000)
			assert.equal("member", first_action())

			-- The second line is already waiting on the terminal, and must not count as consent.
			terminal:paste('clear; veena load --all observe.jsonl\nyq lost\necho "next $((1 + 1))"\n', true)
			terminal:wait("next 2", 30000)
			assert.matches(warning, terminal:text(), 1, true)
			sh:exits(2, "veena load --all observe.jsonl", warning)
			assert.equal("member", first_action())
			sh:ok("veena --yes load --all observe.jsonl", warning)
			assert.equal("observe", first_action())
		end, "", ("bash --rcfile %s/rc"):format(c.dir))
	end)

	Fleet.case("removes single grants, and loses none to another admin", { servers = SERVER }, function(fleet)
		local sh = fleet.sh
		sh:ok("echo pw | veena users create ann --user-password-stdin --grant observe --grant work:a,b1,b2 "
			.. "--grant 'produce:*' --grant consume:x,y")
		sh:ok("veena users grant ann --remove --grant 'work:b*' --grant consume", "has: observe work:a produce:*\n")
		sh:ok("veena users grant ann --remove --grant work:b1", "had none of these grants")
		sh:exits(1, "veena users grant ann --remove --grant produce:orders", "is part of the grant produce:*")
		sh:exits(2, "veena users grant ann --remove --add --grant observe", "not both")
		sh:exits(2, "veena users grant ann --remove", "--remove needs --grant")

		-- Another admin's change arrives between this command's read and its write.
		sh:write("race.lua", [[
			local client = require "veena.client"
			local exchange = client.exchange
			function client.exchange(c, method, ...)
				if method == "PUT" then
					client.exchange = exchange
					assert(os.execute("veena users grant ann --add --grant create:new"))
				end
				return exchange(c, method, ...)
			end
			users.grant("ann", { remove = true, grant = "observe" })]])
		sh:ok("veena run race.lua", "ann now has: work:a produce:* create:new\n")
	end)
end)

describe("a change that moves replicas", function()
	Fleet.case("names only the moves that it causes", FLEET, function(fleet)
		local sh = fleet.sh
		push_layout(fleet)
		sh:ok("veena dump | sed '/\"name\":\"t\"/s/}$/,\"labels\":{\"tier\":\"cold\"}}/' >cold.jsonl")
		local before = sh:ok("veena log")
		sh:ok("veena members label b1 retired=yes --dry-run", "moves 6 replicas once the rebalance resumes: t/")
		sh:ok("veena topics alter t --labels tier=cold --dry-run", "moves 6 replicas")
		sh:ok("veena -e 'topic\"t\":alter{ labels = { tier = \"cold\" }, dry_run = true }'", "moves 6 replicas")
		sh:ok("veena load cold.jsonl --dry-run", "moves 6 replicas")
		sh:ok("veena settings set site_tag=zone --dry-run", "this change moves")
		sh:ok("veena members cordon b1 --dry-run", "another leader")
		sh:ok("veena control pause rebalance why --abort-moves --dry-run", "no move starts")
		sh:exits(1, "veena members label nobody a=b --dry-run", "would be refused")
		for _, line in ipairs { "members label b1 retired=no", "topics alter t --labels tier=hot",
			"settings set site_tag= max_moves=3", "control resume liveness" } do
			assert.matches("^[^\n]* would succeed\n$", sh:ok("veena " .. line .. " --dry-run"))
		end
		assert.equal(before, sh:ok("veena log"))

		assert.equal("labelled b1\n", sh:ok("veena members label b1 retired=yes 2>errors"))
		sh:ok("cat errors", "moves 6 replicas")
		-- Those moves are now due, so they are not the effect of these changes, but of the end of the pause.
		assert.equal("altered t\n", sh:ok("veena topics alter t --labels tier=cold"))
		assert.equal("labelled b2\n", sh:ok("veena members label b2 retired=no"))
		assert.matches("moves %d+ replicas: ", sh:ok("veena control resume rebalance --dry-run"))
		sh:ok("veena members label b1 retired; veena topics alter t --labels tier")

		fleet:add_broker("b5", { tags = { rack = "e" } })
		assert.equal("cordoned b5; undo with `veena members uncordon`\n", sh:ok("veena members cordon b5"))
		sh:ok("veena members uncordon b5 --dry-run", " to b5")
		sh:ok("veena settings set max_moves=0 && veena members uncordon b5 && veena settings set max_moves= --dry-run",
			" to b5")
	end)

	Fleet.case("is named for a load with a policy, a topic's data and the end of a maintenance", FLEET, function(fleet)
		local sh = fleet.sh
		push_layout(fleet)
		sh:ok("veena dump --all | sed '/\"name\":\"t\"/s/}$/,\"labels\":{\"tier\":\"cold\"}}/' >cold.jsonl")
		sh:ok("veena policy rollback layout && veena members maintenance start b1 --reason disk")
		sh:ok("veena --yes decommission b2")
		local read_changes = "veena log | grep ' admin '" -- The policies are still reacting.
		local before = sh:ok(read_changes)
		sh:ok("veena decommission b2 --cancel --dry-run", "cancelling the decommission of b2 would succeed")
		assert.equal("ending the maintenance of b1 would succeed\n", sh:ok("veena members maintenance stop b1 --dry-run"))
		sh:ok("veena topics alter t --replicas 3 --dry-run", "copies data to new replicas, 12 in all")
		assert.equal('{"dry_run":true,"would":true,"intents":[{"op":"alter","topic":"t","partitions":12}],"reasons":[],'
			.. '"effects":[{"code":"deletes_data","message":"this change deletes replicas of t, 12 in all"}]}\n',
			sh:ok("veena --json topics alter t --replicas 1 --dry-run 2>/dev/null"))
		sh:ok("veena -e 'topic\"t\":alter{ replicas = 1, dry_run = true }'", "deletes replicas of t, 12 in all")
		sh:ok("veena topics alter t --retention-ms 1h --dry-run", "delete the records of t that are older than 1h")
		assert.equal("altering topic t would succeed\n", sh:ok("veena topics alter t --retention-ms 30d --dry-run"))
		assert.equal(before, sh:ok(read_changes))
		assert.equal("b2 is no longer draining\n", sh:ok("veena decommission b2 --cancel"))
		assert.equal("maintenance ended: b1\n", sh:ok("veena members maintenance stop b1"))
		sh:ok("veena load --all cold.jsonl --dry-run", "moves 6 replicas")

		sh:ok("veena members maintenance start b1 --reason disk")
		fleet.brokers.b1:stop()
		fleet:wait("b1 is down", function()
			return not fleet.node:get("/v1/cluster/maintenance", 200).json.members[1].up
		end)
		sh:ok("veena policy set rebalance replace_dead_after_s=0")
		assert.not_matches("this change moves", sh:ok("veena members maintenance stop b1 --dry-run"))
		sh:ok("veena policy set rebalance replace_dead_after_s=")
		sh:ok("veena members maintenance stop b1 --dry-run", " 6 replicas once the rebalance resumes")
		assert.equal("maintenance ended: b1\n", sh:ok("veena members maintenance stop b1 2>errors"))
		sh:ok("cat errors", " 6 replicas once the rebalance resumes")
	end)

	Fleet.case("is simulated only if a policy reads it, and a review that fails blocks nothing", FLEET, function(fleet)
		local sh = fleet.sh
		sh:write("requests.lua", [[
			local client = require "veena.client"
			local exchange = client.exchange
			local labels, fault = ...
			local views = 0
			function client.exchange(c, method, path, ...)
				if path:find("/try$") then
					views = views + 1
					while fault == "hang" do
						sleep(0.05)
						c:check_timeout()
					end
					assert(not fault, "the view is broken")
				end
				return exchange(c, method, path, ...)
			end
			for _ = 1, fault and 1 or 3 do topics.alter("t", { labels = labels }) end
			print(views .. " views")]])
		sh:ok("veena run requests.lua tier=cold", "0 views")
		push_layout(fleet)
		sh:ok("veena run requests.lua team=web", "0 views")
		sh:ok("veena run requests.lua tier=hot", "3 views")
		sh:ok("veena run requests.lua tier=hot fail", "could not check which replicas would move")
		sh:ok("veena --timeout 1 run requests.lua tier=warm hang", "the review took longer than 1s\naltered t")
		assert.equal("warm", fleet.node:get("/v1/topics/t", 200).json.labels.tier)

		sh:ok("echo pw | veena users create ann --user-password-stdin --grant 'create:*'")
		local as_ann = "VEENA_USER=ann VEENA_PASSWORD=pw veena topics "
		sh:ok(as_ann .. "create own")
		sh:ok(as_ann .. "alter own --labels tier=cold --dry-run", "you may not read the policies")
		assert.equal("altered own\n", sh:ok(as_ann .. "alter own --labels tier=cold"))

		for i = 1, 100 do fleet.node:post("/v1/topics", { name = "more" .. i }, 201) end
		local out = sh:ok("veena run requests.lua tier=cold", "0 views")
		assert.equal(1, select(2, out:gsub("may move replicas", "")))
	end)

	Fleet.case("is reviewed on the leader for the dashboard", FLEET, function(fleet)
		local function post(change, status)
			return fleet.node:post("/v1/policies/rebalance/try", { side_effects = change }, status).json.side_effects
		end
		local function try(change) -- On a busy machine, the leader's time limit can cut a review short.
			return fleet:wait("a complete review", function()
				local found = post(change, 200)
				return found.complete and found
			end)
		end
		fleet:add_broker("b5", { tags = { rack = "e" } })
		assert.equal("b5", try({ resume = "rebalance" }).moves[1].to)
		assert.same({ moves = {}, move_count = 0, leader_changes = 0, complete = true, effects = {} },
			try { resume = "liveness" })
		assert.equal(0, try({ cordoned = { b5 = true } }).move_count)
		fleet.node:patch("/v1/cluster/members/b5", { placeable = false }, 200)
		assert.equal("b5", try({ cordoned = { b5 = false } }).moves[1].to)
		post({ cordoned = { b5 = "no" } }, 400)
		post({ resume = "nothing" }, 400)
	end)
end)

describe("the question about a side effect", function()
	Fleet.case("is for a person, and not for a script on the same terminal", FLEET, function(fleet, c)
		local sh = fleet.sh
		push_layout(fleet)
		local change = "veena members label b1 retired=yes"
		local function is_changed()
			return (fleet.node:get("/v1/cluster/members/b1", 200).json.labels or {}).retired ~= nil
		end
		local function undo()
			assert.is_true(is_changed())
			fleet.node:patch("/v1/cluster/members/b1", '{"labels":{"retired":null}}', 200)
		end
		sh:ok("(export -p; echo \"cd $PWD; PS1='$ '\") >rc")
		sh:write("plain.sh", change)
		sh:write("loop.sh", "for i in 1; do " .. change .. "; done; true")
		sh:write("jobs.sh", "set -m\n" .. change .. "\ntrue")
		sh:write("exec.sh", "exec " .. change)
		sh:write("Makefile", "all:\n\t" .. change)
		sh:write("change.lua", 'members.label("b1", "retired=yes")')

		screen(c, 200, 50, function(terminal)
			local count = 0
			local function start(line)
				count = count + 1
				terminal:line("clear")
				terminal:wait_for_only("$", 30000) -- The last question must be gone before the next is awaited.
				terminal:line(("%s; echo \"end %d: $?\""):format(line, count))
			end
			local function finish(status)
				terminal:wait(("end %d: %d"):format(count, status), 30000)
				return terminal:text()
			end
			local function answer(text)
				terminal:wait("continue? [y/N]", 30000)
				assert.matches("moves 6 replicas", terminal:text())
				assert.is_false(is_changed())
				terminal:line(text)
			end

			start(change)
			answer("n")
			finish(1)
			assert.is_false(is_changed())
			start(change .. " >out")
			answer("y")
			finish(0)
			undo()
			sh:write("site.jsonl", '{"kind":"setting","name":"site_tag","value":"zone"}')
			start("veena load site.jsonl")
			terminal:wait("continue? [y/N]", 30000)
			terminal:line("n")
			assert.matches("this change moves", finish(1))
			assert.equal("rack", fleet.node:get("/v1/settings", 200).json.site_tag)
			start("veena members label b1 retired=no && veena members label b1 retired")
			finish(0)

			for _, line in ipairs { "bash plain.sh", "sh plain.sh", "bash loop.sh", "bash jobs.sh", "bash exec.sh",
				"sh exec.sh", "bash -c 'ls; " .. change .. "'", "make -s",
				change .. " | cat", "true | " .. change, "x=$(" .. change .. ")",
				change .. " & wait $!", change .. " --yes", "veena run change.lua", "veena -e \"$(cat change.lua)\"" } do
				start(line)
				assert.matches("moves 6 replicas", finish(0), line)
				undo()
			end

			sh:ok("ln -s $(command -v bash) zsh") -- veena knows a shell by its name.
			terminal:line("./zsh --rcfile rc")
			start("bash -c 'ls; " .. change .. "'")
			assert.matches("moves 6 replicas", finish(0))
			undo()

			start("veena")
			for _, line in ipairs { change, 'members.label("b1", "retired=yes")',
				'topic"t":alter{ labels = { tier = "cold" } }' } do
				terminal:clear()
				terminal:line(line)
				answer("n")
				terminal:wait("nothing was done")
			end
			assert.same({}, fleet.node:get("/v1/topics/t", 200).json.labels)
		end, "", ("bash --rcfile %s/rc"):format(c.dir))
	end)
end)
