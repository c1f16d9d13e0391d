-- Find the replicas and shards that a change of settings, labels, cordons, maintenance or pauses would move.
--
-- A simulation takes far longer than the change itself, so it runs only if a policy can read what changes. Two further
-- rules keep loops fast: a script's change of a topic is not simulated if there are many topics, and the simulations of
-- one session have a budget.

local EXIT = require "veena.client.exit_codes"
local audience = require "veena.text.audience"
local client = require "veena.client"
local json = require "veena.json"
local policy_inputs = require "veena.commands.effects.policy_inputs"
local spec = require "veena.spec"
local term = require "veena.term"

local SCRIPT_TOPICS_MAX = 100
local INPUTS_KEPT_S = 1 -- A loop over topics reads the policies only this often.
local BURST_S = 6 -- Simulations may take this long without a break,
local SHARE = 0.25 -- and in the long run, this share of a session's time.

---@class effects.Session what the reviews of one client remember
---@field inputs? veena.PolicyInputs nil if the user may not read the policies
---@field topics? integer
---@field read_at number
---@field used_s number of the budget
---@field used_at number
---@field last_skip? string

---@type table<table, effects.Session>
local sessions = setmetatable({}, { __mode = "k" })

---@param c table
---@param session effects.Session
---@param change veena.StateChange
local function refresh_inputs(c, session, change)
  if change.topic_labels and term.monotonic() - session.read_at < INPUTS_KEPT_S then
    return
  end
  local inputs, failure = client.try(policy_inputs.read, c)
  if failure and failure.code ~= "forbidden" then
    error(failure, 0)
  end
  session.inputs = inputs
  session.topics = nil
  session.read_at = term.monotonic()
end

---@param inputs veena.PolicyInputs
---@param by_name? table<string, veena.LabelChange>
---@param is_of_member boolean
---@return boolean
local function reads_labels(inputs, by_name, is_of_member)
  for _, labels in pairs(by_name or {}) do
    for key in pairs(labels) do
      if policy_inputs.has_label(inputs, key, is_of_member) then
        return true
      end
    end
  end
  return false
end

---The built-in policies choose members by the fleet's settings. The others only pace them, unless moves are off.
---@param inputs veena.PolicyInputs
---@param settings? table<string, any>
---@return boolean
local function reads_settings(inputs, settings)
  for name, value in pairs(settings or {}) do
    local allows_moves = name == "max_moves" and inputs.settings.max_moves == 0
    local is_read = spec.fleet_defaults[name] or allows_moves or policy_inputs.has_setting(inputs, name)
    if is_read and inputs.settings[name] ~= nil and value ~= inputs.settings[name] then
      return true
    end
  end
  return false
end

---@param c table
---@param kind string
---@return boolean
local function is_paused(c, kind)
  for _, control in ipairs(c:call("GET", client.path("/v1/control", { consistency = "leader" })).control) do
    if control.kind == kind then
      return control.paused
    end
  end
  return false
end

---Maintenance keeps the replicas of a member that is down from being rebuilt. One that is up only gets its work back.
---@param c table
---@param ids string[]
---@return boolean
local function is_any_down_in_maintenance(c, ids)
  local is_down = {}
  for _, grant in ipairs(c:call("GET", client.path("/v1/cluster/maintenance", { consistency = "leader" })).members) do
    is_down[grant.id] = not grant.up
  end
  for _, id in ipairs(ids) do
    if is_down[id] then
      return true
    end
  end
  return false
end

---@param c table
---@param inputs veena.PolicyInputs
---@param change veena.StateChange
---@return boolean
local function can_move(c, inputs, change)
  if change.ends_maintenance then
    return is_any_down_in_maintenance(c, change.ends_maintenance)
  elseif change.resume then
    return spec.kinds[change.resume] ~= nil and change.resume ~= "admission" and is_paused(c, change.resume)
  end
  return change.cordoned ~= nil or reads_settings(inputs, change.settings) or reads_labels(inputs, change.labels, true)
    or reads_labels(inputs, change.topic_labels, false)
end

---Returns the change with the test kit's values in place of JSON's null.
---@param change veena.StateChange
---@return veena.StateChange
local function for_kit(change)
  local converted = spec.json(json.encode(change))
  for name, value in pairs(change.settings or {}) do
    if value == json.null then
      converted.settings[name] = spec.cluster{}:setting(name)
    end
  end
  return converted
end

---@param c table
---@param call table
---@param change veena.StateChange
---@param new_policies? table<string, table>
---@param deadline number
---@return veena.Effect[]
local function simulate_change(c, call, change, new_policies, deadline)
  local simulate = require "veena.commands.simulate" -- Most commands never get here, so they do not load these.
  local side_effects = require "veena.spec.side_effects"
  local is_put_off = change.resume ~= "rebalance" and is_paused(c, "rebalance")
  local cluster, policies, groups = simulate.prepare(c, { restored = new_policies })
  c:check_timeout()
  local deadline_ms = spec.now_ms() + 1000 * (deadline - term.monotonic())
  ---@type veena.SideEffects
  local found = simulate.try_with_progress("simulating", side_effects.find, policies, cluster, groups, for_kit(change),
    deadline_ms)
  local effects = {}
  for _, effect in ipairs(side_effects.describe(found, is_put_off)) do
    if effect.code == "moves" then
      table.insert(effects, { code = effect.code, message = effect.message, asks = "person" })
    elseif effect.code ~= "leader_changes" or call.options["dry-run"] then
      table.insert(effects, effect)
    end
  end
  local missing = require("veena.spec.advice").missing_reports(cluster)
  if missing then
    table.insert(effects, { code = "missing_reports", message = missing })
  end
  return effects
end

---Returns why a change that a policy can read is not simulated. A dry run always is.
---@param c table
---@param call table
---@param session effects.Session
---@param change veena.StateChange
---@return string?
local function find_reason_to_skip(c, call, session, change)
  if call.options["dry-run"] then
    return nil
  end
  if change.topic_labels and not audience.is_person() then
    session.topics = session.topics or c:call("GET", "/v1/summary").topics
    if session.topics > SCRIPT_TOPICS_MAX then
      return ("a script's changes are not simulated among more than %d topics"):format(SCRIPT_TOPICS_MAX)
    end
  end
  session.used_s = math.max(session.used_s - SHARE * (term.monotonic() - session.used_at), 0)
  session.used_at = term.monotonic()
  if session.used_s > BURST_S then
    return "the reviews of earlier changes have used up their time"
  end
  return nil
end

---@type veena.Reviewer
return {
  subject = "which replicas would move",
  find = function(c, call, request, deadline)
    local change = request.state
    if not change then
      return {}
    end
    sessions[c] = sessions[c] or { read_at = -math.huge, used_s = 0, used_at = 0 }
    local session = sessions[c]
    refresh_inputs(c, session, change)
    local has_new_policies = next(request.policies or {}) ~= nil -- They may read anything.
    if not session.inputs and (call.options["dry-run"] or audience.is_person()) then
      client.fail(EXIT.FAILED, "you may not read the policies")
    elseif not (session.inputs and (has_new_policies or can_move(c, session.inputs, change))) then
      return {}
    end
    local reason = find_reason_to_skip(c, call, session, change)
    local is_repeated = reason == session.last_skip
    session.last_skip = reason
    if reason and is_repeated then
      return {}
    elseif reason then
      local message = ("this change may move replicas, but %s; --dry-run shows them"):format(reason)
      return { { code = "not_reviewed", message = message } }
    end
    local began = term.monotonic()
    local _ <close> = setmetatable({}, { __close = function()
      session.used_s = session.used_s + term.monotonic() - began
    end })
    return simulate_change(c, call, change, request.policies, deadline)
  end,
}
