-- Parse and run one command line, for the shell and for the REPL.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local formats = require "veena.shell.formats"
local options = require "veena.shell.options"
local output = require "veena.text.output"
local spellings = require "veena.shell.spellings"
local terminal = require "veena.text.terminal"

local command = {}

-- Help loads the test kit and several commands, which most command lines do not need.
local function help()
  return require "veena.shell.help"
end

local function check_dashes(verb, call)
  local count = 0
  local function check(name, value)
    if value == "-" and (name == "data" or name == "cacert" or name:upper():find("^%[?DIR")) then
      client.fail(EXIT.USAGE, ("%s: %s must be a path, not standard input or output"):format(verb.name, name))
    elseif value == "-" and not verb.writes_file or value == "@-" or name:find("%-stdin$") then
      count = count + 1
    end
  end
  for i, value in ipairs(verb.runs_program and {} or call.args) do
    local name = verb.args[math.min(i, #verb.args)]
    check(name, name:find("FILE") and value:match("=(%-)$") or value)
  end
  for name, value in pairs(call.options) do
    check(name, value)
  end
  check("cacert", call.flags.cacert)
  if count > 1 then
    client.fail(EXIT.USAGE, verb.name .. ": only one argument can read standard input")
  end
end

---@param verb table
---@param c table
---@param call table
---@return integer? exit_code
local function resolve_and_run(verb, c, call)
  if verb.members_from or next(call.options) then
    require("veena.commands.worker_names").resolve_call(verb, c, call)
  end
  return verb.run(c, call)
end

local function run_verb(verb, c, call)
  local global = call.global
  local _ <close> = terminal.override(output, "no_headers", global["no-headers"])
  local _ <close> = terminal.override(output, "style", global.style)
  local _ <close> = terminal.override(c, "global", global)
  local _ <close> = terminal.override(global, "clock", {}) -- All requests of the command share --timeout.
  local ok, result = pcall(resolve_and_run, verb, c, call)
  if ok then
    return result
  elseif type(result) == "table" and result.answer and global.json and not call.is_function then
    io.write(result.answer.body)
  end
  error(result, 0)
end

-- Runs a parsed call with its output escaped.
---@param verb table
---@param c table the client
---@param call table
---@return integer? exit_code
function command.call(verb, c, call)
  return terminal.guard(run_verb, verb, c, call)
end

-- A function returns the dry run's report instead, whose field `would` a script can test.
---@param verb table
---@param c table
---@param call table
---@return integer? exit_code
local function call_from_line(verb, c, call)
  local code = command.call(verb, c, call)
  local report = call.value
  if call.options["dry-run"] and type(report) == "table" and report.would == false and not report.unchanged then
    return EXIT.FAILED
  end
  return code
end

---@class command.Session
---@field connect fun(flags: table): table, table returns the global options and a client
---@field switch_context? fun(name: string)

-- A failure is raised as { exit, message }.
---@param flags table the global options, as options.split returns them
---@param words string[] the other words
---@param session command.Session
---@return integer exit_code
function command.run(flags, words, session)
  if flags.version and words[1] and words[1] ~= "version" then
    local advice = words[1] == "worker" and "put -- before a command that has options of its own"
      or "`veena help COMMAND` lists the command's options"
    client.fail(EXIT.USAGE, "--version prints veena's version, and cannot be used with a command; " .. advice)
  elseif flags.version then
    words = { "version" }
  elseif flags.help and not words[1] then
    help().print_summary()
    return 0
  elseif flags.help or words[1] == "help" then
    local found = help().print({ table.unpack(words, words[1] == "help" and 2 or 1) })
    return (found or flags.help) and 0 or EXIT.USAGE
  elseif not words[1] then
    client.fail(EXIT.USAGE, "no command; `veena help` lists them, `veena repl` reads Lua from standard input")
  end
  local verb, count = spellings.find(words)
  if not verb then
    error({ exit = EXIT.USAGE, message = help().unknown(words) }, 0)
  elseif verb.raw then
    return verb.raw(session.connect(flags), { table.unpack(words, count + 1) })
  end
  local call, problem = options.read_verb(verb, { table.unpack(words, count + 1) })
  if not call then
    local message = ("%s: %s\nusage: veena %s"):format(verb.name, problem, help().usage(verb))
    error({ exit = EXIT.USAGE, message = message }, 0)
  end
  call.flags, call.switch_context = flags, session.switch_context
  check_dashes(verb, call)
  local global, c = flags, {}
  if not verb.is_local then
    global, c = session.connect(flags)
  end
  call.global = global
  return formats.run(verb, call, function() return call_from_line(verb, c, call) end) or 0
end

return command
