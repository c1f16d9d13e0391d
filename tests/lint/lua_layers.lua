-- Check the modules of lua/ against the table of parts in lua/README.md.

local MAP = "lua/README.md"

local function words_of(cell)
	local words = {}
	for word in cell:gmatch("[^%s,`]+") do table.insert(words, word) end
	return words
end

-- Returns the parts in the order of the table. An entry of `files` is a module's name, or a folder's with its slash.
local function read_parts(text)
	local parts = {}
	local number = 0
	for line in text:gmatch("(.-)\n") do
		number = number + 1
		local name, files, allowed = line:match("^| (%l+) |([^|]*)|[^|]*|([^|]*)|$")
		if name then
			table.insert(parts, { name = name, line = number, files = words_of(files), allowed = words_of(allowed) })
		end
	end
	return parts
end

local function part_of(parts, module)
	local entry = module:gsub("%..*", "/")
	for _, part in ipairs(parts) do
		for _, each in ipairs(part.files) do
			if each == entry then return part end
		end
	end
end

local function may_require(part, module, target)
	for _, name in ipairs(part.allowed) do
		if name == target.name or name == module then return true end
	end
	return part == target
end

local ALIASES = "lua/aliases.lua"

local function is_alias(tree, module)
	local pattern = "%f[%w_]" .. module:gsub("%.", "%%.") .. '"?%]? ='
	return tree.exists(ALIASES) and tree.read(ALIASES):find(pattern) ~= nil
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
			elseif not target and part.name == "kit" and module ~= "spec" then
				tree.find(path, number, 'wrong arrow: the servers run the kit, and do not have "veena.%s"', module)
			elseif not target and is_alias(tree, module) and path ~= ALIASES then
				tree.find(path, number, '"veena.%s" is an old name; see %s', module, ALIASES)
			end
		end
	end
end

-- `tree` has the functions `list`, `read`, `exists` and `find` of lint.lua.
return function(tree)
	local parts = tree.exists(MAP) and read_parts(tree.read(MAP)) or {}
	for _, part in ipairs(parts) do
		for _, entry in ipairs(part.files) do
			local path = "lua/" .. entry:gsub("[^/]$", "%0.lua")
			if not tree.exists(path) then tree.find(MAP, part.line, "there is no %s", path) end
		end
	end
	for _, path in ipairs(tree.list("find lua -name '*.lua' 2>/dev/null")) do
		local part = part_of(parts, (path:match("^lua/(.*)%.lua$"):gsub("/", ".")))
		if part then
			check_file(tree, parts, path, part)
		else
			tree.find(path, 1, "it belongs to no part: add it to the table in %s", MAP)
		end
	end
end
