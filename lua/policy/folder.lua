-- Read policies from a folder, or from the files on a command line. Every policy command uses this reader.
--
-- A folder has KIND.lua for each policy, modules in lib/, and specs. The modules are read by the same C code that reads
-- them for --policy-dir and for a spec's veena.policy(FILE).

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local directory = require "veena.directory"
local files = require "veena.client.files"
local spec = require "veena.spec"
local strings = require "veena.strings"
local texts = require "veena.policy.texts"

local folder = {}

local LIB_BYTES_MAX = 900000 -- so that the modules leave room for a policy in a request of 1 MiB

---@class veena.PolicyFiles
---@field texts table<string, veena.PolicyText> by kind
---@field paths table<string, string> by kind
---@field unnamed veena.PolicyText[] the files that were given without a kind
---@field warnings string[]
---@field dir? string set if these are all the policies of a folder
---@field lib? table<string, string> the modules of the folder, or those on the command line

---@param dir string
---@param name string
---@return string
function folder.join(dir, name)
  if dir == "." then
    return name
  end
  return dir:gsub("/+$", "") .. "/" .. name
end

---@param path string
---@return string
function folder.parent(path)
  local dir = path:match("^(.*)/")
  return dir == "" and "/" or dir or "."
end

---Returns the kind of a file that is named KIND.lua.
---@param path string
---@return string?
function folder.kind_of(path)
  local name = path:match("([^/]+)%.lua$")
  return spec.kinds[name] and name or nil
end

---Fails for a first argument that is neither a kind of policy nor a path, such as a mistyped folder.
---@param word string
---@param status integer the exit status
function folder.check_kind_or_path(word, status)
  if not (spec.kinds[word] or files.exists(word) or word:find("=", 1, true)) then
    client.fail(status, ("%s: no such folder or file, and an unknown policy kind; `veena policy` lists the kinds")
      :format(word))
  end
end

local function list(dir)
  local names, problem = directory.list(dir)
  if not names then
    client.fail(EXIT.FAILED, problem)
  end
  return names
end

local function has_modules(dir)
  for _, name in ipairs(directory.list(dir) or {}) do
    if name:find("%.lua$") and not name:find("_spec%.lua$") then
      return true
    end
  end
  return false
end

-- Returns the modules in DIR/lib, the problems that keep a module out, and the files that cannot be modules.
local function read_lib(dir)
  local lib, problems = directory.read_lib(dir)
  local lib_dir, names, misnamed = folder.join(dir, "lib"), {}, {}
  for i, problem in ipairs(problems) do
    problems[i] = folder.join(dir, problem)
  end
  if directory.exists(lib_dir) then
    local found, problem = directory.list(lib_dir)
    names, problems[#problems + 1] = found or {}, problem
  end
  for _, file in ipairs(names) do
    local name, path = file:match("^(.*)%.lua$"), folder.join(lib_dir, file)
    if directory.exists(path) and has_modules(path) then
      table.insert(misnamed, path .. "/ is ignored: modules lie directly in lib/")
    elseif name and not directory.is_module_name(name) and not name:find("_spec$") then
      table.insert(misnamed, path .. " is ignored: a module's name has 1 to 48 characters of a-z 0-9 _")
    elseif lib[name] and (not utf8.len(lib[name]) or lib[name]:find("\0", 1, true)) then
      table.insert(problems, path .. " is not valid UTF-8")
      lib[name] = nil
    end
  end
  return lib, problems, misnamed
end

local MARKER_BYTES = 36 -- a byte order mark and "--!veena", in the widest encoding

---Returns true for a file that begins with the marker of a policy or module.
---@param path string
---@return boolean
function folder.has_marker(path)
  local file <close> = io.open(path, "rb")
  local start = strings.decode(file and file:read(MARKER_BYTES) or "", path) or ""
  return start:find("^%-%-!veena") ~= nil
end

---Reads a whole folder, which may have no policy. A module that cannot be read is an error.
---@param dir string
---@return veena.PolicyFiles
function folder.read(dir)
  local names = list(dir)
  local lib, problems, warnings = read_lib(dir)
  if problems[1] then
    client.fail(EXIT.FAILED, problems[1])
  end
  local read = { texts = {}, paths = {}, unnamed = {}, warnings = warnings, dir = dir, lib = lib }
  for _, name in ipairs(names) do
    local kind, path = folder.kind_of(name), folder.join(dir, name)
    if kind then
      read.texts[kind], read.paths[kind] = { source = files.read_policy(path), name = name, lib = lib }, path
    elseif name:find("%.lua$") and not name:find("_spec%.lua$") and folder.has_marker(path) then
      table.insert(warnings, path .. " is ignored: a policy is named KIND.lua, and a module belongs in lib/")
    end
  end
  texts.remove_specs(lib, read.texts)
  return read
end

local function count_bytes(lib)
  local bytes = 0
  for _, source in pairs(lib) do
    bytes = bytes + #source
  end
  return bytes
end

-- The directory of a single file may have a lib/ that has nothing to do with it, so no problem there is an error.
local function add_modules_beside(text, path, warnings)
  if path == "-" then
    return
  end
  local dir = folder.parent(path)
  local lib, problems = read_lib(dir)
  for _, problem in ipairs(problems) do
    table.insert(warnings, problem .. ", so a module is left out")
  end
  text.lib = lib
  texts.remove_specs(lib, { text })
  if count_bytes(lib) > LIB_BYTES_MAX then
    table.insert(warnings, folder.join(dir, "lib") .. " is too large for a push, so its modules are left out")
    lib = {}
  end
  text.lib = next(lib) and lib or nil
end

---Reads DIR, or any of FILE, KIND=FILE and lib/NAME=FILE. Unless modules are named, a file gets those beside it.
---@param words string[]
---@return veena.PolicyFiles
function folder.read_arguments(words)
  for _, word in ipairs(words) do
    if directory.exists(word) and #words > 1 then
      client.fail(EXIT.USAGE, ("%s is a folder, so it must be the only argument"):format(word))
    elseif directory.exists(word) then
      return folder.read(word)
    end
  end
  local sources, lib, alone, paths = files.policies(words)
  local read = { texts = {}, paths = paths, unnamed = {}, warnings = {}, lib = next(lib) and lib or nil }
  local function make_text(source, name, path)
    local text = { source = source, name = name, lib = read.lib }
    if not read.lib then
      add_modules_beside(text, path, read.warnings)
    end
    return text
  end
  for _, kind in ipairs(texts.sorted_keys(sources)) do
    read.texts[kind] = make_text(sources[kind], kind .. ".lua", paths[kind])
  end
  for i, path in ipairs(alone) do
    read.unnamed[i] = make_text(files.read_policy(path), path:match("[^/]*$"), path)
  end
  return read
end

---Reads one kind's policy from a file, or from KIND.lua in a folder.
---@param kind string
---@param path string
---@return veena.PolicyFiles
function folder.read_one(kind, path)
  if directory.exists(path) then
    path = folder.join(path, kind .. ".lua")
  end
  local text, warnings = { source = files.read_policy(path), name = kind .. ".lua" }, {}
  add_modules_beside(text, path, warnings)
  return { texts = { [kind] = text }, paths = { [kind] = path }, unnamed = {}, warnings = warnings }
end

---Fails if a folder has no policy.
---@param read veena.PolicyFiles
---@return veena.PolicyFiles read
function folder.require_policies(read)
  if read.dir and not next(read.texts) then
    client.fail(EXIT.FAILED, ("%s has no policy: expected a file named KIND.lua, such as layout.lua"):format(read.dir))
  end
  return read
end

---A policy that is pushed alone keeps the active modules that the lib/ beside it lacks, as far as the limit allows.
---@param text veena.PolicyText changed in place
---@param active veena.PolicyText?
---@return string[] kept the names of those modules
function folder.inherit_modules(text, active)
  local lib, old, kept = text.lib or {}, active and active.lib or {}, {}
  for _, name in ipairs(texts.sorted_keys(old)) do
    if not lib[name] then
      lib[name] = old[name]
      table.insert(kept, name)
    end
  end
  text.lib = lib
  local names = texts.sorted_keys(lib)
  for _, name in ipairs(#names > directory.MODULES_MAX and names or {}) do
    if not texts.uses_module(text, name) then
      lib[name] = nil
    end
  end
  return kept
end

return folder
