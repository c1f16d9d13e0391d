-- The dashboard shows the server's own states and predictions, and offers only what the user may open.

local Fleet = require "cluster.fleet"
local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local workers = require "cluster.worker_commands"

local function member(fleet, id)
	return fleet.node:get("/v1/cluster/members/" .. id, 200).json
end

local function kill(fleet, id)
	datanodes.kill(fleet.c, id)
	fleet:wait(id .. " is down", function() return member(fleet, id).condition.state == "down" end)
end

local function select_rack(page, fleet)
	for _, id in ipairs { "b1", "b2" } do
		fleet.node:patch("/v1/cluster/members/" .. id, { labels = { rack = "a" } }, 200)
	end
	fleet.node:patch("/v1/cluster/members/b1", { placeable = false }, 200)
	fleet:wait("b1 can be spared", function()
		return fleet.node:post("/v1/cluster/maintenance", { members = { "b1" }, ignore = { "only_replica" } }).status == 200
	end)
	page:go("members?q=cordoned", "b1")
	page:sees("Start maintenance Stop maintenance", ".members .card-head")
	page:inspect("partly-in-maintenance")
	page:press("Stop maintenance")
	assert.matches("b1 returns to service", page:act("Stop maintenance of rack a", "has ended"))
	for _, id in ipairs { "b1", "b2" } do
		fleet.node:patch("/v1/cluster/members/" .. id, '{"labels":{"rack":null},"placeable":true}', 200)
	end
end

-- The targets are frozen, so the drain's moves stay in flight.
local function cancel_drain(page, fleet, id)
	page:go("members/" .. id, "Drain")
	page:press("Drain")
	page:act("Drain and remove " .. id, "is draining")
	fleet:wait("a move", function() return fleet.node:get("/v1/cluster/moves", 200).json.moves[1] end)
	page:press("Cancel drain")
	local preview = page:act("Keep " .. id, "no longer draining")
	assert.matches("the rebalance may move others back to it", preview)
	assert.matches("This change aborts %d+ moves?; each target discards what it has copied", preview)
end

describe("the dashboard", function()
	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end

	local brokers = { settings = { dead_after_s = 3600, failover_after_s = 3600 }, datanodes = 3,
		topics = { { name = "single", partitions = 3, replicas = 1 } } }
	Fleet.case("predicts the drains of real brokers, and reports their end", brokers, function(fleet, c)
		fleet:wait("in sync", "single", 1)
		Page.with(c, fleet.node, function(page)
			select_rack(page, fleet)
			fleet:wait("at rest")
			datanodes.hold(c, "b1", function()
				datanodes.hold(c, "b2", function() cancel_drain(page, fleet, "b3") end)
			end)
			page:press("Drain")
			page:act("Drain and remove b3", "is draining")
			page:sees("b3 is drained and removed", ".notice.good")
			page:inspect("drained")
			page:go("decisions?kind=rebalance&member=b3", "single/")
			page:press(page:texts("td a")[1])
			page:sees("from b3 to b")
			page:inspect("decision")

			fleet.node:patch("/v1/settings", { failover_after_s = 5 }, 200)
			kill(fleet, "b1")
			local obstacle = "b1 is down, and has the only complete replica of single/"
			assert.not_matches("would succeed", fleet.sh:ok("veena decommission b1 --dry-run", obstacle))
			page:go("members/b1", "down")
			page:press("Drain")
			page:sees("It would wait: " .. obstacle, "dialog .warn")
			page:inspect("drain-of-down-broker")
			page:act("Drain and remove b1", "is draining")
			page:go("moves", obstacle)
			page:sees("Time left Unknown")
		end)
	end)

	harness.case("has a worker's own words, and names the worker that has failed", workers.OPTIONS, function(c)
		local node = workers.set_up(c, 15, { partitions = 2 })
		local started = {}
		for _, name in ipairs { "a", "b" } do
			started[name] = workers.start(c, name, "exec sleep 600", "--ready-after", "0.1s")
			workers.wait_for(started[name].out, ": running\n")
		end
		local sh = Fleet.build(c).sh
		local shard = c.fleet:wait("one shard on each worker", function()
			local list = node:get("/v1/topics/jobs/assignments", 200).json.assignments
			table.sort(list, function(x, y) return x.owner_id < y.owner_id end)
			return list[1].owner_id:find("^a") and list[2].owner_id:find("^b") and list[1]
		end)
		local id = shard.owner_id
		Page.with(c, node, function(page)
			local function preview(label, text)
				page:press(label)
				page:sees(text, "dialog")
				local shown = page:preview()
				for _, word in ipairs { "replica", "partition", "leader", "remove" } do
					-- The simulation may run out of time, and then names replicas.
					assert.not_matches(word, (page:texts("dialog")[1]:gsub("Could not check[^\n]*", "")))
				end
				page:inspect("worker-" .. label:gsub(" ", "-"))
				page:close_dialog()
				return shown
			end
			page:go("members/" .. id, "Shards")
			preview("Start maintenance", "This change moves 1 shard to other workers")
			sh:ok("veena members maintenance start --dry-run " .. id, "this change moves 1 shard to other workers")
			assert.not_matches("moves", preview("Cordon", id .. " gets no new shards"))
			preview("Drain", "The drain has to move 1 shard off " .. id)

			harness.proc.kill(started.a.pid, harness.proc.SIGKILL)
			c.fleet:wait("a new worker", function()
				return node:get("/v1/topics/jobs/partitions/" .. shard.partition, 200).json.owner_id:find("^b")
			end)
			local reason = ("the worker %s failed and lost its lease"):format(id)
			page:go("topics/jobs", reason)
			page:inspect("shards")
			sh:ok("veena why jobs/" .. shard.partition, reason)
			page:go("decisions?kind=placement", reason)
		end)
	end)

	local server = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
	local orders = { servers = server, timeouts = false, paused = { "failover" }, brokers = 2,
		topics = { { name = "orders", partitions = 2, replicas = 2 }, { name = "private" } } }
	Fleet.case("shows a user with one topic grant what is down or old, and no link that is refused", orders,
		function(fleet, c)
		local grant = { action = "consume", patterns = { "orders" } }
		fleet.node:post("/v1/users", { username = "ann", password = "long-enough", grants = { grant } }, 201)
		Page.with(c, fleet.node, function(page)
			local function check_links(name)
				page:inspect(name)
				page:lacks("You need")
				local urls = page.b:run([[return [...document.querySelectorAll("nav a, main a")].map((e) => e.hash)]])
				for _, url in ipairs(urls) do
					assert(url == "#/topics" or url:find("^#/topics/orders"), url)
				end
			end
			page:go("topics?q=ord", "healthy")
			check_links("one-grant-topics")
			page:hold("search=ord")
			page:sees("As of", "main .stale")
			page:release()
			page.b:wait("fresh data", "return !document.querySelector('main .stale')")

			fleet.node:patch("/v1/settings", { failover_after_s = 5 }, 200) -- These brokers send no heartbeats.
			page:sees("offline", "tbody")
			page:go("topics/orders", "b2 down")
			check_links("one-grant-topic")
			page:go("topics/orders/0", "Why")
			page:sees("down", "table")
			check_links("one-grant-partition")
		end, "ann:long-enough")
	end)
end)
