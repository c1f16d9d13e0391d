-- Tab in the REPL: complete a command line, or a Lua name, field, option or quoted argument.
--
-- The fields after `status().` or `m[1].` come from the value itself. Only the functions in READERS are called for
-- that, and the client meanwhile refuses every request that could change something.

local READERS = require "veena.repl.readers"
local client = require "veena.client"
local completion = require "veena.shell.completion"
local functions = require "veena.repl.functions"
local progress = require "veena.progress"
local records = require "veena.repl.records"
local term = require "veena.term"
local terminal = require "veena.text.terminal"
local tokens = require "veena.repl.tokens"
local verbs = require "veena.shell.verbs"

local completer = {}

local TIMEOUT_MS = 2000

local GETTERS = { topic = "topics get", member = "members get" }

local text_at = tokens.text_at

-- ---- values ----

-- Whether list[at] can end an expression that is indexed or called.
local function ends_prefix(list, at)
  local token = list[at]
  return token ~= nil and (token.kind == "name" or token.kind == "string" or token.text:find("^[])}]$") ~= nil)
end

-- The index of the name with which the expression that ends at list[at] starts, as `m` in `m[1].tags`.
local function expression_start(list, at)
  while ends_prefix(list, at) do
    local is_field = text_at(list, at - 1) == "." or text_at(list, at - 1) == ":"
    if list[at].kind ~= "name" then
      at = (list[at].partner or at) - 1
    elseif is_field then
      at = at - 2
    else
      return at
    end
  end
end

-- Evaluates the tokens from `first` to `last`, which must not call anything.
local function evaluate_plain(session, text, list, first, last)
  for at = first, last - 1 do
    assert(not (ends_prefix(list, at) and tokens.arguments_end(list, at + 1)) and list[at].text ~= "function")
  end
  return assert(session.load("return " .. (first <= last and text:sub(list[first].from, list[last].to) or "")))()
end

-- Reads a field without running a function of the user's.
local function field_of(value, key)
  local metatable = getmetatable(value)
  local index = type(metatable) == "table" and metatable.__index
  local is_ours = records.is_wrapper(value) or records.kind(value) or type(value) ~= "table"
  if is_ours or type(index) ~= "function" then
    return value[key]
  end
  return rawget(value, key)
end

local function may_call(session, callee, owner)
  if functions.is_function(callee) then
    return callee.verb ~= nil and READERS[callee.verb.name]
  end
  return session.readers[callee] or callee ~= nil and callee == records.methods(owner).assignments
end

-- Evaluates the expression from list[at] to list[last], step by step. Raises an error if it may not.
local function evaluate(session, text, list, at, last)
  local value, owner = evaluate_plain(session, text, list, at, at), nil
  at = at + 1
  while at <= last do
    local token = list[at]
    local stop = token.partner or at
    if token.text == "." or token.text == ":" then
      value, owner, stop = field_of(value, list[at + 1].text), value, at + 1
    elseif token.text == "[" then
      value, owner = field_of(value, (evaluate_plain(session, text, list, at + 1, stop - 1))), nil
    else
      local inset = token.text == "(" and 1 or 0
      assert(may_call(session, value, owner))
      value, owner = value(evaluate_plain(session, text, list, at + inset, stop - inset)), nil
    end
    at = stop + 1
  end
  return value
end

local function do_nothing() end

-- Calls `fn` in silence, with a short time limit, and with a client that only reads.
local function without_effects(session, fn, ...)
  local exchange = client.exchange
  local _ <close> = terminal.override(client, "exchange", function(c, method, path, body)
    local is_trial = path:find("^/v1/policies/[^/]+/try$") or path:match("^[^?]*") == "/v1/view"
    assert(method == "GET" or is_trial, "completion changes nothing")
    return exchange(c, method, path, body)
  end)
  local _ <close> = terminal.override(session.global, "timeout", TIMEOUT_MS)
  local _ <close> = terminal.override(session.global, "clock", {})
  local _ <close> = terminal.override(progress, "begin", do_nothing)
  local _ <close> = terminal.override(progress, "show", do_nothing)
  local _ <close> = terminal.override(progress, "finish", do_nothing)
  local _ <close> = terminal.override(session.global, "yes", true) -- It must not wait at a question.
  local _ <close> = terminal.override(io, "stderr", { write = do_nothing })
  local _, ok, result = terminal.capture(fn, ...)
  return ok and result or nil
end

-- The value of the expression that ends at list[last], or nil.
local function value_before(session, text, list, last)
  local first = expression_start(list, last)
  return first and without_effects(session, evaluate, session, text, list, first, last)
end

-- ---- candidates ----

local function add_keys(names, t, wanted)
  for key, value in next, type(t) == "table" and t or {} do
    if not wanted or wanted(value) then
      names[key] = true
    end
  end
end

local function is_lua_function(value)
  return type(value) == "function"
end

-- The view of `cluster()` hides its metatable, so its names come from the definitions for editors.
local function add_view_names(names, only_methods)
  for _, definitions in pairs(require "veena.policy.types.policies") do
    local fields = definitions:match("@class veena.Cluster(\n.-\n)\n") or ""
    for name, kind in fields:gmatch("@field ([%w_]+)%?? (%a+)") do
      names[name] = (kind == "fun" or not only_methods) or nil
    end
  end
end

local function field_names(value, separator)
  local names, wanted = {}, separator == ":" and is_lua_function or nil
  local metatable = getmetatable(value)
  if metatable == "cluster" then
    add_view_names(names, wanted)
  elseif functions.is_function(value) then
    add_keys(names, value, functions.is_function)
  elseif records.is_wrapper(value) then
    add_keys(names, records.methods(value))
    add_keys(names, not wanted and rawget(value, "record") and select(2, pairs(value)))
  else
    add_keys(names, value, wanted)
    add_keys(names, type(metatable) == "table" and metatable.__index, wanted)
  end
  local kind = not wanted and records.kind(value)
  for name in pairs(kind and kind.readers or {}) do
    names[name] = names[name] or value[name] ~= nil or nil
  end
  return names
end

-- The command whose arguments start at list[at].
local function command_before(session, text, list, at)
  local callee = value_before(session, text, list, at - 1)
  if callee and functions.is_function(callee) then
    return callee.verb
  end
  local is_method = text_at(list, at - 2) == ":" or text_at(list, at - 2) == "."
  local name = GETTERS[text_at(list, at - 1)] or is_method and "topics " .. text_at(list, at - 1)
  return name and verbs.find(name) or nil
end

-- The command that has the table which opens at list[brace] as an argument, or nil.
local function command_of_table(session, text, list, brace)
  local is_in_parentheses = text_at(list, list[brace].parent) == "(" and not ends_prefix(list, brace - 1)
  return command_before(session, text, list, is_in_parentheses and list[brace].parent or brace)
end

-- The command's options, and the names of its NAME=VALUE words, if that table is an argument of a command.
local function option_names(session, text, list, brace)
  local verb = command_of_table(session, text, list, brace)
  local names = {}
  if verb and (verb.name == "settings set" or verb.name == "policy set") then
    local kind = verb.name == "policy set" and text:match(".*set%s*%(%s*[\"'](%a+)") or ""
    for _, word in ipairs((completion.candidates(("%s %s "):format(verb.name, kind), session.connect))) do
      names[word:match("^[%w_]*")] = true
    end
  end
  for _, option in ipairs(verb and verb.options or {}) do
    names[(option.name:gsub("-", "_"))] = true
  end
  return next(names) and names or nil
end

local function variable_names(session, typed)
  local names = {}
  add_keys(names, session.env)
  add_keys(names, session.locals.getters)
  add_keys(names, typed ~= "" and _G)
  return names
end

-- A string in the arguments of a command completes as that argument does in a shell. Any other is a topic's name.
local function string_candidates(session, text, list)
  local token = list[#list]
  local table_verb = text_at(list, #list - 1) == "=" and text_at(list, token.parent) == "{"
    and command_of_table(session, text, list, token.parent)
  if table_verb then
    local option = text_at(list, #list - 2):gsub("_", "-")
    local line = ("%s --%s %s"):format(table_verb.name, option, token.text:sub(2))
    return completion.candidates(line, session.connect, true)
  end
  local opening = text_at(list, token.parent) == "(" and not ends_prefix(list, #list - 1) and token.parent or #list
  local verb = command_before(session, text, list, opening)
  local is_help = text_at(list, opening - 1) == "help"
  local words = { verb and verb.name or is_help and "help" or "topics get" }
  for at = opening + 1, #list - 1 do
    if verb and list[at].text == "," and list[at].parent == opening then
      local previous = list[at - 1]
      table.insert(words, previous.kind == "string" and previous.text:match("^.([%w_]+).$") or "x")
    end
  end
  return completion.candidates(table.concat(words, " ") .. " " .. token.text:sub(2), session.connect, true)
end

local function lua_candidates(session, text)
  local list, comments, open = tokens.scan(text)
  local last, comment = list[#list], comments[#comments]
  if comment and comment.from + #comment.text > #text then
    return {}, ""
  elseif last and last.is_unfinished then
    return string_candidates(session, text, list)
  end
  local typed = last and last.to == #text and last.text:match("^[%a_][%w_]*$") or ""
  local before = #list - (typed ~= "" and 1 or 0)
  local separator, names = text_at(list, before), nil
  if separator == "." or separator == ":" then
    names = field_names(value_before(session, text, list, before - 1), separator)
  elseif text_at(list, open) == "{" and (separator == "{" or separator == ",") then
    names = option_names(session, text, list, open)
  end
  local found = {}
  for name in pairs(names or variable_names(session, typed)) do
    if tokens.is_name(name) and name:sub(1, #typed) == typed and not name:find("^_") then
      table.insert(found, name)
    end
  end
  table.sort(found)
  return found, typed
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

-- The words in lines that fit the terminal.
local function fill_lines(words)
  local lines, width = { words[1] }, term.width() or math.huge
  for i = 2, #words do
    if #lines[#lines] + 2 + #words[i] < width then
      lines[#lines] = lines[#lines] .. "  " .. words[i]
    else
      table.insert(lines, words[i])
    end
  end
  return table.concat(lines, "\n")
end

---@param session table
---@param text string the input up to the cursor
---@return string insertion
---@return string? listing the candidates, if there are several
function completer.complete(session, text)
  local line = text:match("[^\n]*$")
  local list, typed
  if line:find("%S%s") and session.is_command(line) and not select(3, tokens.scan(text:sub(1, -#line - 1))) then
    list, typed = completion.candidates(line, session.connect, true)
  else
    list, typed = lua_candidates(session, text)
  end
  return common_prefix(list):sub(#typed + 1), list[2] and fill_lines(list)
end

return completer
