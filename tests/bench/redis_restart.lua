-- How long the documented restart pauses the writes of a large Redis shard, as a ratio to an empty one in the same run.
--
-- Each round restarts the primary's agent under maintenance. As soon as veena allows it, the shard is handed back to
-- that agent, which is the worst that the balancer can do. It measures the longest gap between confirmed writes.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local release = require "cluster.release"
local resp = dofile "contrib/redis/resp.lua"
local proc, eventually = harness.proc, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"
local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or 5
local MEGABYTES = tonumber(os.getenv("MB") or "") or 1024
local RATIO_MAX = 2
local PATIENCE_MS = 600000
local ADD_KEYS = "for i = 1, 4000 do redis.call('SET', ARGV[1] .. ':' .. i, ARGV[2]) end"

local function info(port) return resp.info(redis.call(port, { "INFO" })) end

local function fill(c, megabytes)
	local random <close> = assert(io.open("/dev/urandom", "rb")) -- Redis cannot compress these values.
	local port, batch = redis.primary(c, "kv-0"), 0
	while tonumber(info(port).used_memory_dataset) < megabytes << 20 do
		batch = batch + 1
		local refusal = redis.call(port, { "EVAL", ADD_KEYS, 0, batch, random:read(1000) }, { "WAIT", 2, 5000 })
		if refusal then port = redis.primary(c, "kv-0") end
	end
	for id in pairs(c.agents) do
		eventually(PATIENCE_MS, "the AOF", function() return info(redis.port_of(c, id)).aof_rewrite_in_progress == "0" end)
	end
end

local function maintenance(c, words)
	release.run("%s members maintenance %s --wait --timeout 600s",
		table.concat(datanodes.command(c, VEENA, "admin"), " "), words)
end

local function restart_primary(c)
	local id = redis.wait_in_sync(c)[1].owner_id
	maintenance(c, "start --reason restart " .. id)
	proc.kill(c.agents[id].pid, proc.SIGTERM)
	assert(proc.wait(c.agents[id].pid, PATIENCE_MS) == 0, "the agent did not stop cleanly")
	redis.start(c, id)
	maintenance(c, "stop " .. id)
	eventually(PATIENCE_MS, id .. " leads again", function()
		local a = redis.row(c)
		if a.owner_id == id then return true end
		c:leader():post("/v1/topics/kv/partitions/0/leader",
			{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = id })
	end)
end

local function measure_round(c)
	redis.write_after(c, "kv-0", proc.now_ms())
	local first, longest = #redis.writes(c, "kv-0"), 0
	restart_primary(c)
	redis.write_after(c, "kv-0", proc.now_ms() + 2000)
	local writes = redis.writes(c, "kv-0")
	for i = first + 1, #writes do longest = math.max(longest, writes[i].to - writes[i - 1].to) end
	return longest
end

local function prepare(side)
	local c = harness.new { auth = redis.PASSWORD, flags = { "--own-partitions", "off" } }
	side.cluster, side.pauses, c.redis_tree = c, {}, os.getenv("DRIVER_TREE")
	c:start()
	redis.begin(c, 3)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
	redis.wait_copied(c)
	fill(c, side.megabytes)
	redis.start_traffic(c, 1, 0.02)
end

-- Prints a row, and returns the median.
local function report(side)
	local pauses = side.pauses
	table.sort(pauses)
	local median = (pauses[(ROUNDS + 1) // 2] + pauses[ROUNDS // 2 + 1]) / 2
	local lost, total = redis.count_lost(side.cluster, "kv-0")
	print(("| %d MB | %.0f ms | %d to %d ms | %d of %d |"):format(side.megabytes, median, pauses[1], pauses[ROUNDS], lost,
		total))
	assert(lost == 0, "confirmed writes were lost")
	return median
end

-- The two clusters take turns, so that a change in the machine's load affects both.
local function compare(large, empty)
	prepare(large)
	prepare(empty)
	for round = 1, ROUNDS do
		empty.pauses[round] = measure_round(empty.cluster)
		large.pauses[round] = measure_round(large.cluster)
	end
	print("| Shard | Longest pause, median | Range | Lost writes |\n|---|---|---|---|")
	return report(large) / report(empty)
end

local sides = { { megabytes = MEGABYTES }, { megabytes = 0 } }
local ok, ratio = pcall(compare, table.unpack(sides))
for _, side in ipairs(sides) do
	if side.cluster then side.cluster:close() end
end
assert(ok, ratio)
print(("ratio %.2f; the goal is at most %d: %s"):format(ratio, RATIO_MAX, ratio <= RATIO_MAX and "met" or "MISSED"))
