-- The `veena` command: reads the options, runs a verb, returns the exit code.
-- 0 done, 1 refused or failed, 2 usage, 3 no node reachable, 4 the outcome of a write is unknown.

require "veena.aliases"

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local help = require "veena.help"
local options = require "veena.options"
local repl = require "veena.repl"
local term = require "veena.term"
local version = require "veena.version"

local function complain(message)
  io.stderr:write("veena: ", message, "\n")
end

local function run(args)
  local global, rest, problem = options.read_global(args)
  if not global then
    complain(problem)
    return EXIT.USAGE
  end
  if global.version then
    print("veena " .. version)
    return 0
  end
  if rest[1] == "-e" then
    if #rest ~= 2 then
      complain("-e takes one chunk of Lua")
      return EXIT.USAGE
    end
    return repl.evaluate(global, rest[2])
  end
  if rest[1] == "repl" or (#rest == 0 and not global.help and term.is_terminal("stdin")) then
    return repl.start(global)
  end
  if global.help then
    help.print(rest)
    return 0
  end
  if #rest == 0 then
    complain("no command; `veena help` lists them, `veena repl` reads Lua from standard input")
    return EXIT.USAGE
  end
  if rest[1] == "help" then
    return help.print({ table.unpack(rest, 2) }) and 0 or EXIT.USAGE
  end
  if rest[1]:find("/", 1, true) then -- how a script that begins with `#!/usr/bin/env veena` is run
    table.insert(rest, 1, "run")
  end
  local verb, words = help.find_verb(rest)
  if verb and verb.raw then
    return verb.raw(global, { table.unpack(rest, words + 1) })
  end
  if not verb then
    complain(help.unknown(rest))
    return EXIT.USAGE
  end
  local call, wrong = options.read_verb(verb, { table.unpack(rest, words + 1) })
  if not call then
    complain(verb.name .. ": " .. wrong .. "\nusage: veena " .. help.usage(verb))
    return EXIT.USAGE
  end
  call.global = global
  local ok, code = pcall(verb.run, client.new(global), call)
  if ok then
    return code or 0
  end
  if type(code) == "table" and code.exit then
    if global.json and code.answer then
      io.write(code.answer.body)
    end
    if code.message then
      complain(code.message)
    end
    return code.exit
  end
  error(code, 0)
end

return run(...)
