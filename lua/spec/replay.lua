-- veena.replay(policies, incident): run the outside events of a past period through timelines, and count the outcome.
--
-- The brokers have one timeline, and each group of workers has its own, because no policy sees them together.

local Outcome = require "veena.spec.replay_outcome"
local events = require "veena.spec.replay_events"
local leader = require "veena.spec.leader"
local maps = require "veena.spec.maps"
local migration = require "veena.spec.replay_migration"
local veena = require "veena.spec"

---@class veena.IncidentGroup
---@field cluster table its workers and topics
---@field start_s? number when it got its first worker, if that was during the period
---@field shard_times? veena.ShardTimes

---@class veena.Incident
---@field duration_s number
---@field cluster table the brokers at the start, as veena.cluster takes them
---@field worker_groups? veena.IncidentGroup[]
---@field policies? table<string, table> the texts that were active at the start, by kind, except the built-in ones
---@field brokers? veena.BrokerOptions
---@field events veena.IncidentEvent[] in the order of their times

---@class veena.ReplayOptions
---@field settings? table<string, any> these hold for the whole period
---@field separates_migration? boolean the replay starts after the moves that a changed layout causes
---@field progress? fun(at_s: number) is called as the brokers' time passes

---The members get their leases while the cluster is built. If the settings came later, a failover would still wait for
---the lease of the past, however short the candidate's timeouts are.
---@param description table
---@param settings table<string, any>
---@return table cluster
local function build_cluster(description, settings)
  if not next(settings) then
    return veena.cluster(description)
  end
  return veena.cluster(maps.merge(description, { settings = maps.merge(description.settings or {}, settings) }))
end

---The load of a replay never changes, so periodic reports would only repeat it, at most of the replay's cost. They are
---left out unless an option needs them.
---@param given veena.BrokerOptions
---@return veena.BrokerOptions
local function choose_brokers(given)
  for name in pairs(given) do
    if name ~= "copy_rate" then
      return given
    end
  end
  return { copy_rate = given.copy_rate, report_s = 0 }
end

---@param fleet veena.ReplayedFleet
---@param at_s number since the start of the incident
local function advance_to(fleet, at_s)
  local seconds = at_s - fleet.start_s - fleet.timeline.run.now_s
  if seconds > 0.0005 then -- The log counts milliseconds.
    fleet.timeline:advance(seconds)
  end
end

---@param fleet veena.ReplayedFleet
---@param incident veena.Incident
local function play(fleet, incident)
  fleet.outcome:watch(fleet.timeline.run, fleet.start_s, fleet.group ~= nil)
  local own = {}
  local last_events = {}
  for _, event in ipairs(incident.events) do
    if events.concerns(event, fleet.group) then
      table.insert(own, event)
      if event.member then
        last_events[event.member] = event
      end
    end
  end
  for _, event in ipairs(events.backdate_hangs(own)) do
    advance_to(fleet, event.at_s)
    events.apply(fleet, event)
    fleet.outcome:sample()
    if last_events[event.member] == event then
      last_events[event.member] = nil
    end
    if fleet.group then
      events.forget_ended_workers(fleet, last_events)
    end
  end
  advance_to(fleet, incident.duration_s)
  fleet.outcome:finish()
end

---Returns nil if the candidate holds nothing that says where partitions belong.
---@param incident veena.Incident
---@param first_policies table<string, userdata>
---@param held { policies: table<string, userdata>, settings: table<string, any> }
---@return veena.LayoutChange?
local function find_layout_change(incident, first_policies, held)
  local settings = {}
  for name in pairs(veena.fleet_defaults) do
    settings[name] = held.settings[name]
  end
  if not (held.policies.layout or held.policies.placement or next(settings)) then
    return nil
  end
  local before = maps.merge(first_policies, {})
  for _, kind in ipairs{ "layout", "placement" } do
    before[kind] = events.load_policy(kind, (incident.policies or {})[kind])
  end
  return { before = before, after = first_policies, settings = settings }
end

---@param policies? table<string, userdata> by kind. They hold for the whole period; the other kinds change as they did.
---@param incident veena.Incident
---@param options? veena.ReplayOptions
---@return veena.ReplayFigures
return function(policies, incident, options)
  if type(incident) ~= "table" or type(incident.events) ~= "table" or type(incident.duration_s) ~= "number" then
    error("replay: expected policies by kind and an incident, as `veena policy fixture --since` writes it", 2)
  end
  options = options or {}
  local held = { policies = leader.sort_by_kind(policies), settings = options.settings or {} }
  local first_policies = {}
  for _, kind in ipairs(events.KINDS) do
    first_policies[kind] = held.policies[kind] or events.load_policy(kind, (incident.policies or {})[kind])
  end
  local change = options.separates_migration and find_layout_change(incident, first_policies, held)
  local migrated = { copies = 0, leader_changes = 0, shard_moves = 0 }
  ---@type fun(description: table, has_workers: boolean): table
  local function migrate(description, has_workers)
    if not change then
      return description
    end
    return migration.apply(description, change, migrated, has_workers)
  end
  -- A candidate must not gain by changing what counts as a rack.
  local site_tag = (incident.cluster.settings or {}).site_tag or veena.fleet_defaults.site_tag
  local outcome = Outcome.new(held.settings.site_tag and site_tag)
  local timeline = veena.timeline(first_policies, build_cluster(migrate(incident.cluster, false), held.settings),
    { brokers = choose_brokers(incident.brokers or {}), silent = events.find_silent(incident) })
  if options.progress then
    function timeline.run.progress() options.progress(timeline.run.now_s) end
  end
  play({ timeline = timeline, start_s = 0, held = held, outcome = outcome }, incident)
  for i, group in ipairs(incident.worker_groups or {}) do
    timeline = veena.timeline(first_policies,
      build_cluster(migrate(group.cluster, true), events.worker_settings(held.settings)),
      { silent = events.find_silent(incident, i) })
    if group.shard_times then
      timeline.run:set_shard_times(group.shard_times)
    end
    play({ timeline = timeline, group = i, start_s = group.start_s or 0, held = held, outcome = outcome }, incident)
  end
  local figures = outcome:figures()
  if migrated.copies + migrated.leader_changes + migrated.shard_moves > 0 then
    figures.migration = migrated
  end
  return figures
end
