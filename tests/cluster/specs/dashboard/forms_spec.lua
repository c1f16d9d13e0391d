-- The dashboard accepts what it suggests, and its log can be read on a phone.

local Fleet = require "cluster.fleet"
local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"
local harness = require "cluster.harness"

describe("the dashboard", function()
	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end
	harness.case("takes the example of a list, and gives the log's text a phone's width", { nodes = 1 }, function(c)
		local n = c.nodes[1]
		n:post("/v1/topics", { name = "a-topic-with-a-rather-long-name" }, 201)
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			b:open(("http://127.0.0.1:%d/"):format(n.http_port))
			page:go("policies/layout?tab=params", "keep_apart")
			local example = assert(table.concat(page:texts("td"), "\n"):match("such as ({[^\n]*})"))
			page:fill("[aria-label=keep_apart]", example)
			page:press("Apply")
			page:act("Change the layout policy", "Version 1 is active")
			assert.same({ keep_apart = { { "orders", "backup.*" } } },
				n:get("/v1/policies/layout/history", 200).json.versions[1].params)
			b:wait("the stored value", "return document.querySelector('[aria-label=keep_apart]').value.startsWith('[[')")
			page:fill("[aria-label=keep_apart]", [[{ { 'a', 'b.*', }, }]])
			page:press("Apply")
			page:check_until_allowed()
			page:act("Change the layout policy", "Version 2 is active")
			assert.same({ { "a", "b.*" } }, n:get("/v1/policies/layout/history", 200).json.versions[1].params.keep_apart)

			page:go("log", "a-topic-with-a-rather-long-name")
			page:inspect("log")
			b:look { width = 390 }
			assert(b:run("return document.querySelector('td.progress').getBoundingClientRect().width") > 300)
			assert.same({}, b:complaints())
		end)
	end)

	Fleet.case("restarts, stops and starts a stateless topic",
		{ topics = { { name = "jobs", partitions = 2, stateless = true } }, workers = 1 }, function(fleet, c)
		fleet.node:patch("/v1/settings", { failover_after_s = 20 }, 200)
		local function wait_starts(count) fleet:wait(count .. " starts", function() return fleet.starts == count end) end
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			wait_starts(2)
			b:open(("http://127.0.0.1:%d/"):format(fleet.node.http_port))
			page:go("topics/jobs", "Stateless")
			page:press("Restart")
			page:act("Restart jobs", "is restarting")
			wait_starts(4)
			page:sees("2 of 2 restarted")
			page:press("Stop")
			page:act("Stop jobs", "jobs is stopped")
			fleet:wait("the shards have ended", function() return #fleet.workers[1].shards == 0 end)
			page:press("Start")
			page:act("Start jobs", "jobs is started")
			wait_starts(6)
			assert.same({}, b:complaints())
		end)
	end)

	harness.case("shows where a value comes from, and sets it in its own place", { nodes = 1 }, function(c)
		local n = c.nodes[1]
		n:put("/v1/policies/placement", { source = 'return (require "shipped.placement")',
			params = { max_per_broker = 7 } }, 200)
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			b:open(("http://127.0.0.1:%d/"):format(n.http_port))
			page:go("policies/placement", "veena settings set max_disk=VALUE")
			assert.equal(1, b:run("return document.querySelectorAll('td input').length"))
			n:patch("/v1/settings", { max_disk = 0.625 }, 200)
			page:sees("0.625")
			page:inspect("placement-origins")

			page:go("policies/layout", "override of placement")
			page:fill("[aria-label=max_per_broker]", "0")
			page:press("Apply")
			page:act("Change the layout policy", "Version 2 is active")
			assert.equal(0, n:patch("/v1/policies/layout", '{"params":{}}', 200).json.params.max_per_broker)
			page:go("policies", "max_per_broker=7 (replaced by the layout)")
			assert.same({}, b:complaints())
		end)
	end)
end)
