-- The command table. Dispatch, help, the manual, completion and the REPL's functions all derive from it.
--
--   name, args ("[X]" is optional), about, example, run(client, call)
--   options      { name, short, kind = text|integer|duration|boolean|flag|list, help }. An integer whose name has a
--                unit, such as retention-ms, also accepts 7d or 4GiB; `unit` gives one to any other. An option with
--                is_single refuses a second value, and one with is_member also takes a worker's name.
--   members_from the first argument that is a member's id, or a worker's name
--   returns      the shape of the result, such as "server[]"; see records/kinds.lua. `run` may set `call.returns`.
--   rows         the field of the result that the REPL iterates, if the result has several lists
--   names        "one" or "many": the result supports -o name. The default for `get` and `list`.
--   json_lines   --json prints one document per line, which -o json joins into an array
--   streams      the output has no end, so -o json cannot collect it
--   writes_file  the first argument is an output file, so "-" means standard output
--   is_local     the command needs no connection settings
--   more_help    prints what only the first argument can tell, after the command's help
--   show         prints the command's records; the REPL uses it too
--   conflicts    pairs of options that contradict each other
--   already      checks whether the state that the command names already holds; see commands/desired_state.lua
--   request      builds the change, which `run` then gets as its third argument. The command gets --dry-run.
--   effects      the side effects to show before that request is sent; see commands/guard.lua

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local conditional = require "veena.commands.conditional"
local desired = require "veena.commands.desired_state"
local guard = require "veena.commands.guard"
local terminal = require "veena.text.terminal"
local version = require "veena.version"

local verbs = require("veena.shell.command_index").new()

local confirm = changes.confirm

-- Adds the commands that `define` passes to its argument. It runs only when one of `groups` is used.
local function section(groups, define)
  verbs.add_section(groups, function(add)
    define(function(definition)
      if definition.names == nil then
        definition.names = ({ get = "one", list = "many" })[definition.name:match(" (%a+)$")]
      end
      guard.add_to(definition)
      conditional(definition)
      desired.add_to(definition)
      add(definition)
    end)
  end)
end

local function verb(definition)
  section(definition.name:match("^%S+"), function(add) add(definition) end)
end

-- A module in commands/ that returns one command.
local function single(module, group)
  section(group, function(add) add((require("veena.commands." .. module))) end)
end

-- A module in commands/ that returns a list of commands.
local function list(module, groups)
  section(groups, function(add)
    for _, definition in ipairs((require("veena.commands." .. module))) do
      add(definition)
    end
  end)
end

-- A module in commands/ that returns a function, which adds its commands.
local function adder(module, groups)
  section(groups, function(add) require("veena.commands." .. module)(add, { confirm = confirm }) end)
end

single("status", "status")
list("topics", "topics")
list("shards", "topics restart")
single("accept_loss", "topics")
single("undelete", "topics")
list("partitions", "leader elect confirm assignments")
section("children schemas", function(add) require("veena.commands.children_and_schemas").add(add) end)
adder("members", "members decommission forget")
single("maintenance", "members")
adder("remotes", "children remotes")
adder("users", "users")
adder("tokens", "tokens logins")
single("init", "init")
adder("cluster", "servers transfer moves snapshot barrier log")
adder("policy", "why policy decisions control")
adder("policy_author", "policy")
single("simulate", "simulate")
single("health", "health")
single("stats", "stats")
single("route", "route")
single("compact", "compact")
adder("recovery", "recovery")
adder("offline", "backup restore recover import export")
adder("backup_transfer", "ship")

-- A script's own words are its own: they are not read as options. It finds the modules of this folder by require, those
-- that lie beside it too, and in `client.current` the client that the options before `run` describe.
verb{
  name = "run",
  args = { "FILE.lua", "[ARG...]" },
  about = "Run a Lua script with the REPL's functions",
  example = "veena run datanode.lua --id b1 --root /srv/data",
  raw = function(global, words)
    if not words[1] then
      io.stderr:write("veena: run: FILE is missing\n")
      return EXIT.USAGE
    end
    local folder = words[1]:match("^(.*/)") or "./"
    package.path = folder .. "?.lua;" .. package.path
    local repl = require "veena.repl.main" -- here: it makes its functions of what stands in this file
    local chunk, problem = repl.load_script(global, words[1], { table.unpack(words, 2) })
    if not chunk then
      terminal.complain("veena: run: " .. problem)
      return EXIT.USAGE
    end
    local results = table.pack(pcall(chunk, table.unpack(words, 2)))
    if not results[1] then
      local e = results[2]
      terminal.complain("veena: run: " .. tostring(type(e) == "table" and e.message or e))
      return type(e) == "table" and e.exit or EXIT.FAILED
    end
    for i = 2, results.n do
      if type(results[i]) == "table" then
        repl.show(results[i])
      else
        terminal.guard(function() io.write(tostring(results[i]), "\n") end)
      end
    end
    return 0
  end,
}

single("agent", "agent")
list("worker", "worker reload")
single("conformance", "conformance")
section("dump load", function(add)
  local dump = require "veena.commands.dump"
  add(dump.dump)
  add(dump.load)
end)
section("watch", function(add) add(require("veena.commands.watch").command) end)
section("settings", function(add)
  local settings = require "veena.commands.settings"
  add(settings.get)
  add(settings.set)
end)
adder("contexts", "contexts whoami")

verb{
  name = "repl",
  about = "Start an interactive session for commands and Lua",
  example = "veena repl",
  run = function() end, -- main.lua starts it: a session has no exit code of a verb
}

verb{
  name = "version",
  is_local = true,
  about = "Print the version",
  example = "veena version",
  run = function()
    print("veena " .. version)
  end,
}

-- It reads the verbs itself, so it comes when they are there.
verb{
  name = "completion",
  is_local = true,
  args = { "SHELL" },
  about = "Print the completion script for bash or zsh",
  example = "source <(veena completion bash)",
  run = function(c, call)
    return require("veena.shell.completion").run(c, call)
  end,
}

return verbs
