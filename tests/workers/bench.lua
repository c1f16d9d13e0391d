-- Gaps and moves of stateless shards, with Go workers as processes and default settings. A gap runs from the return of
-- the old owner's callback, or from `kill -9`, to the start of the new one's.

local kit = require "veena.conformance.kit"
local process = require "veena.conformance.process"
local uv = require "luv"

local function setting(name, default) return math.tointeger(os.getenv(name) or "") or default end

local WORKERS, SHARDS, ROUNDS = setting("WORKERS", 100), setting("SHARDS", 4096), setting("ROUNDS", 5)
local FAILOVER_S = 10
local QUIET_S = 15 -- A fleet has settled when no shard has moved for this long.
local PROGRAM = uv.exepath():match("^.*/") .. "timed-worker"

local w, path
local live, names = {}, 0 -- `live` lists { name, process }, oldest first
local shards, offset = {}, 0 -- by number: { owner, token, stopped }
local gaps, last_event -- of the starts since `measure` began

local function wall_s()
	local seconds, microseconds = uv.gettimeofday()
	return seconds + microseconds / 1e6
end

local function read_events()
	local file <close> = assert(io.open(path, "rb"))
	file:seek("set", offset)
	for line in file:read("a"):gmatch("([^\n]*)\n") do
		local event, name, number, token, at = line:match("^(%a+) (%S+) (%d+) (%d+) (%d+)$")
		local old = shards[number]
		offset, last_event, token, at = offset + #line + 1, kit.now(), tonumber(token), at / 1e6
		if event == "stop" then
			old.owner, old.stopped = nil, at
		else
			assert(not old or not old.owner and token >= old.token, "two owners, or a lower token: " .. line)
			gaps[#gaps + 1] = old and at - old.stopped
			shards[number] = { owner = name, token = token }
		end
	end
end

local function counts()
	local by_name, total, least, most = {}, 0, math.huge, 0
	for _, shard in pairs(shards) do
		if shard.owner then by_name[shard.owner], total = (by_name[shard.owner] or 0) + 1, total + 1 end
	end
	for _, each in ipairs(live) do
		least, most = math.min(least, by_name[each.name] or 0), math.max(most, by_name[each.name] or 0)
	end
	return by_name, total, ("%d to %d shards per worker"):format(least, most)
end

-- Returns the sorted gaps of all moves from the start of `fn` until the fleet has settled.
local function measure(fn)
	gaps = {}
	fn()
	last_event = kit.now()
	w:wait("the fleet did not settle", function()
		read_events()
		return kit.now() - last_event > QUIET_S and select(2, counts()) == SHARDS
	end)
	table.sort(gaps)
	return gaps
end

local function start(count)
	for _ = 1, count do
		names = names + 1
		local name, urls = "w" .. names, {}
		for i = 1, 3 do urls[i] = ("http://%s:%d"):format(w.host, w.servers[1 + (names + i) % 3].http_port) end
		live[#live + 1] = { name = name, process = process.start(w,
			{ PROGRAM, name, table.concat(urls, ","), w.dir .. "/token", path }, ("%s/%s.log"):format(w.dir, name)) }
	end
	for i = #live - count + 1, #live do
		w:wait(live[i].name .. " did not register", function()
			return kit.read_file(("%s/%s.log"):format(w.dir, live[i].name)):find("registered")
		end)
	end
end

local function stop_oldest(count)
	for i = 1, count do uv.kill(live[i].process.pid, "sigterm") end
	for _ = 1, count do
		local old = table.remove(live, 1)
		assert(w:wait(old.name .. " did not exit", function() return old.process.status end) == 0)
	end
end

local function kill_oldest()
	local old = table.remove(live, 1)
	uv.kill(old.process.pid, "sigkill")
	for _, shard in pairs(shards) do
		if shard.owner == old.name then shard.owner, shard.stopped = nil, wall_s() end
	end
end

local function ratios(list)
	return ("median %.4f, longest %.4f of failover_after_s"):format(list[(#list + 1) // 2] / FAILOVER_S,
		list[#list] / FAILOVER_S)
end

local function count_workers()
	local response, count = w.servers:call("GET", "/v1/cluster/members?consistency=strong"), 0
	for _, member in ipairs(response.members or response) do count = count + (member.id:find("^w%d") and 1 or 0) end
	return count
end

require "run"(FAILOVER_S, "false", function(f)
	w, path = f.world, f.world.dir .. "/events.log"
	kit.write_file(path, "")
	w.servers:call("PATCH", "/v1/settings", { max_partitions = SHARDS })
	measure(function()
		start(WORKERS)
		f:create_topic(SHARDS)
	end)
	print(("%d workers, %d shards: %s"):format(WORKERS, SHARDS, select(3, counts())))

	local joined = measure(function() start(1) end)
	print(("join: %d moves, minimum %d, %s"):format(#joined, SHARDS // (WORKERS + 1), select(3, counts())))
	local minimum = counts()[live[1].name]
	local left = measure(function() stop_oldest(1) end)
	print(("leave: %d moves, minimum %d, %s"):format(#left, minimum, select(3, counts())))
	table.sort(table.move(left, 1, #left, #joined + 1, joined))
	print("gap in those handovers: " .. ratios(joined))

	local longest = {}
	for round = 1, ROUNDS do
		w:sleep(3 * math.random()) -- The gap depends on the time since the last heartbeat.
		local moved = measure(kill_oldest)
		longest[round] = moved[#moved]
		measure(function() start(1) end)
	end
	table.sort(longest)
	print(("gap after kill -9, of the last shard, %d times: %s"):format(ROUNDS, ratios(longest)))

	-- A Deployment replaces a quarter of its pods at a time by default.
	for _, batch in ipairs{ math.max(1, WORKERS // 4), 1 } do
		local moved = measure(function()
			for done = 0, WORKERS - 1, batch do
				start(math.min(batch, WORKERS - done))
				stop_oldest(math.min(batch, WORKERS - done))
			end
		end)
		print(("rollout, %d at a time: %.2f moves per shard, %d members left over, %s, %s\n  gap: %s"):format(batch,
			#moved / SHARDS, count_workers() - WORKERS, w.servers:call("GET", "/v1/health").status, select(3, counts()),
			ratios(moved)))
	end
end)
