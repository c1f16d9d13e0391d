-- Write an incident as a busted spec.
--
-- Names and labels come from the cluster's users. They reach the spec only through `literal`, and never as a comment.

local agreement = require "veena.replay.agreement"
local figures = require "veena.replay.figures"
local literal = require "veena.text.literal"
local maps = require "veena.spec.maps"
local period = require "veena.replay.period"
local spec = require "veena.spec"

local fixture = {}

-- A replay repeats exactly. The margin is for later releases, and for changes of the policies that matter little.
local MARGIN_FRACTION = 0.1
local MARGIN_LEAST = 3

local HEAD = [[
-- Replays the incident from %s to %s under the policies in this folder.
-- `veena policy test` runs it, without a cluster. You can edit the events and the assertions.

local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

-- The most that each figure may be, with its value under this folder's policies when the spec was written.
-- The margin is a tenth, and at least 3. The state at the end has none. Times are in partition-seconds.
local limits = {
%s}

-- The values from `veena policy set` that a push of this folder would have kept, by kind.
local params = %s

local incident = { duration_s = %s }

-- What happened outside the controllers, in seconds since the start.
incident.events = {
%s}

-- What the cluster really did.
local real = %s

-- What the replay assumes, and when the log has other events. `veena simulate --since` describes those.
incident.assumptions = %s
incident.not_replayed_at_s = %s
]]

local DATA = {
  { field = "brokers", comment = "The options of the realistic brokers." },
  { field = "policies", comment = "The policies at the start. A missing kind was the built-in one." },
  { field = "cluster", comment = "The brokers and their topics at the start, with the sizes of the day of writing." },
  { field = "worker_groups", comment = "The workers and their topics." },
}

local CASES = [[

-- A kind without a file here stays as it was during the incident.
local function load_folder()
  local policies = {}
  for _, kind in ipairs{ "layout", "placement", "rebalance", "liveness", "failover" } do
    local file = io.open(here .. kind .. ".lua")
    if file then
      file:close()
      policies[kind] = veena.policy(here .. kind .. ".lua", params[kind])
    end
  end
  return policies
end

local function list_dead(outcome)
  local members = {}
  for i, mark in ipairs(outcome.dead_marks) do
    members[i] = mark.member
  end
  table.sort(members)
  return members
end

describe("the incident of %s", function()
  %s("marks the same members dead as the cluster did, under the policies of that time", function()
    assert.same(list_dead(real), list_dead(veena.replay({}, incident)))
  end)

  it("stays within its limits under the policies in this folder", function()
    local outcome = veena.replay(load_folder(), incident, { separates_migration = true })
    local excesses = {}
    for figure, limit in pairs(limits) do
      if outcome[figure] > limit then
        table.insert(excesses, ("%%s is %%g, and its limit is %%g"):format(figure, outcome[figure], limit))
      end
    end
    table.sort(excesses)
    assert(not excesses[1], table.concat(excesses, "\n"))
  end)
end)
]]

local FIRST_FIELDS = { "at_s", "event", "member", "topic", "partition", "kind", "name" }

---Each event starts a line with its time, its name and its subject.
---@param event veena.IncidentEvent
---@return string
local function write_event(event)
  local order = table.move(FIRST_FIELDS, 1, #FIRST_FIELDS, 1, {})
  local names = maps.sorted_keys(event)
  table.move(names, 1, #names, #order + 1, order)
  local is_written = {}
  local fields = {}
  for _, name in ipairs(order) do
    if event[name] ~= nil and not is_written[name] then
      is_written[name] = true
      local key = name
      if not name:find("^%l[%l_]*$") then
        key = ("[%s]"):format(literal(name, spec.null))
      end
      table.insert(fields, ("%s = %s"):format(key, literal(event[name], spec.null, "  ", 60)))
    end
  end
  return ("  { %s },\n"):format(table.concat(fields, ", "))
end

---@class veena.Limit
---@field field string
---@field value number
---@field limit integer

---The bytes have no limit, because they follow the copies, and are unknown without sizes.
---@param outcome veena.ReplayFigures under the folder's policies
---@return veena.Limit[]
function fixture.choose_limits(outcome)
  local limits = {}
  for _, row in ipairs(figures.ROWS) do
    if row.noise and row.field ~= "bytes" then
      local value = outcome[row.field]
      local margin = 0
      if row.noise > 0 then
        margin = math.max(MARGIN_LEAST, MARGIN_FRACTION * value)
      end
      table.insert(limits, { field = row.field, value = value, limit = math.ceil(value + margin) })
    end
  end
  return limits
end

---@param outcome veena.ReplayFigures
---@param limits veena.Limit[]
---@return boolean
function fixture.is_within(outcome, limits)
  for _, item in ipairs(limits) do
    if outcome[item.field] > item.limit then
      return false
    end
  end
  return true
end

---@param limits veena.Limit[]
---@return string
local function write_limits(limits)
  local lines = {}
  for i, item in ipairs(limits) do
    lines[i] = ("  %-32s -- was %.0f\n"):format(("%s = %d,"):format(item.field, item.limit), item.value)
  end
  return table.concat(lines)
end

---@param translation veena.Translation
---@param replayed? veena.ReplayFigures under the policies of that time, unless they fail
---@return boolean
local function repeats_dead_marks(translation, replayed)
  for _, difference in ipairs(replayed and agreement.list_differences(translation.real, replayed) or {}) do
    if difference.member then
      return false
    end
  end
  return replayed ~= nil
end

---@param translation veena.Translation
---@param replayed? veena.ReplayFigures under the policies of that time, unless they fail
---@param limits veena.Limit[]
---@param params table<string, table<string, any>> by kind
---@return string spec
function fixture.write(translation, replayed, limits, params)
  local incident = translation.incident
  local events = {}
  for i, event in ipairs(incident.events) do
    events[i] = write_event(event)
  end
  local other_times = {} -- Their texts name users, tokens and remotes, which do not belong in a repository.
  for i, item in ipairs(translation.not_replayed) do
    other_times[i] = item.at_s
  end
  local since = period.format_time(translation.start_ms)
  local parts = { HEAD:format(since, period.format_time(translation.end_ms), write_limits(limits),
    literal(params, spec.null, "", 15), literal(incident.duration_s, spec.null), table.concat(events),
    literal(translation.real, spec.null, "", 13),
    literal(translation.assumptions, spec.null, "", 23), literal(other_times, spec.null, "", 29)) }
  for _, data in ipairs(DATA) do
    if next(incident[data.field] or {}) then
      table.insert(parts, ("\n-- %s\nincident.%s = %s\n")
        :format(data.comment, data.field, literal(incident[data.field], spec.null, "", 12 + #data.field)))
    end
  end
  local first_case = "pending"
  if repeats_dead_marks(translation, replayed) then
    first_case = "it"
  end
  table.insert(parts, CASES:format(since, first_case))
  return table.concat(parts)
end

return fixture
