-- `veena agent` with small drivers, and the demo.

local Fleet = require "cluster.fleet"
local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local probe = require "cluster.probe"
local release = require "cluster.release"
local socket = require "socket"
local proc, eventually = harness.proc, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"
local ALONE = { nodes = 1, alone = true, flags = { "--own-partitions", "off" } }

-- Once it may write, `lead` never returns.
local STUCK = [[
local function nothing() return {} end
return { follow = nothing, list = nothing, position = nothing, drop = nothing,
  fence = function(p) io.stderr:write("fenced ", p.topic, "\n") end,
  lead = function(p)
    if p:may_write() then
      io.stderr:write("writing\n")
      require("%s").sleep(3600)
    end
  end }
]]

local function agent(c, source, ...)
	assert(assert(io.open(c.dir .. "/driver.lua", "w")):write(source)):close()
	local argv = datanodes.command(c, VEENA, "admin", "agent", c.dir .. "/driver.lua", "--id", "b1",
		"--dir", c.dir .. "/b1", "--addr", "127.0.0.1:1", ...)
	argv.out = c.dir .. "/out"
	return c:spawn(argv)
end

local function wait_for(c, text)
	eventually(30000, text, function() return harness.read(c.dir .. "/out"):find(text, 1, true) end)
end

describe("an agent", function()
	harness.case("is fenced at the end of its lease while a callback blocks the process", ALONE, function(c)
		c.nodes[1]:patch("/v1/settings", { failover_after_s = 1 }, 200)
		agent(c, STUCK:format("veena.term"))
		c.nodes[1]:post("/v1/topics", { name = "t" }, 201)
		wait_for(c, "writing\nfenced t")
	end)

	for how, finds in pairs {
		["a read"] = 'select(2, p:read(function() error(require("veena.member").damaged("bad sum")) end)):find("bad sum")',
		report_damage = 'not p:report_damage("bad sum")',
	} do
		harness.case("keeps serving an only copy, and reports the damage from " .. how, ALONE, function(c)
			agent(c, ([[
				local function nothing() return {} end
				return { follow = nothing, list = nothing, drop = nothing, position = function() return 0, 1 end,
				  lead = function(p)
				    if p.state.is_damaged then
				      p:read(function() io.stderr:write("still serving\n") end)
				    else
				      p.state.is_damaged = %s
				    end
				    return 1
				  end }]]):format(finds))
			c.nodes[1]:post("/v1/topics", { name = "t" }, 201)
			wait_for(c, "still serving")
			eventually(30000, "health shows the damage", function()
				return c.nodes[1]:get("/v1/health").body:find("damaged log: bad sum")
			end)
		end)
	end

	harness.case("serves reads but no writes from an only copy whose end is unknown", ALONE, function(c)
		agent(c, [[
			local function nothing() return {} end
			return { protocol_4 = true, follow = nothing, list = nothing, drop = nothing,
			  position = function() error(require("veena.member").damaged("bad sum")) end,
			  lead = function(p)
			    p:read(function(to) io.stderr:write(("reads to %d, writes %s\n"):format(to, p:may_write())) end, true)
			    return 3
			  end }]])
		c.nodes[1]:post("/v1/topics", { name = "t" }, 201)
		wait_for(c, "reads to 3, writes false")
	end)

	harness.case("fences a partition that it loses while a callback waits", ALONE, function(c)
		agent(c, STUCK:format("veena.member.loop"))
		c.nodes[1]:post("/v1/topics", { name = "t" }, 201)
		wait_for(c, "writing")
		assert.equal(1, proc.wait(agent(c, STUCK), 30000))
		wait_for(c, "is in use by another agent")
		assert.is_nil(harness.read(c.dir .. "/out"):find("fenced"))
		c.nodes[1]:delete("/v1/topics/t", 204)
		wait_for(c, "fenced t")
	end)

	harness.case("exits with 0 when it is stopped before it has learned of its decommission", ALONE, function(c)
		local node = c.nodes[1]
		node:patch("/v1/settings", { dead_after_s = 3600, failover_after_s = 3600, member_heartbeat_ms = 60000 }, 200)
		local pid = agent(c, STUCK)
		wait_for(c, "registered")
		local decommission = datanodes.command(c, VEENA, "admin", "--yes", "decommission", "b1", "--wait")
		decommission.out = c.dir .. "/decommission"
		assert.equal(0, proc.wait(c:spawn(decommission), 60000))
		proc.kill(pid, proc.SIGTERM)
		assert.equal(0, proc.wait(pid, 30000))
	end)

	harness.case("serves reads under a lease, and linearizable ones with a quorum", ALONE, function(c)
		local node = c.nodes[1]
		node:patch("/v1/settings", { failover_after_s = 2 }, 200)
		agent(c, [[local function nothing() return {} end
			local function offset(high_watermark) return high_watermark end
			return { follow = nothing, list = nothing, drop = nothing, position = function() return 1, 7 end,
			lead = function(p)
			  io.stderr:write(("read %s linearizable %s\n"):format(p:read(offset), p:read(offset, true)))
			  return 7
			end }]])
		node:post("/v1/topics", { name = "t" }, 201)
		wait_for(c, "read 7 linearizable 7")
		assert.matches("^read nil", harness.read(c.dir .. "/out"):match("read [^\n]*"))
		local length = #harness.read(c.dir .. "/out")
		node:kill()
		eventually(30000, "reads fail", function()
			return harness.read(c.dir .. "/out"):find("read 7 linearizable nil.*read nil linearizable nil", length)
		end)
	end)

	harness.case("includes a write since the last `lead` in a linearizable read", ALONE, function(c)
		agent(c, [[local leo = 0
			local function nothing() return {} end
			local function client(p)
			  repeat require("veena.member.loop").sleep(0.05) until p:may_write()
			  leo = leo + 1
			  io.stderr:write(("read %s.\n"):format(p:read(function(high_watermark) return high_watermark end, true)))
			end
			return { tick_s = 3600, follow = nothing, list = nothing, drop = nothing,
			  position = function() return 1, leo end, lead = function(p)
			    if p:may_write() and not p.state.has_client then
			      p.state.has_client = true
			      require("veena.member.loop").spawn(client, p)
			    end
			    return leo
			  end }]])
		c.nodes[1]:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201)
		wait_for(c, "read ")
		assert.equal("read 1.", harness.read(c.dir .. "/out"):match("read %w+%."))
	end)

	harness.case("does not lead a log that has a higher epoch than the assignment", ALONE, function(c)
		agent(c, [[local function nothing() return {} end
			local function serve_clients(node)
			  while true do
			    require("veena.member.loop").sleep(0.01)
			    for _, p in pairs(node.partitions) do
			      if p.config and require("veena.member").has_lease(node) then
			        io.stderr:write(p:may_write() and "writing\n" or "", "a client was here\n")
			      end
			    end
			  end
			end
			return { protocol_4 = true, follow = nothing, list = nothing, drop = nothing,
			  open = function(node) require("veena.member.loop").spawn(serve_clients, node) end,
			  position = function() return 99, 1 end, lead = function() io.stderr:write("writing\n") end }]])
		c.nodes[1]:post("/v1/topics", { name = "t" }, 201)
		wait_for(c, "the log has records of epoch 99, but the assignment has epoch 1")
		wait_for(c, "a client was here")
		assert.is_nil(harness.read(c.dir .. "/out"):find("writing"))
	end)

	-- Returns the epoch after a restart. It rises unless the clean stop vouches for the log.
	local function epoch_after_restart(c, on_stop)
		local node = c.nodes[1]
		local id = node:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201).json.id
		local driver = [[local is_open = true
			local function nothing() end
			return { follow = nothing, drop = nothing, close = function() is_open = false end,
			  list = function() return assert(is_open) and { require("veena.member").key_of(NAME) } end,
			  position = function() return assert(is_open) and 1, 5 end,
			  lead = function() io.stderr:write("leading START\n") return 5 end,
			  idle = function(p) if p.node.stopping then ON_STOP end end }]]
		for start = 1, 2 do
			local pid = agent(c, (driver:gsub("[%u_]+", { START = start, ON_STOP = on_stop,
				NAME = ("{ topic = 't', topic_id = %q, partition = 0 }"):format(id) })))
			wait_for(c, "leading " .. start)
			proc.kill(pid, proc.SIGTERM)
			assert.equal(0, proc.wait(pid, 30000))
		end
		return node:get("/v1/topics/t/assignments", 200).json.assignments[1].log_epoch
	end

	harness.case("stops cleanly with a driver that cannot be used after `close`", ALONE, function(c)
		assert.equal(1, epoch_after_restart(c, ""))
	end)

	harness.case("does not vouch for a log that it loses while it stops", ALONE, function(c)
		assert.equal(2, epoch_after_restart(c, "p:resign(true)"))
	end)

	harness.case("reports the loss as a data node whose log was deleted while it ran", ALONE, function(c)
		datanodes.start(c, "b1")
		local id = c.nodes[1]:post("/v1/topics", { name = "t", partitions = 1, replicas = 1 }, 201).json.id
		eventually(30000, "a record is written", function()
			return datanodes.lines(c, "b1", "live", { topic = "t", topic_id = id, partition = 0 })[1]
		end)
		assert(os.remove(("%s/disks/b1/live/t-%s-0.log"):format(c.dir, id)))
		proc.kill(c.datanodes.b1, proc.SIGTERM)
		assert.equal(0, proc.wait(c.datanodes.b1, 30000))
		datanodes.start(c, "b1")
		eventually(30000, "health shows the loss", function()
			return c.nodes[1]:get("/v1/health").body:find("t/0, on b1, has lost records")
		end)
	end)

	harness.case("suspends retention during a recovery hold", ALONE, function(c)
		local node = c.nodes[1]
		node:patch("/v1/settings", { member_heartbeat_ms = 200 }, 200)
		agent(c, [[local function nothing() return {} end
			return { follow = nothing, list = nothing, position = nothing, drop = nothing,
			  lead = function(p) io.stderr:write(("epoch %s expires %s\n"):format(p.log_epoch, p:may_expire())) end }]])
		node:post("/v1/topics", { name = "t" }, 201)
		wait_for(c, "epoch 1 expires true")
		node:post("/v1/recovery/hold", { predecessor = "0123456789abcdef" }, 204)
		wait_for(c, "epoch 1 expires false")
	end)

	harness.case("gives a ticking driver the topic's partition_stats", ALONE, function(c)
		agent(c, [[local function nothing() return {} end
			return { follow = nothing, list = nothing, position = nothing, drop = nothing, lead = function(p)
			  local stats = p.config.partition_stats
			  io.stderr:write(("%d partitions, the last on %s\n"):format(#stats, stats[#stats].owner_node))
			end }]])
		eventually(30000, "the agent registers", function() return c.nodes[1]:get("/v1/cluster/members/b1", 200) end)
		c.nodes[1]:post("/v1/topics", { name = "t", partitions = 3 }, 201)
		wait_for(c, "3 partitions, the last on b1")
		c.nodes[1]:patch("/v1/topics/t", { partitions = 4 }, 200)
		wait_for(c, "4 partitions, the last on b1")
	end)

	it("has a loop that survives failed calls and backlogs", function()
		local text = release.run("%s run tests/cluster/programs/loop_cases.lua", VEENA)
		assert.equal(6, select(2, text:gsub("%f[%w]ok\t", "")), text)
	end)

	it("paces its load reports, repeats a lost replica report, and waits for a needed follower", function()
		local text = release.run("%s run tests/cluster/programs/report_cases.lua", VEENA)
		assert.equal(7, select(2, text:gsub("%f[%w]ok\t", "")), text)
	end)

	local function follows_its_topics(c)
		local node, figures = c.nodes[1], probe.start(c, "events", nil, { "prlimit", "--nofile=64:64" })
		for i = 1, 100 do
			node:post("/v1/topics", { name = "t" .. i, partitions = 3, schema = { title = "a", maxLength = 1 } }, 201)
		end
		eventually(20000, "all partitions are writable", function() return figures().writable == 300 end)
		node:patch("/v1/topics/t7", { schema = { title = "b", maxLength = 2 } }, 200)
		eventually(5000, "the new schema", function() return figures().schemas.t7 == "b" end)
		assert.equal("a", figures().schemas.t8)
		local since = figures()
		eventually(5000, "a second without callbacks", function()
			local now = figures()
			since = now.calls == since.calls and since or now
			return now.time > since.time + 1
		end)
		assert.is_nil(harness.read(c.dir .. "/b1.log"):match("cannot[^\n]*"))
	end

	harness.case("calls an event-driven driver only for changes, with 64 descriptors", ALONE, follows_its_topics)

	if release.veenad then
		harness.case("does the same on the previous release's server #extended", { nodes = 1, alone = true,
			start = false, flags = ALONE.flags }, function(c)
			c.nodes[1].program = release.veenad
			follows_its_topics(c:start())
		end)
	else
		pending("on the previous release's server: " .. release.missing)
	end

	harness.case("wakes an event-driven driver for a new leadership and a renewed lease", ALONE, function(c)
		local node = c.nodes[1]
		node:post("/v1/control/rebalance/pause", { reason = "test" }, 200)
		local peer = Fleet.build(c):add_broker("b2", { tags = { rack = "b2" } })
		local figures = probe.start(c, "events")
		node:post("/v1/topics", { name = "t", partitions = 100, replicas = 2 }, 201)
		eventually(10000, "half are writable", function() return figures().writable == 50 end)
		peer:stop()
		eventually(10000, "all are writable", function() return figures().writable == 100 end)
		node:patch("/v1/settings", { failover_after_s = 1 }, 200)
		node:pause()
		eventually(10000, "the lease runs out", function() return figures().lease_losses > 0 end)
		local calls = figures().calls
		node:resume()
		eventually(10000, "every leader is called", function() return figures().calls >= calls + 100 end)
	end)

	harness.case("names what is wrong with a driver or an option", { nodes = 1, start = false }, function(c)
		for text, args in pairs {
			["must return a table"] = { "" }, ['no function "lead"'] = { "return {}" },
			["unknown option --rack"] = { STUCK, "--rack", "a" }, ["expected KEY=VALUE"] = { STUCK, "--tag", "a" },
		} do
			assert.equal(2, proc.wait(agent(c, table.unpack(args)), 30000))
			wait_for(c, text)
		end
	end)
end)

describe("the demo", function()
	harness.case("takes writes, reports memory and cleans up", { nodes = 1, start = false }, function(c)
		local ports = eventually(5000, "consecutive ports", function()
			local free = proc.free_ports(40)
			return free[40] == free[1] + 39 and free
		end)
		local pid = c:spawn { "contrib/redis/demo", out = c.dir .. "/out",
			env = { "PORT=" .. ports[1], "TMPDIR=" .. c.dir, "BIN=" .. VEENA:match("^(.*)/") } }
		wait_for(c, "Dashboard: http://127.0.0.1:" .. ports[3])
		eventually(10000, "a load report", function()
			return harness.http.request(ports[3], "GET", "/v1/topics/cache/stats").body:find('"bytes":[1-9]')
		end)
		proc.kill(pid, proc.SIGTERM)
		assert.equal(0, proc.wait(pid, 30000))
		assert.is_nil((io.open(harness.read(c.dir .. "/out"):match("removes (%S+)%."))))
		for _, i in ipairs { 3, 13, 23, 32, 37 } do assert.is_nil((socket.connect("127.0.0.1", ports[i]))) end
	end)
end)
