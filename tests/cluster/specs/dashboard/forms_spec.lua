-- The dashboard accepts what it suggests, and its log can be read on a phone.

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

			page:go("log", "a-topic-with-a-rather-long-name")
			page:inspect("log")
			b:look { width = 390 }
			assert(b:run("return document.querySelector('td.progress').getBoundingClientRect().width") > 300)
			assert.same({}, b:complaints())
		end)
	end)
end)
