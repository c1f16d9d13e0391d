-- The dashboard's map in Chromium: a small, a failing and a large cluster. SHOTS=DIRECTORY saves screenshots.

local Fleet = require "cluster.fleet"
local browser = require "cluster.browser"
local harness = require "cluster.harness"
local Page = require "cluster.dashboard_page"

local GIB = 1 << 30
local RACKS = { "a", "b", "c" }
local FLAGS = { "--own-partitions", "off", "--dead-after-s", "3600", "--election-ms", "1000" }

-- Returns the brokers by id.
local function add_brokers(c, count)
	return Fleet.build(c, { timeouts = false, settings = { max_partitions = 1000 }, paused = { "rebalance" },
		brokers = count, broker = function(i)
			return { addr = "127.0.0.1:" .. 9000 + i, tags = { rack = RACKS[(i - 1) % #RACKS + 1] } }
		end }).brokers
end

local function report_sizes(leader, brokers, gib_by_topic)
	local totals = {}
	for _, a in ipairs(leader:get("/v1/assignments", 200).json.assignments) do
		local bytes = (gib_by_topic[a.topic] + a.partition) * GIB
		brokers[a.owner_id]:post("stats", {
			partitions = { { topic = a.topic, topic_id = a.topic_id, partition = a.partition, stats = { bytes = bytes } } },
		})
		for _, replica in ipairs(a.replicas) do totals[replica.id] = (totals[replica.id] or 0) + bytes end
	end
	for id, bytes in pairs(totals) do brokers[id]:post("stats", { stats = { bytes = bytes, capacity = 1000 * GIB } }) end
end

local function open_map(b, node)
	b:open(("http://%s@127.0.0.1:%d/#/map"):format(node.cluster.credentials, node.http_port))
	return setmetatable({ b = b }, Page)
end

local function shows(page, count, selector)
	page.b:wait(count .. " of " .. selector, "return document.querySelectorAll(arguments[0]).length === arguments[1]",
		".sites " .. selector, count)
end

describe("the map", function()
	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end

	harness.case("draws a small cluster in full, and follows a failure", { auth = "pw", flags = FLAGS }, function(c)
		local leader = c:leader()
		browser.with(c, function(b)
			local page = open_map(b, c:follower())
			page:sees("Nothing to draw yet")
			leader:post("/v1/topics", { name = "early", partitions = 2, stateless = true }, 201)
			page:sees("2 shards without a worker. Explain early/0")
			leader:delete("/v1/topics/early", 204)

			local brokers = add_brokers(c, 9)
			for _, topic in ipairs { { "orders", 9 }, { "clicks", 6 }, { "users", 6 }, { "mail", 3 } } do
				leader:post("/v1/topics", { name = topic[1], partitions = topic[2], replicas = 3 }, 201)
			end
			report_sizes(leader, brokers, { orders = 26, clicks = 45, users = 25, mail = 25 })
			local fleet = c.fleet
			for i, rack in ipairs(RACKS) do fleet:add_worker({ "jobs" }, { rack = rack }, { name = "w" .. i }) end
			leader:post("/v1/topics", { name = "jobs", partitions = 12, stateless = true }, 201)
			fleet:wait("even", 12)
			fleet:wait("all are ready", function()
				return fleet.workers[1].ready and fleet.workers[2].ready and fleet.workers[3].ready
			end)
			shows(page, 24 * 3 + 12, ".cell.in_sync")
			shows(page, 24 + 12, ".leads")
			assert.same({ "rack a", "rack b", "rack c" }, page:texts("h2"))
			page:inspect("map-small")
			page:sees("leader follower", ".legend")
			assert.equal("shard×down↓moving in↑moving out", b:run([[return import("/ui/topology.js")
				.then(({ legend }) => legend([{ kind: "worker", replicas: 0, cells: [] }], "replicas").textContent)]]))
			local widths = b:run([[return ["clicks/5", "mail/0"]
				.map((name) => document.querySelector(`[title^="${name}"]`).offsetWidth)]])
			assert.near(2, widths[1] / widths[2], 0.15)

			local moved = leader:get("/v1/assignments?owner=b1&prefix=orders", 200).json.assignments[1]
			leader:post("/v1/topics/orders/partitions/" .. moved.partition .. "/replicas",
				{ topic_id = moved.topic_id, add = "b4", remove = "b1" }, 200)
			brokers.b5:stop()
			page:sees("b5 down", "[data-member=b5]")
			shows(page, leader:get("/v1/cluster/members/b5", 200).json.replicas, ".cell.down")
			page:sees("×", "[data-member=b5] .cell")
			page:sees("↑", "[data-member=b1] .leaving")
			page:sees("↓", "[data-member=b4] .arriving")
			page:sees("Cluster is degraded")
			page:inspect("map-failing")

			page:fill("[type=search]", "mail")
			shows(page, 9, ".chosen")
			page:inspect("map-topic")
			page:fill("[type=search]", "<b>")
			page:sees("No topic has this name")
			shows(page, 1, ".arriving")
			b:run("document.querySelector('.sites .arriving').click()")
			page:sees("Partition orders/" .. moved.partition)
			page:sees("b4 copies the partition")
			assert.same({}, b:complaints())
		end)
	end)

	harness.case("names replicas of any size, and shows nothing stale as live", { nodes = 1, auth = "pw", flags = FLAGS },
		function(c)
			local leader = c:leader()
			local brokers = add_brokers(c, 3)
			for name, partitions in pairs { huge = 1, orders = 6, mail = 5 } do
				leader:post("/v1/topics", { name = name, partitions = partitions, replicas = 3 }, 201)
			end
			report_sizes(leader, brokers, { huge = 5000, orders = 0, mail = 0 })
			local a = leader:get("/v1/topics/huge/partitions/0", 200).json
			brokers[a.owner_id]:post("/v1/replicas/fetch", { reports = { { topic = "huge", topic_id = a.topic_id, partition = 0,
				leader_epoch = a.leader_epoch, replica = a.replicas[2].id, leo = 16, leader_leo = 16, high_watermark = 16 } } })
			assert.equal(16, leader:get("/v1/topics/huge/partitions/0", 200).json.replicas[2].leo)
			brokers[a.replicas[3].id]:stop()
			browser.with(c, function(b)
				local page = open_map(b, leader)
				shows(page, 12, ".cell.down")
				page:inspect("map-uneven")
				assert.equal(36, b:run([[return [...document.querySelectorAll(".sites .cell-name span")]
					.filter((topic) => topic.clientWidth > 0 && topic.scrollWidth <= topic.clientWidth).length]]))
				page:go("topics/huge/0", "Leader epoch")
				page:lacks("og end")

				-- No test can wait for a report to grow old, so the page gets the responses with another age.
				b:run([[const read = window.fetch;
					window.fetch = async (...request) => {
						const response = await read(...request);
						if (!String(request[0]).includes("stats") || response.status !== 200) return response;
						return new Response((await response.text()).replace(/"age_s":\d+/g, '"age_s":200'), response);
					};]])
				page:go("topics/huge", "TiB 3m ago")
				page:go("members/b1", "TiB 3m ago")
				assert.same({}, b:complaints())
			end)
		end)

	harness.case("marks a full rack, and leads to a losing copy", { nodes = 1, auth = "pw", flags = FLAGS }, function(c)
		local leader = c:leader()
		local brokers = add_brokers(c, 2)
		local fleet = c.fleet
		fleet:add_broker("b4", { tags = { rack = "a" } })
		leader:post("/v1/topics", { name = "orders", partitions = 1, replicas = 3 }, 201)
		report_sizes(leader, brokers, { orders = 10 })
		leader:post("/v1/topics", { name = "logs", partitions = 1, replicas = 1 }, 201)
		fleet:add_broker("b3", { tags = { rack = "c" } })
		brokers.b3:post("stats", { stats = { bytes = 80 * GIB, capacity = 100 * GIB } })
		browser.with(c, function(b)
			local page = open_map(b, leader)
			fleet:wait("the full rack", function() return leader:get("/v1/map", 200).json.full_sites end)
			page:go("", "rack c is full, and lacks 10.0 GiB")
			page:press("Details: protection lost")
			page:sees("rack c full")
			shows(page, 1, ".site-head .warn")

			leader:patch("/v1/settings", { move_stall_s = 5 }, 200)
			local path = "/v1/topics/logs/partitions/0/move"
			local a = leader:post(path, { target = "b3" }, 202).json
			local function report(copied, total)
				brokers.b3:post(path .. "/progress", { topic_id = a.topic_id, move_id = a.move_id, phase = "copying",
					copied_bytes = copied, total_bytes = total })
			end
			report(GIB, GIB)
			page:go("moves", "copying, 1.0 GiB of an unknown total")
			local copied = GIB
			fleet:wait("the copy is losing", function()
				copied = copied + 1
				report(copied, 4 * copied)
				return leader:get("/v1/cluster/moves", 200).json.moves[1].blocked == "losing"
			end)
			-- The verdict stands until the end of the current period.
			leader:patch("/v1/settings", { move_stall_s = 3600 }, 200)
			page:sees("copying, 25% of 4.0 GiB losing the partition is written faster")
			page:inspect("moves-losing")

			page:lacks("limited to")
			b:run([[const read = window.fetch;
				window.fetch = async (...request) => {
					const response = await read(...request);
					if (!String(request[0]).includes("cluster/moves") || response.status !== 200) return response;
					return new Response((await response.text()).replace('"to":', '"max_copy_rate":20971520,"to":'), response);
				};]])
			page:sees("Copies to b3 are limited to 20.0 MiB/s")
			assert.same({}, b:complaints())
		end)
	end)

	harness.case("summarises a thousand brokers", { nodes = 1, auth = "pw", flags = FLAGS }, function(c)
		local leader = c:leader()
		local brokers = add_brokers(c, 1000)
		for i = 1, os.getenv("SCALE") == "full" and 100 or 1 do
			leader:post("/v1/topics", { name = "wide" .. i, partitions = 1000, replicas = 3 }, 201)
		end
		leader:post("/v1/topics", { name = "orders", partitions = 12, replicas = 3 }, 201)
		for i = 1, 1000 do
			brokers["b" .. i]:post("stats", { stats = { bytes = (300 + i * i % 401) * GIB, capacity = 1000 * GIB } })
		end
		for i = 302, 320, 3 do brokers["b" .. i]:stop() end
		local map = leader:get("/v1/map?topic=wide1", 200)
		assert.same({ false, {} }, { map.json.complete, map.json.partitions })
		assert(#map.body < 250 * 1000, "the size follows the members")
		local holders = 0
		for _, m in ipairs(leader:get("/v1/map?topic=orders", 200).json.members) do
			holders = holders + (m.chosen and 1 or 0)
		end
		browser.with(c, function(b)
			local page = open_map(b, leader)
			shows(page, 1000, ".member-tile")
			shows(page, 7, ".member-tile.bad")
			page:sees("rack b 7 down")
			page:inspect("map-large")
			page:fill("[type=search]", "orders")
			shows(page, holders, ".chosen")
			page:inspect("map-large-topic")
			for _, url in ipairs(b:run("return performance.getEntriesByType('resource').map((e) => e.name)")) do
				assert.not_matches("assignments", url)
			end
			b:run("document.querySelector('.chosen').click()")
			page:press("Explain")
			page:sees("Partition orders/")
		end)
	end)
end)
