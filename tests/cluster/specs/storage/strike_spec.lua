-- Each call by which a node changes a file, struck in turn: the process killed before and after it, the call failed, no
-- room, half of it written. First a run finds the points there are (faults.c); then each is met anew, in a directory
-- that has work behind it. Whatever the node did at the strike, the next start has all that was acknowledged.

local harness = require "cluster.harness"
local http, proc = harness.http, harness.proc

local NEVER = { "--snapshot-entries", "1000000000" }

local STRIKES = { "k", "i", "n", "K", "s" }

local function run(format, ...)
	local command = format:format(...)
	assert(os.execute(command), command)
end

local function take_snapshot(node)
	return http.request(node.http_port, "POST", "/v1/cluster/snapshot", nil, { ["X-Veena-Client"] = "test" }, 20)
end

-- The log goes on into a second segment, and the next snapshot lets go of the first.
local function fill_log(node)
	local schema = { type = "object", description = ("v"):rep(200000) }
	node:post("/v1/topics", { name = "base-1", partitions = 3 }, 201)
	assert.equal(200, take_snapshot(node).status)
	for i = 1, 45 do -- one after another, so that the state stays small
		node:post("/v1/topics", { name = "large-" .. i, partitions = 3, schema = schema }, 201)
		node:delete("/v1/topics/large-" .. i, 204)
	end
	node:post("/v1/topics", { name = "base-2", partitions = 3 }, 201)
	assert.equal(200, take_snapshot(node).status)
	node:post("/v1/topics", { name = "base-3", partitions = 3 }, 201)
end

-- What a client was told: names that must be there, names that must not. Of others nobody knows.
local function new_account()
	return { there = { ["base-1"] = true, ["base-2"] = true, ["base-3"] = true }, gone = {} }
end

local function note(account, name, r, exists)
	account.there[name], account.gone[name] = nil, nil
	if not r then return end -- the node ended under way
	local done = r.status == 201 or r.status == 204
	if not done and r.json.outcome ~= "none" then return end
	account[done == exists and "there" or "gone"][name] = true
end

local function create(node, account, name)
	note(account, name, http.request(node.http_port, "POST", "/v1/topics", { name = name, partitions = 3 }, nil, 20), true)
end

local function delete(node, account, name)
	note(account, name, http.request(node.http_port, "DELETE", "/v1/topics/" .. name, nil, nil, 20), false)
end

-- Starts the node: true once it is ready, or how it ended (exit code, or minus the signal).
local function start(node)
	node:start()
	return harness.eventually(20000, node.id .. " is ready or ends", function() return node:ended() or node:is_ready() end)
end

-- Asks it to end, if it has not yet; how it ended.
local function finish(node)
	local ended = node:ended()
	if ended then return ended end
	node:signal(proc.SIGTERM)
	local code, signal = node:wait_exit(20000)
	return code or -signal
end

-- A start, writes, a snapshot, a log that is cut, an orderly stop, as far as it comes. Returns how the node ended.
local function live(node, account)
	local ended = start(node)
	if ended ~= true then return ended end
	create(node, account, "new-1")
	create(node, account, "new-2")
	delete(node, account, "base-1")
	take_snapshot(node)
	create(node, account, "new-3")
	return finish(node)
end

local function check(node, account)
	local has = {}
	for _, name in ipairs(node:topic_names()) do has[name] = true end
	for name in pairs(account.there) do assert(has[name], name .. " was acknowledged and is not there") end
	for name in pairs(account.gone) do assert(not has[name], name .. " is there, and the client was told otherwise") end
end

-- Points in the order in which they are first met, from `first` on if it is given.
local function points_of(node, first)
	local points, seen = {}, {}
	for line in io.lines(node.fault_path .. ".points") do
		line = line:match("^%d+ (.+)")
		first = first ~= line and first or nil
		if not first and not seen[line] then
			points[#points + 1] = line
			seen[line] = true
		end
	end
	return points
end

-- F19: a file has its name only once its directory is synced: that is what a thread does next after it gave one.
local function check_names_are_synced(node)
	local renamed, count = {}, 0
	for line in io.lines(node.fault_path .. ".points") do
		local thread, call, path = line:match("^(%d+) (%S+) (.+)")
		local before = renamed[thread]
		assert(not before or call == "fsync" and path == (before:match("^(.+)/") or "."),
			("'%s' was renamed, and then came %s %s"):format(before, call, path))
		renamed[thread] = call == "rename" and path or nil
		count = count + (before and 1 or 0)
	end
	assert.is_nil(next(renamed))
	assert.is_true(count > 3)
end

-- Every combination at full length; in short some, of each kind.
local function combinations(points, short)
	local all = {}
	for _, point in ipairs(points) do
		for _, how in ipairs(STRIKES) do
			if how ~= "s" or point:find("write", 1, true) then all[#all + 1] = { at = point, how = how } end
		end
	end
	if harness.scaled(false, true) then return all end
	local some = {}
	for i = 1, short do some[i] = all[1 + (i - 1) * (#all - 1) // (short - 1)] end
	return some
end

-- Says which strike it was when something is wrong.
local function round(node, strike, fn)
	os.remove(node.log_path)
	local ok, why = xpcall(fn, debug.traceback)
	if not ok then error(("struck at '%s' by '%s': %s"):format(strike.at, strike.how, why), 0) end
end

-- Who was not killed ends by itself or when asked: with 0, because it could go on, with 1 at a start, or with 4; and it
-- has said what was wrong.
local function judge_end(node, strike, ended)
	if strike.how:lower() == "k" then
		assert(ended == -proc.SIGKILL or not node:struck(), "it was to be killed, and ended with " .. ended)
		return
	end
	assert(ended == 0 or ended == 1 or ended == 4, "it ended with " .. ended)
	if not node:struck() then return end
	if strike.how == "s" and ended == 0 then return end -- the other half was written then
	for line in node:log():gmatch("[^\n]+") do
		local level = line:match("^%S+ (%l+) ")
		-- That the directory is a copy is said in any case.
		if (level == "warn" or level == "error") and not line:find("restored fsm.mdb", 1, true) then return end
	end
	error("it says nothing of it")
end

describe("a node that is struck", function()
	harness.case("at any call of a start, a write, a snapshot, a cut of the log or a stop keeps what it acknowledged",
		{ alone = true, nodes = 1, faults = true, flags = NEVER }, function(c)
			local node = c.nodes[1]
			local base = c.dir .. "/base"
			fill_log(node)
			node:kill()
			run("cp -a --sparse=always '%s' '%s'", node.data, base)

			local function renew()
				node:wipe()
				run("cp -a --sparse=always '%s' '%s'", base, node.data)
			end
			renew()
			node:faults { strike = { how = "r" } }
			local account = new_account()
			assert.equal(0, live(node, account))
			assert.same({ ["base-2"] = true, ["base-3"] = true, ["new-1"] = true, ["new-2"] = true, ["new-3"] = true },
				account.there)
			check_names_are_synced(node)
			local points = points_of(node)
			for _, must in ipairs { "pwritev wal/#.seg", "fdatasync wal/#.seg", "rename snapshots/#-#.mdb", "unlink wal/#.seg",
				"unlink snapshots/#-#.mdb", "rename fsm.mdb", "rename fsm.mark", "pwrite wal/hardstate" } do
				assert(("\n" .. table.concat(points, "\n") .. "\n"):find("\n" .. must .. "\n", 1, true), must .. " was not met")
			end
			for _, strike in ipairs(combinations(points, 8)) do
				round(node, strike, function()
					renew()
					account = new_account()
					node:faults { strike = strike }
					judge_end(node, strike, live(node, account))
					node:faults {}
					node:start():wait_ready()
					check(node, account)
					node:kill()
				end)
			end
		end)

	harness.case("at any call of a compaction keeps what it acknowledged",
		{ alone = true, nodes = 1, faults = true, flags = NEVER }, function(c)
			local node, base = c.nodes[1], c.dir .. "/base"
			fill_log(node)
			node:stop()
			run("cp -a --sparse=always '%s' '%s'", node.data, base)

			local function compact(strike)
				local account = new_account()
				node:wipe()
				run("cp -a --sparse=always '%s' '%s'", base, node.data)
				node:start():wait_ready()
				delete(node, account, "base-1")
				node:faults { strike = strike }
				http.request(node.http_port, "POST", "/v1/cluster/compact", {}, nil, 20)
				create(node, account, "new-1")
				if not node:ended() then node:kill() end
				if strike.how == "r" then return end
				node:faults {}
				node:start():wait_ready()
				check(node, account)
				node:post("/v1/cluster/compact", {}, 200)
				node:kill()
			end
			node:faults { strike = { how = "r" } }
			compact { how = "r" }
			local strikes = combinations(points_of(node, "open fsm.snapshot-#"), 2)
			assert.is_true(#strikes >= 2)
			node:faults {}
			table.insert(strikes, { at = "rename fsm.mdb", how = "K" })
			table.insert(strikes, { at = "rename fsm.mark", how = "n" })
			for _, strike in ipairs(strikes) do
				round(node, strike, function() compact(strike) end)
			end
		end)

	harness.case("at any call of taking in an image has the whole of it after the next start #extended",
		{ nodes = 1, joiners = 1, faults = true, flags = NEVER }, function(c)
			local leader, joiner = c.nodes[1], c.nodes[2]
			joiner.flags = { "--learner" }
			fill_log(leader)
			leader:post("/v1/topics", { name = "base-4", partitions = 3 }, 201)
			assert.equal(200, take_snapshot(leader).status)
			harness.eventually(5000, "its log is cut", function() return leader:status().log_first > 1 end)

			joiner:faults { strike = { how = "r" } }
			assert.is_true(start(joiner))
			c:settle()
			joiner:stop()
			check_names_are_synced(joiner)
			local points = points_of(joiner, "open fsm.restore")
			for _, strike in ipairs(combinations(points, 4)) do
				round(joiner, strike, function()
					-- Else the next of its name is let in only when this one was silent for a while.
					http.request(leader.http_port, "DELETE", "/v1/cluster/servers/" .. joiner.id)
					joiner:wipe()
					joiner:faults { strike = strike }
					local ended = start(joiner)
					if ended == true then ended = harness.eventually(20000, "it has all, or ends", function()
						return joiner:ended() or pcall(c.settle, c, 100)
					end) end
					if ended == true then ended = finish(joiner) end
					judge_end(joiner, strike, ended)
					joiner:faults {}
					joiner:start():wait_ready()
					c:settle()
					joiner:kill()
				end)
			end
		end)
end)
