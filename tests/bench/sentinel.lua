-- Redis failover under veena and under three Sentinels: the time from a fault to the next write that WAIT 1 confirms.
--
-- Both sides have three hosts, three replicas per shard, the same detection time, the same Redis settings and the same
-- client. Each round strikes the host with the most primaries. `kill` and `freeze` hit its Redis servers and its agent
-- or Sentinel, and `script` runs an endless script on its primaries.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local proc = harness.proc

local ROUNDS = tonumber(os.getenv("ROUNDS") or "") or 3
local DETECT_S = tonumber(os.getenv("DETECT_S") or "") or 10
local AUTH = ("bind 127.0.0.1\nrequirepass %s\n"):format(redis.PASSWORD)

local function write_config(dir, port, text)
	assert(os.execute("mkdir -p " .. dir))
	assert(assert(io.open(dir .. "/conf", "w")):write(("port %d\ndir %s\n"):format(port, dir), AUTH, text)):close()
	return dir .. "/conf"
end

-- Each side returns the hosts as { number, pids, primaries }.
local sides = {}

function sides.veena(c, shards)
	c:start()
	redis.begin(c, 3)
	datanodes.post(c, "/v1/topics", { name = "kv", partitions = shards, replicas = 3, min_in_sync = 2 }, 201)
	redis.wait_in_sync(c)
	c:leader():patch("/v1/settings", { failover_after_s = DETECT_S }, 200)
	return function()
		local hosts = {}
		for _, a in ipairs(redis.wait_in_sync(c)) do
			hosts[a.owner_id] = hosts[a.owner_id] or
				{ number = tonumber(a.owner_id:sub(2)), pids = { c.agents[a.owner_id].pid }, primaries = {} }
			table.insert(hosts[a.owner_id].primaries, "kv-" .. a.partition)
		end
		return hosts
	end
end

function sides.sentinel(c, shards)
	local ports, hosts, monitors = proc.free_ports(3 * shards + 3), {}, {}
	for h = 1, 3 do hosts[h] = { number = h, pids = {}, primaries = {} } end
	for shard = 0, shards - 1 do
		local name, primary = "kv-" .. shard, ports[3 * shard + 1]
		for r = 1, 3 do
			local port = ports[3 * shard + r]
			table.insert(hosts[(shard + r) % 3 + 1].pids, c:spawn { "redis-server", out = c.dir .. "/redis.log",
				write_config(c.dir .. "/" .. port, port, "masterauth " .. redis.PASSWORD ..
					'\nappendonly yes\nappendfsync always\nsave ""\nrepl-backlog-size 16mb\nrepl-diskless-sync-delay 0\n' ..
					(r > 1 and "replicaof 127.0.0.1 " .. primary or "")) })
		end
		table.insert(hosts[(shard + 1) % 3 + 1].primaries, name)
		monitors[#monitors + 1] = ("sentinel monitor @ 127.0.0.1 %d 2\nsentinel auth-pass @ %s\n" ..
			"sentinel down-after-milliseconds @ %d\nsentinel failover-timeout @ %d\n")
			:format(primary, redis.PASSWORD, DETECT_S * 1000, math.max(5, DETECT_S) * 1000):gsub("@", name)
	end
	c.sentinels = { table.unpack(ports, 3 * shards + 1) }
	for h, port in ipairs(c.sentinels) do
		table.insert(hosts[h].pids, c:spawn { "redis-sentinel", out = c.dir .. "/sentinel.log",
			write_config(c.dir .. "/" .. port, port, table.concat(monitors)) })
	end
	return function()
		for _, port in ipairs(c.sentinels) do
			harness.eventually(30000, "the Sentinels know all servers", function()
				return select(2, redis.call(port, { "INFO", "sentinel" }):gsub("slaves=2,sentinels=3", "")) == shards
			end)
		end
		return hosts
	end
end

local faults = {}

function faults.kill(_, host)
	for _, pid in ipairs(host.pids) do proc.kill(pid, proc.SIGKILL) end
end

function faults.freeze(_, host)
	for _, pid in ipairs(host.pids) do
		proc.kill(pid, proc.SIGSTOP)
		for child in harness.read(("/proc/%d/task/%d/children"):format(pid, pid)):gmatch("%d+") do
			proc.kill(tonumber(child), proc.SIGSTOP)
			table.insert(host.frozen_children, tonumber(child))
		end
	end
end

function faults.script(c, _, ports)
	for _, port in pairs(ports) do
		c:spawn { "redis-cli", "-p", tostring(port), "EVAL", "redis.call('set', 'x', 1) while true do end", "0",
			env = { "REDISCLI_AUTH=" .. redis.PASSWORD }, out = "/dev/null" }
	end
end

local function round(c, side, shards, fault, result)
	local list_hosts, victim = sides[side](c, shards), nil
	redis.start_traffic(c, shards, math.max(0.02, shards / 300)) -- at most 300 writes a second
	-- Leases of the default length must run out, and the kill must not be in step with either side's timers.
	proc.sleep_ms((DETECT_S < 10 and 12000 or 6000) + math.random(1000))
	for _, host in pairs(list_hosts()) do
		victim = victim and #victim.primaries >= #host.primaries and victim or host
	end
	local old = {}
	for _, name in ipairs(victim.primaries) do old[name] = redis.write_after(c, name, 0) and redis.primary(c, name) end
	local killed = proc.now_ms()
	victim.frozen_children = {}
	local _ <close> = setmetatable({}, { __close = function()
		for _, pid in ipairs(victim.frozen_children) do proc.kill(pid, proc.SIGCONT) end
	end })
	faults[fault](c, victim, old)
	for name, port in pairs(old) do
		table.insert(result, harness.eventually(30000, name .. " fails over", function()
			for _, write in ipairs(redis.writes(c, name)) do
				if write.to > killed and write.port ~= port then return write.to - killed end
			end
		end))
	end
	-- A frozen agent or Sentinel would delay the count of each shard until a timeout.
	table.remove(c.sentinels, victim.number)
	for shard = 0, shards - 1 do
		local lost, total = redis.count_lost(c, "kv-" .. shard)
		result.lost, result.total = result.lost + lost, result.total + total
	end
end

local function compare(shards, fault)
	local medians = {}
	for _, side in ipairs { "veena", "sentinel" } do
		local result = { lost = 0, total = 0 }
		for _ = 1, ROUNDS do
			local c = harness.new { auth = redis.PASSWORD, flags = { "--own-partitions", "off" } }
			local ok, problem = pcall(round, c, side, shards, fault, result)
			c:close()
			assert(ok, problem)
		end
		table.sort(result)
		medians[side] = (result[(#result + 1) // 2] + result[#result // 2 + 1]) / 2
		print(("| %d | %s | %s | %.0f ms | %.0f to %.0f ms | %d | %d of %d |"):format(shards, fault, side, medians[side],
			result[1], result[#result], #result, result.lost, result.total))
	end
	print(("| %d | %s | ratio | %.2f | | | |"):format(shards, fault, medians.veena / medians.sentinel))
end

print("| Shards | Fault | System | Median | Range | Failovers | Lost writes |\n|---|---|---|---|---|---|---|")
for shards in (os.getenv("SHARDS") or "1 30"):gmatch("%d+") do
	-- Many endless scripts would only compete for the cores.
	for fault in (os.getenv("FAULTS") or shards == "1" and "kill freeze script" or "kill freeze"):gmatch("%a+") do
		compare(tonumber(shards), fault)
	end
end
