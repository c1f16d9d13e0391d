-- Find the global variables that a policy reads, but that neither it nor the sandbox sets.
--
-- Such a name is nil, so `m.tags.spot == yes` matches the members without the tag.
-- This reads the compiled code, and so also covers the branches that no trial reaches.

local bytecode = require "veena.spec.bytecode"
local maps = require "veena.spec.maps"
local veena = require "veena.spec"

local globals = {}

-- A policy that lists the sandbox's globals in a parameter.
local LIST_STANDARD = [[--!veena 2
local names = {}
for name in pairs(_G) do
  names[name] = true
end
return { params = { names = names } }]]

---@type table<string, boolean>?
local standard

---@class veena.GlobalRead
---@field file string
---@field line integer
---@field name string

---@class veena.GlobalUses
---@field reads veena.GlobalRead[]
---@field is_set table<string, boolean> by name
---@field is_computed? boolean some code has the table of globals itself, and so may set any name

---@param uses veena.GlobalUses
---@param file string
---@param f veena.CompiledFunction
local function add_uses(uses, file, f)
  for i, instruction in ipairs(f.code) do
    local opcode, a, b, c = bytecode.decode(instruction)
    if opcode == bytecode.GETTABUP and b == f.environment then
      table.insert(uses.reads, { file = file, line = f.lines[i], name = f.strings[c] })
      uses.is_computed = uses.is_computed or f.strings[c] == "_G"
    elseif opcode == bytecode.SETTABUP and a == f.environment then
      uses.is_set[f.strings[b]] = true
    elseif opcode == bytecode.GETUPVAL and b == f.environment then
      uses.is_computed = true
    end
  end
end

---Returns the first read of each such name in each file.
---@param sources table<string, string> by file: a policy, and the modules that it may load
---@return veena.GlobalRead[]
function globals.list_unset(sources)
  ---@type veena.GlobalUses
  local uses = { reads = {}, is_set = { unpack = true } } -- Portable code has `table.unpack or unpack`.
  for _, file in ipairs(maps.sorted_keys(sources)) do
    for _, f in ipairs(bytecode.list_functions(sources[file])) do
      add_uses(uses, file, f)
    end
  end
  local unset = {}
  if uses.is_computed or not uses.reads[1] then
    return unset
  end
  standard = standard or veena.params(veena.policy{ source = LIST_STANDARD }).names
  local is_listed = {}
  for _, read in ipairs(uses.reads) do
    local key = read.file .. " " .. read.name
    if not (standard[read.name] or uses.is_set[read.name] or is_listed[key]) then
      is_listed[key] = true
      table.insert(unset, read)
    end
  end
  return unset
end

return globals
