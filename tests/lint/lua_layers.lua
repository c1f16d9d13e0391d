-- Check the modules of lua/ against the table of parts in lua/README.md.

local MAP = "lua/README.md"

local function words_of(cell)
	local words = {}
	for word in cell:gmatch("[^%s,`]+") do table.insert(words, word) end
	return words
end

-- Returns the rows of the table by the name of their part.
local function read_parts(text)
	local parts = {}
	local number = 0
	for line in text:gmatch("(.-)\n") do
		number = number + 1
		local name, allowed = line:match("^| `([%l_]+)` |([^|]*)|$")
		if name then parts[name] = { name = name, line = number, allowed = words_of(allowed) } end
	end
	return parts
end

-- A module belongs to its folder. One outside the folders, such as `client`, belongs to the part of its own name.
-- `veena.spec` itself is written in C.
local function part_of(parts, module)
	if module == "spec" then return nil end
	return parts[module:match("^[^.]*")]
end

local function may_require(part, module, target)
	for _, name in ipairs(part.allowed) do
		if name == target.name or name == module then return true end
	end
	return part == target
end

-- Any string that names a module counts, because some names reach `require` through a variable or are only a prefix.
local function check_file(tree, parts, path, part)
	local number = 0
	for line in tree.read(path):gmatch("(.-)\n") do
		number = number + 1
		local code = line:gsub("^%s*%-%-.*", ""):gsub("package%.loaded%b[]", "")
		for module in code:gmatch("[\"']veena%.([%w_.]+)[\"']") do
			local target = part_of(parts, module)
			if target and not may_require(part, module, target) then
				tree.find(path, number, 'wrong arrow: %s may not require "veena.%s" of %s; see %s', part.name, module,
					target.name, MAP)
			elseif not target and part.name == "spec" and module ~= "spec" then
				tree.find(path, number, 'wrong arrow: the servers run the kit, and do not have "veena.%s"', module)
			end
		end
	end
end

-- `tree` has the functions `list`, `read`, `exists` and `find` of lint.lua.
return function(tree)
	local parts = tree.exists(MAP) and read_parts(tree.read(MAP)) or {}
	for name, part in pairs(parts) do
		if not tree.exists("lua/" .. name) and not tree.exists("lua/" .. name .. ".lua") then
			tree.find(MAP, part.line, "there is no lua/%s", name)
		end
	end
	for _, path in ipairs(tree.list("find lua -name '*.lua' 2>/dev/null")) do
		local part = part_of(parts, (path:match("^lua/(.*)%.lua$"):gsub("/", ".")))
		if part then
			check_file(tree, parts, path, part)
		else
			tree.find(path, 1, "it belongs to no part: move it into a folder of the table in %s", MAP)
		end
	end
end
