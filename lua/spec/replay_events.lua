-- What each event of an incident does to a timeline.

local controller = require "veena.spec.controller"
local maps = require "veena.spec.maps"
local veena = require "veena.spec"

---@class veena.IncidentEvent
---@field at_s number since the start of the incident
---@field event string
---@field group? integer the group of workers that it concerns; nil for the brokers
---@field member? string
---@field kind? string of a member or a policy
---@field placeable? boolean
---@field tags? table<string, string>
---@field features? string[] of a broker
---@field labels? table<string, string> all that the member has from then on
---@field stats? table the load of a member that joins, or by partition that of a topic
---@field for_s? number
---@field topic? string
---@field record? table the topic, as veena.cluster takes it
---@field partition? integer
---@field from? string
---@field to? string
---@field name? string of a setting
---@field value? any
---@field version? integer
---@field policy? table the text that was pushed; nil for the built-in policy

---@class veena.ReplayedFleet
---@field timeline veena.Timeline
---@field group? integer nil for the brokers
---@field start_s number
---@field held { policies: table<string, userdata>, settings: table<string, any> } these ignore the events
---@field outcome veena.ReplayOutcome

local events = {}

events.KINDS = { "layout", "placement", "rebalance", "liveness", "failover" }

local HANG_LEAD_S = 2
local OF_EVERY_FLEET = { set = true, push = true, pause = true, resume = true }
local IGNORE_EVERY_RISK = 0xffffffff -- The operator's request was granted.

---Each returns nil, or why the event could not be applied.
---@type table<string, fun(fleet: veena.ReplayedFleet, event: veena.IncidentEvent): string?>
local handlers = {}

---As on a server, an error in a hook costs only one choice.
---@param kind string
---@param text? table
---@return userdata
function events.load_policy(kind, text)
  if not text then
    return veena.shipped(kind)
  end
  return veena.policy{ source = text.source, name = kind .. ".lua", lib = text.lib,
    params = text.params, tolerates_errors = true }
end

---Workers follow the cluster's settings, except that max_transfers limits their moves.
---@param settings table<string, any>
---@return table<string, any>
function events.worker_settings(settings)
  local own = {}
  for name, value in pairs(settings) do
    own[name] = value
  end
  own.max_moves = settings.max_transfers
  return own
end

---@param fleet veena.ReplayedFleet
---@param command string
---@param fields table
---@return string? refusal
local function submit(fleet, command, fields)
  return controller.submit(fleet.timeline.cluster, command, fields)
end

-- ---- members ----

for _, name in ipairs{ "silence", "stop", "crash", "drain" } do
  handlers[name] = function(fleet, event)
    fleet.timeline[name](fleet.timeline, event.member)
  end
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.recover(fleet, event)
  fleet.timeline.run:apply_events{ alive = { event.member } }
end

---The peers of a silent broker have accused it, so its partitions can be handed over before its lease ends.
---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.unresponsive(fleet, event)
  controller.mark_unresponsive(fleet.timeline.cluster, event.member)
end

---A worker that has announced its stop leaves by itself, once it has handed over its shards.
---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.leave(fleet, event)
  if not fleet.timeline.run.departures[event.member] then
    fleet.timeline:stop(event.member)
  end
end

---A server forgets a worker that has left or expired. A test cluster keeps it as a dead member, which every later step
---would visit, so the cost of a replay would grow with the square of the restarts.
---@param fleet veena.ReplayedFleet
---@param is_awaited table<string, any> the workers that later events name
function events.forget_ended_workers(fleet, is_awaited)
  local run = fleet.timeline.run
  for _, worker in ipairs(run.cluster:members{ status = "dead" }) do
    if not is_awaited[worker.id] and not submit(fleet, "member lost", { id = worker.id }) then
      run:forget(worker.id)
    end
  end
end

---The shard's worker releases it with an error. With `from`, only that worker does.
---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? problem
function handlers.shard_failure(fleet, event)
  local timeline = fleet.timeline
  local owner = timeline:shard(event.topic, event.partition).owner
  if not owner or owner ~= (event.from or owner) then
    return "the shard is not on that worker"
  end
  local hangs = timeline.run.shard_faults
  timeline:fail{ topic = event.topic, partition = event.partition }
  timeline.run:apply_events{}
  timeline.run:set_shard_faults(hangs)
  timeline.run:turn()
end

---The shard does not finish a start on the worker `from`.
---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.shard_hang(fleet, event)
  local run = fleet.timeline.run
  local hang = { topic = event.topic, partition = event.partition, member = event.from, how = "hold" }
  run:set_shard_faults{ hang, table.unpack(run.shard_faults) }
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.end_shard_hang(fleet, event)
  local others = {}
  for _, hang in ipairs(fleet.timeline.run.shard_faults) do
    if hang.topic ~= event.topic or hang.partition ~= event.partition then
      table.insert(others, hang)
    end
  end
  fleet.timeline.run:set_shard_faults(others)
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.cancel_drain(fleet, event)
  return submit(fleet, "set draining", { id = event.member, draining = false })
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
local function declare_features(fleet, event)
  if event.features then
    controller.declare_features(fleet.timeline.cluster, event.member, event.features)
  end
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.declare(fleet, event)
  declare_features(fleet, event)
  return submit(fleet, "member extra",
    { id = event.member, kind = event.kind, placeable = event.placeable, tags = event.tags })
end

---A member that a controller has removed may still exist in the replay, where a drained member stays.
---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.join(fleet, event)
  if fleet.timeline.cluster:member(event.member) then
    handlers.recover(fleet, event)
    return handlers.cancel_drain(fleet, event) or handlers.declare(fleet, event)
  end
  fleet.timeline:with{ members = { { id = event.member, kind = event.kind, placeable = event.placeable,
    tags = event.tags, stats = event.stats } } }
  declare_features(fleet, event)
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.remove(fleet, event)
  local run = fleet.timeline.run
  local held = {}
  for assignment in run.cluster:copies(event.member) do
    table.insert(held, assignment)
  end
  local command = "drained member removal"
  if run.cluster:member(event.member).status ~= "alive" then
    command = "member lost"
  end
  local refusal = submit(fleet, command, { id = event.member, at = math.floor(run.cluster.now) })
  if refusal then
    return refusal
  end
  run:forget(event.member)
  run.brokers:set_down(event.member, true)
  run.brokers:follow(held)
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.cordon(fleet, event)
  controller.cordon(fleet.timeline.cluster, event.member, true)
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.uncordon(fleet, event)
  controller.cordon(fleet.timeline.cluster, event.member, false)
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.label(fleet, event)
  local cluster = fleet.timeline.cluster
  local change = {}
  for key in pairs(cluster:member(event.member).labels) do
    change[key] = veena.null
  end
  for key, value in pairs(event.labels) do
    change[key] = value
  end
  controller.label(cluster, { { member = event.member, labels = change } })
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.start_maintenance(fleet, event)
  return submit(fleet, "maintenance start",
    { members = { event.member }, for_s = event.for_s, ignore = IGNORE_EVERY_RISK })
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.end_maintenance(fleet, event)
  controller.end_maintenance(fleet.timeline.cluster, event.member)
end

-- ---- topics and partitions ----

---`with` changes only a topic's size, replicas and labels. The minimum may never exceed the replicas meanwhile.
---@param fleet veena.ReplayedFleet
---@param record table
---@return string? refusal
local function alter_stored_topic(fleet, record)
  local durability = { topic = record.name, expect_id = record.id, min_in_sync = 1,
    write_without_lease = record.write_without_lease }
  submit(fleet, "topic durability", durability)
  fleet.timeline:with{ topics = { record } }
  durability.min_in_sync = record.min_in_sync or 1
  return submit(fleet, "topic durability", durability)
    or submit(fleet, "set replication",
      { topic = record.name, expect_id = record.id, unclean = record.unclean == true })
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.put_topic(fleet, event)
  local refusal
  if fleet.timeline.cluster:topic(event.topic) and not fleet.group then
    refusal = alter_stored_topic(fleet, event.record)
  else
    fleet.timeline:with{ topics = { event.record } }
  end
  for _, partition in ipairs(maps.sorted_keys(event.stats or {})) do
    fleet.timeline:set_load(event.topic, partition, event.stats[partition])
  end
  return refusal
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
---@return string? refusal
function handlers.delete_topic(fleet, event)
  local brokers = fleet.timeline.run.brokers
  if brokers then
    brokers:drop_topic(event.topic)
  end
  return submit(fleet, "delete topic", { name = event.topic })
end

for name, is_pinned in pairs{ pin = true, unpin = false } do
  handlers[name] = function(fleet, event)
    local id = (fleet.timeline.cluster:topic(event.topic) or {}).id
    return submit(fleet, "partition pin",
      { topic = event.topic, partition = event.partition, expect_id = id, pinned = is_pinned })
  end
end

---@param fleet veena.ReplayedFleet
---@param intent table
local function apply_intent(fleet, intent)
  local brokers = fleet.timeline.run.brokers
  if brokers then
    brokers:apply{ intent }
  else
    fleet.timeline.cluster:apply({ intent }, true)
  end
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.move(fleet, event)
  apply_intent(fleet, { topic = event.topic, partition = event.partition, from = event.from, to = event.to })
  if event.to then
    local stats = fleet.timeline.cluster:assignment(event.topic, event.partition).stats
    fleet.outcome:count_move(stats and stats.bytes)
  end
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.elect(fleet, event)
  if (fleet.timeline.cluster:assignment(event.topic, event.partition) or {}).owner_id == event.to then
    return
  end
  apply_intent(fleet, { topic = event.topic, partition = event.partition, leader = event.to })
  fleet.outcome.total.leader_changes = fleet.outcome.total.leader_changes + 1
end

-- ---- settings and policies ----

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.set(fleet, event)
  local settings = { [event.name] = event.value }
  if fleet.group then
    settings = events.worker_settings(settings)
  end
  if fleet.held.settings[event.name] == nil then
    fleet.timeline.cluster:with({ settings = settings }, true)
  elseif event.name == "site_tag" then -- All columns count racks alike.
    fleet.outcome.site_tag = event.value
  end
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.push(fleet, event)
  if not fleet.held.policies[event.kind] then
    fleet.timeline.run:set_policy(event.kind, events.load_policy(event.kind, event.policy))
  end
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.pause(fleet, event)
  fleet.timeline.run.paused[event.kind] = true
end

---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function handlers.resume(fleet, event)
  fleet.timeline.run.paused[event.kind] = nil
end

-- ---- any event ----

---@param event veena.IncidentEvent
---@param group? integer nil for the brokers
---@return boolean
function events.concerns(event, group)
  return OF_EVERY_FLEET[event.event] or event.group == group
end

---Returns the events in the order in which they take effect. A hang is noticed `for_s` after its start, and must be in
---place a moment before that.
---@param list veena.IncidentEvent[]
---@return veena.IncidentEvent[]
function events.backdate_hangs(list)
  local ordered = {}
  for _, event in ipairs(list) do
    local position = #ordered + 1
    if event.event == "shard_hang" then
      event = { event = event.event, group = event.group, topic = event.topic, partition = event.partition,
        from = event.from, at_s = math.max(0, event.at_s - (event.for_s or 0) - HANG_LEAD_S) }
      while position > 1 and ordered[position - 1].at_s > event.at_s do
        position = position - 1
      end
    end
    table.insert(ordered, position, event)
  end
  return ordered
end

---Returns the members that are already silent at the start. They keep the age of their last heartbeat.
---@param incident veena.Incident
---@param group? integer nil for the brokers
---@return table<string, true>
function events.find_silent(incident, group)
  local is_silent = {}
  for _, event in ipairs(incident.events) do
    if event.event == "silence" and event.at_s == 0 and event.group == group then
      is_silent[event.member] = true
    end
  end
  return is_silent
end

---Under other policies an event can be impossible, such as the removal of a broker that still has data. The outcome
---then lists it as skipped. A policy's fault and Ctrl-C are tables, and end the replay.
---@param fleet veena.ReplayedFleet
---@param event veena.IncidentEvent
function events.apply(fleet, event)
  local handler = handlers[event.event]
  if not handler then
    error(("replay: unknown event '%s'; expected one of %s")
      :format(event.event, table.concat(maps.sorted_keys(handlers), ", ")), 0)
  end
  local run = fleet.timeline.run
  local problem = "member_not_found"
  if event.event == "join" or not event.member or run.cluster:member(event.member) then
    run.fault_s = run.now_s
    problem = select(2, pcall(handler, fleet, event))
  end
  if type(problem) == "table" then
    error(problem, 0)
  elseif problem then
    table.insert(fleet.outcome.total.skipped, { at_s = event.at_s, event = event.event,
      subject = event.member or event.topic or event.name or event.kind,
      reason = (problem:gsub("^[%w/_.]+:%d+: ", "")) })
  end
end

return events
