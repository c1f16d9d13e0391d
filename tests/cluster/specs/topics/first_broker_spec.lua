-- Topics that are created before the first broker, on a server that stores no records itself.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local eventually = harness.eventually

local function dev(...) return { nodes = 1, alone = true, flags = { "--dev", ... } } end

local function start_broker(sh, id)
	sh:start(("exec example-broker serve --id %s --dir %s --listen 127.0.0.1:%d")
		:format(id, id, harness.proc.free_ports(1)[1]))
	eventually(10000, id, function() return sh:ok("veena members get " .. id) end)
end

local function why(node, topic) return node:get("/v1/why/topics/" .. topic, 200).json.partitions[1] end
local function is_placeable(node) return node:get("/v1/cluster/members/n1", 200).json.placeable end

local function has_notice(node)
	return node:get("/v1/health", 200).body:find("server_without_broker") ~= nil
end

local function check_works(sh, topic)
	sh:ok(("echo hello | example-broker produce %s 0 && example-broker consume %s 0"):format(topic, topic), "hello")
end

-- A server proposes to give up its partitions together with a heartbeat.
local function check_stays(node, topic)
	local function heartbeats() return select(2, node:get("/v1/log?limit=1000", 200).body:gsub("member join", "")) end
	node:patch("/v1/settings", { member_heartbeat_ms = 200 }, 200)
	local before = heartbeats()
	eventually(10000, "three heartbeats", function() return heartbeats() >= before + 3 end)
	assert.equal("n1", node:get("/v1/topics/" .. topic .. "/partitions/0", 200).json.owner_id)
end

describe("a server with --dev", function()
	harness.case("gives its partitions to the first broker", dev(), function(c)
		local sh, node = shell(c), c:leader()
		sh:ok("veena topics create early && veena topics create copied --replicas 2 --partitions 1")
		assert.matches("no broker has registered", why(node, "early").reason)
		assert.matches("placed again on a broker", why(node, "early").next)
		start_broker(sh, "b1")
		eventually(5000, "n1 is empty", function() return node:get("/v1/cluster/members/n1", 200).json.replicas == 0 end)
		check_works(sh, "early")
		check_works(sh, "copied")
		assert.is_false(has_notice(node) or is_placeable(node))
		sh:ok("veena log", "take the partitions from n1")
		Fleet.build(c):add_broker("n1", { beside = true })
		eventually(10000, "n1 is placeable", function() return is_placeable(node) end)
	end)

	harness.case("keeps them if a broker has run beside it", dev(), function(c)
		local sh, node = shell(c), c:leader()
		sh:ok("veena topics create early")
		Fleet.build(c):add_broker("n1", { beside = true }):stop()
		start_broker(sh, "b1")
		check_stays(node, "early")
	end)

	harness.case("keeps them during a recovery hold", dev(), function(c)
		local sh, node = shell(c), c:leader()
		sh:ok("veena topics create early && veena -y recovery hold")
		start_broker(sh, "b1")
		check_stays(node, "early")
	end)

	harness.case("keeps them with --own-partitions on", dev("--own-partitions", "on"), function(c)
		local sh, node = shell(c), c:leader()
		sh:ok("veena topics create early")
		start_broker(sh, "b1")
		check_stays(node, "early")
		assert.is_true(is_placeable(node))
		node:stop()
		c.flags = { "--bootstrap", "--dev" }
		node:start():wait_ready()
		eventually(10000, "n1 takes no new partitions", function() return not is_placeable(node) end)
		check_stays(node, "early")
		assert.matches("delete the topic", why(node, "early").next)
	end)
end)

describe("another server", function()
	harness.case("keeps its partitions, and `why` names a step that repairs them", { nodes = 1 }, function(c)
		local sh, node = shell(c), c:leader()
		sh:ok("veena topics create early --partitions 1")
		assert.is_false(has_notice(node))
		assert.matches("no broker has registered", why(node, "early").reason)
		start_broker(sh, "b1")
		check_stays(node, "early")
		assert.is_true(has_notice(node))
		assert.is_false(is_placeable(node))
		sh:ok("veena topics create late --partitions 6")
		assert.equal(6, #node:get("/v1/assignments?owner=b1", 200).json.assignments)
		local explained = why(node, "early")
		assert.equal("server_without_broker", explained.code)
		assert.matches("no broker runs beside it", explained.reason)
		assert.matches("delete the topic", explained.next)
		sh:ok("veena -y topics delete early && veena topics create early")
		check_works(sh, "early")
	end)

	harness.case("takes partitions while a broker runs beside it, or with --own-partitions on", { nodes = 3 }, function(c)
		local function wait_placeable(ids)
			eventually(10000, ids, function()
				local found = {}
				for _, member in ipairs(c:leader():get("/v1/cluster/members", 200).json.members) do
					found[#found + 1] = member.placeable and member.id or nil
				end
				return table.concat(found, " ") == ids, table.concat(found, " ")
			end)
		end
		wait_placeable("n1 n2 n3")
		Fleet.build(c, { timeouts = false }):add_broker("n1", { beside = true })
		wait_placeable("n1")
		c.nodes[2]:stop()
		c.nodes[2]:start({ "--own-partitions", "on" }):wait_ready()
		wait_placeable("n1 n2")
	end)

	harness.case("says that no broker has registered", { nodes = 1, flags = { "--own-partitions", "off" } }, function(c)
		local sh, node = shell(c), c:leader()
		sh:ok("veena topics create early && veena why early", "no broker has registered")
		assert.matches("^start a broker", why(node, "early").next)
		start_broker(sh, "b1")
		check_works(sh, "early")
	end)
end)
