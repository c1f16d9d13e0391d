-- `veena policy set`: review a change of parameters, and make no version that equals the active one.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local format = require "veena.dump.format"
local json = require "veena.json"
local measures = require "veena.policy.measures"
local output = require "veena.text.output"
local results = require "veena.commands.policy_results"
local review = require "veena.commands.policy_review"
local spec = require "veena.spec"
local stored = require "veena.policy.stored"
local term = require "veena.term"
local texts = require "veena.policy.texts"
local warnings = require "veena.spec.warnings"

local ORIGINS = { setting = "cluster setting", placement_override = "override of placement",
  placement_source = "source of placement" }

local function show_params(result)
  local rows = {}
  local origins = result.origins or {}
  for _, name in ipairs(texts.sorted_keys(result.params)) do
    table.insert(rows, { name, json.encode(result.params[name]), ORIGINS[origins[name]] or origins[name] })
  end
  output.table({ "PARAMETER", "VALUE", "FROM" }, rows)
  changes.show_settings(result)
  results.show_versions(result)
end

-- Returns the values as they were typed, as JSON values, and those now in effect. A parameter that is a string stays
-- one: zone=1 is "1".
local function read_params(c, call)
  local typed, params = {}, {}
  for i = 2, #call.args do
    local name, text = call.args[i]:match("^([^=]+)=(.*)$")
    if not name then
      client.fail(EXIT.USAGE, ("policy set: expected NAME=VALUE, not %q"):format(call.args[i]))
    end
    typed[name], params[name] = text, text
  end
  local current = next(params) and c:call("PATCH", stored.path(call.args[1]), { params = {} }).params or {}
  for name, text in pairs(typed) do
    local value = term.quantity(name, text) or json.decode(text)
    if text == "" then
      params[name] = json.null
    elseif value ~= nil and type(current[name] or spec.fleet_defaults[name]) ~= "string" then
      params[name] = value
    end
  end
  return typed, params, current
end

-- Returns the number of the active version, if it was pushed and already has these overrides.
local function find_equal_version(c, kind, params)
  local newest = stored.history(c, kind)[1]
  if not newest or newest.source ~= "pushed" then
    return nil
  end
  for name, value in pairs(params) do
    local old = (newest.params or {})[name]
    if value == json.null and old ~= nil or value ~= json.null and not format.equal(old, value) then
      return nil
    end
  end
  return newest.version
end

---@param c table
---@param call table
---@return integer? status
local function run_set(c, call)
  local kind, path = call.args[1], stored.path(call.args[1])
  local dry_path = client.path(path, { dry_run = "true" })
  local typed, params, current = read_params(c, call)
  local body = { params = params, note = call.options.note, expected_version = call.options.over }
  local dry, version, intent
  if next(params) then
    version = find_equal_version(c, kind, params)
    dry = c:call("PATCH", dry_path, version and { params = params } or body)
    intent = dry.would and dry.intents[1] or nil
  end
  local is_unchanged = version and intent and format.equal(intent.params, current)
  if intent then
    local reported = warnings.read(intent)
    results.show_reported(call, reported)
    review.advise(c, call, { params = { [kind] = typed }, reported = reported, is_unchanged = is_unchanged },
      "change it anyway?")
  end
  if call.options["dry-run"] then
    return results.finish_dry_run(call, dry or c:call("PATCH", dry_path, body), "the change", is_unchanged)
  elseif intent and is_unchanged then
    results.respond(call, { version = version, unchanged = true, params = intent.params, origins = intent.origins,
      belongs_to = intent.belongs_to, warnings = intent.warnings, warning_details = intent.warning_details,
      policies = { { kind = kind, version = version, source = "pushed", unchanged = true } } }, show_params)
  else
    local result, response = c:call("PATCH", path, body)
    output.answer(call, result, response, show_params)
    if next(params) then
      measures.warn_of_leftovers(c, result, true)
    end
  end
end

return {
  name = "policy set",
  args = { "KIND", "[NAME=VALUE...]" },
  returns = "policy_change",
  options = { { name = "note", kind = "text", help = "Note to record in the policy history" },
    changes.DRY_RUN, review.STRICT,
    { name = "over", kind = "integer", help = "Only if this version is still the newest" } },
  about = "Show or change parameters; NAME= resets one",
  example = "veena policy set schema widening=true",
  run = run_set,
}
