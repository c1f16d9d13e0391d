-- veena.simulate(policies, cluster, scenario): apply a scenario to a copy of the cluster, and run the policies until
-- nothing changes. Returns the report that docs/reference/policy-fields.md describes, and the final cluster.

local held_moves = require "veena.spec.held_moves"
local labels = require "veena.spec.labels"
local leader = require "veena.spec.leader"
local selectors = require "veena.spec.selectors"
local veena = require "veena.spec"

---@class veena.Scenario
---@field add? integer number of new members
---@field tags? table<string, string> tags of the new members
---@field labels? table<string, veena.LabelChange> changes of members' labels, by id or TAG=VALUE
---@field topic_labels? table<string, veena.LabelChange> the same by topic
---@field drain? string[] member ids, or TAG=VALUE
---@field fail? string[] member ids, or TAG=VALUE
---@field slow? string[] members that hold up writes
---@field crash? string[] members that crash and start again
---@field stop? string[] members that shut down cleanly, and stay down
---@field restart? string[] members that shut down cleanly, and start again
---@field down_s? number for how long they are down
---@field wait_s? number time that passes before the rebalance starts
---@field warm_s? number the time that workers take to warm a shard up
---@field brokers? veena.BrokerOptions realistic brokers instead of ideal ones
---@field mute? string[] members that send no load report; needs `brokers`
---@field run_s? number time for which the policies run even if nothing moves; needs `brokers`
---@field passes? integer
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field progress? fun(changes: integer)
---@field paused? string a kind of policy that does not run
---@field skips_scores? boolean the report lacks `before` and `after`, for a caller that has its own

local FIELDS = { add = true, tags = true, drain = true, fail = true, wait_s = true, passes = true, progress = true,
  deadline_ms = true, brokers = true, mute = true, run_s = true, slow = true, crash = true, stop = true,
  restart = true, down_s = true, labels = true, topic_labels = true, skips_scores = true, paused = true,
  warm_s = true }
local DOWN_S = 10

---Each new member is an empty twin of a member in the site that has the fewest.
---@param scenario veena.Scenario
---@param site_tag string
local function new_members(c, scenario, site_tag)
  local sites, by_name, members, number = {}, {}, {}, 0
  for _, m in ipairs(c:members{ status = "alive", placeable = true }) do
    local name = selectors.tag(m, site_tag) or ""
    if not by_name[name] then
      m.tags[site_tag] = selectors.tag(m, site_tag)
      by_name[name] = { size = 0, tags = m.tags, capacity = m.stats and m.stats.capacity }
      sites[#sites + 1] = by_name[name]
    end
    by_name[name].size = by_name[name].size + (m.draining and 0 or 1)
  end
  for i = 1, scenario.add or 0 do
    local site, tags = sites[1] or { size = 0, tags = {} }, {}
    for _, other in ipairs(sites) do
      site = other.size < site.size and other or site
    end
    site = by_name[(scenario.tags or {})[site_tag]] or site
    site.size = site.size + 1
    for _, source in ipairs{ site.tags, scenario.tags } do
      for key, value in pairs(source) do
        tags[key] = value
      end
    end
    repeat
      number = number + 1
    until not c:member("new-" .. number)
    members[i] = { id = "new-" .. number, kind = "broker", tags = tags,
      stats = site.capacity and { bytes = 0, capacity = site.capacity } }
  end
  return members
end

---@param ... string[] lists of the members that are down
---@return boolean
local function has_quorum(c, ...)
  local down = {}
  for _, list in ipairs{ ... } do
    for _, id in ipairs(list) do
      down[id] = true
    end
  end
  local voters, up = 0, 0
  for _, server in ipairs(c:servers()) do
    voters = voters + (server.voter and 1 or 0)
    up = up + (server.voter and server.alive and not down[server.id] and 1 or 0)
  end
  return voters == 0 or 2 * up > voters
end

---@param run veena.Run
---@param scenario veena.Scenario
---@return veena.Brokers
local function new_brokers(run, scenario)
  local c = run.cluster
  local brokers = veena.brokers(c, scenario.brokers, run.unfinished)
  for _, id in ipairs(run.silent) do
    brokers:set(id, { down = true })
  end
  for _, id in ipairs(selectors.select(c, scenario.mute)) do
    brokers:set(id, { mute = true })
  end
  return brokers
end

---@param c table cluster
---@return table<string, table> assignments by TOPIC/PARTITION
local function list_copies(c)
  local copies = {}
  for _, list in ipairs{ c:moves(), c:copying() } do
    for _, a in ipairs(list) do
      copies[a.topic .. "/" .. a.partition] = a
    end
  end
  return copies
end

---Lets time pass without the rebalance.
---@param run veena.Run
---@param seconds number
---@param after_first_turn? false|fun()
local function wait(run, seconds, after_first_turn)
  local stop = run.now_s + seconds
  run:turn()
  if after_first_turn then
    after_first_turn()
  end
  repeat
    run:advance(stop - run.now_s)
  until run.now_s >= stop
end

---A worker that has crashed gets no shards until its delay ends, so an earlier rebalance would find nothing to do.
---@param c table cluster
---@param crashed string[]
---@return number seconds until the last of these workers takes shards again
local function remaining_delay_s(c, crashed)
  local evidence = c:evidence()
  local longest_s = 0
  for _, id in ipairs(crashed) do
    local delay = evidence[id] and evidence[id].delay
    if delay and delay.active and c:member(id).kind == "worker" then
      longest_s = math.max(longest_s, delay.for_s - delay.age_s + 1)
    end
  end
  return longest_s
end

local function validate(scenario)
  for name in pairs(scenario) do
    if not FIELDS[name] then
      error(("a scenario has no field '%s'"):format(name), 3)
    end
  end
  labels.validate("labels", scenario.labels)
  labels.validate("topic_labels", scenario.topic_labels)
  if (scenario.mute or scenario.run_s) and not scenario.brokers then
    error("`mute` and `run_s` need realistic brokers; add `brokers = {}` to the scenario", 3)
  elseif scenario.down_s and not scenario.restart then
    error("`down_s` is the length of a restart; add `restart` to the scenario", 3)
  elseif scenario.down_s and not (math.type(scenario.down_s) and scenario.down_s >= 0) then
    error("`down_s` must be a number of seconds", 3)
  end
end

---Returns the members of each event. Some events exclude each other, such as staying down and starting again.
---@return table<string, string[]> ids by the scenario's field
local function select_members(c, scenario)
  local selected, event_of = {}, {}
  for _, name in ipairs{ "fail", "stop", "restart" } do
    selected[name] = selectors.select(c, scenario[name])
    for _, id in ipairs(selected[name]) do
      if event_of[id] then
        error(("%s cannot both %s and %s"):format(id, event_of[id], name), 0)
      end
      event_of[id] = name
    end
  end
  for _, name in ipairs{ "drain", "slow", "crash" } do
    selected[name] = selectors.select(c, scenario[name])
  end
  return selected
end

---Lets the silent members time out. Nothing is placed meanwhile, because it could land on one of them.
local function detect_failures(run, has_servers)
  local c = run.cluster
  local timeout_s = #run.silent > 0 and math.max(c:setting("dead_after_s"), c:setting("failover_after_s")) + 1 or 0
  if has_servers then
    local was_paused = run.paused.placement
    run.paused.placement = true
    wait(run, timeout_s)
    run.paused.placement = was_paused
  else
    c:after({ seconds = timeout_s, silent = run.silent }, true)
  end
end

local function add_members(run, scenario, site_tag)
  local members, ids = new_members(run.cluster, scenario, site_tag), {}
  for i, m in ipairs(members) do
    ids[i] = m.id
  end
  if ids[1] then
    run:change{ members = members }
  end
  return ids
end

local function score(run, c, site_tag)
  local result = veena.score(c, { site_tag = site_tag })
  result.violations = veena.audit(run.policies, c)
  return result
end

---All controllers run while the members are down, because a policy may react to a stop within seconds. The score is
---that of the start of the downtime, once the leaders have been handed over, unless its end is worse.
local function restart_members(run, ids, scenario, site_tag)
  run:turn() -- Partitions without an owner are placed first.
  run:apply_events{ stopped = ids }
  for _, id in ipairs(ids) do
    run.departures[id] = run.departures[id] and "is restarting"
  end
  run:turn()
  local first = score(run, run.cluster, site_tag)
  run:settle{ run_s = scenario.down_s or DOWN_S, deadline_ms = scenario.deadline_ms }
  local last = score(run, run.cluster, site_tag)
  run.report.during = last.offline + last.below_min_in_sync > first.offline + first.below_min_in_sync and last or first
  run:apply_events{ alive = ids }
end

---@param policies table<string, userdata> by kind; the built-in policy replaces a missing one
---@param c table cluster
---@param scenario? veena.Scenario
---@return table report
---@return table cluster
---@return table? later the cluster after the moves in `report.held`
return function(policies, c, scenario)
  scenario = scenario or {}
  validate(scenario)
  c = labels.apply(c, scenario)
  local selected, run = select_members(c, scenario), leader.start(policies, c, scenario.progress)
  local report = run.report
  local site_tag = c.placement_overrides.site_tag or veena.shared_params(run.policies.placement).site_tag or "rack"
  report.max_moves = c:setting("max_moves")
  if not scenario.skips_scores then
    report.before = score(run, c, site_tag)
  end
  report.drained, report.failed = selected.drain, selected.fail
  report.stopped, report.restarted = selected.stop, selected.restart
  report.quorum = has_quorum(c, selected.fail, selected.stop, selected.restart)
  run.deadline_ms = scenario.deadline_ms
  if scenario.paused then
    run.paused[scenario.paused] = true
  end
  if scenario.warm_s and c:returning() then
    run:set_shard_times{ warm_s = scenario.warm_s }
    report.seconds = 0
  end
  for _, id in ipairs(selected.slow) do
    run.slow[id] = nil
    table.insert(run.slow, id)
  end
  run:apply_events{ draining = selected.drain, crashed = selected.crash }
  for _, id in ipairs(selected.crash[1] and selected.drain or {}) do
    if not run.cluster:member(id).draining then -- A worker that crashes registers again, which ends its drain.
      run:apply_events{ draining = { id } }
    end
  end
  table.move(selected.fail, 1, #selected.fail, #run.silent + 1, run.silent)

  if not report.quorum then -- Their requests to stop would not be committed.
    table.move(selected.stop, 1, #selected.stop, #run.silent + 1, run.silent)
    table.move(selected.restart, 1, #selected.restart, #run.silent + 1, run.silent)
  end
  if scenario.brokers then
    run.unfinished = list_copies(run.cluster)
  end
  detect_failures(run, report.quorum)
  report.added = add_members(run, scenario, site_tag)
  if scenario.brokers then
    run:use(new_brokers(run, scenario))
  end
  local outage -- The score before any dead member's replicas are rebuilt.
  if report.quorum then
    if selected.stop[1] then
      run:apply_events{ stopped = selected.stop }
    end
    if selected.restart[1] then
      restart_members(run, selected.restart, scenario, site_tag)
    end
    local is_outage_scored = (selected.fail[1] or selected.stop[1]) and not scenario.skips_scores
    wait(run, scenario.wait_s or 0, is_outage_scored and function()
      outage = score(run, run.cluster, site_tag)
    end)
    local delay_s = remaining_delay_s(run.cluster, selected.crash)
    if delay_s > 0 and not scenario.run_s then
      wait(run, delay_s)
    end
    report.converged = run:settle{ passes = scenario.passes, run_s = scenario.run_s }
  end
  if not scenario.skips_scores then
    report.after = score(run, run.cluster, site_tag)
    if outage and outage.below_min_in_sync > report.after.below_min_in_sync then
      report.during = report.during or outage
    end
    for _, row in ipairs(run.brokers and report.after.members or {}) do
      row.disk, row.peak_disk = run.brokers:disk(row.id)
    end
  end
  if report.converged then
    local held, later = held_moves.find(run, { passes = scenario.passes, deadline_ms = scenario.deadline_ms })
    if held then
      held.after = score(run, later, site_tag)
      report.held = held
      report.converged = false
      return report, run.cluster, later
    end
  end
  return report, run.cluster
end
