-- The leader's test of a policy on random clusters, which the dashboard's review uses.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"

local FLEET = { timeouts = false, brokers = 2, topics = { { name = "t", partitions = 3 } } }
local FAILS_ON_LARGE_TOPICS = [[--!veena 2
return require("shipped.layout").with{ name = "zones",
  forbids = function(_, p, m) if p.partition > 6 then return m.tags.zone:match("x") end end }
]]
-- Each pass is within its budget, but thirty clusters would take minutes.
local SLOW = [[--!veena 2
local shipped = require "shipped.rebalance"
return { params = shipped.params, plan = function(...)
  for _ = 1, 10000000 do end
  return shipped.plan(...)
end }
]]

describe("a trial with `check`", function()
	Fleet.case("finds what the command's review finds", FLEET, function(fleet)
		local function check(source, status)
			return fleet.node:post("/v1/policies/layout/try", { source = source, check = true }, status).json
		end
		local failure = fleet:wait("a test that has had enough time", function()
			local found = check(FAILS_ON_LARGE_TOPICS, 200).check.failure
			return found and assert.matches("layout.lua:3:", found, 1, true) and found:find("^on a random") and found
		end)
		fleet.sh:write("layout.lua", FAILS_ON_LARGE_TOPICS)
		fleet.sh:exits(1, "veena policy push layout.lua --dry-run --strict", failure)
		assert.equal("bad_policy", check("return {", 422).code)
		local sound = check('return (require "shipped.layout")', 200).check
		assert.is_nil(sound.failure)
		assert.equal(sound.clusters == 30, sound.complete)
	end)

	Fleet.case("runs one at a time, ends at its limit, and holds up no rollback #extended", FLEET, function(fleet)
		local node, sh = fleet.node, fleet.sh
		node:patch("/v1/policies/rebalance", { params = { tolerance = 0.2 } }, 200)
		sh:write("slow.lua", SLOW)
		sh:write("check.lua", [[
			local body = { source = assert(io.open("slow.lua")):read("a"), check = true }
			local trial = require("veena.client").current:call("POST", "/v1/policies/rebalance/try", body)
			print(("complete: %s, failure: %s"):format(trial.check.complete, trial.check.failure))]])
		local function is_busy()
			local source = "return { admit = function() return true end }"
			local r = node:post("/v1/policies/admission/try", { source = source, check = true })
			return r.status == 503 and assert.matches("another test on random clusters is running", r.json.error)
		end
		-- The probe can take the one turn itself, and a busy machine can use up the slow test's time.
		fleet:wait("a rollback during a test, which then ends early", function()
			local finish, path = sh:start("veena run check.lua")
			local is_running = false
			while not is_running and harness.read(path) == "" do is_running = is_busy() end
			if is_running then
				node:post("/v1/policies/rebalance/rollback", { version = 1 }, 200)
				is_running = is_busy()
			end
			local _, text = finish()
			return is_running and text:find("complete: false, failure: nil", 1, true), text
		end)
		assert.is_false(is_busy())
	end)

	Fleet.case("names the line of a loop, although the time ends before the example is reduced #extended", FLEET,
		function(fleet)
		local source = FAILS_ON_LARGE_TOPICS:gsub('return m.tags.zone:match%("x"%)', "while true do end")
		local failure = fleet:wait("a test that has reached the loop", function()
			return fleet.node:post("/v1/policies/layout/try", { source = source, check = true }, 200).json.check.failure
		end)
		assert.matches("layout.lua:3:", failure, 1, true)
	end)
end)

describe("a rollback", function()
	Fleet.case("does not wait for slow trial runs #extended", FLEET, function(fleet)
		local node, sh = fleet.node, fleet.sh
		node:put("/v1/policies/layout", { source = '--!veena 2\nreturn (require "shipped.layout")' }, 200)
		sh:write("try.lua", [=[
			local source = [[return { plan = function()
				for _ = 1, 6e5 do local _ = ("x"):rep(50) end
				return { { topic = "t", partition = 0, to = "b1" }, { topic = "t", partition = 0, to = "b2" } }
			end }]]
			require("veena.client").current:call("POST", "/v1/policies/rebalance/try", { source = source, passes = 100 })]=])
		-- Each trial takes its full 3 s. When the first has ended, a shared queue would put the rollback after the others.
		fleet:wait("a rollback that overtakes the trials", function()
			local trials = {}
			for i = 1, 3 do trials[i] = { sh:start("veena run try.lua 2>&1") } end
			local function count_ended()
				local ended = 0
				for _, trial in ipairs(trials) do
					if harness.read(trial[2]) ~= "" then ended = ended + 1 end
				end
				return ended
			end
			fleet:wait("the first trial ends", function() return count_ended() > 0 end)
			node:post("/v1/policies/layout/rollback?dry_run=true", { version = 1 }, 200)
			local ended = count_ended()
			for _, trial in ipairs(trials) do
				local _, text = trial[1]()
				assert.not_matches("fewer passes", text)
			end
			return ended == 1
		end)
	end)
end)
