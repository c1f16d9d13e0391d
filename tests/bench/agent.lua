-- One agent with empty callbacks, against the previous release: its CPU when idle, and the longest block of its loop
-- when a peer stops. The cluster has three brokers, three replicas, topics of 100 partitions and the default lease.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local probe = require "cluster.probe"
local release = require "cluster.release"
local proc = harness.proc

local REPLICAS = tonumber(os.getenv("REPLICAS") or "") or 10000
local TICKS_PER_S = 5

local function run(c, build, tick, replicas, stops_peer)
	local node = c.nodes[1]
	node.program = build.veenad
	c:start()
	node:post("/v1/control/rebalance/pause", { reason = "benchmark" }, 200)
	local fleet = Fleet.build(c, { brokers = { "b2", "b3" },
		broker = function(_, id) return { tags = { rack = id } } end })
	local figures = probe.start(c, tick, build.veena)
	local function wait(what, condition)
		return harness.eventually(100000, what, function()
			proc.sleep_ms(300)
			local now = figures()
			return condition(now) and now
		end)
	end
	local function wait_s(seconds)
		local from = wait("the figures", next).time
		return wait("time to pass", function(now) return now.time >= from + seconds end)
	end
	for i = 1, replicas // 100 do
		node:post("/v1/topics", { name = "t" .. i, partitions = 100, replicas = 3 }, 201)
	end
	wait("all replicas", function(now) return now.served >= replicas end)
	local before = wait_s(3)
	if not stops_peer then
		local after = wait_s(30)
		local cpu, calls = after.cpu - before.cpu, after.calls - before.calls
		return { cores = cpu / (after.time - before.time), us = 1e6 * cpu / math.max(calls, 1) }
	end
	assert(os.remove(c.dir .. "/b1/figures"))
	wait_s(0.5)
	fleet.brokers.b3:stop()
	wait("the peer's changes", function(now) return now.calls >= before.calls + replicas end)
	local after = wait_s(10)
	return { stall = after.stall, lease_losses = after.lease_losses - before.lease_losses }
end

local function measure(...)
	local c = harness.new { nodes = 1, alone = true, auth = "benchmark", flags = { "--own-partitions", "off" } }
	local ok, result = pcall(run, c, ...)
	c:close()
	return assert(ok, result) and result
end

local function row(what, format, old, new)
	print(("| %s | " .. format .. " | " .. format .. " | %.1f |"):format(what, old, new, old / new))
end

local OLD, NEW = { veenad = assert(release.veenad, release.missing), veena = release.veena }, {}

print(("| Agent with %d replicas | Previous release | This one | Ratio |\n|---|---|---|---|"):format(REPLICAS))
-- Ticks would saturate the previous release by themselves.
row("Longest block when a peer stops", "%.3f CPU s", measure(OLD, "3600", REPLICAS, true).stall,
	measure(NEW, "3600", REPLICAS, true).stall)
local old = measure(OLD, "0.2", REPLICAS)
row("Idle, event-driven against ticking", "%.4f cores", old.cores, measure(NEW, "events", REPLICAS).cores)
row("One tick", "%.1f us", old.us, measure(NEW, "0.2", REPLICAS).us)
print(("\nThe previous release needs %.2f cores for all of its ticks."):format(old.us * REPLICAS * TICKS_PER_S / 1e6))
for _, tick in ipairs { "events", "0.2" } do
	local large = measure(NEW, tick, 3 * REPLICAS, true)
	print(("With %d replicas and --tick %s: blocked for %.3f CPU s, and %d leases lost."):format(3 * REPLICAS, tick,
		large.stall, large.lease_losses))
end
