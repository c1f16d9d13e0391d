-- The queue of the rebalance in the dashboard. With SHOTS=DIRECTORY, the test also saves screenshots there.

local Fleet = require "cluster.fleet"
local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"

-- Starts one move, and reports a fixed queue.
local REPORTER = [[--!veena 2
return { plan = function(cluster)
  cluster:outcome{ queue = {
    repairs = 1200, repair_bytes = 3 << 40, drains = 2, drain_bytes = 0,
    waits = { { topic = "t", partition = 1, cause = "drain", code = "rule", rule = "hold",
      reason = "the rule hold holds it back" } },
    rules = { { name = "hold", cause = "drain", count = 2, topic = "t", partition = 1, reason = "<b>not today</b>" } },
  } }
  local a = cluster:assignment("t", 0)
  if a and not a.target_id then
    return { { topic = "t", partition = 0, to = "b2", cause = "full_disk" } }
  end
  return {}
end }]]

describe("the dashboard", function()
	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end
	local description = { timeouts = false, paused = { "rebalance" }, brokers = 1,
		topics = { { name = "t", partitions = 3 } } }
	Fleet.case("shows the causes of moves and the queue", description, function(fleet, c)
		fleet:add_broker("b2")
		fleet.node:post("/v1/topics/t/partitions/2/move", { target = "b2" }, 202)
		fleet.node:put("/v1/policies/rebalance", { source = REPORTER }, 200)
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			b:open(("http://127.0.0.1:%d/"):format(fleet.node.http_port))
			page:go("moves", "Unknown: the rebalance is paused")
			page:sees("t/2 b1 b2 operator")
			fleet.node:post("/v1/control/rebalance/resume", {}, 200)
			page:sees("Waiting repairs 1,200 (3.0 TiB) Waiting drain moves 2 Time left Unknown")
			page:sees("the rule hold holds back 2 moves of a drain (t/1: <b>not today</b>)")
			page:sees("t/0 b1 b2 full disk")
			page:inspect("queue")
			page:go("topics/t/1", "drain the rule hold holds it back")
			page:inspect("waiting")
			assert.same({}, b:complaints())
		end)
	end)

	local jobs = { settings = { failover_after_s = 60 }, topics = { { name = "jobs", stateless = true, partitions = 1 } } }
	Fleet.case("shows a shard's warm-up", jobs, function(fleet, c)
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			local function wait_for(text)
				fleet:wait("the page has " .. text, function() return page:texts("main")[1]:find(text, 1, true) end)
			end
			b:open(("http://127.0.0.1:%d/"):format(fleet.node.http_port))
			page:go("moves", "Moves")
			fleet:add_worker { "jobs" }
			fleet:wait("even", 1)
			local target = fleet:add_worker { "jobs" }
			target:request("post", "/heartbeat", { warm_limit = 1 }, 200)
			fleet.node:post("/v1/topics/jobs/partitions/0/move", { target = target.id }, 202)
			wait_for("Warming up for")
			page:go("topics/jobs/0", "jobs")
			wait_for("has warmed it up")
			assert.same({}, b:complaints())
		end)
	end)
end)
