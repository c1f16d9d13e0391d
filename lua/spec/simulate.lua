-- veena.simulate(policies, cluster, scenario): apply a scenario to a copy of the cluster, and run the policies until
-- nothing changes. Returns the report that docs/reference/simulation.md describes, and the final cluster.

local leader = require "veena.spec.leader"
local veena = require "veena.spec"

---@class veena.Scenario
---@field add? integer number of new members
---@field tags? table<string, string> tags of the new members
---@field drain? string[] member ids, or TAG=VALUE
---@field fail? string[] member ids, or TAG=VALUE
---@field slow? string[] members that hold up writes
---@field crash? string[] members that crash and start again
---@field wait_s? number time that passes before the rebalance starts
---@field brokers? veena.BrokerOptions realistic brokers instead of ideal ones
---@field mute? string[] members that send no load report; needs `brokers`
---@field run_s? number time for which the policies run even if nothing moves; needs `brokers`
---@field passes? integer
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field progress? fun(changes: integer)

local FIELDS = { add = true, tags = true, drain = true, fail = true, wait_s = true, passes = true, progress = true,
  deadline_ms = true, brokers = true, mute = true, run_s = true, slow = true, crash = true }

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
      error(("no member matches '%s'; expected a broker's id or TAG=VALUE"):format(selector), 0)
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
    members[i] = { id = "new-" .. number, kind = "broker", tags = tags, status_since = math.floor(c.now),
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

---@param scenario veena.Scenario
---@param down string[]
---@return veena.Brokers
local function new_brokers(c, scenario, down)
  local brokers = veena.brokers(c, scenario.brokers)
  for _, id in ipairs(down) do
    brokers:set(id, { down = true })
  end
  for _, id in ipairs(select_members(c, scenario.mute)) do
    brokers:set(id, { mute = true })
  end
  return brokers
end

---Lets time pass without the rebalance.
---@param run veena.Run
---@param seconds number
---@param only_liveness? boolean
local function wait(run, seconds, only_liveness)
  local stop = run.now_s + seconds
  repeat
    if not only_liveness then
      run:restore_service()
    end
    run:advance(stop - run.now_s, only_liveness)
  until run.now_s >= stop
end

---@param policies table<string, userdata> by kind; the built-in policy replaces a missing one
---@param c table cluster
---@param scenario? veena.Scenario
---@return table report, table cluster
return function(policies, c, scenario)
  scenario = scenario or {}
  for name in pairs(scenario) do
    if not FIELDS[name] then
      error(("a scenario has no field '%s'"):format(name), 2)
    end
  end
  if (scenario.mute or scenario.run_s) and not scenario.brokers then
    error("`mute` and `run_s` need realistic brokers; add `brokers = {}` to the scenario", 2)
  end
  local run = leader.new(policies, scenario.progress)
  local report, down = run.report, {}
  report.max_moves, report.added = c:setting("max_moves"), {}
  report.drained, report.failed = select_members(c, scenario.drain), select_members(c, scenario.fail)
  local measure = { site_tag = c.placement_overrides.site_tag or veena.shared_params(run.policies.placement).site_tag }
  measure.site_tag = measure.site_tag or "rack"
  report.before = veena.score(c, measure)
  report.before.violations = veena.audit(run.policies, c)
  for _, id in ipairs(report.failed) do
    down[id] = true
  end
  report.quorum = has_quorum(c, down)
  run.deadline_ms, run.slow = scenario.deadline_ms, select_members(c, scenario.slow)
  run:continue_faults(c)
  -- The members that fail send their last heartbeat in this step, so that the times of the verdicts count from it.
  run.cluster = c:after{ silent = run.silent, draining = report.drained, crashed = select_members(c, scenario.crash) }
  table.move(report.failed, 1, #report.failed, #run.silent + 1, run.silent)

  local timeout_s = #run.silent > 0 and math.max(c:setting("dead_after_s"), c:setting("failover_after_s")) + 1 or 0
  if report.quorum then
    wait(run, timeout_s, true)
  else
    run.cluster:after({ seconds = timeout_s, silent = run.silent }, true)
  end
  local members = new_members(run.cluster, scenario, measure.site_tag)
  run.cluster:with({ members = members }, true)
  for i, m in ipairs(members) do
    report.added[i] = m.id
  end
  if scenario.brokers then
    run:use(new_brokers(run.cluster, scenario, run.silent))
  end
  if report.quorum then
    wait(run, scenario.wait_s or 0)
    report.converged = run:settle{ passes = scenario.passes, run_s = scenario.run_s }
  end
  report.after = veena.score(run.cluster, measure)
  report.after.violations = veena.audit(run.policies, run.cluster)
  for _, row in ipairs(run.brokers and report.after.members or {}) do
    row.disk, row.peak_disk = run.brokers:disk(row.id)
  end
  return report, run.cluster
end
