--!veena 2
-- Sums a reported number over each member's replicas or leaderships, and says how uneven those sums may be.

local budget = require "engine.budget"
local clock = require "engine.clock"
local fleet = require "engine.fleet"
local obstacles = require "engine.obstacles"
local outcome = require "engine.outcome"

local sums = {}

---@class engine.Sum
---@field metric string
---@field field string the members' field that has the sum
---@field scale string the field that it is divided by
---@field value fun(p: engine.Partition): number
---@field read fun(m: engine.Member): number returns the member's sum, after reading the stored part if need be
---@field is_secondary? boolean it is not the sum of `metric` over the replicas, which the survey has
---@field is_unfinished? boolean see sums.is_unfinished
---@field rests_since_election? boolean see sums.rests_since_election
---@field squares table<engine.Member, number> see noise.lua
---@field doubts? fun(from: engine.Member, to: engine.Member, least_gap: number): boolean see doubts.lua
---@field summaries table<table, engine.Summary> by pool

---@class engine.Summary
---@field mean number
---@field tolerance number
---@field worker_noise number the part of the tolerance that is estimated from the workers' reports
---@field site_means table<any, number> empty unless the sites are too far apart to be evened out
---@field site_gap number the difference between the highest and the lowest mean of a site
---@field may_cross_sites? boolean a replica might move to a site with a lower mean; set on first use

sums.QUICK = 30000 -- replicas that can be read while a client or an election waits
sums.WINDOW = 40   -- reports that a full average covers
-- A start, the 150 s for which the leader keeps a moved shard's average, and the three reports that restart it.
sums.WARM_UP_S = 210

local AVERAGED = 20 -- reports after which the average of a rate is steady
local SAMPLED = 6   -- reports before which nothing shows how noisy a worker is
local SETTLED = 60  -- reports after which the averages of bursty shards no longer get steadier
local REPORT_S = 60 -- the longest time between two reports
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
  if parameter == "extra_metrics" and SHARD_METRICS[metric] and not fleet.is_of_workers(plan) then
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

---Returns the number of reports in the oldest averages.
---@type fun(plan: engine.Plan): number
function sums.count_reports(plan)
  local reports = 0.0
  for _, m in ipairs(plan.eligible) do
    if m.ledger then
      reports = math.max(reports, m.ledger.reports)
    end
  end
  return reports
end

---The same, but 0 if the metric has no averages, or if they must have `enough` reports by now.
---@type fun(plan: engine.Plan, metric: string, enough: integer): number
local function count_young_reports(plan, metric, enough)
  local is_new_leader = clock.is_new_leader(plan, REPORT_S * enough)
  if metric == "bytes" or not (is_new_leader or fleet.is_of_workers(plan)) then
    return 0
  end
  return sums.count_reports(plan)
end

---Returns true if balancing has begun while the averages were young, and they are steady now. It had to stop at a wider
---tolerance, which can leave the fleet just below the real one, where noise would start it again at any time.
---@type fun(plan: engine.Plan, metric: string): boolean
function sums.is_unfinished(plan, metric)
  local reports = count_young_reports(plan, metric, sums.WINDOW)
  local last = sums.WINDOW
  if fleet.is_of_workers(plan) and clock.is_recent(plan, plan.survey.moved_at, sums.WARM_UP_S) then
    last = SETTLED -- A wait for a warm-up can outlast the window.
  end
  if reports < AVERAGED or reports >= last then
    return false
  end
  return clock.now(plan) - plan.survey.moved_at < math.min(clock.leader_for_s(plan), REPORT_S * reports)
end

---Returns true if every worker with shards has reported, and none has more of this number than the least tolerance.
---@type fun(plan: engine.Plan, metric: string): boolean
local function is_negligible(plan, metric)
  for _, m in ipairs(plan.eligible) do
    local is_unknown = m.singles > 0 and not m.ledger
    if is_unknown or plan.cluster:loads(m.id, metric).total > (SHARD_METRICS[metric] or 0) then
      return false
    end
  end
  return true
end

---A worker of weight 0 has no share. It may keep a pinned shard for ever, so its shards say nothing about the rest.
---@type fun(plan: engine.Plan, m: engine.Member): boolean
local function awaits_share(plan, m)
  if m.has_zero_weight then
    return false
  end
  return m.singles == 0 or clock.is_since_election(plan, plan.cluster:member(m.id).status_since)
end

---Returns true if a group of workers was at rest at the election, and the new Raft leader does not know its loads well
---yet. A later goal would undo the balance by this number meanwhile. The rest ends early if a worker awaits its
---share, or if the number turns out to be negligible.
---@type fun(plan: engine.Plan, metric: string): boolean
function sums.rests_since_election(plan, metric)
  if metric == "bytes" or not (fleet.is_of_workers(plan) and clock.is_new_leader(plan, REPORT_S * SETTLED)) then
    return false
  end
  local reports = sums.count_reports(plan)
  local has_moved = plan.slots.moving > 0 or clock.is_since_election(plan, plan.survey.moved_at)
  if reports >= SETTLED or has_moved then
    return false
  end
  for _, m in ipairs(plan.eligible) do
    if awaits_share(plan, m) then
      return false
    end
  end
  local may_lack_reports = clock.is_new_leader(plan, REPORT_S)
  return may_lack_reports or reports > 0 and not is_negligible(plan, metric)
end

---Returns the factor by which the tolerance is wider while the averages are young. An election restarts them, and a new
---group of workers begins its own. Their error then falls with the square root of the number of reports.
---@type fun(plan: engine.Plan, metric: string): number
function sums.widening(plan, metric)
  local reports = count_young_reports(plan, metric, AVERAGED)
  if reports == 0 or reports >= AVERAGED then
    return 1
  end
  outcome.wait(plan, "young_average", metric, reports, AVERAGED)
  if reports < SAMPLED and fleet.is_of_workers(plan) then
    return math.huge
  end
  return math.sqrt(AVERAGED / reports)
end

---The survey has the sum of `metric`. Any other starts as the plan's own changes, and gets the stored total on demand.
---@param plan engine.Plan
---@param goal engine.Goal
---@param list "sums"|"leader_sums"
---@return engine.Sum
function sums.new(plan, goal, list)
  local metric = assert(goal.metric)
  if list == "sums" and metric == plan.options.metric then
    return { metric = metric, field = "load", scale = "size", summaries = {}, squares = {},
      value = function(p) return p.load end, read = function(m) return m.load end }
  end
  local field = list .. ":" .. goal.name
  local total = list == "sums" and "total" or "led"
  local has_total = {}
  ---@type engine.Sum
  local sum = {
    metric = metric, field = field, scale = "weight", is_secondary = true, summaries = {}, squares = {},
    value = function(p) return p.stats[metric] or 0 end,
    read = function(m)
      if not has_total[m] then
        has_total[m] = true
        m[field] = m[field] + plan.cluster:loads(m.id, metric)[total]
      end
      return m[field]
    end,
  }
  function goal.prepare()
    plan[list] = plan[list] or {}
    table.insert(plan[list], sum)
    for _, m in ipairs(plan.members) do
      m[list] = plan[list]
      m[field] = 0
    end
  end
  return sum
end

---A move stops a shard's work, and the numbers of idle or bursty shards vary by far more than a relative tolerance.
---So workers must differ by more than their own reports usually do from one to the next.
---Returns the least tolerance, and that usual difference.
---@type fun(plan: engine.Plan, metric: string, members: engine.Member[]): number, number
local function least_tolerance(plan, metric, members)
  if not fleet.is_of_workers(plan) then
    return 0, 0
  end
  local total = 0.0
  local count = 0
  for _, m in ipairs(members) do
    local noise = m.ledger and m.ledger.noise and m.ledger.noise[metric]
    if noise then -- The leader's estimate of it starts at 0, and a young average has removed less of it.
      total = total + noise * math.max(1, SETTLED / math.max(1, m.ledger.reports))
      count = count + 1
    end
  end
  local noise = total / math.max(1, count)
  return math.max(noise, SHARD_METRICS[metric] or 0), noise
end

---Returns the mean of each site, and the difference between the highest and the lowest.
---@type fun(sum: engine.Sum, members: engine.Member[]): table<any, number>, number
local function average_sites(sum, members)
  local sites = {}
  local by_site = {}
  for i = 1, #members do
    local m = members[i]
    local site = m.site
    if site then
      if not by_site[site] then
        by_site[site] = {}
        sites[#sites + 1] = site
      end
      table.insert(by_site[site], m)
    end
  end
  local means = {}
  local least = math.huge
  local most = 0.0
  for _, site in ipairs(sites) do
    means[site] = fleet.mean(by_site[site], sum.field, sum.scale)
    least = math.min(least, means[site])
    most = math.max(most, means[site])
  end
  return means, most - least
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
  local least, worker_noise = least_tolerance(plan, sum.metric, pool)
  local tolerance = math.max(mean * plan.options.tolerance, noise, least)
  local site_means, site_gap = average_sites(sum, pool)
  if site_gap <= tolerance / 2 then
    site_means = {}
  end
  sum.summaries[pool] = { mean = mean, tolerance = tolerance, worker_noise = worker_noise, site_means = site_means,
    site_gap = site_gap }
  return sum.summaries[pool]
end

---Returns the mean that a move between the two members aims at: that of their site, if the sites are far apart.
---@type fun(summary: engine.Summary, from: engine.Member, to: engine.Member): number
function sums.find_local_mean(summary, from, to)
  return from.site == to.site and summary.site_means[to.site] or summary.mean
end

---Returns true if none of the member's replicas may move to the site.
---@type fun(plan: engine.Plan, m: engine.Member, site: any): boolean?
function sums.is_barred(plan, m, site)
  return plan.keeps_sites and m.singles == 0 and m.barred[site]
end

---@type fun(plan: engine.Plan, pool: engine.Pool, site_means: table<any, number>): boolean
local function may_cross_sites(plan, pool, site_means)
  for _, m in ipairs(pool) do
    local own_mean = site_means[m.site] or math.huge
    for site, mean in pairs(site_means) do
      budget.charge(plan.budget, 30)
      if mean < own_mean and m.singles + m.replicas > 0 and not sums.is_barred(plan, m, site) then
        return true
      end
    end
  end
  return false
end

---If the sites are far apart, no member is near the pool's mean. A member that has given a heavy partition to a new one
---could then give it no light ones, although it has far more replicas. That must not end the rest of a fleet, though.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): boolean
local function is_filling(plan, from, to)
  return plan.is_resting == false and from.replicas / from.size > (1 + plan.options.tolerance) * to.replicas / to.size
end

---Returns the means around which a later goal may lower `from` and raise `to`. A further metric may use the mean of
---their site, and so may the counts while they fill a member.
---
---Load that crosses between the sites could send those partitions round in a circle. The counts then keep to the pool's
---mean. A further metric keeps to both means, but only if the sites are within the tolerance: beyond it, the load has
---not been able to cross, and no member is near the pool's mean.
---@type fun(plan: engine.Plan, summary: engine.Summary, from: engine.Member, to: engine.Member): number, number
local function find_means(plan, summary, from, to)
  local mean = summary.mean
  local local_mean = sums.find_local_mean(summary, from, to)
  if local_mean == mean or not (plan.goal.metric or is_filling(plan, from, to)) then
    return mean, mean
  end
  if summary.may_cross_sites == nil then
    summary.may_cross_sites = may_cross_sites(plan, plan.pool_of[to.pool], summary.site_means)
  end
  if not summary.may_cross_sites or plan.goal.metric and summary.site_gap > summary.tolerance then
    return local_mean, local_mean
  elseif plan.goal.metric then
    return math.max(mean, local_mean), math.min(mean, local_mean)
  end
  return mean, mean
end

---Returns the most that a later goal may shift: downhill, or within half of the tolerance around the mean. Noise would
---reverse a move that merely swaps two members' loads, so downhill ends where they are level. A further metric keeps
---only a margin.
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
  local margin = gap
  if plan.goal.metric then
    margin = tolerance
    if plan.is_resting then -- The estimate of the workers' noise drifts too, and the tolerance with it.
      margin = margin + summary.worker_noise / 2
    end
  end
  local downhill = (gap - margin / 2) * math.min(from_scale, to_scale)
  local from_mean, to_mean = find_means(plan, summary, from, to)
  local near_mean = math.min(from_sum - (from_mean - tolerance / 4) * from_scale,
    (to_mean + tolerance / 4) * to_scale - to_sum)
  return math.max(0, downhill, near_mean)
end

return sums
