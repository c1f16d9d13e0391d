-- Usage: cycles.lua OBJECT...
--
-- Fails if a cycle of symbol references leaves a subfolder of a layer and returns to it. Each subfolder is one node,
-- and so is each top-level file. The operation table names every handler by design, so its references are ignored.
--
-- The state machine is replayed code, which is not reorganised for its own sake. There the check fails if two folders
-- use each other and are not listed below, or are listed and no longer do.
local DISPATCH_TABLE = "service/ops.o"
local ACCEPTED_IN_FSM = {
	changes = { "members", "partitions", "policies", "topics" },
	members = { "partitions", "protocol", "recovery", "reports", "serving", "topics", "workers" },
	partitions = { "recovery", "reports", "serving", "topics", "workers" },
	recovery = { "retired", "topics", "workers" },
	remotes = { "topics" },
	serving = { "topics", "workers" },
	topics = { "workers" },
}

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

local function find_use(from, to)
	for _, symbol in ipairs(uses[from]) do
		if home[symbol] == to then return symbol end
	end
end

local function is_accepted(a, b)
	for _, other in ipairs(ACCEPTED_IN_FSM[a] or {}) do
		if other == b then return true end
	end
	return false
end

local findings, fsm_folders = {}, {}
for node in pairs(uses) do
	local fsm_folder = node:match("^fsm/(.+)/$")
	if fsm_folder then
		table.insert(fsm_folders, fsm_folder)
	elseif node:find("/$") then
		local cycle = shortest_cycle(node)
		if cycle then table.insert(findings, "dependency cycle: " .. cycle) end
	end
end

table.sort(fsm_folders)
for i, a in ipairs(fsm_folders) do
	for j = i + 1, #fsm_folders do
		local b = fsm_folders[j]
		local from, to = ("fsm/%s/"):format(a), ("fsm/%s/"):format(b)
		local there, back = find_use(from, to), find_use(to, from)
		if there and back and not is_accepted(a, b) then
			table.insert(findings, ("dependency cycle: %s -> %s (%s) -> %s (%s)"):format(from, to, there, from, back))
		elseif not (there and back) and is_accepted(a, b) then
			table.insert(findings, ("%s and %s no longer use each other; remove the pair from %s"):format(from, to, arg[0]))
		end
	end
end

for _, finding in ipairs(findings) do
	print(finding)
end
os.exit(#findings == 0)
