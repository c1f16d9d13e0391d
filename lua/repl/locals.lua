-- Keep the top-level locals of one input for the following inputs, as if all of them were one file.
--
-- Each such local is remembered as a closure whose only upvalue it is. Later inputs are joined to that upvalue, so they
-- share the variable with the functions that have captured it.

---@class repl.Locals
---@field getters table<string, function>
local locals = {}
locals.__index = locals

local KEEP = "_veena_keep_local"

local ENDS_EXPRESSION = { [")"] = true, ["]"] = true, ["}"] = true, ["..."] = true, ["end"] = true, ["nil"] = true,
  ["true"] = true, ["false"] = true }
local STARTS_STATEMENT = { [";"] = true, ["::"] = true, ["local"] = true, ["function"] = true, ["if"] = true,
  ["for"] = true, ["while"] = true, ["do"] = true, ["repeat"] = true, ["return"] = true, ["goto"] = true }

---@param list repl.Token[]
---@param at integer
local function ends_statement(list, at)
  local token, following = list[at], list[at + 1]
  if not following then
    return true
  end
  local is_complete = ENDS_EXPRESSION[token.text] or token.kind ~= "keyword" and token.kind ~= "symbol"
  return not token.parent and is_complete and (following.kind == "name" or STARTS_STATEMENT[following.text])
end

-- Returns the names that the `local` at list[at] declares, and the index of the statement's last token.
---@param list repl.Token[]
---@param at integer
local function read_declaration(list, at)
  if list[at + 1].text == "function" then
    return { list[at + 2].text }, list[at + 1].partner
  end
  local function text_at(i)
    return list[i] and list[i].text
  end
  local names = {}
  repeat
    table.insert(names, list[at + 1].text)
    at = at + (text_at(at + 2) == "<" and 5 or 2) -- An attribute, such as <const>, has three tokens.
  until text_at(at) ~= ","
  if text_at(at) ~= "=" then
    return names, at - 1
  end
  while not ends_statement(list, at) do
    at = at + 1
  end
  return names, at
end

-- Adds a call of KEEP right after each top-level declaration, so that a later error does not lose the variable. Line
-- numbers stay the same.
---@param text string
---@param list repl.Token[]
local function add_keep_calls(text, list)
  local parts, copied = {}, 0
  for i, token in ipairs(list) do
    if token.text == "local" and not token.parent then
      local names, last = read_declaration(list, i)
      table.insert(parts, text:sub(copied + 1, list[last].to))
      copied = list[last].to
      for _, name in ipairs(names) do
        table.insert(parts, (";%s(%q, function() return %s end);"):format(KEEP, name, name))
      end
    end
  end
  return table.concat(parts) .. text:sub(copied + 1)
end

---@return repl.Locals
function locals.new()
  return setmetatable({ getters = {} }, locals)
end

---@param name string
---@param getter function
function locals:keep(name, getter)
  if not debug.getupvalue(getter, 1) then -- The compiler has inlined a constant.
    local value = getter()
    getter = function() return value end
  end
  if name ~= "_ENV" then
    self.getters[name] = getter
  end
end

-- Like `load`, with the earlier locals in scope.
---@param text string
---@param env table
---@param probe_calls? table for a text with probes
---@return function? chunk
---@return string? problem
function locals:load(text, env, probe_calls)
  local plain, problem = load(text, "=input", "t", env)
  if not plain or not (probe_calls or next(self.getters) or text:find("local", 1, true)) then
    return plain, problem
  end
  local list = require("veena.repl.tokens").scan(text)
  local names, is_listed = { KEEP, require("veena.repl.probes").VARIABLE }, {}
  for _, token in ipairs(list) do
    if self.getters[token.text] and not is_listed[token.text] then
      is_listed[token.text] = true
      table.insert(names, token.text)
    end
  end
  local source = ("local %s = ...; return function(...) %s\nend"):format(table.concat(names, ", "),
    add_keep_calls(text, list))
  local outer, too_many = load(source, "=input", "t", env)
  if not outer then
    return nil, too_many
  end
  local chunk = outer(function(name, getter) self:keep(name, getter) end, probe_calls)
  for i = 1, debug.getinfo(chunk, "u").nups do
    local getter = self.getters[debug.getupvalue(chunk, i)]
    if getter then
      debug.upvaluejoin(chunk, i, getter, 1)
    end
  end
  return chunk
end

return locals
