-- The `veena` command: reads the options, runs a command or the REPL, and returns the exit code.

local EXIT = require "veena.client.exit_codes"
local audience = require "veena.text.audience"
local client = require "veena.client"
local command = require "veena.shell.command"
local contexts = require "veena.client.contexts"
local options = require "veena.shell.options"
local term = require "veena.term"
local terminal = require "veena.text.terminal"

local context ---@type string? the --context of a single command
local connected ---@type table? its client

local function connect(flags)
  local global = contexts.resolve(flags)
  connected = client.new(global)
  return global, connected
end

local function run(args)
  if term.is_terminal("stdin") then
    io.stdin:setvbuf("no") -- The lines after those that veena reads belong to the shell.
    audience.is_fed = term.has_input()
  end
  if args[1] == "__complete" then
    return require("veena.shell.completion").print(args[2] or "", connect)
  elseif args[1] == "__supervisor" then
    return require("veena.worker.supervisor").run({ table.unpack(args, 2) })
  end
  local flags, words, problem = options.split(args)
  if not flags then
    client.fail(EXIT.USAGE, problem)
  elseif flags.help or flags.version then
    return command.run(flags, words, { connect = connect })
  elseif words[1] == "-e" then
    if #words ~= 2 then
      client.fail(EXIT.USAGE, "-e takes one chunk of Lua")
    end
    return require("veena.repl.main").evaluate(contexts.resolve(flags), words[2])
  elseif #words == 1 and words[1] == "repl" or #words == 0 and term.is_terminal("stdin") then
    return require("veena.repl.main").start(contexts.resolve(flags))
  end
  audience.begin_command()
  context = flags.context
  return command.run(flags, words, { connect = connect })
end

-- A suggested command would otherwise address the default cluster.
local function remind_of_context()
  if context and terminal.has_suggested_command and term.is_terminal("stdout") then
    io.stdout:flush()
    terminal.complain(("note: add --context %s to the suggested commands")
      :format(require("veena.text.command_line").quote(context)))
  end
end

local ok, result = pcall(run, ...)
local explanation = not ok and connected and require("veena.shell.old_server").explain(connected, result)
if explanation then
  result = { exit = EXIT.FAILED, message = explanation }
end
if ok then
  remind_of_context()
  return result
elseif result == "not enough memory" then
  terminal.complain("veena: out of memory; give the command more memory, or a smaller input")
  return EXIT.FAILED
elseif type(result) ~= "table" or not result.exit then
  error(terminal.escape(tostring(result)), 0)
elseif result.message then
  terminal.complain("veena: " .. result.message)
  require("veena.shell.manual").point_from(result.message, result.code)
end
remind_of_context()
return result.exit
