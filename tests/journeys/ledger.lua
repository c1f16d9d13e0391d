-- Turns the clients' events into a verdict: their pauses, what they were promised, and whether health agreed with them.
-- It does no I/O. A *stream* is one client's work on one shard or partition. Times are in seconds.

local STALL_S = 15 -- 1.5 times the default failover_after_s
-- After an outage that health did report, clients get this long to time out and find the new address.
local RECONNECT_S = 5
-- A crash may lose the Redis writes without WAIT that its replicas had yet to receive, on a busy machine for this long.
local UNREPLICATED_S = 3

local Ledger = {}
Ledger.__index = Ledger

local STORES_DATA = { produce = true, consume = true, wait = true, ["no-wait"] = true }

-- Forgets the last step's pauses and problems. The acknowledged writes stay, so that each audit covers the whole week.
function Ledger:begin_step()
	self.pauses, self.problems, self.samples, self.crash = {}, {}, {}, nil
end

-- The primaries of the set `shards` have died between these times.
function Ledger:note_crash(from, to, shards)
	self.crash = { from = from, to = to, shards = shards }
end

function Ledger:stream(client, shard, time)
	local name = client .. " " .. shard
	if not self.streams[name] then
		self.streams[name] = { name = name, client = client, shard = shard, last_ok = time, token = 0, writes = {} }
	end
	return self.streams[name]
end

-- A growth gives most keys another shard, so no shard of the old count may work beside one of the new.
function Ledger:check_shard_count(stream, time, token, count)
	local jobs = self.jobs
	if count > jobs.count then
		jobs.count, jobs.old_token = count, jobs.highest_token
	end
	if count < jobs.count then
		table.insert(self.problems, ("%s still ran as one of %d at %.2f"):format(stream.shard, count, time))
	elseif token <= jobs.old_token then
		table.insert(self.problems, ("%s had a token from before the growth at %.2f"):format(stream.shard, time))
	end
	jobs.highest_token = math.max(jobs.highest_token, token)
end

function Ledger:add_success(stream, time, detail)
	table.insert(self.pauses, { stream = stream, from = stream.last_ok, to = time })
	stream.last_ok, stream.last_error = time, nil
	local key, value, count = detail:match("^(%S+) (%S+) ?(%d*)$")
	if STORES_DATA[stream.client] then
		table.insert(stream.writes, { key = key, value = value, time = time })
	elseif stream.client == "jobs" then
		local token = tonumber(key)
		if token < stream.token then
			table.insert(self.problems, ("%s had two owners at %.2f"):format(stream.shard, time))
		end
		stream.token, stream.release = math.max(token, stream.token), value
		self:check_shard_count(stream, time, token, tonumber(count))
	end
end

-- Adds a line of events.log.
function Ledger:add(line)
	local time, client, shard, outcome, detail = line:match("^(%S+) (%S+) (%S+) (%S+) ?(.*)$")
	time = tonumber(time) or error(("a malformed event: %q"):format(line))
	if client == "health" then
		if outcome ~= "error" then
			table.insert(self.samples, { time = time, server = shard, status = outcome, reasons = detail })
		end
	elseif outcome == "ok" then
		self:add_success(self:stream(client, shard, time), time, detail)
	else
		self:stream(client, shard, time).last_error = detail
	end
end

-- Returns whether every stream has succeeded after `time`, and otherwise describes one that has not.
function Ledger:works_after(time)
	for name, stream in pairs(self.streams) do
		if stream.last_ok <= time then return false, ("%s is stalled: %s"):format(name, stream.last_error or "no error") end
	end
	return true
end

-- Lists the step's pauses, including those that still last.
function Ledger:pauses_until(now)
	local pauses = table.move(self.pauses, 1, #self.pauses, 1, {})
	for _, stream in pairs(self.streams) do table.insert(pauses, { stream = stream, from = stream.last_ok, to = now }) end
	return pauses
end

-- Returns the longest time between two successes on one shard, by client, in the step or in its part after `since`.
function Ledger:longest_pauses(now, since)
	local longest = {}
	for _, pause in ipairs(self:pauses_until(now)) do
		if pause.to > (since or 0) then
			longest[pause.stream.client] = math.max(longest[pause.stream.client] or 0, pause.to - pause.from)
		end
	end
	return longest
end

-- No client may pause for longer than its limit, whatever health reports. Notes the worst pause of each.
function Ledger:check_pauses(now, limits)
	local worst = {}
	for _, pause in ipairs(self:pauses_until(now)) do
		local client, seconds = pause.stream.client, pause.to - pause.from
		if seconds > (worst[client] and worst[client].to - worst[client].from or limits[client]) then
			worst[client] = pause
		end
	end
	for client, pause in pairs(worst) do
		table.insert(self.problems, ("%s paused for %.1f s from %.2f; the limit is %g s")
			:format(pause.stream.name, pause.to - pause.from, pause.from, limits[client]))
	end
end

local function find_false_healthy(samples, pause)
	local excused_until = {} -- by server
	for _, sample in ipairs(samples) do
		local is_stalled = sample.time > pause.from + STALL_S and sample.time < pause.to
		if sample.status ~= "healthy" then
			excused_until[sample.server] = sample.time + RECONNECT_S
		elseif is_stalled and sample.time > (excused_until[sample.server] or 0) then
			return sample
		end
	end
end

-- Health must not be `healthy` while a client is stalled.
function Ledger:check_stalls(now)
	for _, pause in ipairs(self:pauses_until(now)) do
		local sample = pause.to - pause.from > STALL_S and find_false_healthy(self.samples, pause)
		if sample then
			table.insert(self.problems, ("health was healthy at %.2f, when %s had been stalled for %.1f s")
				:format(sample.time, pause.stream.name, sample.time - pause.from))
		end
	end
end

-- Every sample from `time` on must be `healthy`, or none may be. Describes the first that is wrong.
function Ledger:find_wrong_health(time, is_healthy)
	local count = 0
	for _, sample in ipairs(self.samples) do
		if sample.time >= time then
			count = count + 1
			if (sample.status == "healthy") ~= is_healthy then
				return ("health was %s at %.2f, while %s: %s"):format(sample.status, sample.time,
					is_healthy and "everything worked" or "a part was down", sample.reasons)
			end
		end
	end
	return count == 0 and "no server reported its health" or nil
end

-- Compares the stream's writes from before `time` with `stored`, a map of keys to values. Returns those that are
-- missing or changed, each only the first time.
function Ledger.find_lost(stream, stored, time)
	local lost = {}
	for _, write in ipairs(stream.writes) do
		if write.time < time and not write.is_lost and stored[write.key] ~= write.value then
			write.is_lost = true
			table.insert(lost, write)
		end
	end
	return lost
end

function Ledger:is_excused(stream, write)
	local crash = self.crash
	return crash and stream.client == "no-wait" and crash.shards[stream.shard] and
		write.time >= crash.from - UNREPLICATED_S and write.time <= crash.to
end

-- Returns the number of newly lost writes, and notes a problem unless the step's crash explains them all.
function Ledger:audit(stream, stored, time)
	local lost, unexplained = Ledger.find_lost(stream, stored, time), {}
	for _, write in ipairs(lost) do
		if not self:is_excused(stream, write) then table.insert(unexplained, write) end
	end
	if unexplained[1] then
		table.insert(self.problems, ("%s lost %d writes, first %s from %.2f")
			:format(stream.name, #unexplained, unexplained[1].key, unexplained[1].time))
	end
	return #lost
end

function Ledger.new()
	local ledger = setmetatable({ streams = {}, jobs = { count = 0, old_token = 0, highest_token = 0 } }, Ledger)
	ledger:begin_step()
	return ledger
end

return Ledger
