-- Find a busted that runs under Lua 5.4, and run it with the test kit.
--
-- Debian's `busted` is a Lua program for the default `lua`, which is often 5.1. That of LuaRocks is a shell script,
-- which sets the module paths of its tree and starts one version of Lua. So each candidate is asked for its version.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local files = require "veena.client.files"
local folder = require "veena.policy.folder"
local fs = require "veena.fs"
local lua_programs = require "veena.policy.lua_programs"
local program = require "veena.program"

local runner = {}

local KIT = "veena/spec.so"
local LOAD_KIT = 'package.cpath = %q .. ";" .. package.cpath; require("veena.spec"); '
  .. 'require("veena.spec.paths").add_searcher()'
-- The root directory has no `.busted` file that could fail.
local PRINT_VERSION = { "-C", "/", "-e", 'print("busted runs under " .. _VERSION) os.exit(0)' }
local INSTALL = "on Debian: apt-get install lua5.4 lua-busted; with LuaRocks: luarocks --lua-version 5.4 install busted"

---@class veena.Launcher
---@field path string of a `busted`
---@field interpreter? string runs that file; without one, the file is executed

---@class veena.Runner
---@field package launcher veena.Launcher
---@field package environment string the words before a command that give it the environment of the specs
---@field package home? string a temporary directory
local Runner = {}
Runner.__index = Runner

---@param command string
---@return string output
local function read_output(command)
  local pipe <close> = assert(io.popen(command))
  return pipe:read("a")
end

---@param words string[]
---@return string
local function quote_all(words)
  local quoted = {}
  for i, word in ipairs(words) do
    quoted[i] = files.quoted(word)
  end
  return table.concat(quoted, " ")
end

-- ---- the environment; its paths are absolute, because the specs run in another directory than the command ----

---The test kit lies beside the program in a build, and otherwise where `make install` puts it.
---@return string template for package.cpath
local function find_kit()
  local dir = folder.parent(program)
  local places = { dir .. "/lib/", dir:gsub("/[^/]*$", "") .. "/lib/lua/5.4/" }
  for _, place in ipairs(places) do
    if files.exists(place .. KIT) then
      return place .. "?.so"
    end
  end
  local message = ("%s was not found in %s or %s; run `make install`"):format(KIT, places[1], places[2])
  return client.fail(EXIT.FAILED, message) --[[@as string]]
end

---@param path string a search path of Lua
---@param own string the template to leave out
---@return string templates each after a semicolon
local function list_templates(path, own)
  local templates = ""
  for template in path:gmatch("[^;]+") do
    if template ~= own then
      templates = templates .. ";" .. files.absolute(template)
    end
  end
  return templates
end

---Lua's defaults come before the user's LUA_PATH, which may be meant for another version of Lua. Lua 5.4 ignores that
---variable if LUA_PATH_5_4 is set, and there the user's templates come first. LUA_CPATH works in the same way.
---@param settings string[] receives assignments for a shell
---@param name string
---@param own string
local function add_search_path(settings, name, own)
  local general = list_templates(os.getenv(name) or "", own)
  table.insert(settings, name .. "=" .. files.quoted(own .. ";;" .. general:sub(2)))
  local specific = os.getenv(name .. "_5_4")
  if specific then
    table.insert(settings, name .. "_5_4=" .. files.quoted(own .. list_templates(specific, own) .. ";;"))
  end
end

---@return string assignments for a shell
local function describe_lua_settings()
  local settings = {}
  add_search_path(settings, "LUA_PATH", "./?.lua")
  add_search_path(settings, "LUA_CPATH", find_kit())
  for _, name in ipairs{ "LUA_INIT", "LUA_INIT_5_4" } do
    local path = (os.getenv(name) or ""):match("^@([^/].*)")
    if path and files.exists(path) then
      table.insert(settings, name .. "=" .. files.quoted("@" .. files.absolute(path)))
    end
  end
  return table.concat(settings, " ")
end

---Any variable of veena's may hold a credential or name one, and so may any URL with a login. The contexts are in
---XDG_CONFIG_HOME, or else in HOME.
---@param home string
---@return string command that runs its arguments without those
local function describe_isolation(home)
  local words = { "env", "-u", "XDG_CONFIG_HOME" }
  local file <close> = assert(io.open("/proc/self/environ", "rb"))
  for name, value in file:read("a"):gmatch("([^=\0]+)=([^\0]*)") do
    if name:find("^VEENA_") or value:find("://[^/%s]*@") then
      table.insert(words, "-u")
      table.insert(words, name)
    end
  end
  table.insert(words, "HOME=" .. home)
  return quote_all(words)
end

-- ---- the launcher ----

---Returns every `busted` on the PATH, and then those of the project's and the user's trees of rocks.
---@return string[]
local function list_candidates()
  local dirs = {}
  for dir in (os.getenv("PATH") or ""):gmatch("[^:]+") do
    table.insert(dirs, dir)
  end
  table.insert(dirs, "lua_modules/bin")
  if os.getenv("HOME") then
    table.insert(dirs, os.getenv("HOME") .. "/.luarocks/bin")
  end
  local paths = {}
  for _, dir in ipairs(dirs) do
    if files.exists(dir .. "/busted") then
      table.insert(paths, files.absolute(dir .. "/busted"))
    end
  end
  return paths
end

---@return veena.Launcher[]
local function list_launchers()
  local interpreter = lua_programs.find("lua")
  local launchers = {}
  for _, path in ipairs(list_candidates()) do
    if interpreter and loadfile(path, "t") then
      table.insert(launchers, { path = path, interpreter = interpreter })
    end
    table.insert(launchers, { path = path })
  end
  return launchers
end

---An interpreter runs the statements before busted reads `.busted`, whose own `e` would yield to busted's option.
---@param launcher veena.Launcher
---@param statements string[] to run before the specs
---@return string command
local function describe_command(launcher, statements)
  local words = { launcher.interpreter or launcher.path }
  for _, statement in ipairs(statements) do
    table.insert(words, "-e")
    table.insert(words, statement)
  end
  if launcher.interpreter then
    table.insert(words, launcher.path)
  end
  return quote_all(words)
end

---@param environment string
---@return veena.Launcher? launcher
---@return string? problem if there is none
local function find_launcher(environment)
  local problems = {}
  for _, launcher in ipairs(list_launchers()) do
    local command = describe_command(launcher, {})
    local output = read_output(("%s %s %s 2>&1 </dev/null"):format(environment, command, quote_all(PRINT_VERSION)))
    if output:find("busted runs under Lua 5.4", 1, true) then
      return launcher, nil
    end
    table.insert(problems, ("\n  %s: %s"):format(command, output:match("[^\n]+") or "no output"))
  end
  if not problems[1] then
    return nil, "busted is not installed; " .. INSTALL
  end
  return nil, ("found no busted that runs under Lua 5.4; %s%s"):format(INSTALL, table.concat(problems))
end

-- ---- running ----

---@package
function Runner:__close()
  if self.home then
    fs.remove_tree(self.home)
  end
end

---Fails if no busted works. Close the result after the last run.
---@param is_isolated boolean? the specs get none of the user's credentials
---@return veena.Runner
function runner.open(is_isolated)
  local self = setmetatable({ environment = describe_lua_settings() }, Runner)
  if is_isolated then
    self.home = files.absolute(files.temporary_directory())
    self.environment = describe_isolation(self.home) .. " " .. self.environment
  end
  local launcher, problem = find_launcher(self.environment)
  if not launcher then
    self:__close()
    client.fail(EXIT.FAILED, problem)
  end
  self.launcher = assert(launcher)
  return self
end

---@param dir string the working directory
---@param options string[] of busted
---@param roots string[] the specs, and directories of them
---@param prelude? string a Lua file to run first
---@return boolean has_passed
function Runner:run(dir, options, roots, prelude)
  local statements = { LOAD_KIT:format(find_kit()) } -- A launcher or LUA_INIT may have replaced the search path.
  if prelude then
    table.insert(statements, ("dofile(%q)"):format(files.absolute(prelude)))
  end
  io.stdout:flush()
  return os.execute(("CDPATH= cd -- %s && %s %s %s %s"):format(files.quoted(dir), self.environment,
    describe_command(self.launcher, statements), quote_all(options), quote_all(roots))) == true
end

---Returns a line for `eval`, after which `busted` runs under Lua 5.4 and finds the test kit.
---@return string
function runner.describe_for_shell()
  local settings = describe_lua_settings()
  local launcher, problem = find_launcher(settings)
  if not launcher then
    io.stderr:write("warning: ", problem, "\n")
    return "export " .. settings
  end
  local command = describe_command(launcher, { LOAD_KIT:format(find_kit()) })
  return ('export %s; busted() { %s "$@"; }'):format(settings, command)
end

return runner
