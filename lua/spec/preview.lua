-- Simulate on the leader, for the fields `simulate` and `side_effects` of a trial run. The leader's own passes wait
-- meanwhile, so both the cluster's size and the time are limited. `veena simulate` runs on the client and has neither
-- limit.

local controller = require "veena.spec.controller"
local labels = require "veena.spec.labels"
local side_effects = require "veena.spec.side_effects"
local veena = require "veena.spec"
local workers = require "veena.spec.workers"

local preview = {}

local PARTITIONS_MAX = 10000
local REBALANCE_MS = 1000 -- no pass starts after this
local ADD_MAX = 100
local LISTED_MAX = 100 -- moves and offline partitions in the report
local LABEL_FIELDS = { labels = true, topic_labels = true }
local MEMBER_LISTS = { drain = true, fail = true, stop = true, restart = true }

---@return boolean
local function is_string_list(value)
  if type(value) ~= "table" then
    return false
  end
  for key, item in pairs(value) do
    if type(key) ~= "number" or type(item) ~= "string" then
      return false
    end
  end
  return true
end

---@param tags any
local function validate_tags(tags)
  local is_valid = type(tags) == "table"
  for name, value in pairs(is_valid and tags or {}) do
    is_valid = is_valid and type(name) == "string" and type(value) == "string"
  end
  if not is_valid then
    error("simulate.tags: expected a string for each tag", 0)
  end
end

---@param scenario table
local function validate(scenario)
  for name, value in pairs(scenario) do
    if name == "add" then
      if math.type(value) ~= "integer" or value < 0 or value > ADD_MAX then
        error(("simulate.add: must be 0 to %d"):format(ADD_MAX), 0)
      end
    elseif name == "tags" then
      validate_tags(value)
    elseif LABEL_FIELDS[name] then
      labels.validate(name, value)
    elseif not MEMBER_LISTS[name] then
      error(("simulate: unknown field '%s'; expected add, tags, drain, fail, stop, restart, labels or topic_labels")
        :format(name), 0)
    elseif not is_string_list(value) then
      error(("simulate.%s: expected a list of member ids or TAG=VALUE"):format(name), 0)
    end
  end
end

---Returns the cluster to simulate on. A preview ignores a recovery hold, and a description has none.
---@param c table
---@return table
local function prepare(c)
  local partitions = 0
  for topic in c:topics() do
    partitions = partitions + topic.partitions
    if partitions > PARTITIONS_MAX then
      error(("the leader simulates at most %d partitions; run `veena simulate` instead"):format(PARTITIONS_MAX), 0)
    end
  end
  if controller.has_recovery_hold(c) then
    return veena.cluster(veena.json(veena.describe(c)))
  end
  return c
end

---Copies into a list that stays a JSON array when it is empty.
---@param items any[]
---@param limit? integer
local function json_list(items, limit)
  return table.move(items, 1, math.min(#items, limit or #items), 1, veena.list())
end

local function shorten(report)
  report.move_count, report.moves = #report.moves, json_list(report.moves, LISTED_MAX)
  for _, name in ipairs{ "added", "drained", "failed", "stopped", "restarted", "verdicts" } do
    report[name] = json_list(report[name])
  end
  local scores = { report.before, report.after, report.during }
  local held = report.held
  if held then
    held.move_count = #held.moves
    held.moves = json_list(held.moves, LISTED_MAX)
    table.insert(scores, held.after)
  end
  for _, score in ipairs(scores) do
    score.members, score.offline_partitions = json_list(score.members), json_list(score.offline_partitions, LISTED_MAX)
    score.violations = json_list(score.violations)
  end
end

---@param policies table<string, userdata> by kind
---@param c table cluster
---@param scenario veena.Scenario
---@param groups table[] the test clusters of the workers
---@return table report
function preview.simulate(policies, c, scenario, groups)
  validate(scenario)
  scenario.deadline_ms = veena.now_ms() + REBALANCE_MS
  c = prepare(c)
  local report, final = workers.simulate(policies, c, groups, scenario)
  for _, id in ipairs(report.added) do
    report.added_tags = report.added_tags or {}
    report.added_tags[id] = (final:member(id) or {}).tags
  end
  shorten(report)
  for _, part in ipairs(report.workers or {}) do
    shorten(part)
  end
  return report
end

---@param change table
local function validate_change(change)
  for name, value in pairs(change) do
    local is_valid = name == "resume" and type(value) == "string" and veena.kinds[value] ~= nil
    if name == "ends_maintenance" then
      is_valid = is_string_list(value)
    elseif name == "cordoned" and type(value) == "table" then
      is_valid = true
      for id, is_cordoned in pairs(value) do
        is_valid = is_valid and type(id) == "string" and type(is_cordoned) == "boolean"
      end
    end
    if not is_valid then
      error("side_effects: expected `cordoned` with true or false by member id, `ends_maintenance` with member " ..
        "ids, or `resume` with a policy kind", 0)
    end
  end
end

---@param policies table<string, userdata> by kind
---@param c table cluster
---@param change veena.StateChange
---@param groups table[] the test clusters of the workers
---@param is_rebalance_paused boolean
---@return table report
function preview.side_effects(policies, c, change, groups, is_rebalance_paused)
  validate_change(change)
  local is_put_off = change.resume ~= "rebalance" and is_rebalance_paused
  local deadline_ms = veena.now_ms() + 2 * REBALANCE_MS -- Each run may take half of the time that is left.
  local found = side_effects.find(policies, prepare(c), groups, change, deadline_ms)
  return { moves = json_list(found.moves, LISTED_MAX), move_count = #found.moves, complete = found.is_complete,
    leader_changes = found.leader_changes, effects = json_list(side_effects.describe(found, is_put_off)) }
end

return preview
