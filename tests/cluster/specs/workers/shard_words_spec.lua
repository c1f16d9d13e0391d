-- A stateless topic has shards and workers in every view for people, and no replicas. Piped output stays as it was.

local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local workers = require "cluster.worker_commands"

local function start_workers(c)
	local n = workers.set_up(c, 20, { partitions = 2 })
	for _, name in ipairs { "a", "b" } do
		local w = workers.start(c, name, "exec sleep 100", "--ready-after", "0.1s", "--addr", "127.0.0.1:9")
		workers.wait_for(w.out, ": running\n")
	end
	harness.eventually(30000, "both shards have reported their load", function()
		local partitions = n:get("/v1/topics/jobs/stats", 200).json.partitions
		return partitions[1].stats and partitions[2].stats
	end)
	return n
end

describe("a stateless topic", function()
	harness.case("has its own words on a terminal", workers.OPTIONS, function(c)
		start_workers(c)
		local sh = shell(c)
		local login = "VEENA_USER=admin VEENA_PASSWORD=" .. workers.OPTIONS.auth
		local function pipe(words) return sh:ok(("%s veena %s 2>&1"):format(login, words)) end
		local function show(words) return pipe("--style terminal " .. words) end
		for _, words in ipairs { "topics get jobs", "assignments jobs", "route jobs alice", "why jobs", "leader jobs/0" } do
			local text = show(words)
			assert.matches("  online", text)
			for _, word in ipairs { "replica", "leader", "partition", "  placed\n", "  running" } do
				assert.not_matches(word, text:lower())
			end
		end
		assert.matches("to even out the numbers of shards", show "why jobs")
		assert.matches("^SHARD +CPU +MEMORY +AGE +OTHER\n0 +[%d.]+ cores +[%d.]+ [KM]iB", show "stats jobs")
		assert.matches("\nWORKER +CPU +MEMORY +AGE +OTHER\na%-%x+ +[%d.]+ cores", show "stats")
		assert.matches("1 shard to move", show "members decommission a --dry-run")
		assert.equal(show("health"):match("members +(3 alive, 0 down)"), assert(show("status"):match("3 alive, 0 down")))

		assert.matches("^PARTITION +BYTES +PREFERRED +AGE +OTHER\n.*memory=%d", pipe "stats jobs")
		assert.matches("running\n$", pipe "route jobs alice")
		assert.matches("^partition +jobs/0\nstate +placed\ncondition +online\n", pipe "why jobs/0")
		assert.matches("members +1 alive, 0 dead, 0 draining", pipe "status")

		assert.matches("^created one with 1 shard\n", show "topics create one --partitions 1 --stateless")
		assert.matches("^created two with 2 partitions\n", pipe "topics create two --partitions 2 --stateless")
		pipe "--yes settings set max_moves=0" -- The drain must not finish before it is shown.
		assert.matches(" has 1 of 1 shard left", show "--yes members decommission a")
		assert.matches(" has 1 of 1 replica left", pipe "members")
		assert.equal("deleted jobs\n", show "--yes topics delete jobs")
	end)

	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("the dashboard needs " .. name .. " #extended") end
	end
	local options = { nodes = 1, alone = true, flags = workers.OPTIONS.flags }
	harness.case("has its own words in the dashboard #extended", options, function(c)
		local n = start_workers(c)
		local worker = n:get("/v1/topics/jobs/routes", 200).json.routes[1].leader
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			b:open(("http://127.0.0.1:%d/"):format(n.http_port))
			for route, text in pairs { ["topics/jobs"] = "127.0.0.1:9", ["topics/jobs/0"] = "Shard jobs/0",
				["members/" .. worker] = " cores" } do
				page:go(route, text)
				page:inspect((route:gsub("%W", "-")))
				for _, word in ipairs { "Replicas", "in sync", "Size", "Disk" } do
					page:lacks(word)
				end
			end
			page:go("topics/jobs", " cores")
			assert.same({ "Shard", "State", "Worker", "Address", "CPU", "Memory", "Why" },
				table.move(page:texts("th"), 1, 7, 1, {}))
			page:go("members", " cores")
			page:inspect("workers")
			assert.same({}, b:complaints())
		end)
	end)
end)
