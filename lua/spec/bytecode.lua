-- Compile a Lua source without running it, and read what the compiler has made of it.
--
-- The layout is that of `string.dump` in Lua 5.4; see ldump.c and lopcodes.h there.

local stored_source = require "veena.spec.stored_source"

local bytecode = {}

local HEADER_BYTES = 32 -- including the main function's number of upvalues
local ABSOLUTE_LINE = -128 -- in place of a difference: the line is in the list of absolute ones
local TAG_INTEGER = 3
local TAG_FLOAT = 19
local TAG_SHORT_STRING = 4
local TAG_LONG_STRING = 20

bytecode.GETUPVAL = 9
bytecode.GETTABUP = 11
bytecode.SETTABUP = 15
bytecode.VARARGPREP = 81
bytecode.EXTRAARG = 82

---@class veena.CompiledFunction
---@field code integer[] the instructions
---@field lines integer[] the line of each instruction
---@field strings table<integer, string> the constants that are strings, by their index from 0
---@field environment? integer the index, from 0, of the upvalue that holds the chunk's globals

---@class veena.DumpReader
---@field dump string
---@field at integer

---@param reader veena.DumpReader
---@param format string for one value of string.unpack
---@return any
local function read(reader, format)
  local value, after = string.unpack(format, reader.dump, reader.at)
  reader.at = after
  return value
end

---A size has seven bits in each byte, and the highest bit marks its last byte.
---@param reader veena.DumpReader
---@return integer
local function read_size(reader)
  local size = 0
  repeat
    local byte = read(reader, "B")
    size = size << 7 | byte & 0x7f
  until byte >= 0x80
  return size
end

---@param reader veena.DumpReader
---@return string
local function read_string(reader)
  local length = math.max(read_size(reader) - 1, 0)
  local first = reader.at
  reader.at = first + length
  return reader.dump:sub(first, reader.at - 1)
end

---@param reader veena.DumpReader
---@param f veena.CompiledFunction
local function read_constants(reader, f)
  for index = 0, read_size(reader) - 1 do
    local tag = read(reader, "B")
    if tag == TAG_INTEGER then
      read(reader, "j")
    elseif tag == TAG_FLOAT then
      read(reader, "n")
    elseif tag == TAG_SHORT_STRING or tag == TAG_LONG_STRING then
      f.strings[index] = read_string(reader)
    end
  end
end

---@param reader veena.DumpReader
---@param f veena.CompiledFunction
---@param parent veena.CompiledFunction?
local function read_upvalues(reader, f, parent)
  for index = 0, read_size(reader) - 1 do
    local is_local_of_parent = read(reader, "B") == 1
    local index_in_parent = read(reader, "B")
    read(reader, "B")
    if not parent or not is_local_of_parent and index_in_parent == parent.environment then
      f.environment = index
    end
  end
end

---@param reader veena.DumpReader
---@param f veena.CompiledFunction
---@param line integer where the function begins
local function read_lines(reader, f, line)
  local differences = {}
  for i = 1, read_size(reader) do
    differences[i] = read(reader, "b")
  end
  for _ = 1, read_size(reader) do
    local position = read_size(reader) + 1
    f.lines[position] = read_size(reader)
  end
  for i, difference in ipairs(differences) do
    if difference ~= ABSOLUTE_LINE then
      f.lines[i] = line + difference
    end
    line = f.lines[i]
  end
end

---@param reader veena.DumpReader
local function skip_names(reader)
  for _ = 1, read_size(reader) do -- Each local variable has a name, and the range in which it is active.
    read_string(reader)
    read_size(reader)
    read_size(reader)
  end
  for _ = 1, read_size(reader) do -- Each upvalue has a name.
    read_string(reader)
  end
end

---@param reader veena.DumpReader
---@param functions veena.CompiledFunction[] receives the function and those within it
---@param parent veena.CompiledFunction?
local function read_function(reader, functions, parent)
  ---@type veena.CompiledFunction
  local f = { code = {}, lines = {}, strings = {} }
  table.insert(functions, f)
  read_string(reader) -- the name of the chunk
  local first_line = read_size(reader)
  read_size(reader) -- the last line
  read(reader, "c3") -- the number of parameters, whether there is `...`, and the size of the stack
  for i = 1, read_size(reader) do
    f.code[i] = read(reader, "I4")
  end
  read_constants(reader, f)
  read_upvalues(reader, f, parent)
  for _ = 1, read_size(reader) do
    read_function(reader, functions, f)
  end
  read_lines(reader, f, first_line)
  skip_names(reader)
end

---Returns every function of the source, including its main chunk. A source that does not compile has none.
---@param source string
---@return veena.CompiledFunction[]
function bytecode.list_functions(source)
  local chunk = load(stored_source.normalize(source), "=source", "t")
  local functions = {}
  if chunk then
    read_function({ dump = string.dump(chunk), at = HEADER_BYTES + 1 }, functions, nil)
  end
  return functions
end

---@param instruction integer
---@return integer opcode, integer a, integer b, integer c
function bytecode.decode(instruction)
  return instruction & 0x7f, instruction >> 7 & 0xff, instruction >> 16 & 0xff, instruction >> 24
end

return bytecode
