--!veena 2
-- Sums a reported number over each member's replicas or leaderships, and says how uneven those sums may be.

local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"

local sums = {}

---@class engine.Sum
---@field metric string
---@field field string the members' field that has the sum
---@field scale string the field that it is divided by
---@field value fun(p: engine.Partition): number
---@field read fun(m: engine.Member): number returns the member's sum, after reading the stored part if need be
---@field is_secondary? boolean it is not the sum of `metric` over the replicas, which the survey has
---@field varies? boolean a report has differed from its average
---@field squares table<engine.Member, number> the sums of the squared loads that have been read
---@field summaries table<table, engine.Summary> by pool

---@class engine.Summary
---@field mean number
---@field tolerance number
---@field site_means table<any, number> empty unless the sites are too far apart to be evened out

sums.QUICK = 30000 -- replicas that can be read while a client or an election waits

local AVERAGED = 30 -- reports after which the average of a rate is steady
-- What `veena worker` reports, and the difference between two workers that is never worth the restart of a shard.
local SHARD_METRICS = { cpu = 0.1, memory = 64 << 20 }

---Returns false if no partition reports the number. A large cluster is judged by a sample of its members.
---@type fun(plan: engine.Plan, metric: string): boolean
local function may_be_reported(plan, metric)
  local left = sums.QUICK
  for _, m in ipairs(plan.members) do
    local held = m.singles + m.replicas
    if held <= left then
      left = left - held
      if plan.cluster:loads(m.id, metric).reported > 0 then
        return true
      end
    end
  end
  return left == sums.QUICK
end

---Warns if no partition reports the number that the parameter names. With other reports, that is also an obstacle.
---@type fun(plan: engine.Plan, parameter: string, metric: string)
function sums.check_name(plan, parameter, metric)
  -- Brokers and workers share the parameters, so the brokers' plan also gets the metrics that are meant for shards.
  if SHARD_METRICS[metric] and not fleet.is_of_workers(plan)
    and (parameter == "extra_metrics" or fleet.count_replicas(plan) == 0) then
    return
  end
  local has_load = plan.cluster:overview().has_load
  if has_load and may_be_reported(plan, metric) then
    return
  end
  local subject = "partition"
  if fleet.is_of_workers(plan) then -- Each group of workers has a plan of its own, and others may report the number.
    subject = ("shard of the group of the worker %s"):format(plan.members[1].id)
  end
  local message = "%s: no %s reports a number named '%s'; `veena stats TOPIC` shows the names"
  veena.warn(message:format(parameter, subject, metric), { code = "unknown_metric" })
  if has_load and plan.goal then
    outcome.note(plan, obstacles.UNKNOWN_METRIC, "no partition reports '%s'", metric)
  end
end

---Returns true until the oldest averages of a rate have enough reports. An election restarts them, and a new group of
---workers begins its own.
---@type fun(plan: engine.Plan, metric: string): boolean
function sums.is_young(plan, metric)
  if metric == "bytes" or not (clock.is_new_leader(plan, fleet.REPORT_S * AVERAGED) or fleet.is_of_workers(plan)) then
    return false
  end
  local reports = 0.0
  for _, m in ipairs(plan.eligible) do
    reports = math.max(reports, m.ledger and m.ledger.reports or 0)
  end
  return reports > 0 and reports < AVERAGED
end

---@type fun(p: engine.Partition, metric: string?): boolean
function sums.varies(p, metric)
  return p.record.smoothed ~= nil and p.record.smoothed[metric] ~= p.record.stats[metric]
end

---The survey has the sum of `metric`. Any other starts as the plan's own changes, and gets the stored total on demand.
---@param plan engine.Plan
---@param goal engine.Goal
---@param list "sums"|"leader_sums"
---@return engine.Sum
function sums.new(plan, goal, list)
  local metric = assert(goal.metric)
  ---@type engine.Sum
  local sum = { metric = metric, field = "load", scale = "size", summaries = {}, squares = {},
    value = function(p) return p.load end, read = function(m) return m.load end }
  goal.cause = "balance"
  function goal.find_gap(from, to)
    local gap = sum.read(from) / from[sum.scale] - sum.read(to) / to[sum.scale]
    return gap, sums.summarize(plan, sum, plan.pool_of[to.pool]).tolerance
  end
  if list == "sums" and metric == plan.options.metric then
    return sum
  end
  local total = list == "sums" and "total" or "led"
  local has_total = {}
  sum.field = list .. ":" .. goal.name
  sum.scale = "weight"
  sum.is_secondary = true
  function sum.value(p) return p.stats[metric] or 0 end
  function sum.read(m)
    if not has_total[m] then
      has_total[m] = true
      m[sum.field] = m[sum.field] + plan.cluster:loads(m.id, metric)[total]
    end
    return m[sum.field]
  end
  function goal.prepare()
    plan[list] = plan[list] or {}
    table.insert(plan[list], sum)
    for _, m in ipairs(plan.members) do
      m[list] = plan[list]
      m[sum.field] = 0
    end
  end
  return sum
end

---A move stops a shard's work, and the numbers of idle or bursty shards vary by far more than a relative tolerance.
---So workers must differ by more than their own reports usually do from one to the next.
---@type fun(plan: engine.Plan, metric: string, members: engine.Member[]): number
local function least_tolerance(plan, metric, members)
  if not fleet.is_of_workers(plan) then
    return 0
  end
  local total = 0.0
  local count = 0
  for _, m in ipairs(members) do
    local noise = m.ledger and m.ledger.noise and m.ledger.noise[metric]
    if noise then
      total = total + noise
      count = count + 1
    end
  end
  return math.max(total / math.max(1, count), SHARD_METRICS[metric] or 0)
end

---Returns the mean of each site, or nothing if those are within half of the tolerance.
---@type fun(sum: engine.Sum, members: engine.Member[], tolerance: number): table<any, number>
local function average_sites(sum, members, tolerance)
  local by_site = {}
  for i = 1, #members do
    local m = members[i]
    local site = m.site
    if site then
      by_site[site] = by_site[site] or {}
      table.insert(by_site[site], m)
    end
  end
  local means = {}
  local least = math.huge
  local most = 0.0
  for site, site_members in pairs(by_site) do
    means[site] = fleet.mean(site_members, sum.field, sum.scale)
    least = math.min(least, means[site])
    most = math.max(most, means[site])
  end
  return most - least > tolerance / 2 and means or {}
end

---`pool` may be a plain list of members if the sum is secondary.
---@type fun(plan: engine.Plan, sum: engine.Sum, pool: engine.Pool): engine.Summary
function sums.summarize(plan, sum, pool)
  if sum.summaries[pool] then
    return sum.summaries[pool]
  end
  local mean = pool.mean
  local noise = pool.noise
  if sum.is_secondary then
    for _, m in ipairs(pool) do
      sum.read(m)
    end
    mean = fleet.mean(pool, sum.field)
    noise = 0
  end
  local tolerance = math.max(mean * plan.options.tolerance, noise, least_tolerance(plan, sum.metric, pool))
  sum.summaries[pool] = { mean = mean, tolerance = tolerance, site_means = average_sites(sum, pool, tolerance) }
  return sum.summaries[pool]
end

---Returns the mean that a move between the two members aims at: that of their site, if the sites are far apart.
---@type fun(summary: engine.Summary, from: engine.Member, to: engine.Member): number
function sums.find_local_mean(summary, from, to)
  return from.site == to.site and summary.site_means[to.site] or summary.mean
end

---Returns the most that a later goal may shift: downhill, or within half of the tolerance around the mean. Noise would
---reverse a move that merely swaps two members' loads, so downhill ends where they are level. A further metric keeps
---only a margin, and may use the mean of the site. If the counts did, load that crosses between the sites would send
---their partitions round in a circle.
---@type fun(plan: engine.Plan, sum: engine.Sum, from: engine.Member, to: engine.Member): number
function sums.find_limit(plan, sum, from, to)
  local pool = plan.pool_of[to.pool]
  local summary = sum.summaries[pool] or sums.summarize(plan, sum, pool)
  local tolerance = summary.tolerance
  local from_sum = sum.is_secondary and sum.read(from) or from.load
  local from_scale = from[sum.scale]
  local to_sum = to[sum.field]
  local to_scale = to[sum.scale]
  local gap = from_sum / from_scale - to_sum / to_scale
  local margin = plan.goal.metric and tolerance or gap
  local downhill = (gap - margin / 2) * math.min(from_scale, to_scale)
  local mean = plan.goal.metric and sums.find_local_mean(summary, from, to) or summary.mean
  local near_mean = math.min(from_sum - (mean - tolerance / 4) * from_scale, (mean + tolerance / 4) * to_scale - to_sum)
  return math.max(0, downhill, near_mean)
end

---Returns how far the averages of two members may drift apart. A fleet at rest allows for more, so that a change which
---has just failed does not pass later. A further metric must still find an exchange in an even fleet, so it counts on
---the errors of many partitions to cancel out.
---@type fun(plan: engine.Plan, sum: engine.Sum, from: engine.Member, to: engine.Member): number
function sums.find_drift(plan, sum, from, to)
  local level = sums.summarize(plan, sum, plan.pool_of[to.pool]).mean
  if plan.goal.metric then
    local squares = 0.0
    for _, m in ipairs{ from, to } do
      sum.squares[m] = sum.squares[m] or select(2, plan.cluster:loads(m.id, sum.metric))
      squares = squares + sum.squares[m] / m[sum.scale] ^ 2
    end
    level = math.sqrt(squares)
  end
  local part = clock.is_balancing(plan) and 1 / 8 or 1 / 4
  return part * plan.options.tolerance * level * math.min(from[sum.scale], to[sum.scale])
end

return sums
