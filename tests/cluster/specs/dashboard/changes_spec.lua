-- The dashboard stays true, and keeps the user's place, while the cluster changes.

local Fleet = require "cluster.fleet"
local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local workers = require "cluster.worker_commands"

local FLEET = { timeouts = false, brokers = 3, topics = { { name = "t", partitions = 3, replicas = 1 } } }

local function focus(page, selector)
	page.b:wait(selector, [[window.chosen = document.querySelector(arguments[0]); window.chosen?.focus();
		return Boolean(window.chosen)]], selector)
end

-- Returns the text of the element around the focus, which must not have moved since `focus`.
local function around_focus(page, selector)
	return page.b:run("return document.activeElement === window.chosen && window.chosen.closest(arguments[0]).innerText",
		selector)
end

local function await_version(page, tab, version)
	page.b:run([[return import("./ui/draft.js").then(({ draftOf }) => { window.draftOf = draftOf; })]])
	page.b:wait("version " .. version, [[return draftOf("layout", arguments[0]).active.version === arguments[1] ]],
		tab, version)
end

describe("the dashboard", function()
	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end

	local brokers = { settings = { dead_after_s = 3600, failover_after_s = 3600 }, datanodes = 3,
		topics = { { name = "single", partitions = 3, replicas = 1 }, { name = "triple", partitions = 3, replicas = 3 } } }
	Fleet.case("does not promise the drain of a broker that is down before its failover #extended", brokers,
		function(fleet, c)
		fleet:wait("in sync", "single", 1)
		fleet:wait("in sync", "triple", 3)
		local id = fleet.node:get("/v1/topics/single/partitions/0", 200).json.owner_id
		datanodes.kill(c, id)
		fleet:wait(id .. " is down", function()
			return fleet.node:get("/v1/cluster/members/" .. id, 200).json.condition.state == "down"
		end)
		assert.not_matches("would succeed",
			fleet.sh:ok("veena decommission --dry-run " .. id, id .. " is down, and has the only complete replica of single/"))
	end)

	Fleet.case("keeps the focus on its object when a list changes #extended", FLEET, function(fleet, c)
		local node = fleet.node
		local function set_rack(id, rack) node:patch("/v1/cluster/members/" .. id, { labels = { rack = rack } }, 200) end
		set_rack("b1", "m")
		set_rack("b2", "n")
		Page.with(c, node, function(page)
			page:go("topics", "healthy")
			focus(page, "td a")
			node:post("/v1/topics", { name = "first" }, 201)
			page:sees("first", "tbody")
			assert.equal("t", around_focus(page, "td"))

			page:go("decisions?kind=placement", "first")
			focus(page, "td a")
			local id = around_focus(page, "td")
			node:post("/v1/topics", { name = "second" }, 201)
			page:sees("second", "tbody")
			assert.equal(id, around_focus(page, "td"))

			page:go("members", "rack n")
			focus(page, "[data-key=n] .card-head button")
			set_rack("b3", "a")
			page:sees("rack a")
			assert.matches("^rack n", around_focus(page, ".card"))

			page:go("map", "rack n")
			focus(page, "[data-member=b2] a")
			set_rack("b1", "z")
			page:sees("rack z")
			assert.matches("^rack n", around_focus(page, ".site"))
		end)
	end)

	Fleet.case("reviews a rollback with the settings that it restores #extended", FLEET, function(fleet, c)
		local source = fleet.node:get("/v1/policies/placement", 200).body
		for _, value in ipairs { "0.5", "0.6" } do
			local text = source:gsub('start = "least_loaded",', "max_disk = " .. value .. ", %0")
			fleet.node:put("/v1/policies/placement", { source = text }, 200)
		end
		fleet.sh:ok("veena policy rollback placement --file --dry-run", "the cluster setting max_disk would become 0.5")
		Page.with(c, fleet.node, function(page)
			page:go("policies/placement?tab=history", "Roll back")
			harness.eventually(180000, "a review within its time limit", function()
				page.b:run("[...document.querySelectorAll('td button')].at(-1).click()")
				local preview = page:preview()
				page:close_dialog()
				assert.matches("max_disk=0.5", preview, 1, true)
				assert.not_matches("stays", preview)
				return preview:find("Brokers: ", 1, true), preview
			end)
		end)
	end)

	Fleet.case("keeps a draft across tabs, and forgets the base of a discarded one #extended", FLEET, function(fleet, c)
		local node = fleet.node
		local source = '--!veena 2\nreturn require("shipped.layout").with{ name = "a", forbids = function() end }\n'
		node:put("/v1/policies/layout", { source = source }, 200)
		Page.with(c, node, function(page)
			page:go("policies/layout?tab=source", "layout.lua")
			page:edit(source .. "-- mine\n")
			page:press("History")
			page:sees("Diff")
			page:press("Source")
			page:source()
			page.b:run('document.querySelector(".CodeMirror").CodeMirror.undo()')
			assert.equal(source, page:source())

			page:edit(source .. "-- mine\n")
			page:press("Discard")
			page:sees("Undo discard")
			node:put("/v1/policies/layout", { source = source .. "-- theirs\n" }, 200)
			await_version(page, "source", 2)
			page:edit(source .. "-- theirs\n-- mine\n")
			page:lacks("has changed what you are editing")
			page:press("Discard")

			page:go("policies/layout?tab=params", "max_per_broker")
			await_version(page, "params", 2)
			page:fill("[aria-label=max_per_broker]", "70")
			page:press("Discard")
			page:sees("Undo discard")
			node:patch("/v1/policies/layout", { params = { max_per_broker = 50 } }, 200)
			await_version(page, "params", 3)
			page:fill("[aria-label=max_per_broker]", "60")
			page:sees("edited")
			page:lacks("has changed what you are editing")
			page:press("Discard")

			page:press("Source")
			await_version(page, "source", 3)
			page:edit(source .. "-- my older draft\n")
			page:press("Discard")
			page:sees("Undo discard")
			node:put("/v1/policies/layout", { source = source .. "-- their newest\n" }, 200)
			await_version(page, "source", 4)
			page.b:wait("the editor shows their text",
				'return document.querySelector(".CodeMirror").CodeMirror.getValue().includes("their newest")')
			page.b:run('const editor = document.querySelector(".CodeMirror").CodeMirror; editor.undo(); editor.undo()')
			page:sees("has changed what you are editing")
			page:press("Discard")
		end)
	end)

	Fleet.case("guides the author of each kind of policy #extended", FLEET, function(fleet, c)
		Page.with(c, fleet.node, function(page)
			page:go("policies/admission?tab=source", "A template; no policy is active")
			page:press("Run once")
			page:sees("It would be accepted", "main .result")

			page:go("policies/schema?tab=source", "schema.lua")
			page:press("Run once")
			page:sees("Fill in “Schema”", "main .result")
			page:edit(page:source() .. "-- mine\n")
			page:press("Apply")
			page:sees("The leader would accept this change", "dialog")
			page.b:run("document.querySelector('dialog .primary').click()")
			page:sees("is active", "dialog .good")
			assert.equal("Close", page.b:run("return document.activeElement.innerText"))
			page:close_dialog()
			page.b:wait("the focus is in the view", "return Boolean(document.activeElement.closest('#view'))")

			local owner = fleet.node:get("/v1/topics/t/partitions/0", 200).json.owner_id
			local target = owner == "b1" and "b2" or "b1"
			page:go("policies/rebalance?tab=source", "rebalance.lua")
			page:edit(('return { plan = function() return { { topic = "t", partition = 0, to = "%s" } } end }'):format(target))
			page:press("Run once")
			page:sees(("from %s to %s"):format(owner, target), "main .result")
			page:press("Discard")
		end)
	end)

	harness.case("follows a worker from its start to its stop #extended", workers.OPTIONS, function(c)
		local node = workers.set_up(c, 15, { partitions = 1 })
		local worker = workers.start(c, "a", "exec sleep 600", "--ready-after", "1h")
		local id = workers.wait_for(worker.out, "(a%-%x+): ")
		Page.with(c, node, function(page)
			page:go("topics", "1 starting")
			page:lacks("healthy")
			page:go("map", "shard starting")
			page:go("members/" .. id, "jobs/0")
			page:inspect("starting-shard")
			workers.wait_for(workers.start(c, "b", "exec sleep 600", "--ready-after", "0s").out, "registered")
			page:press("Drain")
			page:check_until_allowed()
			page:act("Drain " .. id, "is draining")
			page:press("Cancel drain")
			page:act("Keep " .. id, "no longer draining")
			harness.proc.kill(worker.pid, harness.proc.SIGTERM)
			page:sees("A worker is forgotten once it stops", "#view .notice.plain")
			page:lacks("drained")
			page:go("decisions?kind=placement", "jobs")
			page:go("members/" .. id, id .. " is not a member")
			page:sees("Recent decisions")
			page:lacks("Cannot show")
		end)
	end)

	local server = { nodes = 1, alone = true, auth = "secret-password" }
	harness.case("offers a user with one topic grant no more tabs when the server stops #extended", server, function(c)
		local node = c:leader()
		local grant = { action = "consume", patterns = { "orders" } }
		node:post("/v1/users", { username = "ann", password = "long-enough", grants = { grant } }, 201)
		Page.with(c, node, function(page)
			page:sees("Your grants match no topic")
			node:kill()
			-- A refused request is repeated only after a minute, so the page's clock skips ahead.
			page.b:run([[const [now, original] = [performance.now.bind(performance), window.fetch];
				window.fetch = (url, options) => original(url, options).finally(() => {
					if (url.pathname.endsWith("/health")) setTimeout(() => {
						dispatchEvent(new HashChangeEvent("hashchange", { oldURL: location.href, newURL: location.href }));
						window.hasRendered = true;
					});
				});
				performance.now = () => now() + 60000;]])
			page.b:wait("a render after the failed request", "return window.hasRendered")
			page:sees("Disconnected")
			page:sees("Topics", "h1")
			assert.same({ "Topics" }, page:texts("#nav a"))
		end, "ann:long-enough")
	end)
end)
