-- Writes to standard output the C source behind base/embed.h: each file named as argument, as bytes.
-- An argument NAME=PATH embeds a file under another name.
-- With --bytecode as the first argument, it writes the table `embedded_bytecode` instead: each Lua file, compiled.
-- With --modules, it writes `embedded_modules`: the same, under the chunk names that the policy sandbox would give.
-- With --manual, it writes `embedded_manual`: the files as they are.
-- One string literal for each line of input keeps the output readable in a debugger and in a diff.

local function literal(line)
	return '"' .. line:gsub('[%c"\\\128-\255?]', function(c)
		if c == "\n" then return "\\n" end
		return string.format("\\%03o", c:byte())
	end) .. '"'
end

-- The name that the loader would give the chunk.
local function module_chunk(path)
	return "@" .. path:match("^policies/(.+)%.lua$"):gsub("/", ".")
end

local DEFAULT_TABLE = { name = "embedded_files", count = "embedded_file_count" }
local TABLES = {
	["--bytecode"] = { name = "embedded_bytecode", count = "embedded_bytecode_count",
		chunk = function(path) return "@" .. path end },
	["--modules"] = { name = "embedded_modules", count = "embedded_module_count", chunk = module_chunk },
	["--manual"] = { name = "embedded_manual", count = "embedded_manual_count" },
}
local target = TABLES[arg[1]] or DEFAULT_TABLE
if target ~= DEFAULT_TABLE then table.remove(arg, 1) end

local names, paths = {}, {}
for i = 1, #arg do
	local name, path = arg[i]:match("^([^=]+)=(.+)$")
	names[i] = name or arg[i]
	paths[names[i]] = path or arg[i]
end
table.sort(names)

local out = { '#include "base/embed.h"', "" }
local function put(...) out[#out + 1] = string.format(...) end

local files = {}
for _, name in ipairs(names) do
	local file <close> = assert(io.open(paths[name], "rb"))
	local bytes = assert(file:read("a"))
	if target.chunk then bytes = string.dump(assert(load(bytes, target.chunk(name), "t"))) end
	table.insert(files, { name, bytes })
end

put("const size_t %s = %d;", target.count, #files)
put("")
put("const struct embedded_file %s[] = {", target.name)
for _, file in ipairs(files) do
	local name, bytes = table.unpack(file)
	put("\t{ %s,", literal(name))
	for line in bytes:gmatch("[^\n]*\n?") do
		if line ~= "" then put("\t  %s", literal(line)) end
	end
	if bytes == "" then put('\t  ""') end
	put("\t  , %d },", #bytes)
end
if #files == 0 then put("\t{ 0 },") end
put("};")

io.write(table.concat(out, "\n"), "\n")
