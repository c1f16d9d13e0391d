-- Turns every interface into cases: each is one use of a feature, which can be measured in a world of any size.

local harness = require "cluster.harness"
local lines = require "bench.breadth.lines"
local list_routes = require "bench.cost.requests"
local meter = require "bench.breadth.meter"
local release = require "cluster.release"
local tasks = require "bench.tasks"

local LIBRARY_SHARDS = 30 -- times the scale
local IDLE_S = 2
local LIST_COMMANDS = 'for _, command in ipairs(require("veena.shell.verbs").all()) do print(command.name) end'

---@class BreadthCase: BreadthLine
---@field name string
---@field measure fun(bin: string): BreadthCost

---@param world BreadthWorld
---@return BreadthCase[]
local function list_reads(world)
	local cases = {}
	for _, route in ipairs(list_routes(world.samples, 1)) do
		local function read()
			for _, target in ipairs(route.targets) do world.server:read(route, target, world.worker) end
		end
		local function measure() return meter.measure(world, true, read) end
		if route.path ~= "/v1/cluster/backup" then -- It shortens the log, so `veena backup` times it later.
			table.insert(cases, { name = "GET " .. route.path, measure = measure })
		end
	end
	return cases
end

-- The dashboard's other requests are reads, and the dry runs of the command.
local function list_dashboard_requests(world)
	local source = harness.read(world.dir .. "/layout.lua")
	local cases = {}
	for _, request in ipairs {
		{ "the parameters", "POST", "rebalance/try", { show_params = true } },
		{ "the next plan", "POST", "rebalance/try", { page_token = "" } },
		{ "the moves of a cordon", "POST", "rebalance/try",
			{ side_effects = { cordoned = { [world.names.BROKER] = true } } } },
		{ "the preview of a layout", "POST", "layout/try", { source = source } },
		{ "the dry run of a push", "PUT", "layout?dry_run=true", { source = source } },
	} do
		local function send()
			local ok, problem = pcall(world.server.call, world.server, request[2], "/v1/policies/" .. request[3], request[4])
			assert(ok or tostring(problem):find("the leader simulates at most"), problem) -- The dashboard says so too.
		end
		table.insert(cases, { name = request[1], measure = function() return meter.measure(world, true, send) end })
	end
	return cases
end

-- Each worker starts the shards of a topic of its own, and then idles.
local function list_libraries(world)
	local shards = LIBRARY_SHARDS * world.scale
	local token = world.server:call("POST", "/v1/tokens", { username = "admin" }).token
	local cases = {}
	for _, library in ipairs {
		{ "go", ('"$IDLE_WORKERS" $VEENA_URL %s 1 go w'):format(token) },
		{ "python", ('env PYTHONPATH="$SOURCE/contrib/python" %s -B "$SOURCE/tests/bench/breadth/worker.py" python')
			:format(harness.python()) },
		{ "node", 'node "$SOURCE/tests/bench/breadth/worker.mjs" node' },
		{ "worker", "veena worker --topic worker -- sh -c 'echo start; exec sleep 600'" },
	} do
		local function has_idled(output)
			return select(2, output:gsub("start%f[\n]", "")) >= shards and not tasks.sleep(IDLE_S)
		end
		table.insert(cases, { name = library[1], measure = function(bin)
			world.server:call("POST", "/v1/topics", { name = library[1], partitions = shards, stateless = true })
			local cost = meter.measure(world, false, function() return meter.run_until(world, bin, library[2], has_idled) end)
			world.server:call("DELETE", "/v1/topics/" .. library[1])
			return cost
		end })
	end
	return cases
end

---@param world BreadthWorld
---@param line string|BreadthLine
---@return BreadthCase
local function convert_line(world, line)
	local given = type(line) == "string" and { line } or line --[[@as BreadthLine]]
	local case = { name = (given[1]:gsub(" || .*", "")) }
	function case.measure(bin)
		if given.after then meter.run(world, bin, given.after) end
		return meter.measure(world, not given.once, function()
			if not given.stop_at then return meter.run(world, bin, given[1]) end
			return meter.run_until(world, bin, given[1], function(output) return output:find(given.stop_at, 1, true) end)
		end)
	end
	return setmetatable(case, { __index = given })
end

local function converter(list)
	return function(world)
		local cases = {}
		for i, line in ipairs(list) do cases[i] = convert_line(world, line) end
		return cases
	end
end

-- A new command must get a line, or a reason to have none.
local function check_commands()
	local known = {}
	for _, list in ipairs { lines.command, lines.scripts, lines.specs, lines.storage } do
		for _, line in ipairs(list) do table.insert(known, (line[1] or line) .. " ") end
	end
	for _, names in pairs(lines.UNTIMED) do table.insert(known, (names:gsub(" ?([^,]+),?", "veena %1 "))) end
	local text = table.concat(known)
	for name in release.run("%s -e '%s'", os.getenv("VEENA"), LIST_COMMANDS):gmatch("[^\n]+") do
		assert(text:find("veena " .. name .. " ", 1, true), ("add `veena %s` to tests/bench/breadth/lines.lua"):format(name))
	end
end

check_commands()

---@type { name: string, list: fun(world: BreadthWorld): BreadthCase[] }[]
return {
	{ name = "http", list = list_reads },
	{ name = "dashboard", list = list_dashboard_requests },
	{ name = "command", list = converter(lines.command) },
	{ name = "scripts", list = converter(lines.scripts) },
	{ name = "specs", list = converter(lines.specs) },
	{ name = "libraries", list = list_libraries },
	{ name = "storage", list = converter(lines.storage) },
}
