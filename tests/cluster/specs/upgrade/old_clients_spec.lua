-- The command and the agent of the last release work against today's daemon.

local Fleet = require "cluster.fleet"
local commands = require "cluster.worker_commands"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local release = require "cluster.release"
local run, eventually = release.run, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"
local BROKERS = { "b1", "b2", "b3" }

local function orders(c) return datanodes.get(c, "/v1/topics/orders/assignments").assignments end

local function wait_for_writes(c)
	for partition = 1, 3 do
		local before
		eventually(20000, "the leader acknowledges a record", function()
			local a = orders(c)[partition]
			local now = c.datanodes[a.owner_id] and #datanodes.lines(c, a.owner_id, "acknowledged", a)
			before = before or now
			return now and now > before
		end)
	end
end

describe("the last release's", function()
	if not release.tree then return pending(release.missing) end

	harness.case("agent and command work", {
		nodes = 1, alone = true, auth = "old password", flags = { "--own-partitions", "off" },
	}, function(c)
		local node, old = c.nodes[1], release.cli(c, release.veena)
		node:patch("/v1/settings", { failover_after_s = 3 }, 200)
		c.datanode_tree, c.datanode_program = release.tree, release.veena
		Fleet.build(c, { datanodes = BROKERS })
		run("%s topics create orders --partitions 3 --replicas 3", old)
		run("%s topics create single --partitions 3 --replicas 1", old)
		wait_for_writes(c)

		local function assert_reads_the_cluster()
			assert.matches("^3%s*$", run([[%s -e 'print(cluster():topic("orders").partitions)']], old))
			assert.matches("converged", run("%s simulate --add 1", old))
		end
		assert_reads_the_cluster()

		node:patch("/v1/settings", { max_disk = 0.8, pool_tag = "pool", move_stall_s = 500 }, 200)
		run("%s dump >%s/dump && %s load %s/dump", old, c.dir, old, c.dir)

		datanodes.kill(c, orders(c)[1].owner_id)
		wait_for_writes(c)
		assert_reads_the_cluster()
		local kinds = {}
		for _, decision in ipairs(node:get("/v1/decisions", 200).json.decisions) do
			if not kinds[decision.kind] then
				kinds[decision.kind] = true
				local dir = c.dir .. "/" .. decision.kind
				run("mkdir %s && %s policy fixture %s %s", dir, old, decision.id, dir)
				assert.matches("1 success", run("%s policy test %s", VEENA, dir))
			end
		end
		assert(kinds.placement and kinds.failover and kinds.rebalance)
	end)

	harness.case("worker pauses while its topic grows", { nodes = 1, alone = true }, function(c)
		local node, log = c.nodes[1], c.dir .. "/work.log"
		local script = [[trap 'sleep $SHARD_NUMBER; echo "end $SHARD_COUNT" >>"$0"; exit' TERM
			echo "start $SHARD_COUNT" >>"$0"; sleep 600 & wait]]
		commands.write(log, "")
		node:post("/v1/topics", { name = "jobs", partitions = 2, stateless = true }, 201)
		c:spawn { release.veena, "worker", "--topic", "jobs", "--", "sh", "-c", script, log, out = c.dir .. "/worker.out",
			env = { "VEENA_URL=http://127.0.0.1:" .. node.http_port } }
		commands.wait_for(log, "^start 2\nstart 2\n$")
		node:patch("/v1/topics/jobs", { partitions = 3 }, 200)
		commands.wait_for(log, "start 3.*start 3.*start 3\n")
		assert.equal("start 2\nstart 2\nend 2\nend 2\nstart 3\nstart 3\nstart 3\n", harness.read(log))
	end)

	harness.case("server gets today's workers back after a rollback", { nodes = 1, alone = true }, function(c)
		local node = c.nodes[1]
		local workers = {
			{ VEENA, "worker", "--topic", "jobs", "--", "sleep", "infinity" },
			{ VEENA:match("^(.*/)") .. "example-worker" },
			{ harness.python(), "-B", "contrib/python/example.py" },
			{ "node", "contrib/node/example.mjs" },
		}
		local function await_shards_on_all_workers()
			node:post("/v1/topics", { name = "jobs", partitions = #workers, stateless = true }, 201)
			eventually(60000, "each worker runs a shard", function()
				local owners = {}
				for _, route in ipairs(node:get("/v1/topics/jobs/routes", 200).json.routes) do
					if not route.alive or owners[route.leader] then return false end
					owners[route.leader] = true
				end
				return true
			end)
		end
		for i, argv in ipairs(workers) do
			argv.out = ("%s/worker-%d.out"):format(c.dir, i)
			argv.env = { "VEENA_URL=http://127.0.0.1:" .. node.http_port, "PYTHONPATH=contrib/python", "WORKER_TOPIC=jobs",
				"WORKER_NAME=w" .. i, ("WORKER_LOG=%s/work.log"):format(c.dir) }
			c:spawn(argv)
		end
		await_shards_on_all_workers()
		node:stop()
		run("rm -r %s", node.data)
		node.program = release.veenad
		node:start():wait_ready()
		await_shards_on_all_workers()
	end)
end)
