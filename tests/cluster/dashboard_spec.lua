-- The dashboard in a real browser: what it shows, live; on a phone, in the dark, by keyboard; nothing hostile runs.
-- Pictures of it are left in build/dashboard/, to be looked at.

local browser = require "cluster.browser"
local harness = require "cluster.harness"

local SHOTS = "build/dashboard"
local BROKERS = 9
local TOPICS = harness.scaled(60, 5000)

local HAS_TEXT = "return document.querySelector(arguments[0]).innerText.includes(arguments[1])"

-- Its message is markup, and shown to whoever looks.
local HOSTILE = [[return { place = function()
	error("<img src=x onerror='document.title=`hit`'> is \"no\" & policy") end }]]

local function write(path, text)
	local file = assert(io.open(path, "w"))
	file:write(text)
	file:close()
end

-- Brokers and many topics; returns a session for each broker.
local function fill(leader)
	local sessions = {}
	harness.eventually(10000, "three members", function() return leader:status().members.alive == 3 end)
	for i = 1, BROKERS do
		local id = ("broker-%02d"):format(i)
		sessions[id] = leader:post("/v1/cluster/members", { id = id, addr = "127.0.0.1:9092" }, 201).json.session
	end
	for i = 1, TOPICS do
		leader:post("/v1/topics", { name = ("orders-%04d"):format(i), partitions = 3 + i * i % 17 }, 201)
	end
	return sessions
end

-- Moves to brokers, each but the last as far as its target says.
local function move(leader, sessions)
	for i = 1, 6 do
		local id, path = ("broker-%02d"):format(BROKERS - i % 2), ("/v1/topics/orders-%04d/partitions/0/move"):format(i)
		local row = leader:post(path, { target = id }, 202).json
		if i < 6 then
			leader:post(path .. "/progress", {
				topic_id = row.topic_id, move_id = row.move_id, phase = i == 5 and "frozen" or "copying",
				copied_bytes = i * i * 160 << 20, total_bytes = 4 << 30,
			}, 200, { ["X-Veena-Session"] = id .. ":" .. sessions[id] })
		end
	end
end

-- One that does not load is refused with its line, one that does is tried, and then in force.
local function push_policy(b)
	local function press(action) b:run("document.querySelector(`[data-editor=${arguments[0]}]`).click()", action) end
	b:run("document.querySelector('[data-edit=rebalance]').click()")
	b:wait("the text in force", "return document.querySelector('#editor-source').value.includes('return')")
	b:run("window.kept = document.querySelector('#editor-source').value")
	b:run("document.querySelector('#editor-source').value = 'return {'")
	press("push")
	b:wait("the refusal", HAS_TEXT, "#editor-result.bad", "rebalance.lua:1:")
	b:run("document.querySelector('#editor-source').value = window.kept")
	press("try")
	b:wait("what it would do", HAS_TEXT, "#editor-result", "Nothing was changed")
	b:shot(SHOTS .. "/editor.png", { width = 1200, height = 900 })
	press("push")
	b:wait("it is in force", HAS_TEXT, "#editor-result", "as version 1")
	b:type(browser.ESCAPE)
	b:wait("it in the list", HAS_TEXT, "#policies", "version 1 by")
end

describe("the dashboard", function()
	harness.case("shows the cluster, live", { start = false, auth = "pw" }, function(c)
		assert(os.execute("mkdir -p " .. SHOTS .. " " .. c.dir .. "/policies"))
		-- nothing moves or dies but what the test does
		c.flags = { "--policy-dir", c.dir .. "/policies", "--max-moves", "0", "--dead-after-s", "3600" }
		c:start()
		local leader, follower = c:leader(), c:follower()
		local sessions = fill(leader)
		move(leader, sessions)
		local pinned = leader:get("/v1/topics/orders-0009/assignments", 200).json.assignments[1]
		leader:post("/v1/topics/orders-0009/partitions/0/move", { target = pinned.owner_id, pin = true }, 202)
		browser.with(c, function(b)
			-- Said once, as by somebody who is asked; from then on the browser says it by itself.
			b:open(("http://%s@127.0.0.1:%d/"):format(c.credentials, follower.http_port))
			b:open(("http://127.0.0.1:%d/"):format(follower.http_port))
			b:wait("every topic", HAS_TEXT, "#overview", (("%d"):format(TOPICS):gsub("(%d)(%d%d%d)$", "%1,%2")))
			b:wait("progress, which only the leader knows", HAS_TEXT, "#moves", "copying 15% of 4.0 GiB")
			b:wait("a pin in all", HAS_TEXT, "#overview", "1 pinned")
			b:wait("and where it is", HAS_TEXT, "#owners", "1 pinned")
			b:wait("what was decided last, of many", HAS_TEXT, "#policies", 3 + TOPICS * TOPICS % 17 .. " intents")
			b:shot(SHOTS .. "/readme.png", { width = 1200, height = 860 })
			b:shot(SHOTS .. "/calm.png", { width = 1200 })
			b:shot(SHOTS .. "/phone.png", { width = 390, dark = true })
			assert(b:run("return document.documentElement.scrollWidth <= 390"), "a phone must not scroll sideways")

			b:look { width = 1200 }
			push_policy(b)
			b:complaints() -- the refusal was one

			-- What changes is there without a reload, markup is text, and what a dead member held stands out.
			write(c.dir .. "/policies/placement.lua", HOSTILE)
			for _, node in ipairs(c.nodes) do node:signal(harness.proc.SIGHUP) end
			local late = 0
			harness.eventually(30000, "the leader's alarm, on a follower's page", function()
				if not leader:get("/v1/status", 200).body:find('"policy_fault"') then -- it faults only when run
					late = late + 1
					leader:post("/v1/topics", { name = "late-" .. late, partitions = 3 }, 201)
				end
				return b:run(HAS_TEXT, "#alarms", "<img src=x onerror=")
			end)
			leader:post("/v1/cluster/members/broker-03/leave", { mode = "restart" }, 200,
				{ ["X-Veena-Session"] = "broker-03:" .. sessions["broker-03"] })
			b:look { width = 1200 }
			b:wait("a dead member", HAS_TEXT, "#members .dead", "broker-03")
			-- by keyboard alone, from the button that the editor gave the focus back to
			for _ = 1, 10 do
				if b:run("return document.activeElement.id") ~= "filter" then b:type(browser.TAB) end
			end
			b:type("late-")
			b:wait("the new topic alone", "const t = document.querySelector('#owners').innerText;" ..
				"return t.includes('late-') && !t.includes('orders-')")
			assert(b:run("return document.activeElement.id") == "filter", "drawing must not take the focus")
			assert(b:run("return document.querySelector('main img') === null && document.title !== 'hit'"))
			b:shot(SHOTS .. "/trouble.png", { width = 1200 })
			assert.same({}, b:complaints())

			for _, node in ipairs(c.nodes) do
				if node ~= follower then node:kill() end
			end
			b:wait("that nobody leads", HAS_TEXT, "#alarms", "No leader is known")
			b:shot(SHOTS .. "/alone.png", { width = 1200, dark = true })
		end)
	end)
end)
