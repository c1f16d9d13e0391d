-- The REPL: read commands and Lua from a terminal, a pipe, `-e` or a script, in one session that outlives its calls.

local EXIT = require "veena.client.exit_codes"
local audience = require "veena.text.audience"
local client = require "veena.client"
local contexts = require "veena.client.contexts"
local edit = require "veena.edit"
local functions = require "veena.repl.functions"
local help = require "veena.shell.help"
local input = require "veena.repl.input"
local output = require "veena.text.output"
local pager = require "veena.repl.pager"
local sessions = require "veena.repl.session"
local slips = require "veena.repl.slips"
local term = require "veena.term"
local terminal = require "veena.text.terminal"
local unknown_fields = require "veena.repl.unknown_fields"
local unset_names = require "veena.repl.unset_names"
local values = require "veena.repl.values"
local version = require "veena.version"

local repl = {}

local HISTORY = ".veena_history"

repl.show = values.show

-- One line with what to do; nothing of Lua's own stack.
local function complain(e)
  if type(e) == "table" and e.interrupted then
    terminal.complain("stopped")
  elseif type(e) == "table" and (e.message or e.exit) then
    return e.message and terminal.complain(tostring(e.message))
  else
    terminal.complain((tostring(e):gsub("^%[string \"[^\n]-\"%]:", "line "):gsub("\n.*", "")))
  end
end

-- Returns the exit code for a failed call, and whether the session is over.
local function handle_failure(e)
  if e == functions.LEAVE then
    return 0, true
  end
  complain(e)
  return type(e) == "table" and e.exit or EXIT.FAILED
end

-- Calls a function and prints its results. Returns the exit code, and whether the session is over.
local function run(...)
  local results = table.pack(edit.call(...))
  if not results[1] then
    return handle_failure(results[2])
  end
  for i = 2, results.n do
    local ok, failure = edit.call(pager, values.show, results[i])
    if not ok then
      return handle_failure(failure)
    end
  end
  return 0
end

local function open_session(global)
  audience.source = "script"
  local session = sessions.new(global)
  local env = { CLIENT = session.client }
  client.current = session.client
  functions.add(session, env)
  session.note_builtins(env)
  unset_names.watch(env, session.locals)
  unknown_fields.use_session(session)
  values.use_options(global)
  return session
end

local function has_password(text)
  return text:find("%-%-user[%s=]+%S*:") or text:find("%w:[^%s/]+@") or text:find("%-%-password[%s=]")
    or text:find("%-%-token[%s=]")
end

-- Runs the statements of one input until one fails. Returns whether the session is over.
local function run_statements(session, statements)
  for i, text in ipairs(statements) do
    audience.source = "prompt" -- The last statement may have been `run`, which starts a script.
    local chunk, problem = input.compile(session, text)
    local word = text:match("^%s*(%a%a+)%s*$")
    if word and not session.is_defined(word) and load("local " .. word) and not session.is_command(text) then
      chunk, problem = nil, ("%s is nil; %s"):format(word, help.unknown{ word })
    end
    local code, is_over
    if chunk then
      code, is_over = run(terminal.guard, chunk)
    else
      code = handle_failure(problem)
    end
    values.end_statement()
    for _, notes in ipairs{ slips.list_hidden(session), slips.list_surprises(code ~= 0) } do
      for _, note in ipairs(notes) do
        terminal.complain("note: " .. note)
      end
    end
    if code ~= 0 and (edit.drop_aside() .. table.concat(statements, "", i + 1)):find("%S") then
      terminal.complain("the rest of the block was not run")
    end
    if code ~= 0 or is_over then
      return is_over
    end
  end
end

local function from_terminal(session)
  session.is_at_prompt = true
  audience.has_prompt = true
  session.client:password() -- now, and not in the middle of a line that is being completed
  local home = os.getenv("HOME")
  edit.open(home and home .. "/" .. HISTORY or nil)
  print(output.clean(("veena %s at %s%s; type help or quit"):format(version, session.client.urls[1],
    session.global.user and " as " .. session.global.user or "")))
  help.print_first()
  local completer = require "veena.repl.completer"
  local pending = "" -- the lines of an unfinished statement, each with its line break
  local function complete(typed)
    return completer.complete(session, pending .. typed)
  end
  while true do
    audience.is_fed = audience.is_fed and term.has_input()
    local prompt = output.clean(contexts.label(session.global) or ""):sub(-60)
    local typed, why = edit.read(prompt .. (pending == "" and "> " or ">> "), complete)
    if why == "end" then
      print()
      return 0
    end
    local text = typed and pending .. typed or ""
    local statements, problem, is_unfinished = input.split(session, text)
    pending = is_unfinished and text .. "\n" or ""
    if not is_unfinished then
      if text:find("%S") and not has_password(text) then
        edit.remember((text:gsub("\n+$", "")))
      end
      if not statements then
        complain(problem)
      elseif run_statements(session, statements) then
        return 0
      end
    end
  end
end

-- Standard input as a script, statement by statement as they become whole; the first failure ends it.
local function from_pipe(session)
  local pending, stream = "", io.input() -- The script may choose another input for itself.
  for line in stream:lines() do
    if line:find("\0", 1, true) then
      return handle_failure("standard input is not UTF-8; save it as UTF-8")
    end
    pending = pending == "" and line or pending .. "\n" .. line
    local chunk, problem, is_unfinished = input.compile(session, pending)
    if not is_unfinished then
      problem = problem or input.check_next_line(session, pending, term.peek_line(stream))
      pending = ""
      if problem then
        return handle_failure(problem)
      end
      local code, is_over = run(chunk)
      if code ~= 0 or is_over then
        return code
      end
    end
  end
  if pending:find("%S") then
    return handle_failure("the last statement is incomplete")
  end
  return 0
end

function repl.start(global)
  local session = open_session(global)
  if term.is_terminal("stdin") and term.is_terminal("stdout") then
    return from_terminal(session)
  end
  return from_pipe(session)
end

-- What a script sees: the same functions, and the client as `require "veena.client".current`.
function repl.environment(global)
  local session = open_session(global)
  return session.env, session
end

-- Loads the script of `veena run`. The path "-" means standard input.
function repl.load_script(global, path, arguments)
  return input.load_file(select(2, repl.environment(global)), path, arguments)
end

-- `veena -e 'CHUNK'`: prints what it returns.
function repl.evaluate(global, text)
  local chunk, problem = input.compile(open_session(global), text)
  if not chunk then
    complain(problem)
    return EXIT.USAGE
  end
  return (run(chunk))
end

return repl
