-- The REPL: the command's verbs as Lua functions, a terminal that helps, one session that outlives its calls.

local client = require "veena.client"
local edit = require "veena.edit"
local help = require "veena.help"
local http = require "veena.http"
local json = require "veena.json"
local options = require "veena.options"
local output = require "veena.output"
local term = require "veena.term"
local verbs = require "veena.verbs"
local version = require "veena.version"

local repl = {}

local HISTORY = ".veena_history"
local PLURAL_LIMIT = 1000 -- records of a list that are shown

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
  for i, v in ipairs(kind == "list" and type(value) == "table" and value or { value }) do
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
  local call, wrong = options.read_verb(verb, words)
  if not call then
    client.fail(2, ("%s: %s; see help%q"):format(verb.name, wrong, verb.name))
  end
  call.global = global
  return call
end

local Verb = {}
Verb.__call = function(self, ...)
  self.run(...)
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
      call.is_function = true
      verb.run(session.client, call)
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
      env[name] = env[name] and setmetatable({ run = f.run, verb = verb, shown = name, about = verb.about },
        Verb) or f
    end
  end
end

-- ---- records and lists ----

local Record, List = {}, {}

-- Fields of the record win over methods of the same name; call reaches those.
Record.__index = function(self, key)
  local value = rawget(self, "record")[key]
  if value ~= nil then
    return value
  end
  return rawget(self, "methods")[key]
end

local function scalar(value)
  if type(value) ~= "table" then
    return value == json.null and "-" or tostring(value)
  end
  return next(value) == nil and "-" or json.encode(value)
end

-- A list of objects within a record, partition_stats: a table of its own below the fields.
local function show_rows(name, list)
  local titles, rows = {}, {}
  for field in pairs(list[1]) do
    titles[#titles + 1] = field
  end
  table.sort(titles)
  for i, item in ipairs(list) do
    rows[i] = {}
    for k, field in ipairs(titles) do
      rows[i][k] = item[field] ~= nil and scalar(item[field]) or nil
    end
  end
  print("\n" .. name)
  output.table(titles, rows)
end

function Record.__repl(self)
  local facts, lists = {}, {}
  for name, value in pairs(self.record) do
    if type(value) == "table" and type(value[1]) == "table" then
      lists[#lists + 1] = { name, value }
    else
      facts[#facts + 1] = { name, scalar(value) }
    end
  end
  table.sort(facts, function(a, b) return a[1] < b[1] end)
  output.facts(facts)
  table.sort(lists, function(a, b) return a[1] < b[1] end)
  for _, list in ipairs(lists) do
    show_rows(list[1], list[2])
  end
end
Record.__name = "record"

local function record_new(record, methods)
  local self = setmetatable({ record = record, methods = methods }, Record)
  methods.call = function(r, name, ...)
    local f = methods[name]
    if not f then
      client.fail(2, ("no method %q"):format(tostring(name)))
    end
    return f(r, ...)
  end
  return self
end

-- Pages are fetched as they are read: `for i, t in ipairs(topics())`, `#topics()`, `topics()[3]`.
local function fetch(self, want)
  while not self.done and (not want or #self.items < want) do
    local page = self.session.client:call("GET", client.path(self.path, self.query))
    for _, record in ipairs(page[self.plural]) do
      self.items[#self.items + 1] = self.make(record)
    end
    self.query.page_token = page.next_page_token
    self.done = not page.next_page_token or page.next_page_token == ""
  end
end
List.__index = function(self, key)
  if math.type(key) == "integer" then
    fetch(self, key)
    return self.items[key]
  end
end
List.__len = function(self)
  fetch(self)
  return #self.items
end
List.__name = "list"
function List.__repl(self)
  fetch(self, PLURAL_LIMIT)
  local rows = {}
  for i = 1, math.min(#self.items, PLURAL_LIMIT) do
    local row = {}
    for k, field in ipairs(self.fields) do
      local value = self.items[i].record[field]
      row[k] = value ~= nil and scalar(value) or nil
    end
    rows[i] = row
  end
  local titles = {}
  for k, field in ipairs(self.fields) do
    titles[k] = field:upper()
  end
  output.table(titles, rows)
  if not self.done then
    print("more results are available by index, such as topics()[" .. #self.items + 1 .. "]")
  end
end

local function list_new(session, path, query, plural, fields, make)
  return setmetatable({ session = session, path = path, query = query or {}, plural = plural, fields = fields,
    make = make, items = {} }, List)
end

local function topic_methods(session, name)
  local c = session.client
  local path = "/v1/topics/" .. http.escape(name)
  return {
    alter = function(_, change)
      return session.topic((c:call("PATCH", path, change)).name)
    end,
    delete = function(_)
      verbs.find("topics delete").run(c, { args = { name }, options = {}, global = session.global })
    end,
    assignments = function(_)
      return list_new(session, path .. "/assignments", {}, "assignments",
        { "partition", "state", "owner_id", "target_id", "version" }, function(r) return record_new(r, {}) end)
    end,
  }
end

local function add_records(session, env)
  function session.topic(name)
    local record = session.client:call("GET", "/v1/topics/" .. http.escape(name))
    return record_new(record, topic_methods(session, name))
  end
  env.topic = session.topic
  function env.member(id)
    for _, m in ipairs(session.client:call("GET", "/v1/cluster/members").members) do
      if m.id == id then
        return record_new(m, {})
      end
    end
    client.fail(1, ("no member %q; members() lists them"):format(tostring(id)))
  end
  env.topics.run = function(query)
    return list_new(session, "/v1/topics", type(query) == "table" and query or {}, "topics",
      { "name", "partitions", "retention_ms", "role", "labels" }, function(t)
        return record_new(t, topic_methods(session, t.name))
      end)
  end
  env.topics.list.run = env.topics.run
  local without_name = env.topics.get.run -- says what is missing
  env.topics.get.run = function(name)
    return (name and session.topic or without_name)(name)
  end
  env.members.run = function(query)
    return list_new(session, "/v1/cluster/members", type(query) == "table" and query or {}, "members",
      { "id", "kind", "status", "placeable", "draining", "owned_partitions", "addr" },
      function(m) return record_new(m, {}) end)
  end
  env.members.list.run = env.members.run
  -- What policies see of now, with the methods they have: cluster():load("b7").
  function env.cluster()
    return require("veena.spec").cluster((require "veena.live_state"(session.client)))
  end
  Verb.__call = function(self, ...)
    return self.run(...)
  end
end

-- ---- help ----

local INTRO = {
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

local function names_of(session, path, plural, field, prefix)
  local ok, page = pcall(session.client.call, session.client, "GET",
    client.path(path, plural == "topics" and { prefix = prefix ~= "" and prefix or nil, limit = 50 } or {}))
  local out = {}
  for _, record in ipairs(ok and page[plural] or {}) do
    if record[field]:sub(1, #prefix) == prefix then
      out[#out + 1] = record[field]
    end
  end
  return out
end

local MEMBERS_OF = { member = true, members = true, decommission = true, forget = true, servers = true }

-- A name inside quotes is the cluster's; any other is a field or a function.
local function candidates(session, env, text)
  local before, quoted = text:match("([%w_.]*)[%s(]*[\"']([^\"']*)$")
  if quoted then
    if MEMBERS_OF[before:match("^[%w_]*")] then
      return names_of(session, "/v1/cluster/members", "members", "id", quoted), quoted
    end
    return names_of(session, "/v1/topics", "topics", "name", quoted), quoted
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
  if getmetatable(scope) == Record then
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
    local list, typed = candidates(session, env, text)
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
  local lines, plain = {}, print
  _G.print = function(...) -- luacheck: ignore 122
    local parts = table.pack(...)
    for i = 1, parts.n do
      parts[i] = tostring(parts[i])
    end
    lines[#lines + 1] = table.concat(parts, "\t")
  end
  local ok, e = pcall(f, ...)
  _G.print = plain -- luacheck: ignore 122
  if not ok then
    error(e, 0)
  end
  local text = table.concat(lines, "\n")
  local _, breaks = text:gsub("\n", "")
  local pager = breaks + 2 > height and io.popen(os.getenv("PAGER") or PAGER, "w")
  if pager then
    pager:write(text, "\n")
    pager:close()
  elseif #lines > 0 then
    print(text)
  end
end

function repl.show(value)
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

-- One line with what to do; nothing of Lua's own stack.
local function complain(e)
  if type(e) == "table" and e.interrupted then
    io.stderr:write("stopped\n")
  elseif type(e) == "table" and e.message then
    io.stderr:write(e.message, "\n")
  elseif tostring(e):find("^input:%d+: attempt to call a nil value %(global") then
    io.stderr:write(("no function %s; help() lists them\n"):format(tostring(e):match("global '([^']+)'")))
  else
    io.stderr:write((tostring(e):gsub("^%[string \"[^\n]-\"%]:", "line "):gsub("\n.*", "")), "\n")
  end
end

-- What is wrong with a line that was typed as to a shell, `topics list`; nil: it was not.
local function shell_habit(text)
  local command = text:match("^%s*(%a[%w-]*%s+[%w'\"-][^\n]*)$")
  local call, wrong = help.call(command and command:gsub("^veena%s+", "") or "")
  return call and "use Lua syntax here: " .. call or wrong
end

-- An expression's value is printed, so it is tried first. nil and true: the text is not whole yet.
local function compile(text, env)
  local chunk = load("return " .. text, "=input", "t", env)
  if chunk then
    return chunk
  end
  local why
  chunk, why = load(text, "=input", "t", env)
  if why and why:find("<eof>", 1, true) then
    return nil, why, true
  end
  return chunk, why and (shell_habit(text) or why)
end

-- The exit code, and whether the session is over.
local function run(chunk)
  local results = table.pack(edit.call(chunk))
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
      return 1
    end
  end
  return 0
end

local function environment(global)
  local session = { client = client.new(global), global = global }
  local env = setmetatable({}, { __index = _G })
  env.CLIENT = session.client
  add_verbs(session, env)
  add_records(session, env)
  add_help(env)
  add_show(env)
  add_leave(env)
  return env, session
end

local function from_terminal(env, session)
  session.client:password() -- now, and not in the middle of a line that is being completed
  local home = os.getenv("HOME")
  edit.open(home and home .. "/" .. HISTORY or nil)
  print(("veena %s at %s; help helps, quit leaves"):format(version, session.client.urls[1]))
  local complete = completer(session, env)
  local pending = ""
  while true do
    local line, why = edit.read(pending == "" and "> " or ">> ", complete)
    if line then
      local text = pending == "" and line or pending .. "\n" .. line
      local chunk, wrong, is_unfinished = compile(text, env)
      if is_unfinished then
        pending = text
      else
        pending = ""
        if text:find("%S") then
          edit.remember((text:gsub("\n", " ")))
        end
        if not chunk then
          complain(wrong)
        elseif select(2, run(chunk)) then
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
local function from_pipe(env)
  local pending = ""
  for line in io.lines() do
    pending = pending == "" and line or pending .. "\n" .. line
    local chunk, wrong, is_unfinished = compile(pending, env)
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
  return from_pipe(env)
end

-- What a script sees: the same functions, and the client as `require "veena.client".current`.
function repl.environment(global)
  local env, session = environment(global)
  client.current = session.client
  return env
end

-- `veena -e 'CHUNK'`: prints what it returns.
function repl.evaluate(global, text)
  local env = environment(global)
  local chunk, wrong = compile(text, env)
  if not chunk then
    complain(wrong)
    return 2
  end
  return (run(chunk))
end

return repl
