-- Report which lines of a folder's policies and modules the specs have run, as text and as an lcov tracefile.

local EXIT = require "veena.client.exit_codes"
local bytecode = require "veena.spec.bytecode"
local client = require "veena.client"
local directory = require "veena.directory"
local files = require "veena.client.files"
local folder = require "veena.policy.folder"
local fs = require "veena.fs"
local texts = require "veena.policy.texts"

local coverage = {}

local DEPTH_MAX = 8 -- of nested folders; it also ends a cycle of links

---@class veena.CoveredFile
---@field path string as the user would name it
---@field real_path string
---@field text string
---@field counts table<integer, integer> runs by line

local function add_file(list, path)
  local real_path = fs.resolve(path) or path
  if not list[real_path] then
    list[real_path] = { path = path, real_path = real_path, text = files.read(path), counts = {} }
    table.insert(list, list[real_path])
  end
end

-- busted also runs the specs of nested folders, so their policies count too. So does a policy with another file name.
local function add_folder(list, dir, depth)
  local names, has_policy = directory.list(dir) or {}, false
  for _, name in ipairs(names) do
    local path = folder.join(dir, name)
    if folder.kind_of(name) or name:find("%.lua$") and not name:find("_spec%.lua$") and folder.has_marker(path) then
      has_policy = true
      add_file(list, path)
    end
  end
  for _, name in ipairs(has_policy and texts.sorted_keys(folder.read(dir).lib) or {}) do
    add_file(list, folder.join(dir, ("lib/%s.lua"):format(name)))
  end
  for _, name in ipairs(depth < DEPTH_MAX and names or {}) do
    if name ~= "lib" and directory.exists(folder.join(dir, name)) then
      add_folder(list, folder.join(dir, name), depth + 1)
    end
  end
end

---Returns true if there is a policy in the directory or below it.
---@param dir string
---@return boolean
function coverage.has_files(dir)
  local list = {}
  add_folder(list, dir, 1)
  return list[1] ~= nil
end

---Returns the policies and modules in these folders.
---@param dirs string[]
---@return veena.CoveredFile[]
function coverage.list_files(dirs)
  local list = {}
  for _, dir in ipairs(dirs) do
    add_folder(list, dir, 1)
  end
  if not list[1] then
    client.fail(EXIT.FAILED, "--coverage: found no policy in " .. table.concat(dirs, ", "))
  end
  return list
end

---Returns a Lua program that starts the counting in the process of the specs.
---@param list veena.CoveredFile[]
---@param output string the file that receives the counts
---@return string
function coverage.prelude(list, output)
  local entries = {}
  for i, file in ipairs(list) do
    entries[i] = ("[%q] = %q"):format(file.real_path, file.text)
  end
  return ('require("veena.spec").record_coverage(%q, { %s })\n'):format(output, table.concat(entries, ",\n"))
end

---Adds the recorded counts to the files. The sandbox cannot tell equal texts apart, so they share their counts.
---@param list veena.CoveredFile[]
---@param recorded string
function coverage.add_counts(list, recorded)
  for line, count, path in recorded:gmatch("(%d+) (%d+) ([^\n]*)\n") do
    for _, file in ipairs(list) do
      if list[path] and file.text == list[path].text then
        local number = tonumber(line) --[[@as integer]]
        file.counts[number] = (file.counts[number] or 0) + tonumber(count)
      end
    end
  end
end

-- The compiler attributes a function's implicit return, and some jumps, to lines that only close a block.
local function is_punctuation(line)
  local rest = line:gsub("%-%-.*", ""):gsub("%f[%w_]end%f[^%w_]", ""):gsub("%f[%w_]else%f[^%w_]", "")
  return not rest:find("[^%s(){}%],;]")
end

-- Returns the numbers of the lines that have instructions, in order. A file that does not compile has none.
local function list_executable_lines(file)
  local has_code, numbers, number = {}, {}, 0
  for _, f in ipairs(bytecode.list_functions(file.text)) do
    for i, instruction in ipairs(f.code) do
      local opcode = bytecode.decode(instruction)
      if opcode ~= bytecode.VARARGPREP and opcode ~= bytecode.EXTRAARG then
        has_code[f.lines[i]] = true
      end
    end
  end
  for line in (texts.normalize(file.text) .. "\n"):gmatch("([^\n]*)\n") do
    number = number + 1
    if has_code[number] and not is_punctuation(line) then
      table.insert(numbers, number)
    end
  end
  return numbers
end

-- Joins missed lines into ranges such as "4-9, 12". A range continues over lines without code.
local function describe_missed(file, lines)
  local ranges, first = {}, nil
  for i, line in ipairs(lines) do
    first = first or not file.counts[line] and line or nil
    if first and (not lines[i + 1] or file.counts[lines[i + 1]]) then
      table.insert(ranges, first == line and tostring(line) or ("%d-%d"):format(first, line))
      first = nil
    end
  end
  return table.concat(ranges, ", ")
end

local function percent(hit, all)
  return all > 0 and ("%d%%"):format(100 * hit // all) or "-"
end

---@param list veena.CoveredFile[]
---@return table[] rows of the file, its lines, those that ran, their share and the missed ones, and then the total
---@return string tracefile
function coverage.report(list)
  local rows, records, total, total_hit = {}, {}, 0, 0
  for _, file in ipairs(list) do
    local lines, hit = list_executable_lines(file), 0
    table.insert(records, "TN:\nSF:" .. file.path)
    for _, line in ipairs(lines) do
      table.insert(records, ("DA:%d,%d"):format(line, file.counts[line] or 0))
      hit = hit + (file.counts[line] and 1 or 0)
    end
    table.insert(records, ("LF:%d\nLH:%d\nend_of_record"):format(#lines, hit))
    table.insert(rows, { file.path, #lines, hit, percent(hit, #lines), describe_missed(file, lines) })
    total, total_hit = total + #lines, total_hit + hit
  end
  table.insert(rows, { "total", total, total_hit, percent(total_hit, total) })
  return rows, table.concat(records, "\n") .. "\n"
end

return coverage
