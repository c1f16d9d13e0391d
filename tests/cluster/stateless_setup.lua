-- Creates the stateless topic `jobs` and a user for its workers. Returns the node, a fleet and an admin's shell.

local fake_workers = require "cluster.fake_workers"
local shell = require "cluster.shell"

return function(c, shards, node)
	local sh = shell(c)
	node = node or c.nodes[1]
	sh.variables = sh.variables .. " VEENA_USER=admin VEENA_PASSWORD=secret-password"
	node:patch("/v1/settings", { failover_after_s = 60, max_partitions = 4096 }, 200)
	node:post("/v1/users", { username = "w", password = "pw", grants = { { action = "work", patterns = { "job*" } } } },
		201)
	sh:ok("veena topics create jobs --stateless --partitions " .. shards)
	return node, fake_workers(node, "w:pw"), sh
end
