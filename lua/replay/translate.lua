-- Turn a server's account of a period into the incident that veena.replay takes, and say what that leaves out.

local Groups = require "veena.replay.groups"
local Load = require "veena.replay.load"
local figures = require "veena.replay.figures"
local format_bytes = require "veena.spec.format_bytes"
local maps = require "veena.spec.maps"
local replay_events = require "veena.spec.replay_events"
local shard_times = require "veena.replay.shard_times"
local spec = require "veena.spec"

---@class veena.Translation
---@field start_ms integer Unix time
---@field end_ms integer
---@field incident veena.Incident
---@field real veena.ReplayFigures
---@field not_replayed { at_s: number, text: string }[]
---@field assumptions string[]

local IS_REPLAYED = {}
for _, kind in ipairs(replay_events.KINDS) do
  IS_REPLAYED[kind] = true
end
local OF_POLICIES = { push = true, pause = true, resume = true }
local SAME_FAULT_MS = 60000

---A member can have fallen silent before the period began.
---@param history table
---@param time_ms integer
---@return number
local function to_offset_s(history, time_ms)
  return math.max(time_ms - history.start_ms, 0) / 1000
end

---A pause with a length ends without a log entry, unless another pause or a resume comes first.
---@param events table[] in the order of the log, changed in place
---@param duration_s number
local function add_ends_of_pauses(events, duration_s)
  local next_change_s = {}
  for i = #events, 1, -1 do
    local event = events[i]
    if event.event == "pause" and event.for_s then
      local end_s = event.at_s + event.for_s
      if end_s < (next_change_s[event.kind] or duration_s) then
        table.insert(events, { at_s = end_s, event = "resume", kind = event.kind })
      end
      event.for_s = nil
    end
    if event.event == "pause" or event.event == "resume" then
      next_change_s[event.kind] = event.at_s
    end
  end
end

---The log has a silence when it was noticed, but it began with the last heartbeat.
---@param events table[]
local function sort_by_time(events)
  local position = {}
  for i, event in ipairs(events) do
    position[event] = i
  end
  table.sort(events, function(a, b)
    if a.at_s ~= b.at_s then
      return a.at_s < b.at_s
    end
    return position[a] < position[b]
  end)
end

---@param event table
---@return string
local function describe(event)
  if event.others then
    return ("%s (and %d more on that member)"):format(event.text, event.others)
  elseif event.text then
    return event.text
  elseif OF_POLICIES[event.event] then
    return ("%s of the %s policy"):format(event.event, event.kind)
  end
  return ("%s of %s, which serves no topic"):format(event.event, event.member)
end

---A follower can fall out of sync before its silence is noticed, which the replay repeats. The faults of one member's
---partitions in one minute become one line.
---@param events table[] in the order of the log
---@return table[] events
local function merge_partition_faults(events)
  local silent_ms = {}
  for i = #events, 1, -1 do
    local event = events[i]
    if event.event == "silence" then
      silent_ms[event.member] = event.time_ms
    elseif event.event == "other" and event.name == "lag" then
      event.is_explained = event.time_ms >= (silent_ms[event.member] or math.huge)
    end
  end
  local merged = {}
  local first_of = {}
  for _, event in ipairs(events) do
    local key = event.event == "other" and event.member and event.name .. " " .. event.member
    local first = first_of[key]
    if not key then
      table.insert(merged, event)
    elseif first and event.time_ms - first.time_ms < SAME_FAULT_MS then
      first.others = (first.others or 0) + 1
    elseif not event.is_explained then
      first_of[key] = event
      table.insert(merged, event)
    end
  end
  return merged
end

---@param groups veena.ReplayGroups before any event
---@param history table
---@return table[] not_replayed
local function list_topics_without_workers(groups, history)
  local items = {}
  for _, topic in ipairs(history.stateless_topics) do
    if not groups:has_topic(topic.name) then
      table.insert(items,
        { at_s = 0, text = ("%s has no worker, so its shards count only once it gets one"):format(topic.name) })
    end
  end
  return items
end

---@param history table
---@param groups veena.ReplayGroups
---@param load veena.TodaysLoad
---@return veena.IncidentEvent[] events, table[] not_replayed
local function translate_events(history, groups, load)
  local events = {}
  local not_replayed = list_topics_without_workers(groups, history)
  for _, event in ipairs(merge_partition_faults(history.events)) do
    event.at_s = to_offset_s(history, event.time_ms)
    event.time_ms = nil
    if event.event == "join" then
      event.stats = load:of_member({ id = event.member, kind = event.kind }, 0)
    elseif event.event == "put_topic" and not event.record.stateless then
      event.stats = {}
      for partition, stats in pairs(load:of_topic(event.topic) or {}) do
        if partition < event.record.partitions then
          event.stats[partition] = stats
        end
      end
    end
    local has_meaning = event.event ~= "other" and (IS_REPLAYED[event.kind] or not OF_POLICIES[event.event])
    local routed = has_meaning and groups:route(event)
    if routed then
      table.move(routed, 1, #routed, #events + 1, events)
    else
      table.insert(not_replayed, { at_s = event.at_s, text = describe(event) })
    end
  end
  add_ends_of_pauses(events, to_offset_s(history, history.end_ms))
  sort_by_time(events)
  return events, not_replayed
end

---The test kit keeps a described fault for ever, but these end by themselves.
local IS_TRANSIENT = { unresponsive = true, starting = true, no_lease = true, server_down = true }

---@param record table a member, an assignment or a replica
local function clear_transient_fault(record)
  record.early = nil
  if IS_TRANSIENT[record.fault] then
    record.fault = nil
    record.fault_reason = nil
  end
end

---A member that is unresponsive at the start has an event for that instead.
---@param view table changed in place
local function clear_transient_faults(view)
  for _, member in ipairs(view.members) do
    clear_transient_fault(member)
  end
  for _, assignment in ipairs(view.assignments) do
    clear_transient_fault(assignment)
    for _, replica in ipairs(assignment.replicas or {}) do
      clear_transient_fault(replica)
    end
  end
end

---The test kit takes a member for silent if its last heartbeat is older than the timeouts, and a candidate may have
---other timeouts. So only the events say who is silent, and a broker between two heartbeats gets a fresh one.
---@param history table changed in place
local function refresh_heartbeats(history)
  local is_silent = {}
  for _, event in ipairs(history.events) do
    if event.event == "silence" and event.time_ms <= history.start_ms then
      is_silent[event.member] = true
    end
  end
  for _, view in ipairs{ history.view, table.unpack(history.worker_groups) } do
    for _, member in ipairs(view.members) do
      if member.status == "alive" and not is_silent[member.id] then
        member.silent_s = 0
        member.last_heartbeat = history.start_ms // 1000
      end
    end
  end
end

---A view shows a worker in maintenance as draining and not placeable, and the test kit would keep it so afterwards.
---@param groups table[] descriptions, changed in place
local function clear_maintenance_drains(groups)
  for _, view in ipairs(groups) do
    for _, member in ipairs(view.members) do
      if member.maintenance then
        member.draining = nil
        member.placeable = nil
      end
    end
  end
end

---@param history table
---@return veena.ReplayFigures
local function read_outcome(history)
  local outcome = history.outcome
  local dead_marks = {}
  for i, mark in ipairs(outcome.dead_marks) do
    dead_marks[i] = { member = mark.member, at_s = to_offset_s(history, mark.time_ms) }
  end
  local real = {}
  for _, row in ipairs(figures.ROWS) do
    local ms = outcome[row.field:gsub("_s$", "_ms")]
    if ms and row.field:find("_s$") then
      real[row.field] = ms / 1000
    else
      real[row.field] = outcome[row.field]
    end
  end
  real.dead_marks = dead_marks
  return real
end

---@param incident veena.Incident
---@return string[] kinds of the policies that came from --policy-dir at some time
local function list_file_policies(incident)
  local kinds = {}
  for kind, text in pairs(incident.policies) do
    kinds[kind] = text.origin == "file" or nil
  end
  for _, event in ipairs(incident.events) do
    if event.policy and event.policy.origin == "file" then
      kinds[event.kind] = true
    end
  end
  return maps.sorted_keys(kinds)
end

---@param incident veena.Incident
---@param load veena.TodaysLoad
---@return string[]
local function list_assumptions(incident, load)
  local sizes = "The log has no load reports, and no partition reports a size today, so every copy takes a second."
  if load.has_sizes then
    local copy_rate = spec.brokers(spec.cluster{}, incident.brokers).options.copy_rate
    sizes = ("The log has no load reports. Sizes and load are today's, and a broker receives copies at %s/s.")
      :format(format_bytes(copy_rate)) .. " A lower max_copy_rate slows them to their end,"
      .. " although real brokers do not limit a copy's last seconds."
  end
  local assumptions = {
    sizes,
    "The log has no slowness. No broker was slow or had a faulty replica, and one that returned caught up at once.",
    "A silence that ended before the cluster noticed it is not replayed, unless the broker had crashed.",
  }
  for _, group in ipairs(incident.worker_groups) do
    if group.cluster.topics[1] then
      table.insert(assumptions, shard_times.describe(group))
    end
  end
  if incident.worker_groups[1] then
    table.insert(assumptions, "A worker that expired had crashed. If it had only paused, a longer failover_after_s"
      .. " could have kept its shards in place, which the replay does not show.")
  end
  for _, member in ipairs(incident.cluster.members) do
    if member.beside then
      table.insert(assumptions, "A broker that runs beside a server fails together with that server.")
      break
    end
  end
  local files = list_file_policies(incident)
  if files[1] then
    table.insert(assumptions, ("The files in --policy-dir were as they are today: %s.")
      :format(table.concat(files, ", ")))
  end
  return assumptions
end

---@param history table the response of GET /v1/replay; it is used up
---@param today { state: table, worker_groups: table[] } the present descriptions
---@param brokers? veena.BrokerOptions
---@return veena.Translation
return function(history, today, brokers)
  local load = Load.new(today.state, today.worker_groups)
  local groups = Groups.new(history)
  refresh_heartbeats(history)
  clear_maintenance_drains(history.worker_groups)
  clear_transient_faults(history.view)
  local measured = history.outcome.shard_times
  history.events = shard_times.drop_usual_starts(history.events, measured)
  local events, not_replayed = translate_events(history, groups, load)
  shard_times.add_to(groups.list, measured)
  local policies = {}
  for _, kind in ipairs(replay_events.KINDS) do
    policies[kind] = history.policies[kind]
  end
  for _, fleet in ipairs{ { cluster = history.view }, table.unpack(groups.list) } do
    load:add_to(fleet.cluster)
    fleet.cluster.format = history.format -- A test cluster does not migrate.
    fleet.cluster.ignore_unknown = true -- The server may be newer than this command.
  end
  local incident = { duration_s = to_offset_s(history, history.end_ms), cluster = history.view,
    worker_groups = groups.list, policies = policies, brokers = brokers, events = events }
  return { start_ms = history.start_ms, end_ms = history.end_ms, incident = incident, real = read_outcome(history),
    not_replayed = not_replayed, assumptions = list_assumptions(incident, load) }
end
