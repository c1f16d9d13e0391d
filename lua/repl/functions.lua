-- The commands as Lua functions, and the REPL's own: help, show, sleep and quit.

local EXIT = require "veena.client.exit_codes"
local arguments = require "veena.repl.arguments"
local client = require "veena.client"
local command = require "veena.shell.command"
local fields = require "veena.repl.fields"
local help = require "veena.shell.help"
local nearest = require "veena.repl.nearest"
local options = require "veena.shell.options"
local output = require "veena.text.output"
local records = require "veena.repl.records"
local rows = require "veena.repl.rows"
local term = require "veena.term"
local terminal = require "veena.text.terminal"
local values = require "veena.repl.values"
local verbs = require "veena.shell.verbs"

local functions = {}

functions.LEAVE = {} -- the error that ends a session

-- The metatable of a function. It has `shown` (its name), `about` and `run`, and a command also has `verb`. The
-- functions of a group are fields of the group's own.
local Verb = {}

---@param ... any
---@return any ...
function Verb.__call(self, ...)
  if getmetatable((...)) == Verb and self.verb then -- topics:list() means topics.list()
    return self.run(select(2, ...))
  end
  return self.run(...)
end

local IS_OPTIONAL = { verb = true, run = true, alone = true }

-- Without its call, `settings.max_moves` would be nil.
---@param key any
---@return nil
function Verb.__index(self, key)
  if IS_OPTIONAL[key] or type(key) ~= "string" then
    return nil
  end
  local commands = {}
  for name, value in pairs(self) do
    commands[name] = getmetatable(value) == Verb or nil
  end
  local meant = nearest(key, commands)
  local advice = ("%s is a function, so call it first"):format(self.shown)
  if meant then
    advice = ("did you mean %s.%s?"):format(self.shown, meant)
  end
  error(("%s.%s was never set; %s"):format(self.shown, key, advice), 2)
end

---@return string
function Verb.__tostring(self)
  return ("%s(): %s%s"):format(self.shown, self.about, self.verb and ("; see help(%s)"):format(self.shown) or "")
end

-- The name alone, typed at the prompt, runs `alone` or prints the description.
function Verb.__repl(self)
  (self.alone or print)(self)
end

---@param value any
---@return boolean
function functions.is_function(value)
  return getmetatable(value) == Verb
end

local function function_name(verb)
  return (verb.name:gsub(" ", "."):gsub("-", "_"))
end

-- A script can inspect the report of a check that has failed. It must stop if there is no report, or if it has demanded
-- a pass, because its next statement may restart a server or push a policy.
---@param call table
---@param status integer? the command's exit status
---@return boolean
local function must_stop(call, status)
  local has_failed = status == EXIT.FAILED or status == EXIT.UNREACHABLE or status == EXIT.DRIFT
  return has_failed and (not call.value or call.options.wait == true or call.options.strict == true)
end

---@param session table
---@param verb table
---@param ... any the arguments of a call
local function check_for_empty_results(session, verb, ...)
  for i = 1, select("#", ...) do
    if rows.is_empty_result((select(i, ...))) then
      local problem = ("argument %d is an empty list, which counts as no argument"):format(i)
      if session.is_at_prompt then
        arguments.refuse(verb, problem)
      end
      terminal.complain(("warning: %s: %s"):format(verb.name, problem))
    end
  end
end

-- A script that previews its changes reads the same fields with and without `dry_run`, so the result may have both.
---@param verb table
---@param call table
local function mark_fields(verb, call)
  local shape = call.returns or verb.returns
  if shape and call.options["dry-run"] then
    shape = "dry_run|" .. shape
  elseif shape and options.find(verb.options, "--dry-run") then
    shape = shape .. "|dry_run"
  end
  if shape then
    fields.mark(call.value, shape)
  end
end

local function verb_function(session, verb)
  return setmetatable({
    verb = verb, shown = function_name(verb), about = verb.about,
    run = function(...)
      if verb.raw then
        client.fail(EXIT.USAGE, ("%s is not available in Lua; run `veena %s`"):format(verb.name, verb.name))
      end
      local _ <close> = fields.suspend_checks()
      check_for_empty_results(session, verb, ...)
      local call = arguments.read(verb, session.global, ...)
      call.switch_context = session.switch_context
      local status = command.call(verb, session.client, call)
      if must_stop(call, status) then
        if call.tell then
          terminal.guard(call.tell)
        end
        client.fail(status, verb.name .. ": the check did not pass")
      end
      if call.value then
        mark_fields(verb, call)
        rows.mark(verb, call.value, call.tell ~= nil)
        values.set_printer(call.value, call.tell)
        return call.value
      end
    end,
  }, Verb)
end

-- `topics create` is topics.create; what a group does alone is its alias: topics() is `topics list`.
local function add_verbs(session, env)
  for _, verb in ipairs(verbs.all()) do
    local f = verb_function(session, verb)
    local group, word = verb.name:match("^(%S+) (.+)$")
    if group then
      group, word = group:gsub("-", "_"), word:gsub("[- ]", "_")
      env[group] = getmetatable(env[group]) == Verb and env[group] or setmetatable({ shown = group, about = "" }, Verb)
      rawset(env[group], word, f)
      if verb.alias == verb.name:match("^%S+") or not env[group].run then
        env[group].run, env[group].verb, env[group].about = f.run, verb, verb.about
      end
    else
      local name = verb.name:gsub("-", "_")
      local existing = rawget(env, name) or f
      env[name], existing.run, existing.verb, existing.about = existing, f.run, verb, verb.about
    end
  end
end

local INTRO = {
  "Type a command as in the shell: status, topics create orders --partitions 3.",
  'Every command is a function: topics(), topics.create("orders", { partitions = 3 }), why"orders/3".',
  "Results have the fields that --json shows: status().term, #assignments{ leader = \"b1\" }",
  "In a loop or a script, print a result with show(status()), and wait with sleep(seconds).",
  'A topic has methods, too: t = topic"orders"  t.retention_ms  t:alter{ retention_ms = 0 }',
  'help"jobs" shows common tasks; help"topics.create" describes one function.',
  "Tab completes, input can span lines, Ctrl-C cancels a call, and quit or Ctrl-D exits.",
}

local function help_of_all()
  for _, line in ipairs(INTRO) do
    help.print_beside("", line)
  end
  help.print_verbs(function_name)
end

-- Describes a function, or the command or group that the arguments name.
local function help_of(what, ...)
  local is_function = getmetatable(what) == Verb
  if is_function and not what.verb then
    print(tostring(what))
    return
  end
  if type(what) == "string" and what:find("^docs/") then
    help.print({ what })
    return
  end
  local words = {}
  for word in table.concat({ is_function and what.shown or tostring(what), ... }, " "):gmatch("[^%s.]+") do
    table.insert(words, word)
  end
  help.print(words, true)
end

local function run_help(...)
  local given = table.pack(...)
  return setmetatable({}, { __name = "help", __repl = function()
    (given[1] == nil and help_of_all or help_of)(table.unpack(given, 1, given.n))
  end })
end

local function show(...)
  for i = 1, select("#", ...) do
    local value = select(i, ...)
    if value ~= nil or output.is_for_terminal() then
      values.show(value)
    end
  end
end

local function leave()
  error(functions.LEAVE, 0)
end

---@param session table
---@param env table
function functions.add(session, env)
  local function add(name, about, run, alone)
    env[name] = setmetatable({ shown = name, about = about, run = run, alone = alone }, Verb)
  end
  add_verbs(session, env)
  records.add(session, env)
  add("help", 'List all functions, or describe one: help"topics.create"', run_help, help_of_all)
  add("show", "Print a value as the prompt does", show)
  add("sleep", "Wait for a number of seconds", term.sleep)
  add("quit", "Exit the REPL", leave, leave)
  add("exit", "Exit the REPL", leave, leave)
end

return functions
