-- Write an incident as a busted spec.
--
-- Names and labels come from the cluster's users. They reach the spec only through `literal`, and never as a comment.

local agreement = require "veena.replay.agreement"
local literal = require "veena.literal"
local maps = require "veena.spec.maps"
local period = require "veena.replay.period"
local spec = require "veena.spec"

local HEAD = [[
-- Replays the incident from %s to %s under the policies in this folder.
-- `veena policy test` runs it, without a cluster. You can edit the events and the assertions.

local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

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
      policies[kind] = veena.policy(here .. kind .. ".lua")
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
  local replayed

  setup(function()
    replayed = veena.replay({}, incident)
  end)

  %s("marks the same members dead as the cluster did, under the policies of that time", function()
    assert.same(list_dead(real), list_dead(replayed))
  end)

  it("goes no worse under the policies in this folder", function()
    local candidate = veena.replay(load_folder(), incident)
    for _, figure in ipairs{ "copies", "shard_moves", "offline_s", "below_min_in_sync_s" } do
      assert(candidate[figure] <= replayed[figure],
        ("%%s rose from %%g to %%g"):format(figure, replayed[figure], candidate[figure]))
    end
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

---@param translation veena.Translation
---@param replayed veena.ReplayFigures under the policies of that time
---@return string spec
return function(translation, replayed)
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
  local parts = { HEAD:format(since, period.format_time(translation.end_ms), literal(incident.duration_s, spec.null),
    table.concat(events), literal(translation.real, spec.null, "", 13),
    literal(translation.assumptions, spec.null, "", 23), literal(other_times, spec.null, "", 29)) }
  for _, data in ipairs(DATA) do
    if next(incident[data.field] or {}) then
      table.insert(parts, ("\n-- %s\nincident.%s = %s\n")
        :format(data.comment, data.field, literal(incident[data.field], spec.null, "", 12 + #data.field)))
    end
  end
  local first_case = "it"
  for _, difference in ipairs(agreement.list_differences(translation.real, replayed)) do
    if difference.member then
      first_case = "pending"
    end
  end
  table.insert(parts, CASES:format(since, first_case))
  return table.concat(parts)
end
