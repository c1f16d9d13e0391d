-- Notes at the prompt on statements that are valid Lua, but probably not what was meant.

local functions = require "veena.repl.functions"
local probes = require "veena.repl.probes"
local records = require "veena.repl.records"
local values = require "veena.repl.values"

local slips = {}

local VALUES_SHOWN = 5
local NOTES_MAX = 5

-- These columns are printed as words, and their fields are numbers.
local UNIT_OF = { retention = "milliseconds, or math.huge for forever", heartbeat = "seconds" }

---@type fun(words: string[], most: integer): string
local function join(words, most)
  return table.concat(words, ", ", 1, math.min(#words, most)) .. (#words > most and " and others" or "")
end

---@type fun(value: any): string
local function format_value(value)
  if type(value) == "string" then
    return ("%q"):format(value)
  end
  return tostring(value)
end

---@type fun(probe: repl.Probe): string?
local function explain_nil(probe)
  local is_search = probe.kind == "lookup" or probe.kind == "search"
  if is_search and probe.count > 1 and not probe.expects_nil then
    return ("`%s` was always nil"):format(probe.label)
  end
  return nil
end

---In `x == "a" or x == "b"`, the second probe sees only some of the values, so this collects those of both.
---@type fun(probe: repl.Probe, finished: repl.Probe[]): string[]
local function list_strings(probe, finished)
  local words = {}
  local is_listed = {}
  for _, sibling in ipairs(finished) do
    for _, value in ipairs(sibling.label == probe.label and sibling.values or {}) do
      if type(value) == "string" and not is_listed[value] then
        is_listed[value] = true
        table.insert(words, format_value(value))
      end
    end
  end
  return words
end

---@type fun(probe: repl.Probe, finished: repl.Probe[]): string?
local function explain_mismatch(probe, finished)
  local start = ("`%s` was never %s"):format(probe.label, format_value(probe.other))
  for _, value in ipairs(probe.values) do
    if type(value) == type(probe.other) then
      local is_word = type(value) == "string" and probe.kind ~= "value"
      return is_word and ("%s; it was %s"):format(start, join(list_strings(probe, finished), VALUES_SHOWN)) or nil
    end
  end
  local example = probe.values[1]
  if type(example) == "table" then
    return start .. "; it is a table, so compare one of its fields"
  elseif type(probe.other) == "table" then
    return ("`%s` is a %s, and was compared with a table"):format(probe.label, type(example))
  elseif UNIT_OF[probe.field] and type(example) == "number" then
    return ("%s; it is a number of %s"):format(start, UNIT_OF[probe.field])
  end
  return ("%s; it is a %s, such as %s"):format(start, type(example), format_value(example))
end

---Two fields of a partition differ from their columns, because the API had them first.
---@type fun(probe: repl.Probe): string?
local function explain_partition(probe)
  local single = probe.owner_of_nil
  if probe.field == "state" and probe.matches == 0 and records.is_assignment(probe.owner) and probe.owner.condition then
    return ("a partition's field `state` is %q here; its column STATE shows `condition.state`, which is %q")
      :format(probe.owner.state, probe.owner.condition.state)
  elseif probe.field == "replicas" and records.is_assignment(single) and single.leader and not single.stateless then
    return ("%s/%d is not replicated, so its `replicas` is nil; it is stored on its `leader`")
      :format(single.topic, single.partition)
  end
  return nil
end

---@type fun(probe: repl.Probe): string?
local function explain_loop(probe)
  local value = probe.values[1]
  if functions.is_function(value) then
    return ("`%s` is a function; write `%s()`"):format(probe.label, probe.label)
  elseif probe.count == 1 and values.is_result(value) and value[1] == nil and probe.is_iterated then
    return ("`%s` has no rows"):format(probe.label)
  end
  return nil
end

---@type fun(probe: repl.Probe, finished: repl.Probe[]): string?
local function explain(probe, finished)
  local value = probe.values[1]
  local about_partition = explain_partition(probe)
  if about_partition then
    return about_partition
  elseif probe.kind == "write" then
    local is_shared = values.is_result(value) or functions.is_function(value)
    return is_shared and ("setting `%s` changes only the REPL's copy, not the cluster"):format(probe.label) or nil
  elseif probe.kind == "loop" then
    return explain_loop(probe)
  elseif probe.kind == "condition" then
    local note = "`%s` returns a table, which is always true in a condition; test one of its fields"
    return values.is_result(value) and note:format(probe.label) or nil
  elseif probe.is_negated then
    return ("`not %s` is evaluated before the comparison; use ~= or parentheses"):format(probe.label)
  elseif probe.has_hyphen then
    return ("in `%s`, a hyphen repeats the character before it; write %%- to match one"):format(probe.label)
  elseif value == nil then
    return explain_nil(probe)
  elseif probe.other ~= nil and probe.matches == 0 then
    return explain_mismatch(probe, finished)
  end
  return nil
end

---Returns notes on the last statement: comparisons that never held, and assignments that did not reach the cluster.
---@param has_failed boolean
---@return string[]
function slips.list_surprises(has_failed)
  local notes = {}
  local is_noted = {}
  probes.report(function(finished, nil_label)
    for _, probe in ipairs(finished) do
      local ok, note = pcall(explain, probe, finished) -- A table of the user's can have any metatable.
      if ok and note and not is_noted[probe.label] and #notes < NOTES_MAX then
        is_noted[probe.label] = true
        table.insert(notes, note)
      end
    end
    if has_failed and nil_label and not is_noted[nil_label] then
      table.insert(notes, ("`%s` was nil when the statement failed"):format(nil_label))
    end
  end)
  return notes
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
