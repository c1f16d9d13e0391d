-- The cluster grows from one server to three and five and shrinks to three under load, its leader removed on the way:
-- every acknowledged write is there, and a watcher of `servers` sees each change of the voters, however it came about.

local harness = require "cluster.harness"
local history = require "cluster.history"
local streams = require "cluster.stream"

local proc = harness.proc

-- Those of c.nodes with these numbers, as a cluster of their own to ask and compare.
local function only(c, numbers)
	local nodes = {}
	for i, n in ipairs(numbers) do nodes[i] = c.nodes[n] end
	return setmetatable({ nodes = nodes }, { __index = c })
end

local function names_of(numbers)
	local names = {}
	for i, n in ipairs(numbers) do names[i] = "n" .. n end
	return table.concat(names, " ")
end

local function wait_voters(c, numbers)
	local want = names_of(numbers)
	harness.eventually(30000, "the voters are " .. want, function()
		for _, n in ipairs(numbers) do
			local status = c.nodes[n]:status()
			local voters = table.concat(status.voters, " ")
			if voters ~= want or status.leader == "" then return nil, c.nodes[n].id .. " says " .. voters end
		end
		return true
	end)
end

-- Until what a watcher was told adds up to who votes; `seen` is what it knew before.
local function wait_told(watch, seen, numbers)
	harness.eventually(10000, "the watcher knows the voters", function()
		for _, event in ipairs((watch:lines())) do
			if event.domain == "servers" then
				seen[event.key] = event.op == "put" and event.record.voter or nil
			end
		end
		local voters = {}
		for id in pairs(seen) do voters[#voters + 1] = id end
		table.sort(voters)
		local told = table.concat(voters, " ")
		return told == names_of(numbers), told
	end)
end

-- A while of the load: some creates that were sent after now are answered.
local function let_it_work(loads)
	local since = proc.now_ms()
	harness.eventually(15000, "the load gets through", function() return history.first_created(loads, since) end)
end

describe("servers", function()
	harness.case("come and go under load, 1, 3, 5, 3, and no write is lost", {
		nodes = 1, joiners = 4, flags = { "--own-partitions", "off", "--member-heartbeat-ms", "500" },
	}, function(c)
		local watch = assert(streams.open(c.nodes[1], "initial=true&domains=servers"))
		local loads = { history.start_load(c, "a"), history.start_load(c, "b") }
		let_it_work(loads)
		for _, grown in ipairs { { 1, 2, 3 }, { 1, 2, 3, 4, 5 } } do
			for i = #grown - 1, #grown do c.nodes[i]:start() end
			wait_voters(c, grown)
			let_it_work(loads)
		end
		-- Its node may be taken out, so it goes on at all of them.
		local seen, watches = {}, {}
		wait_told(watch, seen, { 1, 2, 3, 4, 5 })
		for i, node in ipairs(c.nodes) do watches[i] = assert(streams.open(node, "domains=servers")) end

		-- One leaves as operators have it leave; then the leader itself is taken out.
		local first = only(c, { 1, 2, 3, 4, 5 }):follower()
		c:leader():post("/v1/cluster/members/" .. first.id .. "/decommission", {}, 204)
		harness.eventually(20000, first.id .. " has left", function()
			return #c:leader():status().voters == 4
		end)
		first:stop()
		let_it_work(loads)
		local old = c:leader()
		old:delete("/v1/cluster/servers/" .. old.id, 204)
		harness.eventually(10000, old.id .. " knows it", function() return old:log():find("node.removed", 1, true) end)
		old:stop()
		let_it_work(loads)

		local left = {}
		for i, node in ipairs(c.nodes) do
			if node ~= first and node ~= old then left[#left + 1] = i end
		end
		wait_voters(c, left)
		for _, load in ipairs(loads) do load.stop() end
		local rest = only(c, left)
		rest:settle()
		assert(history.check(rest, loads) > 0)
		wait_told(watches[left[1]], seen, left)
	end)
end)
