-- Notes at the prompt on statements that are valid Lua, but probably not what was meant.

local functions = require "veena.repl.functions"
local tokens = require "veena.repl.tokens"

local slips = {}

-- The column STATE of a partition shows these, and its field `state` never has them.
local IS_ONLY_CONDITION = { online = true, offline = true, under_replicated = true, below_min_in_sync = true,
  records_lost = true }

-- These columns are printed as words, and their fields are numbers.
local UNIT_OF = { retention = "milliseconds, or math.huge for forever", heartbeat = "seconds" }

---Returns a note if the text compares a field with a word that only its column shows.
---@param text string
---@return string?
function slips.find_comparison(text)
  local list = tokens.scan(text)
  for at, token in ipairs(list) do
    local operator = tokens.text_at(list, at + 1)
    local is_compared = tokens.text_at(list, at - 1) == "." and (operator == "==" or operator == "~=")
    local word = is_compared and (tokens.text_at(list, at + 2) or ""):match("^[\"'](.*)[\"']$")
    if word and UNIT_OF[token.text] then
      return ("the field `%s` is never %q; it is a number of %s"):format(token.text, word, UNIT_OF[token.text])
    elseif token.text == "state" and IS_ONLY_CONDITION[word] and tokens.text_at(list, at - 2) ~= "condition" then
      return ("a partition's field `state` is never %q; its column STATE shows `condition.state`"):format(word)
    end
  end
  return nil
end

---Returns a note for each function that a variable hides, and did not at the last call.
---@param session table
---@return string[]
function slips.list_hidden(session)
  local notes = {}
  local was_hidden = session.hidden or {}
  session.hidden = {}
  for name, builtin in pairs(session.builtins) do
    local getter = session.locals.getters[name]
    local value = rawget(session.env, name)
    local is_function = functions.is_function(builtin) or type(builtin) == "function"
    if getter and getter() == nil and is_function then
      session.locals.getters[name] = nil
    elseif getter then
      value = getter()
    end
    if is_function and value == nil then
      rawset(session.env, name, builtin)
    elseif is_function and value ~= builtin then
      session.hidden[name] = true
      if not was_hidden[name] then
        table.insert(notes, ("the variable %s now hides the function %s(); `%s = nil` brings it back")
          :format(name, name, name))
      end
    end
  end
  table.sort(notes)
  return notes
end

return slips
