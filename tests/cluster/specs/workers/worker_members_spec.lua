-- The safeguards for members cover workers too, and brokers do not see them.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local stream = require "cluster.stream"

local CLUSTER = { nodes = 1, alone = true, auth = "secret-password" }
local NO_BROKERS = { nodes = 1, alone = true, auth = CLUSTER.auth, flags = { "--own-partitions", "off" } }
local JOBS = { "jobs" }

local function find_reason(node, code)
	for _, reason in ipairs(node:get("/v1/health", 200).json.reasons) do
		if reason.code == code then return reason end
	end
end

local SSD_ONLY = [[--!veena 2
return require("shipped.layout").with{ name = "ssd_only",
	applies = function(_, topic) return topic.stateless end,
	forbids = function(plan, _, m) return plan.cluster:member(m.id).kind == "worker" and m.tags.disk ~= "ssd" end }]]

describe("workers", function()
	Fleet.case("are covered by the previews and audits of policies", Fleet.jobs(4), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local plain = fleet:add_worker(JOBS)
		fleet:wait("even", 4)
		local function run(command, expected)
			fleet:wait("a heartbeat", function() return true end)
			sh:ok(command .. " 2>&1", expected)
		end
		sh:ok(("printf %%s '%s' > layout.lua"):format(SSD_ONLY))
		run("veena policy try --no-check layout layout.lua", "4 of their shards break it, such as jobs/")
		run("veena simulate layout.lua", "ssd_only: 4 -> 4")
		run("EDITOR=true veena policy edit layout layout.lua --no-check --yes", "workers of jobs")
		fleet:wait("the audit finds them", function() return find_reason(node, "rule_broken") end)
		assert.equal("ssd_only", node:get("/v1/why/topics/jobs/partitions/0", 200).json.partitions[1].violations[1].goal)
		run("veena policy rollback layout --yes && veena policy push --no-check layout layout.lua", "also binds workers")
		run("veena policy rollback layout --yes")

		local fast = fleet:add_worker(JOBS, { disk = "ssd" })
		fleet:wait("even", 4)
		local function try(kind, body) return node:post("/v1/policies/" .. kind .. "/try", body, 200).json end
		assert.same({}, try("layout", { source = SSD_ONLY }).warnings or {}) -- The shards now have somewhere to go.
		for passes = 1, 2 do
			local intents = try("layout", { source = SSD_ONLY, passes = passes }).intents
			assert.same({ 2, "jobs", fast.id }, { #intents, intents[1].topic, intents[1].to })
		end
		assert.equal(2, #try("rebalance", { member = { id = plain.id, draining = true } }).intents)
		assert.equal(2, try("rebalance", { simulate = { drain = { "disk=ssd" } } }).simulation.workers[1].move_count)
		run("veena simulate --fail " .. plain.id, "jobs/")
		assert.same({}, try("rebalance", { page_token = "" }).view.topics)
	end)

	Fleet.case("are previewed in their own terms", Fleet.jobs(4, NO_BROKERS), function(fleet)
		local sh = fleet.sh
		local hdd = fleet:add_worker(JOBS, { disk = "hdd" }, { name = "hdd" })
		fleet:add_worker(JOBS, { disk = "ssd" }, { name = "ssd" })
		fleet:wait("even", 4)
		for event, text in pairs { fail = "has failed", stop = "has stopped", restart = "is restarting",
			drain = "is draining" } do
			sh:ok(("veena simulate --%s disk=hdd"):format(event), hdd.id .. " " .. text)
		end
		assert.not_matches("draining", sh:ok("veena simulate --fail disk=hdd --fail disk=ssd"))
		assert.equal(sh:ok("veena simulate --fail " .. hdd.id), sh:ok("veena simulate --fail hdd"))

		sh:write("layout.lua", SSD_ONLY)
		sh:ok("veena simulate layout.lua --drain disk=ssd --style terminal", "converged: blocked: ")
		local piped = sh:ok("veena simulate layout.lua", "bytes to copy")
		local on_terminal = sh:ok("veena simulate layout.lua --style terminal")
		local review = sh:ok("veena policy push --no-check layout layout.lua 2>&1")
		assert.matches("converged: blocked: ", piped)
		for _, out in ipairs { on_terminal, review } do
			assert.matches("workers of jobs", out)
			assert.not_matches("bytes to copy", out)
			assert.matches("converged: as even as ssd_only allows %(ssd%-%x+ has 4, hdd%-%x+ has 0%)", out)
		end
	end)

	Fleet.case("of two groups are each previewed once", Fleet.jobs(4), function(fleet)
		local sh = fleet.sh
		sh:ok("veena topics create jobs2 --stateless --partitions 2")
		local first, second = fleet:add_worker(JOBS), fleet:add_worker { "jobs2" }
		fleet:wait("all shards run", function() return #first.shards + #second.shards == 6 end)
		for worker, shards in pairs { [first] = 4, [second] = 2 } do
			sh:ok("veena simulate --restart " .. worker.id, shards .. " shards, while their workers are down")
		end
	end)

	Fleet.case("and their shards appear in no broker's watch", Fleet.jobs(2), function(fleet)
		local node = fleet.node
		local first = fleet:add_worker(JOBS, { driver = "redis" })
		fleet:wait("even", 2)
		local function open(filter, client)
			local headers = { Authorization = harness.as("admin:" .. CLUSTER.auth).Authorization, ["X-Veena-Client"] = client }
			return assert(stream.open(node, "initial=true&domains=assignments,members" .. filter, nil, headers))
		end
		local watches = { { false, open("&topics_of=n1") }, { false, open("&member=n1") }, { false, open("", "agent") },
			{ true, open("") }, { true, open("&member=" .. first.id) } }
		local second = fleet:add_worker(JOBS, { driver = "redis" })
		fleet:wait("even", 2)
		node:patch("/v1/cluster/members/n1", { labels = { last = "yes" } }, 200)
		for _, case in ipairs(watches) do
			local sees, seen = case[1] or nil, {}
			case[2]:wait(30000, "the last event", function(event)
				seen[event.key or ""] = true
				return event.key == "n1" and event.record.labels.last
			end)
			assert.same({ sees, sees, sees, sees }, { seen[first.id], seen[second.id], seen["jobs/0"], seen["jobs/1"] })
		end
	end)

	Fleet.case("record their logins, and are warned before their token expires", Fleet.jobs(1), function(fleet)
		local node, sh = fleet.node, fleet.sh
		local worker = fleet:add_worker(JOBS)
		local function login() return node:get("/v1/logins", 200).json.logins[1] end
		assert.same({ member = worker.id, live = true, username = "w" }, login())
		-- Half the lease leaves a busy machine as much time to log in as to see the warning.
		local token = node:post("/v1/tokens", { username = "w", ttl_s = 10 }, 201).json
		fleet.worker_headers = { Authorization = "Bearer " .. token.token }
		worker:beat()
		assert.equal(token.id, login().token_id)
		worker:kill() -- Without a valid token, it could send no more heartbeats.
		harness.eventually(30000, "the warning", function() return find_reason(node, "token_expiring") end)
		sh:exits(1, "veena health", worker.id)
		harness.eventually(30000, "the worker expires", function() return find_reason(node, "workers_expired") end)
		sh:exits(1, "veena health", "cannot log in: its token has expired")
		assert.same({ false, "its token has expired" }, { login().live, login().problem })
	end)

	Fleet.case("go through maintenance with a restart, and the last ones get a warning", Fleet.jobs(2), function(fleet)
		local sh = fleet.sh
		local a, b = fleet:add_worker(JOBS, nil, { name = "a" }), fleet:add_worker(JOBS, nil, { name = "b" })
		local function maintenance(...) return "veena members maintenance " .. table.concat({ ... }, " ") .. " 2>&1" end
		fleet:wait("even", 2)
		sh:ok(maintenance("start --dry-run", a.id, b.id), "no other worker can take the shards of jobs")
		assert.not_matches("no other worker", sh:ok(maintenance("start", a.id)))
		fleet:retire(a)
		sh:exits(1, maintenance("start --wait --timeout 4s", b.id), "start one before you stop " .. b.id)
		sh:ok(maintenance("stop", a.id, b.id))
		b:beat()
		sh:exits(1, maintenance("stop --wait --timeout 4s", a.id), "no worker of its name")
		b:beat()
		local again = fleet:add_worker(JOBS, nil, { name = "a" })
		fleet:wait("it is ready", function() return again.ready end)
		sh:ok(maintenance("stop --wait", a.id), "maintenance ended")
		sh:ok(maintenance("stop --json", a.id), '"members"')
		sh:ok(maintenance("start", again.id))
		sh:exits(1, maintenance("stop", a.id), again.id .. " is in maintenance")
		sh:exits(1, maintenance("stop typo"), "not found")
	end)

	Fleet.case("are a last resort after a crash, until they have outlived a lease", Fleet.jobs(4), function(fleet)
		local node = fleet.node
		node:patch("/v1/settings", { failover_after_s = 10 }, 200)
		local good = fleet:add_worker(JOBS, nil, { name = "host" })
		fleet:wait("even", 4)
		for _ = 1, 3 do
			assert.is_nil(find_reason(node, "flapping"))
			local crashed = fleet:add_worker(JOBS, nil, { name = "host" })
			crashed:kill()
			fleet:wait("it expires", function() return node:get("/v1/cluster/members/" .. crashed.id).status == 404 end)
		end
		assert.matches("the worker host has crashed", find_reason(node, "flapping").message)
		local began_ms = harness.proc.now_ms()
		local repaired = fleet:add_worker(JOBS, nil, { name = "host" })
		assert.matches("after a delay.*`veena members uncordon` ends", repaired.unready_reason)
		assert.is_nil(node:get("/v1/cluster/members/" .. good.id, 200).json.delayed)
		fleet:wait("the delay ends", function() return repaired.shards[1] or repaired.ready end)
		assert.is_true(harness.proc.now_ms() - began_ms >= repaired.lease_ms)
		fleet:wait("even", 4)
		assert.equal(6, fleet.starts)

		node:patch("/v1/settings", { failover_after_s = 600 }, 200)
		local last = fleet:add_worker(JOBS, nil, { name = "host" })
		fleet:retire(good, repaired)
		fleet:wait("even", 4)
		assert.is_true(node:get("/v1/cluster/members/" .. last.id, 200).json.delayed)
	end)
end)
