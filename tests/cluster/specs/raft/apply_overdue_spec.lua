-- A Raft leader whose database hangs while its log works.

local harness = require "cluster.harness"

-- Makes the databases of `nodes` hang, and gives them an entry to apply.
local function stall(leader, nodes)
	for _, node in ipairs(nodes) do node:faults { sync = "a" } end
	assert.is_nil(harness.http.request(leader.http_port, "POST", "/v1/topics", { name = "stuck" }, nil, 1))
end

describe("a leader that cannot apply entries", function()
	harness.case("hands over to the voter that can, and health names it", { faults = true }, function(c)
		local leader, also_stalled = c:leader(), c:follower()
		stall(leader, { leader, also_stalled })
		leader:wait_said("apply.overdue", 10000)
		local successor = harness.eventually(10000, "the working server leads", function()
			local now = c:leader()
			return now ~= leader and now ~= also_stalled and now
		end)
		successor:post("/v1/topics", { name = "after" }, 201)
		harness.eventually(10000, "health names the stalled server", function()
			local response = successor:get("/v1/health")
			local reasons = require("dkjson").encode(response.json.reasons)
			return response.json.status ~= "healthy" and reasons:find(leader.id, 1, true), response.body
		end)

		for _, node in ipairs(c.nodes) do node:faults {} end
		c:settle()
		assert.same({ "after", "stuck" }, leader:topic_names())
	end)

	harness.case("keeps leading if no other server can", { faults = true }, function(c)
		local leader, followers = c:leader(), {}
		for _, node in ipairs(c.nodes) do
			if node ~= leader then table.insert(followers, node) end
		end
		local term = leader:status().term
		stall(leader, { followers[1], followers[2], leader })
		assert.is_nil(harness.http.request(leader.http_port, "POST", "/v1/topics", { name = "later" }, nil, 4))
		assert.same({ "leader", term }, { leader:status().role, leader:status().term })
	end)
end)
