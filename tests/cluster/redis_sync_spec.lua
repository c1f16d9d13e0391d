-- What the Redis driver concludes from a replica's INFO around a full synchronisation, whose timing a real server does
-- not let a test choose.

local harness = require "cluster.harness"
local run = require("cluster.release").run

local VEENA = os.getenv("VEENA") or "build/veena"

-- Each reply is { link status, replication id, whether a new dump.rdb arrives during the call }.
local SCRIPT = [[
package.path = "contrib/redis/?.lua;" .. package.path
local shard = require "shard"
shard.options = { dir = ... }
local s = shard.get("t")
s.ready, s.process = true, { last_words = function() return "" end }
function s.kill() print("killed") os.exit(0) end
for i, reply in ipairs(%s) do
	function s.call()
		if reply[3] then os.execute(("cd %%s && touch %%d && ln -f %%d dump.rdb"):format(s.dir, i, i)) end
		return ("\r\nloading:0\r\nmaster_link_status:%%s\r\nmaster_replid:%%s\r\nmaster_repl_offset:0\r\n"
			.. "slave_repl_offset:0\r\n"):format(reply[1], reply[2])
	end
	s:refresh()
end
print("kept")]]

describe("an empty Redis replica", function()
	for name, case in pairs {
		["keeps running if its primary dies after the sync"] = { "kept", '{ "up", "b", true }, { "down", "b" }' },
		["keeps running if the whole sync fell within one call"] = { "kept", '{ "down", "b", true }, { "down", "b" }' },
		["is restarted if it could not load the primary's file"] = { "killed", '{ "down", "a", true }' },
	} do
		harness.case(name, { nodes = 1, start = false }, function(c)
			run("mkdir -p %s/shards/t", c.dir)
			assert(io.open(c.dir .. "/sync.lua", "w")):write(SCRIPT:format('{ { "down", "a" }, ' .. case[2] .. " }")):close()
			assert.equal(case[1] .. "\n", run("%s run %s/sync.lua %s", VEENA, c.dir, c.dir))
		end)
	end
end)
