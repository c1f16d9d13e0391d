-- The dashboard in Chromium, with authentication on, served by a follower behind nginx under a sub-path.
-- With SHOTS=DIRECTORY in the environment, the test also saves screenshots there.

local Fleet = require "cluster.fleet"
local browser = require "cluster.browser"
local harness = require "cluster.harness"
local Page = require "cluster.dashboard_page"

local BROKERS, TOPICS = 12, 52
local MARKUP = "<img src=x> & <b>text</b>"
local GIB = 1 << 30

-- ---- the cluster ----

local function start_proxy(c, node)
	local port, path = harness.proc.free_ports(1)[1], c.dir .. "/nginx.conf"
	assert(assert(io.open(path, "w")):write(([[daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
			uwsgi_temp_path tmp; scgi_temp_path tmp;
			server { listen 127.0.0.1:%d; location /ops/veena/ { proxy_pass http://127.0.0.1:%d/; } }
		}]]):format(port, node.http_port))):close()
	c:spawn { browser.find_program("nginx"), "-p", c.dir, "-c", path, "-e", "stderr", out = c.dir .. "/nginx.log" }
	harness.eventually(10000, "nginx", function() return harness.http.request(port, "GET", "/ops/veena/healthz") end)
	return ("127.0.0.1:%d/ops/veena/"):format(port)
end

-- Returns the brokers by id. The last broker reports no load.
local function populate(leader)
	local fleet = Fleet.build(leader.cluster)
	for i = 1, BROKERS do
		local broker = fleet:add_broker("broker-" .. i,
			{ addr = "127.0.0.1:" .. 9000 + i, tags = { rack = "r" .. (i - 1) % 3 + 1 }, heartbeats = false })
		local stats = { bytes = (200 + 30 * i) * GIB, capacity = 1000 * GIB }
		if i < BROKERS then broker:post("stats", { stats = stats }) end
	end
	for i = 1, TOPICS - 2 do leader:post("/v1/topics", { name = ("events-%02d"):format(i), partitions = 3 }, 201) end
	leader:post("/v1/topics", { name = "logs", partitions = 60, labels = { note = MARKUP } }, 201)
	leader:post("/v1/topics", { name = "shop.orders", partitions = 12, replicas = 3 }, 201)
	harness.eventually(20000, "a heartbeat in the log", function()
		local since = leader:status().applied_index
		fleet.brokers["broker-1"]:post("heartbeat")
		return leader:get("/v1/log?since=" .. since, 200).body:find("broker heartbeat")
	end)
	return fleet.brokers
end

-- ---- the steps, which share one cluster and one browser ----

local function browse_members(page)
	page.b:type(browser.TAB:rep(4) .. browser.ENTER) -- the logo, Overview, Map, Members
	page:sees("230.0 GiB 23%")
	assert.same({ "rack r1", "rack r2", "rack r3", "No rack" }, page:texts("h2"))
	local first_rack = ".members .card:first-child td a"
	assert.same({ "broker-1", "broker-4", "broker-7", "broker-10" }, page:texts(first_rack))
	page:inspect("members")
	page:press("Disk")
	page:sees("Disk", "[aria-sort=ascending]")
	page.b:type(browser.ENTER) -- The focus survives the render.
	page:sees("Disk", "[aria-sort=descending]")
	assert.same({ "broker-10", "broker-7", "broker-4", "broker-1" }, page:texts(first_rack))
	page:press("broker-12")
	page:sees("Data – Disk –")
	page:sees("shop.orders/")
	page:inspect("member")
end

local function browse_topics(page)
	page:go("topics", "events-50")
	page:lacks("logs")
	page:press("Next page")
	page:sees(MARKUP)
	page:inspect("topics")
	page:press("logs")
	page:sees("logs/49")
	page:press("Next page")
	page:sees("logs/59")
	page:go("topics", "events-50")
	-- Paste the text. If it were typed, the results for "OR" could show first and vanish before the Tab.
	page.b:type("/")
	page.b:devtools("Input.insertText", { text = "ORD" })
	page:sees("shop.orders", "tbody tr:only-child")
	page.b:type(browser.TAB .. browser.ENTER)
	page:sees("Partitions 12 Replicas 3")
	page:inspect("topic")
	page:go("topics/missing", "topic not found")
	page:go("decisions?topic=logs", "placement logs 60")
	page:inspect("decisions")
	page:press(page:texts("td a")[1])
	page:sees("logs/59")
	page:go("log?topic=logs", "admin")
	page:sees("admin logs create topic: logs with partitions=60", "tbody tr:only-child")
	page:go("log", "events-50")
	page:sees("admin", "tbody tr:nth-child(40)")
	page:lacks("heartbeat")
	page:go("log?show=all", "heartbeat of broker-1")
end

local function change_policy(page, leader)
	local function versions() return leader:get("/v1/policies/rebalance/history", 200).json.versions end
	page:go("policies/rebalance", "tolerance")
	page:sees("max_bytes limit on the bytes of moves in flight")
	page:fill("[aria-label=tolerance]", "0.25")
	page:fill("[name=add]", "3")
	page:fill("[name=tags]", "disk=ssd")
	page:press("Simulate")
	page:sees("Replicas before 20 to 21 per member")
	page:sees("new-1 disk=ssd rack=r1")
	page:sees("↑", "figure:nth-child(1) .leaving")
	page:sees("↓", "figure:nth-child(2) [data-member=new-1] .arriving")
	assert.same({}, page:texts("figure:nth-child(1) [data-member=new-1] .cell"))
	page:inspect("preview")
	assert.same({}, versions())
	page:fill("[name=note]", MARKUP)
	page:press("Apply")
	assert.matches("Brokers: .*%d+ moves?, %d+ leader changes?",
		page:act("Change the rebalance policy", "Version 1 is active"))
	assert.same({ tolerance = 0.25 }, versions()[1].params)

	page:sees("override", "table")
	page:press("Source")
	page:edit("return {")
	page:press("Run once")
	page:sees("rebalance.lua:1:", ".result .bad")
	page:edit("--!veena 2\nreturn { plan = function() return {}, 'idle' end }\n")
	page:sees("A template")
	leader:patch("/v1/policies/rebalance", { params = { tolerance = 0.3 } }, 200)
	page:sees("version 2", ".heading")
	page:inspect("source")
	page:press("Apply")
	page:check_until_allowed()
	page:act("Change the rebalance policy", "Version 3 is active")
	page:sees("'idle'", "main")
	page:edit("--!veena 2\nreturn { plan = function() return {}, 'resting' end }\n")
	page:sees("'resting'", "ins")
	page:press("Discard")

	page:press("History")
	page:sees(MARKUP)
	page:sees("'idle'")
	assert.same({ "- tolerance = 0.3", '- return (require "shipped.rebalance")' }, page:texts("del"))
	page:inspect("history")
	page:press("Roll back")
	page:sees("'idle'", "dialog .diff + h3 + div del")
	page:inspect("rollback")
	assert.matches("Brokers: ", page:act("Roll rebalance back to version 2", "Version 4 is active"))
	assert.equal(2, versions()[1].copy_of)
	page:sees("version 4 rollback to version 2", "table")
	page:press("Roll back")
	page:act("Roll rebalance back to version 3", "now at version 5", function()
		leader:patch("/v1/policies/rebalance", { params = { cooldown_s = 1 } }, 200)
	end)
	page:go("policies", "tolerance=0.3")
	page:inspect("policies")
end

local function preview_placement(page, c)
	page:go("policies/placement?tab=source", "placement.lua")
	page:edit("return { place = function() return { [0] = 'broker-1', 'broker-1', 'broker-1' } end }")
	page:press("Run once")
	page:sees("to 1 per member", "figure")
	page:sees("replicas after 0 to 3 per member")
	c:leader():patch("/v1/policies/rebalance", { params = { cooldown_s = 2 } }, 200)
	page:sees("A policy has changed")
	page:lacks("0 to 3 per member")
	page:press("Discard")

	local path = c.dir .. "/report.json"
	assert(os.execute(("VEENA_USER=admin VEENA_PASSWORD=pw %s --url 127.0.0.1:%d --json simulate --add 1 >%s")
		:format(os.getenv("VEENA") or "build/veena", c:leader().http_port, path)))
	local _, input = next(page.b:ask("POST", "/element", { using = "css selector", value = "[type=file]" }))
	page.b:ask("POST", "/element/" .. input .. "/value", { text = path })
	page:sees("new-1", ".maps")
end

-- For every pair of short texts, the diff must reproduce both.
local function check_diff(page)
	assert.same({}, page.b:run([[return import("./ui/diff.js").then(({ diffLines }) => {
		const texts = Array.from({ length: 100 }, (_, n) => [...n.toString(3).slice(1)].join("\n"));
		const side = (a, b, sign) => diffLines(a, b).filter((l) => l.sign !== sign).map((l) => l.text).join("\n");
		return texts.flatMap((a) => texts.filter((b) => side(a, b, "+") !== a || side(a, b, "-") !== b));
	})]]))
end

local function degrade(page, leader, brokers)
	local row = leader:get("/v1/assignments?owner=broker-1&prefix=logs", 200).json.assignments[1]
	local path = "/v1/topics/logs/partitions/" .. row.partition .. "/move"
	row = leader:post(path, { target = "broker-2" }, 202).json
	leader:post(path .. "/progress", { topic_id = row.topic_id, move_id = row.move_id, phase = "copying",
		copied_bytes = GIB, total_bytes = 4 * GIB }, 200, brokers["broker-2"].headers)
	row = leader:get("/v1/assignments?owner=broker-1&prefix=shop", 200).json.assignments[1]
	leader:post("/v1/topics/shop.orders/partitions/" .. row.partition .. "/replicas",
		{ topic_id = row.topic_id, add = "broker-4" }, 200)
	leader:post("/v1/replicas/fetch", { reports = { { topic = row.topic, topic_id = row.topic_id,
		partition = row.partition, replica = "broker-4", leader_epoch = row.leader_epoch, leo = 60000, leader_leo = 90000,
		high_watermark = 90000 } } }, 200, brokers["broker-1"].headers)
	page:go("moves", "copying, 25% of 4.0 GiB")
	page:sees("66% of 90,000 records")
	page:inspect("moves")

	brokers["broker-6"]:stop()
	-- Health is polled across views, so it can still show an earlier step. Only the new response names broker-6.
	page:go("", "1 member is down: broker-6")
	page:sees("Under-replicated 3")
	page:sees("Members 15 1 down")
	page:inspect("degraded")
	page:press("Details: offline")
	page:sees("offline broker-6", "table")
	page:press("Explain")
	page:sees("the only replica is on broker-6")
	page:inspect("partition")
	page:go("members", "rack r1")
	assert.equal("broker-6", page:texts("td a")[1])
end

local function show_unready_worker(page, leader)
	local fleet = leader.cluster.fleet
	local worker = fleet:add_worker { "missing" }
	page:go("members/" .. worker.id, "none of its topics exists")
	page:sees("not ready")
	page:go("members/broker-2", "broker-2")
	worker:request("delete", "")
end

local function operate_members(page, leader)
	local function member() return leader:get("/v1/cluster/members/broker-2", 200).json end
	page:go("members/broker-2", "Start maintenance")
	page:press("Cordon")
	page:sees("broker-2 gets no new replicas or leaderships", "dialog")
	assert.is_nil(member().cordoned)
	page:act("Cordon broker-2", "is cordoned")
	assert.is_true(member().cordoned)
	page:press("Uncordon")
	page:act("Uncordon broker-2", "is uncordoned")

	page:press("Start maintenance")
	page:sees("without replication would go offline", "dialog .bad")
	assert.same({}, page:texts("dialog .primary:enabled"))
	page:fill("dialog [name=reason]", MARKUP)
	page.b:run("document.querySelector('dialog [name=offline]').click()")
	page:sees("and no replica moves", "dialog")
	page:inspect("maintenance")
	assert.is_nil(member().maintenance)
	page:act("Start maintenance of broker-2", "is in maintenance for 1h")
	page:sees(MARKUP, "main .notice")
	page:press("Stop maintenance")
	page:act("Stop maintenance of broker-2", "has ended")
	assert.is_nil(member().maintenance)

	page:press("Drain")
	page:sees("replicas off broker-2, which is then removed", "dialog")
	page:act("Drain and remove broker-2", "is draining")
	page:sees("replicas moved")
	page:inspect("draining")
	page:go("moves", "paused the rebalance")
	page:sees("broker-2 0 of")
	page:inspect("drains")
	page:press("Resume rebalance")
	-- The leader's simulation has a time limit, which a busy machine can reach.
	local preview = page:preview()
	assert(preview:find("This change moves .* from broker%-2") or preview:find("Could not check"), preview)
	page:close_dialog()
	page:press("Cancel drain")
	page:act("Keep broker-2", "no longer draining")
	assert.is_false(member().draining)
end

local function operate_moves(page, leader)
	local function moves() return #leader:get("/v1/cluster/moves", 200).json.moves end
	page:go("moves", "Abort all")
	page:press("Abort")
	page:sees("discards what it has copied", "dialog")
	assert.equal(2, moves())
	page:act(page:texts("#dialog-title")[1], "aborted")
	assert.equal(1, moves())
	page:press("Abort all")
	page:sees("This change aborts 1 move;", "dialog")
	page:act("Abort all moves", "Aborted 1 move")
	assert.equal(0, moves())

	page:go("policies/liveness", "Pause liveness")
	page:press("Pause liveness")
	page:sees("While liveness is paused, no member is marked dead", "dialog")
	assert.same({}, page:texts("dialog .primary:enabled"))
	page:fill("dialog [name=reason]", "network work")
	page:act("Pause the liveness policy", "is paused")
	page:sees("Paused by admin: network work")
	page:press("Resume liveness")
	page:act("Resume the liveness policy", "is running")
end

local function read_log(page, leader, brokers)
	local a = leader:get("/v1/assignments?owner=broker-3", 200).json.assignments[1]
	local starting = { topic = a.topic, topic_id = a.topic_id, partition = a.partition, state = "starting" }
	for i = 1, 2 * TOPICS do
		leader:post("/v1/cluster/members/broker-3/faults", { sequence = i, replicas = i % 2 == 1 and { starting } or nil },
			200, brokers["broker-3"].headers)
	end
	for _, node in ipairs(leader.cluster.nodes) do node:post("/v1/barrier", "{}", 200) end
	page:go("log", "admin broker-2 cordon broker-2")
	page:lacks("reports the state")
	page:inspect("log")
	page:fill("[aria-label^='Exact user']", "nobody")
	page:sees("No changes")
	page:fill("[aria-label^='Exact user']", "admin")
	page:sees("liveness pause liveness")
	page:sees("rebalance policy push: rebalance")
end

local function lack_replicas(page, leader, brokers)
	for i, state in ipairs { "under replicated", "below min in sync" } do
		local name = "short" .. i
		leader:post("/v1/topics", { name = name, partitions = 1, replicas = 2, min_in_sync = i }, 201)
		local a = leader:get("/v1/topics/" .. name .. "/partitions/0", 200).json
		leader:post("/v1/topics/" .. name .. "/partitions/0/resign",
			{ topic_id = a.topic_id, leader_epoch = a.leader_epoch }, 200, brokers[a.replicas[2].id].headers)
		page:go("topics/" .. name, name .. "/0 " .. state)
		page:go("partitions?show=under_replicated", "Explain")
		page:sees(name .. "/0 " .. state)
		leader:patch("/v1/topics/" .. name, { replicas = 3, min_in_sync = 3 }, 200)
		page:go("topics/" .. name, i .. " (3 wanted)")
		leader:delete("/v1/topics/" .. name, 204)
	end
end

local function browse_with_few_grants(page, leader)
	local function sign_in(name, grant)
		leader:post("/v1/users", { username = name, password = "long-enough", grants = { grant } }, 201)
		-- A browser keeps one user per origin, so each user has a node of its own.
		local node = leader.cluster.nodes[grant.patterns and 1 or 2]
		node:post("/v1/barrier", "{}", 200)
		page.b:open(("http://%s:long-enough@127.0.0.1:%d/"):format(name, node.http_port))
	end
	sign_in("shop", { action = "consume", patterns = { "shop.*" } })
	page:sees("shop.orders", "tbody tr:only-child")
	page:inspect("few-grants")
	page:press("shop.orders")
	page:sees("shop.orders/11")
	page:go("topics/logs", "You need a grant on its name")
	sign_in("viewer", { action = "observe" })
	page:go("policies/rebalance", "tolerance=0.3")
	assert.same({ "Source", "History" }, page:texts(".tabs a"))
	assert.same({}, page:texts("main button, a[href^='#/log']"))
	page:lacks("You need")
	page:inspect("viewer")
	page:sees("Signed in as viewer (not an admin)")
	page:go("members/broker-2", "Heartbeat")
	assert.same({}, page:texts(".heading button"))
end

local function lose_quorum(page, survivor, url)
	for _, node in ipairs(survivor.cluster.nodes) do
		if node ~= survivor then node:kill() end
	end
	harness.eventually(10000, "no leader", function() return survivor:status().leader == "" end)
	page.b:open(url)
	page:sees("Stale data", "#banner")
	page:sees("Topics 52 Partitions 222")
	page:sees("Cannot show decisions")
	page:inspect("no-quorum")
	page:go("members", "server down")
	page:go("topics/shop.orders", "shop.orders/11")
	survivor:kill()
	page:sees("Disconnected")
	page:sees("shop.orders/11")
	page:go("topics", "Cannot show the topics")
	page:lacks("No topics")
	survivor:start()
	page:sees("events-50")
	page:sees("Stale data", "#banner")
end

describe("the dashboard", function()
	for _, name in ipairs { "chromium", "chromedriver", "nginx" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end
	local flags = { "--own-partitions", "off", "--dead-after-s", "3600", "--election-ms", "1000" }
	harness.case("shows an empty, healthy, degraded and leaderless cluster", { auth = "pw", flags = flags }, function(c)
		local leader, follower = c:leader(), c:follower()
		local address = start_proxy(c, follower)
		leader:patch("/v1/settings", { failover_after_s = 3600 }, 200)
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			b:open(("http://%s@%s"):format(c.credentials, address))
			page:sees("Members 3 Topics 0 Partitions 0")
			page:inspect("empty")
			page:go("topics", "No topics yet")

			leader:post("/v1/control/rebalance/pause", { reason = "disk replacement" }, 200)
			local brokers = populate(leader)
			b:open("http://" .. address)
			page:sees("Members 15 Topics 52 Partitions 222 Offline 0")
			page:sees("Cluster is healthy")
			page:inspect("healthy")
			for _, url in ipairs(b:run("return performance.getEntriesByType('resource').map((e) => e.name)")) do
				assert.matches(address, url, 1, true)
				assert(not url:find("assignments") and not url:find("cluster/members"), "the first view reads " .. url)
			end

			browse_members(page)
			browse_topics(page)
			change_policy(page, leader)
			preview_placement(page, c)
			check_diff(page)
			lack_replicas(page, leader, brokers)
			degrade(page, leader, brokers)
			operate_moves(page, leader)
			operate_members(page, leader)
			read_log(page, leader, brokers)
			show_unready_worker(page, leader)
			browse_with_few_grants(page, leader)
			lose_quorum(page, follower, "http://" .. address)
			-- The failed requests were deliberate; a script error or a blocked source is not.
			for _, message in ipairs(b:complaints()) do assert.matches("/v1/.*Failed to load resource", message) end
		end)
	end)
end)
