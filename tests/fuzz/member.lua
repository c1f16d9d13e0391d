-- The watch stream, the watchdog's input, the names of stored partitions and the output of a worker's commands. No
-- input may raise an error or leave the view inconsistent, and the result may not depend on how the bytes were split.

local function nothing() end
for name, stub in pairs { ["veena.member.api"] = { member = "b1", log = nothing }, ["veena.client"] = {}, luv = {},
	["veena.member.loop"] = { pause = nothing, signal = nothing }, ["veena.process"] = {} } do
	package.loaded[name] = stub
end
for _, name in ipairs { "queue", "stream", "view", "watchdog" } do
	package.loaded["veena.member." .. name] = dofile("lua/member/" .. name .. ".lua")
end
local view, watchdog = require "veena.member.view", require "veena.member.watchdog"
local output = dofile "lua/worker/output.lua"

local function sorted(lines)
	table.sort(lines)
	return table.concat(lines, "\n")
end

local function watch(bytes, step)
	local node = { view = view.new("c"), partitions = {}, driver = { watch_all = #bytes % 2 == 0 },
		unchecked = { push = nothing }, changed = { notify = nothing } }
	local v, lines = node.view, {}
	local consume = view.consumer(node, v)
	for at = 1, #bytes, step do
		if not consume(bytes:sub(at, at + step - 1)) then break end
	end
	for key, a in pairs(v.assignments) do
		assert(key == view.key_of(a) and not key:find("[/%c]"), key)
		assert(not view.names_us(a) or v.topics[a.topic].keys[key], "an assignment without its topic")
		lines[#lines + 1] = key .. " " .. a.version
	end
	for _, topic in pairs(v.topics) do assert(next(topic.keys), "a topic without assignments") end
	return v.index .. sorted(lines)
end

local function arm(bytes, step)
	local state, lines = { modes = {}, lease_until = 0, rest = "" }, {}
	for at = 1, #bytes, step do watchdog.parse(state, bytes:sub(at, at + step - 1)) end
	for key, mode in pairs(state.modes) do lines[#lines + 1] = mode .. " " .. key end
	return state.lease_until .. sorted(lines)
end

local function prefix(bytes, step)
	local parts, rest = {}, ""
	for at = 1, #bytes, step do parts[#parts + 1], rest = output.split("> ", rest .. bytes:sub(at, at + step - 1)) end
	return table.concat(parts) .. rest
end

return function(bytes)
	assert(prefix(bytes, 7) == prefix(bytes, #bytes + 1))
	assert(watch(bytes, 7) == watch(bytes, #bytes + 1))
	assert(arm(bytes, 7) == arm(bytes, #bytes + 1))
	local name = view.name_of(bytes:sub(1, 255))
	assert(not name or math.type(name.partition) == "integer")
end
