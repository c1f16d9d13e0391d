-- Notes at the prompt on statements that are valid Lua, but probably not what was meant.

local conditions = require "veena.conditions"
local functions = require "veena.repl.functions"
local probes = require "veena.repl.probes"
local records = require "veena.repl.records"
local values = require "veena.repl.values"

local slips = {}

local FIELDS_SHOWN = 40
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

---Returns the end of a sentence about the table, such as "has the fields a, b".
---@type fun(value: table): string
local function describe_fields(value)
  local is_field = {}
  for name in pairs(value) do
    is_field[name] = type(name) == "string" or nil
  end
  for _, column in ipairs(records.columns(value)) do
    is_field[column.name] = value[column.name] ~= nil or nil
  end
  local names = {}
  for name in pairs(is_field) do
    table.insert(names, name)
  end
  table.sort(names)
  if names[1] then
    return "has the fields " .. join(names, FIELDS_SHOWN)
  end
  return value[1] ~= nil and "is a list" or "is empty"
end

---@type fun(probe: repl.Probe): string?
local function explain_nil(probe)
  if probe.expects_nil or not probe.field then
    return nil
  end
  local note = ("`%s` was %s"):format(probe.label, probe.count > 1 and "always nil" or "nil")
  if functions.is_function(probe.owner) then
    return ("%s; `%s` is a function, so call it first"):format(note, probe.owner_label)
  elseif type(probe.owner) == "table" then
    return ("%s; `%s` %s"):format(note, probe.owner_label, describe_fields(probe.owner))
  end
  return ("%s; `%s` is a %s"):format(note, probe.owner_label, type(probe.owner))
end

---@type fun(probe: repl.Probe): string?
local function explain_mismatch(probe)
  local start = ("`%s` was never %s"):format(probe.label, format_value(probe.literal))
  local alike = {}
  for _, value in ipairs(probe.values) do
    if type(value) == type(probe.literal) then
      table.insert(alike, format_value(value))
    end
  end
  local example = probe.values[1]
  if alike[1] and type(probe.literal) == "string" then
    return ("%s; it was %s"):format(start, join(alike, VALUES_SHOWN))
  elseif alike[1] then
    return nil
  elseif type(example) == "table" then
    return ("%s; it is a table that %s"):format(start, describe_fields(example))
  elseif UNIT_OF[probe.field] and type(example) == "number" then
    return ("%s; it is a number of %s"):format(start, UNIT_OF[probe.field])
  end
  return ("%s; it is a %s, such as %s"):format(start, type(example), format_value(example))
end

---@type fun(probe: repl.Probe): string?
local function explain(probe)
  local value = probe.values[1]
  if probe.kind == "write" then
    local is_shared = values.is_result(value) or functions.is_function(value)
    return is_shared and ("setting `%s` changes only the REPL's copy, not the cluster"):format(probe.label) or nil
  elseif probe.kind == "loop" then
    local is_empty = probe.count == 1 and values.is_result(value) and value[1] == nil
    return is_empty and ("`%s` has no rows"):format(probe.label) or nil
  elseif value == nil then
    return explain_nil(probe)
  elseif probe.matches > 0 then
    return nil
  elseif probe.field == "state" and records.is_assignment(probe.owner) then
    return ("a partition's field `state` is %q here; its column STATE shows `condition.state`, which is %q")
      :format(probe.owner.state, conditions.of_partition(probe.owner).state)
  elseif probe.literal ~= nil then
    return explain_mismatch(probe)
  end
  return nil
end

---Returns notes on the last statement: fields that had no value, comparisons that never held, and assignments that did
---not reach the cluster.
---@param has_failed boolean
---@return string[]
function slips.list_surprises(has_failed)
  local notes = {}
  local is_noted = {}
  local nil_label = probes.report(function(probe)
    local ok, note = pcall(explain, probe) -- A table of the user's can have any metatable.
    if ok and note and not is_noted[probe.label] and #notes < NOTES_MAX then
      is_noted[probe.label] = true
      table.insert(notes, note)
    end
  end)
  if has_failed and nil_label and not is_noted[nil_label] then
    table.insert(notes, ("`%s` was nil when the statement failed"):format(nil_label))
  end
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
