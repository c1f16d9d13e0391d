-- The REPL: the command's verbs as Lua functions, a terminal that helps, one session that outlives its calls.

local client = require "veena.client"
local command = require "veena.command"
local completion = require "veena.completion"
local contexts = require "veena.contexts"
local edit = require "veena.edit"
local help = require "veena.help"
local json = require "veena.json"
local options = require "veena.options"
local output = require "veena.output"
local records = require "veena.repl.records"
local sessions = require "veena.repl.session"
local spellings = require "veena.spellings"
local term = require "veena.term"
local terminal = require "veena.terminal"
local verbs = require "veena.verbs"
local version = require "veena.version"

local repl = {}

local HISTORY = ".veena_history"

-- ---- verbs as functions ----

-- The words for `name = value`: a list of an option that may be repeated is given one by one, others as JSON.
local function option_words(verb, name, value)
  name = name:gsub("_", "-")
  local kind
  for _, option in ipairs(verb.options or {}) do
    kind = option.name == name and option.kind or kind
  end
  if value == true and kind ~= "boolean" then
    return { "--" .. name }
  elseif value == false and kind ~= "boolean" then
    return {}
  end
  local words = {}
  for i, v in ipairs(kind == "list" and type(value) == "table" and type(next(value)) ~= "string" and value
    or { value }) do
    words[i] = ("--%s=%s"):format(name, type(v) == "table" and json.encode(v) or tostring(v))
  end
  return words
end

-- `f("a", "b", { option = value })` as the call that options.read_verb makes of words.
local function read_call(verb, global, ...)
  local words = {}
  for _, value in ipairs{ ... } do
    if type(value) == "table" then
      for name, v in pairs(value) do
        local more = type(name) == "number" and { tostring(v) } or option_words(verb, name, v)
        table.move(more, 1, #more, #words + 1, words)
      end
    else
      words[#words + 1] = tostring(value)
    end
  end
  local call, wrong = options.read_verb(verb, words, true)
  if not call then
    client.fail(2, ("%s: %s; see help%q"):format(verb.name, wrong, verb.name))
  end
  call.global = global
  return call
end

local Verb = {}
Verb.__call = function(self, ...)
  if getmetatable((...)) == Verb and self.verb then -- topics:list() means topics.list()
    return self.run(select(2, ...))
  end
  return self.run(...)
end
Verb.__tostring = function(self)
  return ("%s(): %s%s"):format(self.shown, self.about, self.verb and ("; see help(%s)"):format(self.shown) or "")
end
-- What its name alone does at the prompt: `alone`, or a word about it.
Verb.__repl = function(self)
  (self.alone or print)(self)
end

local tellers = setmetatable({}, { __mode = "k" }) -- of what a verb has returned: how it is shown

local function verb_function(session, verb)
  local shown = verb.name:gsub(" ", "."):gsub("-", "_")
  return setmetatable({
    verb = verb, shown = shown, about = verb.about,
    run = function(...)
      if verb.raw then
        client.fail(2, ("%s is not available in Lua; run `veena %s`"):format(verb.name, verb.name))
      end
      local call = read_call(verb, session.global, ...)
      call.is_function, call.switch_context = true, session.switch_context
      command.call(verb, session.client, call)
      if call.value then
        tellers[call.value] = call.tell or function() end -- a change has said what it did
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

-- ---- help ----

local INTRO = {
  "Type a command as in the shell: status, topics create orders --partitions 3.",
  'Every command is a function: topics(), topics.create("orders", { partitions = 3 }), why"orders/3".',
  "Results have the fields that --json shows: status().term, #assignments{ owner = \"n1\" }",
  "In a loop or a script, print a result with show(status()).",
  'A topic has methods, too: t = topic"orders"  t.retention_ms  t:alter{ retention_ms = 0 }',
  'help"jobs" shows common tasks; help"topics.create" describes one function.',
  "Tab completes, input can span lines, Ctrl-C cancels a call, and quit or Ctrl-D exits.",
}

local function help_of_all()
  for _, line in ipairs(INTRO) do
    help.print_beside("", line)
  end
  help.print_verbs(function(verb)
    return (verb.name:gsub(" ", "."):gsub("-", "_"))
  end)
end

-- Of a function, or of a text: a name as it is called here or by the command. A group's name is for all of it.
local function help_of(what)
  local is_function = getmetatable(what) == Verb
  if is_function and not what.verb then
    print(tostring(what))
    return
  end
  local words = {}
  for word in (is_function and what.shown or tostring(what)):gmatch("[^%s.]+") do
    words[#words + 1] = word
  end
  help.print(words, true)
end

local function add_help(env)
  env.help = setmetatable({ shown = "help", about = 'List all functions, or describe one: help"topics.create"',
    alone = help_of_all,
    run = function(what)
      return setmetatable({}, { __name = "help", __repl = function()
        (what == nil and help_of_all or help_of)(what)
      end })
    end }, Verb)
end

local function add_show(env)
  env.show = setmetatable({ shown = "show", about = "Print a value as the prompt does",
    run = function(...)
      for _, value in ipairs{ ... } do
        repl.show(value)
      end
    end }, Verb)
end

local LEAVE = {} -- the error that ends a session

local function add_leave(env)
  local function leave()
    error(LEAVE, 0)
  end
  for _, name in ipairs{ "quit", "exit" } do
    env[name] = setmetatable({ shown = name, about = "Exit the REPL", alone = leave, run = leave }, Verb)
  end
end

-- ---- completion ----

-- A name inside quotes is the cluster's; any other is a field or a function.
local function lua_candidates(session, env, text)
  local before, quoted = text:match("([%w_.]*)[%s(]*[\"']([^\"']*)$")
  if quoted and select(2, text:gsub("[\"']", "")) % 2 == 1 then
    local words = ({ topic = "topics get", member = "members get" })[before] or before:gsub("%.", " ")
    return completion.candidates((words ~= "" and words or "topics get") .. " " .. quoted, session.connect, true)
  end
  local path, sep, last = text:match("([%a_][%w_.]*)([.:])([%w_]*)$")
  local scope = env
  if path then
    for name in path:gmatch("[^.]+") do
      scope = type(scope) == "table" and scope[name] or nil
    end
  else
    last = text:match("([%a_][%w_]*)$") or ""
  end
  if type(scope) ~= "table" then
    return {}, last
  end
  local out, seen = {}, {}
  local function add(t)
    for name, value in pairs(t) do
      local fits = sep ~= ":" or type(value) == "function"
      if type(name) == "string" and name:sub(1, #last) == last and not seen[name] and fits
        and not name:find("^_") then
        seen[name] = true
        out[#out + 1] = name
      end
    end
  end
  if records.is_record(scope) then
    if sep ~= ":" then add(scope.record) end
    add(rawget(scope, "methods"))
  elseif getmetatable(scope) == Verb then
    for name, value in pairs(scope) do
      if getmetatable(value) == Verb and name:sub(1, #last) == last then
        out[#out + 1] = name
      end
    end
  else
    add(scope)
    if scope == env and last ~= "" then
      add(_G)
    end
  end
  table.sort(out)
  return out, last
end

local function common_prefix(list)
  local prefix = list[1] or ""
  for _, text in ipairs(list) do
    while text:sub(1, #prefix) ~= prefix do
      prefix = prefix:sub(1, -2)
    end
  end
  return prefix
end

local function completer(session, env)
  return function(text)
    local list, typed
    if text:find("%S%s") and session.is_command(text, env) then
      list, typed = completion.candidates(text, session.connect, true)
    else
      list, typed = lua_candidates(session, env, text)
    end
    return common_prefix(list):sub(#typed + 1), list
  end
end

-- ---- reading, running, printing ----

-- `less` is no part of every system; `more` is.
local PAGER = "if command -v less >/dev/null; then exec less -FRX; else exec more; fi"

-- What does not fit the screen goes through a pager; Ctrl-C ends that, too.
local function paged(f, ...)
  local height = term.height()
  if not (height and term.is_terminal("stdin")) then
    return f(...)
  end
  local text, ok, result = terminal.capture(f, ...)
  local _, lines = text:gsub("\n", "")
  local pager = lines >= height and io.popen(os.getenv("PAGER") or PAGER, "w")
  terminal.write_trusted(pager or io.stdout, text)
  if pager then
    pager:close()
  end
  if not ok then
    error(result, 0)
  end
  return result
end

local function show(value)
  local mt = type(value) == "table" and getmetatable(value)
  if tellers[value] then
    tellers[value]()
  elseif mt and mt.__repl then
    mt.__repl(value)
  elseif type(value) == "table" and not (mt and mt.__tostring) then
    local ok, text = pcall(json.encode, value)
    print(ok and text or tostring(value))
  else
    print(output.clean(value))
  end
end

function repl.show(value)
  terminal.guard(show, value)
end

-- One line with what to do; nothing of Lua's own stack.
local function complain(e)
  if type(e) == "table" and e.interrupted then
    terminal.complain("stopped")
  elseif type(e) == "table" and (e.message or e.exit) then
    return e.message and terminal.complain(tostring(e.message))
  elseif tostring(e):find("^input:%d+: attempt to call a nil value %(global") then
    terminal.complain(("no function %s; help() lists them"):format(tostring(e):match("global '([^']+)'")))
  else
    terminal.complain((tostring(e):gsub("^%[string \"[^\n]-\"%]:", "line "):gsub("\n.*", "")))
  end
end

local function run_command(session, text)
  local typed, problem = options.words((text:gsub("^%s*veena%s", "")))
  local flags, words, wrong = options.split(typed)
  if problem or wrong then
    client.fail(2, problem or wrong)
  end
  local verb = not flags.help and spellings.find(words)
  local code
  if verb and (verb.name == "agent" or verb.name == "repl") then
    client.fail(2, ("run `veena %s` from a shell"):format(verb.name))
  elseif not verb or verb.names == "many" or verb.name:find(" get$") or verb.name:find(" show$") then
    code = paged(command.run, flags, words, session) -- Other commands may prompt, or report progress.
  else
    code = command.run(flags, words, session)
  end
  if code ~= 0 then
    client.fail(code)
  end
end

local PSQL = { ["\\q"] = "quit", ["\\?"] = "help", ["\\h"] = "help", ["?"] = "help" }

-- An expression's value is printed, so it is tried first. nil and true: the text is not whole yet.
local function compile(text, env, session)
  text = text:gsub("^\xef\xbb\xbf", "")
  text = PSQL[text:match("^%s*(%S+)%s*$")] or text
  if session.is_command(text, env) then
    return function() run_command(session, text) end
  end
  local chunk = load("return " .. text, "=input", "t", env)
  if chunk then
    return chunk
  end
  local why
  chunk, why = load(text, "=input", "t", env)
  if why and why:find("<eof>", 1, true) then
    return nil, why, true
  end
  local first = why and text:match("^%s*(%a+)%s+[%a-][%w%s/-]*$")
  local is_mistyped_command = first and load("local " .. first) -- not a keyword
  return chunk, is_mistyped_command and help.unknown((options.words(text))) or why
end

-- The exit code, and whether the session is over.
local function run(...)
  local results = table.pack(edit.call(...))
  if results[2] == LEAVE then
    return 0, true
  elseif not results[1] then
    complain(results[2])
    return type(results[2]) == "table" and results[2].exit or 1
  end
  for i = 2, results.n do
    local shown = table.pack(edit.call(paged, repl.show, results[i]))
    if shown[2] == LEAVE then
      return 0, true
    elseif not shown[1] then
      complain(shown[2])
      return type(shown[2]) == "table" and shown[2].exit or 1
    end
  end
  return 0
end

local function environment(global)
  local session = sessions.new(global)
  local env = setmetatable({}, { __index = _G })
  env.CLIENT = session.client
  add_verbs(session, env)
  records.add(session, env)
  add_help(env)
  add_show(env)
  add_leave(env)
  session.note_builtins(env)
  return env, session
end

local function has_password(text)
  return text:find("%-%-user[%s=]+%S*:") or text:find("%w:[^%s/]+@") or text:find("%-%-password[%s=]")
    or text:find("%-%-token[%s=]")
end

local function from_terminal(env, session)
  session.client:password() -- now, and not in the middle of a line that is being completed
  local home = os.getenv("HOME")
  edit.open(home and home .. "/" .. HISTORY or nil)
  print(output.clean(("veena %s at %s%s; type help or quit"):format(version, session.client.urls[1],
    session.global.user and " as " .. session.global.user or "")))
  help.print_first()
  local complete = completer(session, env)
  local pending = ""
  while true do
    local prompt = output.clean(contexts.label(session.global) or ""):sub(-60)
    local line, why = edit.read(prompt .. (pending == "" and "> " or ">> "), complete)
    if line then
      local text = pending == "" and line or pending .. "\n" .. line
      local chunk, wrong, is_unfinished = compile(text, env, session)
      if is_unfinished then
        pending = text
      else
        pending = ""
        if text:find("%S") and not has_password(text) then
          edit.remember((text:gsub("\n", " ")))
        end
        local word = text:match("^%s*(%a%a+)%s*$")
        if not chunk then
          complain(wrong)
        elseif word and env[word] == nil and load("local " .. word) and not session.is_command(text, env) then
          complain(("%s is nil; %s"):format(word, help.unknown{ word }))
        elseif select(2, run(terminal.guard, chunk)) then
          return 0
        end
      end
    elseif why == "interrupted" then
      pending = ""
    else
      print()
      return 0
    end
  end
end

-- Standard input as a script, statement by statement as they become whole; the first failure ends it.
local function from_pipe(env, session)
  local pending = ""
  for line in io.lines() do
    pending = pending == "" and line or pending .. "\n" .. line
    local chunk, wrong, is_unfinished = compile(pending, env, session)
    if not is_unfinished then
      pending = ""
      if not chunk then
        complain(wrong)
        return 1
      end
      local code, is_over = run(chunk)
      if code ~= 0 or is_over then
        return code
      end
    end
  end
  if pending:find("%S") then
    complain("the last statement is incomplete")
    return 1
  end
  return 0
end

function repl.start(global)
  local env, session = environment(global)
  if term.is_terminal("stdin") and term.is_terminal("stdout") then
    return from_terminal(env, session)
  end
  return from_pipe(env, session)
end

-- What a script sees: the same functions, and the client as `require "veena.client".current`.
function repl.environment(global)
  local env, session = environment(global)
  client.current = session.client
  return env
end

-- `veena -e 'CHUNK'`: prints what it returns.
function repl.evaluate(global, text)
  local env, session = environment(global)
  local chunk, wrong = compile(text, env, session)
  if not chunk then
    complain(wrong)
    return 2
  end
  return (run(chunk))
end

return repl
