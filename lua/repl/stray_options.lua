-- Find an option that is written beside a Lua call, where it would have no effect on that call.
--
-- `topics.delete("t") --dry-run` is valid Lua: a real delete, and a comment. `topics.delete "t" { dry_run = true }`
-- deletes the topic too, and then calls the result. Such text is refused before any of it runs.

local option_text = require "veena.repl.option_text"
local tokens = require "veena.repl.tokens"
local verbs = require "veena.shell.verbs"

local METHODS = { alter = "topics alter", delete = "topics delete" }
-- In Lua, `True` or `yes` is an unset variable.
local NOT_TRUE = { ["true"] = true, ture = true, yes = true, on = true }
-- Functions that run other code. Any that is not Lua's own may also be a command that the user has wrapped or renamed.
local RUNS_CODE = { pcall = true, xpcall = true, load = true, dofile = true, require = true, execute = true,
  popen = true }
local HARMLESS = { show = true, sleep = true, topic = true, member = true }
local OUTSIDE = "the options are outside the call; put all arguments inside one pair of parentheses"

---@class repl.Text
---@field list repl.Token[]
---@field calls repl.Call[]
---@field is_script boolean It is a file, whose comments are less likely to be typed options.
---@field is_set fun(name: string): boolean whether the text or the session has such a variable

---@class repl.Call
---@field verb? table its command, if it is one
---@field may_write boolean
---@field first integer the index of its first token
---@field last integer
---@field outer integer the position in the list of the last earlier call that reaches into this one, or 0

local text_at = tokens.text_at

local function is_harmless(name)
  return HARMLESS[name]
    or not RUNS_CODE[name] and (_G[name] or string[name] or table[name] or math[name] or io[name] or os[name]) ~= nil
end

-- A variable of the user hides the command of its name.
---@param list repl.Token[]
---@param is_own fun(name: string): boolean
---@return repl.Call[]
local function find_calls(list, is_own)
  local calls = {}
  for i, token in ipairs(list) do
    local last = token.kind == "name" and text_at(list, i - 1) ~= "function" and tokens.arguments_end(list, i + 1)
    if last then
      local is_field = text_at(list, i - 1) == "." or text_at(list, i - 1) == ":"
      local first = is_field and math.max(i - 2, 1) or i
      local name = is_field and list[first].text .. " " .. token.text or token.text
      local verb = not is_own(list[first].text) and verbs.find((name:gsub("_", "-")))
        or is_field and verbs.find(METHODS[token.text] or "") or nil
      local may_write = verb and option_text.writes(verb) or not verb and not is_harmless(token.text)
      local outer = #calls
      while outer > 0 and calls[outer].last < first do
        outer = calls[outer].outer
      end
      table.insert(calls, { verb = verb, may_write = may_write, first = first, last = last, outer = outer })
    end
  end
  return calls
end

-- The first token of the line on which the brackets around list[at] were opened.
local function statement_start(list, at)
  while at > 1 do
    local token, parent = list[at], list[list[at].parent]
    if token.partner and token.partner < at then
      at = token.partner
    elseif parent and parent.kind == "symbol" then
      at = token.parent
    elseif token.starts_line then
      break
    else
      at = at - 1
    end
  end
  return at
end

local function passes_dry_run(list, first, last)
  for at = first, last do
    if list[at].text == "dry_run" and text_at(list, at + 1) == "=" and text_at(list, at + 2) ~= "false" then
      return true
    end
  end
  return false
end

-- A comment on a line of its own is held to stricter rules than one after the call, and in a file to stricter ones yet.
---@param text repl.Text
---@param comment repl.Comment
---@param call repl.Call
local function is_option_of(text, comment, call)
  if not call.verb then
    return false
  elseif comment.starts_line then
    return not text.is_script and option_text.continues(comment.text, call.verb)
  end
  return (call.may_write or not text.is_script) and not comment.text:find("^[%w_-]+:")
    and option_text.is_option(comment.text, call.verb)
end

-- Lists the calls that overlap the tokens `from` to `to`, in their order. Comparing each comment with every call would
-- take seconds in a long script.
---@param calls repl.Call[]
---@param from integer
---@param to integer
---@return repl.Call[]
local function calls_between(calls, from, to)
  local low = 0
  local high = #calls
  while low < high do
    local middle = (low + high + 1) // 2
    if calls[middle].first <= to then
      low = middle
    else
      high = middle - 1
    end
  end
  local found = {}
  while low > 0 do
    local call = calls[low]
    if call.last >= from then
      table.insert(found, 1, call)
    end
    if call.first >= from then
      low = low - 1
    else
      low = call.outer
    end
  end
  return found
end

---@param text repl.Text
---@param comment repl.Comment
---@param source string
---@return string? problem
local function check_comment(text, comment, source)
  local list, previous = text.list, text.list[comment.after]
  local typed, rest = comment.text:match("^%-%-(%a[%w_-]*)(.*)$")
  if not typed or not previous or source:sub(previous.to + 1, comment.from - 1):find("\n.*\n") then
    return nil
  end
  local is_in_table = previous.text == "{" or text_at(list, previous.parent) == "{"
  if is_in_table and rest:find("^%s*=") then
    return nil -- A field is commented out.
  end
  local is_dry_run = option_text.lists_dry_run(comment.text)
    or not comment.starts_line and option_text.is_dry_run(typed)
  local start = statement_start(list, comment.after)
  for _, call in ipairs(calls_between(text.calls, start, comment.after)) do
    if is_dry_run then
      if call.may_write and not passes_dry_run(list, start, math.max(call.last, comment.after)) then
        return ("Lua reads --%s as a comment; pass { dry_run = true } to the function"):format(typed)
      end
    elseif not is_in_table and is_option_of(text, comment, call) then
      return ("Lua reads --%s as a comment; pass it in a table, or type the line as a command; a comment needs a space "
        .. "after the dashes"):format(typed)
    end
  end
end

-- Whether list[at] starts "--dry-run", or a table with that option.
local function is_dry_run_argument(list, at)
  for i = at, text_at(list, at) == "{" and list[at].partner or at do
    if list[i] and (i == at or list[i].parent == at) and list[i].text:find("^[\"']?%-?%-?dry[-_]run") then
      return true
    end
  end
  return false
end

---@param text repl.Text
local function starts_command(text, at)
  for _, call in ipairs(text.calls) do
    if call.first == at and call.verb then
      return true
    end
  end
  return false
end

-- At the prompt, `f "a", b` is a list of two values to print.
---@param text repl.Text
---@param call repl.Call
local function has_argument_after_comma(text, call)
  local list, at = text.list, call.last + 2
  local start = statement_start(list, call.first)
  local is_bare = not list[call.last + 1].parent and (start == call.first or list[start].text == "topic")
  local lacks_parentheses = list[call.last].kind == "string" and text_at(list, at) == "{"
  return is_bare and not starts_command(text, at) or lacks_parentheses or is_dry_run_argument(list, at)
end

---@param text repl.Text
---@param call repl.Call
---@return string? problem
local function check_after_command(text, call)
  local following, second = text.list[call.last + 1], text.list[call.last + 2]
  if not following or following.starts_line and not call.may_write then
    return nil
  elseif following.text == "{" or following.text == "(" or following.kind == "string" then
    return OUTSIDE -- No command returns a function.
  elseif not second then
    return nil
  elseif following.text == "-" and second.kind == "name" and second.from == following.to + 1
    and text_at(text.list, call.first - 1) ~= "#" then
    return ("Lua reads -%s as a subtraction; type the line as a command"):format(second.text)
  elseif call.may_write and (following.text == "," and has_argument_after_comma(text, call)
    or following.text == ":" and option_text.is_dry_run(second.text)
    or following.text == "dry_run" and second.text == "=" and not following.starts_line) then
    return OUTSIDE
  end
end

-- `dry_run = True` and a lone `dry_run` pass nil, which means a real change. A script may rely on an unset switch.
---@param text repl.Text
---@return string? problem
local function check_unset_value(text, at)
  local list = text.list
  local is_quoted = text_at(list, at - 1) == "["
  local first, after = at - (is_quoted and 1 or 0), at + (is_quoted and 2 or 1)
  if text_at(list, list[first].parent) ~= "{" or not text_at(list, first - 1):find("^[{,;]$") then
    return nil
  end
  local value = text_at(list, after) == "=" and after + 1 or at
  local token = list[value]
  if token and token.kind == "name" and (text_at(list, value + 1) or ""):find("^[,;}]$") and not text.is_set(token.text)
    and (not text.is_script or value == at or NOT_TRUE[token.text:lower()]) then
    return ("%s is an unset variable; write dry_run = true"):format(token.text)
  end
end

-- Returns the first problem in `source`, which must be valid Lua, and its line.
---@param source string
---@param session table
---@param is_script? boolean
---@return string? problem
---@return integer? line
return function(source, session, is_script)
  local list, comments = tokens.scan(source)
  local variables = tokens.find_variables(list)
  ---@type repl.Text
  local text = {
    list = list, is_script = is_script or false,
    calls = find_calls(list, function(name) return variables[name] or session.is_users_variable(name) end),
    is_set = function(name) return variables[name] or session.is_defined(name) end,
  }
  local function found(problem, position)
    return problem, select(2, source:sub(1, position):gsub("\n", "")) + 1
  end
  for _, comment in ipairs(comments) do
    local problem = check_comment(text, comment, source)
    if problem then
      return found(problem, comment.from)
    end
  end
  for _, call in ipairs(text.calls) do
    local problem = call.verb and check_after_command(text, call)
    if problem then
      return found(problem, list[call.last].to)
    end
  end
  for at, token in ipairs(list) do
    local problem = token.text:find("^[\"']?dry[-_]?run[\"']?$") and check_unset_value(text, at)
    if problem then
      return found(problem, token.to)
    end
  end
end
