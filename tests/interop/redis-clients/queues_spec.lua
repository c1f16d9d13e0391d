-- Unmodified Celery and BullMQ across planned handovers and crashes. `make redis-clients` installs them into the folder
-- CLIENTS. They send no WAIT, so a crash may lose jobs.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local redis = require "cluster.redis"
local proc, eventually = harness.proc, harness.eventually

local DIR = assert(os.getenv("CLIENTS"), "run `make redis-clients`")

-- Each program writes to the file of its queue.
local PROGRAMS = {
	["celery worker"] = { DIR .. "/venv/bin/celery", "-A", "jobs", "worker", "--concurrency", "2", "--loglevel", "error" },
	["celery sender"] = { DIR .. "/venv/bin/python", DIR .. "/jobs.py" },
	["bullmq"] = { "node", DIR .. "/bullmq.mjs" },
}

local function numbers(c, queue, word)
	local set, last = {}, 0
	for number in ("\n" .. harness.read(c.dir .. "/" .. queue)):gmatch("\n" .. word .. " (%d+)") do
		set[number], last = true, math.max(last, tonumber(number))
	end
	return set, last
end

local function start(c, name)
	c.programs[name] = c:spawn { out = c.dir .. "/" .. name:match("%a+"), env = { "PYTHONPATH=" .. DIR,
		"REDISCLI_AUTH=" .. redis.PASSWORD, "PORTS=" .. table.concat(c.sentinels, " ") }, table.unpack(PROGRAMS[name]) }
end

-- Celery 5.7's worker exits with this error if it holds a task while there is no primary, as after any crash of Redis.
local function restart_after_crash(c)
	local log = harness.read(c.dir .. "/celery")
	if c.has_crashed and log:match("^.*Unrecoverable error: (%a+)") == "AttributeError" and
		proc.wait(c.programs["celery worker"], 0) then
		start(c, "celery worker")
	end
end

local function wait_for_jobs(c)
	for _, queue in ipairs { "celery", "bullmq" } do
		local _, sent = numbers(c, queue, "sent")
		eventually(30000, queue .. " runs new jobs", function()
			restart_after_crash(c)
			return select(2, numbers(c, queue, "done")) > sent + 20,
				(harness.read(c.dir .. "/" .. queue):gsub("%l%l%l%l %d+\n", "")):sub(-3000)
		end)
	end
end

local faults = {}

function faults.transfer(c, a)
	datanodes.post(c, "/v1/topics/kv/partitions/0/leader",
		{ topic_id = a.topic_id, expected_epoch = a.leader_epoch, leader = a.replicas[2].id }, 200)
end

function faults.stop(c, a)
	redis.stop(c, a.owner_id, proc.SIGTERM)
	redis.start(c, a.owner_id)
end

function faults.kill_redis(c, a)
	proc.kill(redis.pid(redis.port_of(c, a.owner_id)), proc.SIGKILL)
end

function faults.kill_host(c, a)
	redis.stop(c, a.owner_id, proc.SIGKILL)
	wait_for_jobs(c)
	redis.start(c, a.owner_id)
end

local function inject(c, names)
	for name in names:gmatch("%S+") do
		local a = redis.wait_in_sync(c)[1]
		faults[name](c, a)
		eventually(30000, "a new primary", function() return redis.row(c).owner_id ~= a.owner_id end)
		redis.primary(c, "kv-0")
		wait_for_jobs(c)
	end
end

describe("job queues", function()
	redis.case("keep running through planned handovers and crashes", function(c)
		local rules = "~bull:* ~*celery* ~_kombu* ~unacked* &* +@all +client|list"
		local users = redis.write_file(c, "users", ("app %s %s\n"):format(redis.PASSWORD, rules))
		redis.begin(c, 3, function(agent)
			agent.flags = { "--redis-users", users, "--redis-server", os.getenv("NEW_REDIS") or "redis-server" }
		end)
		datanodes.post(c, "/v1/control/rebalance/pause", { reason = "test" }, 200)
		datanodes.post(c, "/v1/topics", { name = "kv", partitions = 1, replicas = 3, min_in_sync = 2 }, 201)
		redis.primary(c, "kv-0")
		c.programs = {}
		for name in pairs(PROGRAMS) do start(c, name) end
		eventually(30000, "getWorkers", function() return harness.read(c.dir .. "/bullmq"):find("workers 1") end)
		wait_for_jobs(c)

		inject(c, ("transfer transfer stop "):rep(5))
		-- Celery pops a task before it records it, so each closed connection can cost it that one task.
		for queue, allowed in pairs { celery = 15, bullmq = 0 } do
			local sent = numbers(c, queue, "sent")
			assert.is_nil(harness.read(c.dir .. "/" .. queue):match("\nfailed [^\n]*"))
			eventually(30000, queue .. " runs the jobs", function()
				local done, missing = numbers(c, queue, "done"), 0
				for number in pairs(sent) do missing = missing + (done[number] and 0 or 1) end
				return missing <= allowed, missing
			end)
		end
		c.has_crashed = true
		inject(c, ("kill_redis kill_host "):rep(2))
		for _, queue in ipairs { "celery", "bullmq" } do
			local text = harness.read(c.dir .. "/" .. queue)
			assert.is_nil(text:match("[^\n]*NOREPLICAS") or text:match("[^\n]*MASTERDOWN"))
		end
	end)
end)
