-- veena.simulate(policies, cluster, scenario): apply a scenario to a copy of the cluster, and run the policies until
-- nothing changes. Returns the report that docs/policies/simulate.md describes, and the final cluster.

local veena = require "veena.spec"

---@class veena.Scenario
---@field add? integer number of new members
---@field tags? table<string, string> tags of the new members
---@field drain? string[] member ids, or TAG=VALUE
---@field fail? string[] member ids, or TAG=VALUE
---@field wait_s? number time that passes before the rebalance starts
---@field passes? integer
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field progress? fun(changes: integer)

local FIELDS = { add = true, tags = true, drain = true, fail = true, wait_s = true, passes = true, progress = true,
  deadline_ms = true }
local PASS_S = 10 -- the leader's timer
local PASSES_DEFAULT = 2000
local IDLE_PASSES_MAX = 20 -- in a row, while the policy reports that it is searching or waiting

-- ---- the scenario ----

---@param selectors? string[]
---@return string[] ids
local function select_members(c, selectors)
  local ids, seen = {}, {}
  for _, selector in ipairs(selectors or {}) do
    local tag, value = selector:match("^([^=]+)=(.*)$")
    local found = false
    for _, m in ipairs(c:members()) do
      if m.id == selector or tag and m.tags[tag] == value then
        ids[#ids + 1] = not seen[m.id] and m.id or nil
        found, seen[m.id] = true, true
      end
    end
    if not found then
      error(("no member matches '%s'; expected a member id or TAG=VALUE"):format(selector), 0)
    end
  end
  return ids
end

---Each new member is an empty twin of a member in the site that has the fewest.
---@param scenario veena.Scenario
---@param site_tag string
local function new_members(c, scenario, site_tag)
  local sites, by_name, members, number = {}, {}, {}, 0
  for _, m in ipairs(c:members{ status = "alive", placeable = true }) do
    local name = m.tags[site_tag] or ""
    if not by_name[name] then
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

---@param down table<string, boolean>
---@return boolean
local function has_quorum(c, down)
  local voters, up = 0, 0
  for _, server in ipairs(c:servers()) do
    voters = voters + (server.voter and 1 or 0)
    up = up + (server.voter and server.alive and not down[server.id] and 1 or 0)
  end
  return voters == 0 or 2 * up > voters
end

-- ---- the leader's passes ----

local function record_move(run, intent)
  local report, a = run.report, run.cluster:assignment(intent.topic, intent.partition)
  local bytes = a.stats and a.stats.bytes
  report.moves[#report.moves + 1] = { topic = a.topic, partition = a.partition, to = intent.to, bytes = bytes,
    from = intent.from or not a.replicas and a.owner_id or nil, reason = intent.reason }
  report.bytes = report.bytes + (bytes or 0)
  report.unsized_moves = report.unsized_moves + (bytes and 0 or 1)
end

---Calls one policy and applies its intents.
---@param kind string
---@return boolean changed, string? reason
local function decide(run, kind, args)
  args.kind = kind
  local report, r = run.report, veena.try(run.policies[kind], run.cluster, args)
  for _, intent in ipairs(r.intents) do
    if intent.leader then
      report.leader_changes = report.leader_changes + 1
    elseif intent.to and kind == "rebalance" then
      record_move(run, intent)
    elseif intent.from then
      report.removed_replicas = report.removed_replicas + 1
    end
  end
  for _, refusal in ipairs(r.refused) do
    report.refused[refusal.code] = (report.refused[refusal.code] or 0) + 1
  end
  if #r.intents > 0 then
    run.cluster:apply(r.intents, true)
  end
  if r.offline then
    run.cluster:apply({ r.offline }, true)
  end
  run.progress(#report.moves + report.leader_changes)
  return #r.intents > 0, r.reason
end

local function advance(run, seconds)
  run.cluster:after({ seconds = seconds, silent = run.silent, complete = true }, true)
end

local function elect(run, a)
  return a.replicas ~= nil and (decide(run, "failover", { assignment = a.topic .. "/" .. a.partition }))
end

---Marks silent members dead, replaces their leaders, and places the partitions that have no owner.
local function restore_service(run)
  local c = run.cluster
  for _, id in ipairs(run.silent) do
    if c:member(id).status == "alive" then
      decide(run, "liveness", { member = id })
    end
  end
  for topic in c:topics() do
    local unplaced = false
    for _, a in ipairs(c:assignments(topic.name)) do
      unplaced = unplaced or a.state == "unplaced"
      if run.down[a.owner_id] or a.state == "leaderless" or a.state == "owner_dead" then
        elect(run, a)
      end
    end
    if unplaced then
      decide(run, "placement", { topic = topic.name })
    end
  end
end

---@return boolean changed
local function hand_over(run)
  local changed = false
  for _, m in ipairs(run.cluster:members{ status = "alive", draining = true }) do
    for a in run.cluster:owned(m.id) do
      changed = elect(run, a) or changed
    end
  end
  return changed
end

---@param limit integer
---@param deadline_ms? number
---@return boolean converged
local function rebalance(run, limit, deadline_ms)
  local report, idle = run.report, 0
  for pass = 1, limit do
    local handed_over = hand_over(run)
    local changed, reason = decide(run, "rebalance", { placement = run.policies.placement })
    reason = type(reason) == "string" and reason or ""
    report.passes, report.reason = pass, reason
    idle = (changed or handed_over) and 0 or idle + 1
    local searching, waiting = reason:find("^searching"), reason:find("^waiting")
    if idle > ((searching or waiting) and IDLE_PASSES_MAX or 0) then
      return not searching
    end
    -- The steps grow while the policy waits, so that timers of up to several hours run out.
    advance(run, PASS_S * (waiting and math.max(idle, 1) ^ 2 or 1))
    if deadline_ms and veena.now_ms() > deadline_ms then
      break
    end
  end
  return false
end

---@param policies table<string, userdata> by kind; the built-in policy replaces a missing one
---@param c table cluster
---@param scenario? veena.Scenario
---@return table report, userdata cluster
return function(policies, c, scenario)
  scenario = scenario or {}
  for name in pairs(scenario) do
    if not FIELDS[name] then
      error(("a scenario has no field '%s'"):format(name), 2)
    end
  end
  local report = { moves = {}, bytes = 0, unsized_moves = 0, leader_changes = 0, removed_replicas = 0, refused = {},
    passes = 0, converged = false, reason = "", max_moves = c:setting("max_moves"),
    drained = select_members(c, scenario.drain), failed = select_members(c, scenario.fail), added = {} }
  local run = { report = report, policies = {}, down = {}, silent = {}, progress = scenario.progress or function() end }
  for _, kind in ipairs{ "placement", "rebalance", "liveness", "failover" } do
    run.policies[kind] = policies[kind] or veena.shipped(kind)
  end
  local measure = { site_tag = veena.params(run.policies.placement).site_tag or "rack" }
  report.before = veena.score(c, measure)
  for _, id in ipairs(report.failed) do
    run.down[id] = true
  end
  report.quorum = has_quorum(c, run.down)
  for _, m in ipairs(report.before.members) do
    run.down[m.id] = run.down[m.id] or m.state == "down"
    run.silent[#run.silent + 1] = run.down[m.id] and m.id or nil
  end

  local timeout_s = #run.silent > 0 and math.max(c:setting("dead_after_s"), c:setting("failover_after_s")) + 1 or 0
  run.cluster = c:after{ seconds = timeout_s, silent = run.silent, draining = report.drained }
  local members = new_members(run.cluster, scenario, measure.site_tag)
  run.cluster:with({ members = members }, true)
  for i, m in ipairs(members) do
    report.added[i] = m.id
  end
  if report.quorum then
    restore_service(run)
    advance(run, scenario.wait_s or 0)
    report.converged = rebalance(run, scenario.passes or PASSES_DEFAULT, scenario.deadline_ms)
  end
  report.after = veena.score(run.cluster, measure)
  return report, run.cluster
end
