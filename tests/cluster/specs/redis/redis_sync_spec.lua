-- What the Redis driver concludes from a replica's INFO around a full synchronisation, whose timing a real server does
-- not let a test choose, and from the files of a replica that crashed during its first one. Also what it does with
-- requests during a takeover.

local harness = require "cluster.harness"
local run = require("cluster.release").run

local VEENA = os.getenv("VEENA") or "build/veena"

-- Each reply is { link status, replication id, whether a new dump.rdb arrives just after it }. The last one repeats.
local SCRIPT = [[
package.path = "contrib/redis/?.lua;" .. package.path
local shard = require "shard"
shard.options = { dir = ... }
local s = shard.get("t")
s.ready, s.process = true, { last_words = function() return "" end }
function s.kill() print("killed") os.exit(0) end
local replies, i = %s, 0
function s.call()
	i = i + 1
	local reply = replies[math.min(i, #replies)]
	if reply[3] then os.execute(("cd %%s && touch %%d && ln -f %%d dump.rdb"):format(s.dir, i, i)) end
	return ("\r\nloading:0\r\nmaster_link_status:%%s\r\nmaster_replid:%%s\r\nmaster_repl_offset:0\r\n"
		.. "slave_repl_offset:0\r\n"):format(reply[1], reply[2])
end
while i < #replies do s:refresh() end
print("kept")]]

-- Prints the epoch and log end that a restarted agent would report after each step.
local FIRST_COPY = [[
package.path = "contrib/redis/?.lua;" .. package.path
local history, shard = require "history", require "shard"
shard.options = { dir = ... }
require("veena.member.loop").run(function()
	local s = shard.get("t")
	local function rewrite(n)
		local manifest = io.open(s.dir .. "/appendonlydir/appendonly.aof.manifest", "w")
		manifest:write(("file appendonly.aof.%d.base.rdb seq %d type b\n"):format(n, n)):close()
	end
	local function join(epoch)
		s:join(epoch, { epoch = epoch, start = 70, history = { { epoch = epoch, start = 99, base = 100, from = 70 } } })
	end
	for _, step in ipairs { { rewrite, 1 }, { join, 2 }, { join, 3 }, { rewrite, 2 }, { join, 4 }, { s.disown, s } } do
		step[1](step[2])
		s:reset()
		io.write(("%d:%d "):format(history.report(s:stored_position())))
	end
end)
os.exit(0)]]

-- Sends other agents' requests to a replica whose takeover holds the lock.
local TAKEOVER = [[
package.path = "contrib/redis/?.lua;" .. package.path
local loop, peers, shard = require "veena.member.loop", require "peers", require "shard"
shard.options = { dir = ... }
loop.run(function()
	local node, s = { id = "a", partitions = { ["t-0"] = { role = "lead", term = "3" } } }, shard.get("t-0")
	s.promised = 3
	s.lock()
	loop.spawn(function() loop.sleep(20) os.exit(0) end)
	for action, epoch in pairs { follow = 3, seal = 2, lend = 2 } do
		print(peers.serve(node, action, ('{"key":"t-0","id":"b","to":"a","epoch":%d,"has_marks":true}'):format(epoch)))
	end
	os.exit(0)
end)]]

describe("a Redis takeover", function()
	harness.case("declines followers and older takeovers without a timeout", { nodes = 1, start = false }, function(c)
		assert(io.open(c.dir .. "/takeover.lua", "w")):write(TAKEOVER):close()
		assert.equal(("false\n"):rep(3), run("%s run %s/takeover.lua %s", VEENA, c.dir, c.dir))
	end)
end)

describe("an empty Redis replica", function()
	for name, case in pairs {
		["keeps running if the sync ends just after INFO"] = { "kept", '{ "down", "a", true }, { "up", "b" }' },
		["keeps running if its primary dies after the sync"] =
			{ "kept", '{ "up", "b", true }, { "up", "b" }, { "down", "b" }' },
		["keeps running if the whole sync fell within one call"] =
			{ "kept", '{ "down", "b", true }, { "down", "b" }, { "down", "b" }' },
		["is restarted if it could not load the primary's file"] = { "killed", '{ "down", "a", true }, { "down", "a" }' },
	} do
		harness.case(name, { nodes = 1, start = false }, function(c)
			run("mkdir -p %s/shards/t", c.dir)
			assert(io.open(c.dir .. "/sync.lua", "w")):write(SCRIPT:format('{ { "down", "a" }, ' .. case[2] .. " }")):close()
			assert.equal(case[1] .. "\n", run("%s run %s/sync.lua %s", VEENA, c.dir, c.dir))
		end)
	end

	harness.case("tells a recovery what its first copy holds, even without a checkpoint", { nodes = 1, start = false },
		function(c)
			run("mkdir -p %s/shards/t/appendonlydir", c.dir)
			assert(io.open(c.dir .. "/copy.lua", "w")):write(FIRST_COPY):close()
			assert.equal("0:0 0:0 0:0 3:100 3:100 0:1 ", run("%s run %s/copy.lua %s", VEENA, c.dir, c.dir))
		end)
end)
