-- Usage: cycles.lua OBJECT...
--
-- Fails if a cycle of symbol references leaves a subfolder of a layer and returns to it. Each subfolder is one node,
-- and so is each top-level file. The operation table names every handler by design, so its references are ignored.
local DISPATCH_TABLE = "service/ops.o"

local home, uses = {}, {}
local nm = assert(io.popen("nm -APg " .. table.concat(arg, " ")))
for line in nm:lines() do
	local node, symbol, kind = line:match("obj/([^/]+/[^/:]+/?)[^:]*: (%S+) (%a)")
	uses[node] = uses[node] or {}
	if kind ~= "U" then
		home[symbol] = node
	elseif node ~= DISPATCH_TABLE then
		table.insert(uses[node], symbol)
	end
end
assert(nm:close() and next(home), "nm found no symbols")

local function shortest_cycle(start)
	local queue, path = { start }, { [start] = start }
	for _, node in ipairs(queue) do
		for _, symbol in ipairs(uses[node]) do
			local to = home[symbol]
			if to and to ~= node then
				local longer = ("%s -> %s (%s)"):format(path[node], to, symbol)
				if to == start then return longer end
				if not path[to] then path[to], queue[#queue + 1] = longer, to end
			end
		end
	end
end

local clean = true
for node in pairs(uses) do
	local cycle = node:find("/$") and shortest_cycle(node)
	if cycle then
		print("dependency cycle: " .. cycle)
		clean = false
	end
end
os.exit(clean)
