-- Runs the policies, the Redis driver and the specs of the last release against today's daemon and test kit.
-- tests/cluster/specs/upgrade/old_clients_spec.lua and release_spec.lua run its agent and its example broker.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local known = require "compat.known"
local redis = require "cluster.redis"
local release = require "cluster.release"
local run = release.run

local VEENAD = os.getenv("VEENAD") or "build/veenad"

-- The release's cluster specs that drive its command and the HTTP API, and depend on no internals of its daemon.
local CLUSTER_SPECS = { "command", "dump", "policies", "simulate", "topics", "users" }

local function absolute(path) return (run("realpath %s", path):gsub("\n", "")) end

-- Runs specs in the release's tree, and returns the names of the tests that fail in another way than expected.
local function failures(specs)
	local pipe = assert(io.popen(("cd %s && SCALE=short LUA_CPATH='%s/lib/?.so;;' VEENAD=%s VEENA=build/veena "
		.. "TEST_FORMAT=%d lua5.4 $(command -v busted) --output=TAP %s 2>&1")
		:format(release.tree, absolute(VEENAD):match("(.*)/"), absolute(VEENAD), harness.FORMAT, specs)))
	local report, failed = pipe:read("a"), {}
	pipe:close()
	assert(report:find("\n1%.%.[1-9]"), report)
	for name, rest in ("\n" .. report):gmatch("\nnot ok %d+ %- ([^\n]*)()") do
		local message = report:match("^\n#[^\n]*\n# Failure message: ([^\n]*)", rest - 1) or ""
		if not known.is_expected_failure(release.version, name, message) then table.insert(failed, name) end
	end
	return failed, report
end

local function assert_pass(specs)
	local failed, report = failures(specs)
	assert(#failed == 0, table.concat(failed, "\n") .. "\n\n" .. report)
end

describe("the last release's", function()
	if not release.tree then return pending(release.missing) end

	it("policy specs and example policies pass with today's test kit", function()
		assert_pass("spec contrib/policies")
	end)

	for _, name in ipairs(CLUSTER_SPECS) do
		local path = run("cd %s && find tests/cluster -name %s_spec.lua", release.tree, name):match("[^\n]+")
		it(name .. " spec passes with its command and today's daemon", function()
			assert_pass(("--helper=%s %s"):format(absolute("tests/compat/format.lua"), path))
		end)
	end

	harness.case("shipped and example policies can be pushed, and run", { nodes = 3 }, function(c)
		local node, count = c:leader(), 0
		for dir in run("ls -d %s/policies %s/contrib/policies/*/", release.tree, release.tree):gmatch("[^\n]+") do
			local push = { kinds = {} }
			-- The other subfolders hold built-in modules, which a push does not include.
			local find = "find %s -mindepth 1 -type d ! -name lib -prune -o -name '*.lua' ! -name '*_spec.lua' -print"
			for path in run(find, dir):gmatch("[^\n]+") do
				local into = path:find("/lib/") and "lib" or "kinds"
				push[into] = push[into] or {}
				push[into][path:match("([%w_]+)%.lua$")] = harness.read(path)
			end
			if known.unexplained(release.version, "examples", { dir })[1] then
				node:put("/v1/policies", push, 200)
				count = count + 1
				node:post("/v1/policies/placement/try", { topic = "t" .. count }, 200)
				node:post("/v1/policies/rebalance/try", "{}", 200)
				for kind in pairs(push.kinds) do node:delete("/v1/policies/" .. kind, 200) end
			else
				node:put("/v1/policies", push, 422)
			end
		end
		assert(count > 5)
	end)

	harness.case("Redis driver fails over without loss under its agent", {
		nodes = 1, alone = true, auth = redis.PASSWORD, flags = { "--own-partitions", "off" },
	}, function(c)
		c.redis_tree, c.redis_program = release.tree, release.veena
		c.nodes[1]:patch("/v1/settings", { failover_after_s = 3 }, 200)
		redis.begin(c, 3)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
		local leader = redis.wait_in_sync(c)[1].owner_id
		redis.start_traffic(c, 1, 0.01)
		redis.write_after(c, "kv-0", harness.proc.now_ms())
		redis.stop(c, leader, harness.proc.SIGKILL)
		redis.write_after(c, "kv-0", harness.proc.now_ms())
		assert.equal(0, (redis.count_lost(c, "kv-0")))
	end)
end)
