--!veena 2
-- Finds the partitions that are in fewer failure domains than the layout wants and their members offer, and that no
-- move can spread. The core reports them as the alarm `protection_lost`.
--
-- The audit asks this, and not the pass that plans: that one looks at a partition only while it has a free slot, so its
-- answer would come and go with every unrelated move.

local budget = require "engine.budget"
local disks = require "engine.read.disks"
local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local objections = require "engine.search.objections"
local obstacles = require "engine.report.obstacles"
local report = require "engine.report.report"
local search = require "engine.search.search"
local survey = require "engine.read.survey"

local protection = {}

---What keeps a partition's replica off a member that would spread it.
---@class engine.Barrier
---@field member engine.Member
---@field obstacle engine.Obstacle
---@field free_bytes? number set if the obstacle is a full disk; negative if it is over the limit

---The partitions that one obstacle keeps out of one domain.
---@class engine.Gap
---@field domain string such as "rack c"
---@field site any set if the domain is a whole site
---@field obstacle engine.Obstacle
---@field example engine.Partition
---@field partitions number
---@field bytes number of those partitions
---@field free_bytes table<engine.Member, number> of the domain's disks, if they are the obstacle
---@field least_lack number the bytes that the example alone lacks
---@field lacking_bytes? number set at the end, if the disks are the obstacle

---@class engine.Gaps
---@field [integer] engine.Gap
---@field by_key table<string, engine.Gap>
---@field is_counted table<string, boolean> by the partition's name, since several goals may find it
---@field is_estimate? boolean only a sample was examined

---Returns true if a pool or a rule keeps the replica off the member on purpose. The goals that have `balances` only
---look after the members, so they are obstacles instead.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member, to: engine.Member): boolean
local function is_confined(plan, p, from, to)
  for position, goal in ipairs(plan.goals) do
    if not goal.balances then
      if goal.forbids and goal.forbids(plan, p, to, from) then
        return true
      elseif position < plan.position then
        local is_costlier = goal.cost and goal.cost(plan, p, to, from) > goal.cost(plan, p, from, from)
        if is_costlier or goal.accepts and not goal.accepts(plan, p, from, to) then
          return true
        end
      end
    end
  end
  return false
end

---Returns nil if the move may start, or only has to wait.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member, to: engine.Member): engine.Barrier?
local function find_barrier(plan, p, from, to)
  local obstacle = objections.to_move(plan, p, from, to)
  if obstacle == obstacles.OLD_TARGET then
    return { member = to, obstacle = obstacle }
  end
  for position, goal in ipairs(plan.goals) do
    if goal.balances and obstacle == obstacles.of_goal(goal.name) then
      if goal.balances ~= "disks" then
        return { member = to, obstacle = obstacle }
      end
      local free_bytes = disks.count_free(plan, to, position < plan.position)
      if free_bytes < p.bytes then
        return { member = to, obstacle = obstacle, free_bytes = free_bytes }
      end
    end
  end
  return nil
end

---Returns the name of the member's domain for the current goal, or nil if it lacks the innermost tag.
---@type fun(plan: engine.Plan, m: engine.Member): string?
local function name_domain(plan, m)
  local parts = {}
  local value
  for _, tag in ipairs(plan.goal.spreads) do
    value = tag == plan.options.site_tag and m.site or fleet.tag(m, tag)
    if value then
      table.insert(parts, ("%s %s"):format(tag, value))
    end
  end
  return value and table.concat(parts, ", ")
end

---Returns true if the member takes replicas, or is away for a while. A server that holds no partitions may be away too,
---but usually has no domain.
---@type fun(plan: engine.Plan, m: engine.Member): any
local function is_offered(plan, m)
  local is_away = m.maintenance or m.last_resort or m.awaits_verdict
  return m.eligible or is_away and not (m.draining or m.cordoned) and name_domain(plan, m)
end

---Returns the barriers of the members that would add a domain. The list is empty if there is no such member, or if one
---has no barrier. A member in maintenance counts only in the second way, so a rack's maintenance raises no alarm.
---@type fun(plan: engine.Plan, p: engine.Partition, offered: engine.Member[]): engine.Barrier[]
local function list_barriers(plan, p, offered)
  local cost = plan.goal.cost --[[@as engine.ReplicaHook]]
  local barriers = {}
  for _, from in ipairs(p.members) do
    for _, to in ipairs(cost(plan, p, from, from) > 0 and offered or {}) do
      budget.charge(plan.budget, 60)
      if cost(plan, p, to, from) == 0 and not model.holds(p, to) and not is_confined(plan, p, from, to) then
        budget.charge(plan.budget, 100 * #plan.goals)
        local barrier = find_barrier(plan, p, from, to)
        if not barrier then
          return {}
        elseif to.eligible and name_domain(plan, to) then
          table.insert(barriers, barrier)
        end
      end
    end
  end
  return barriers
end

---Adds the partition to the gap of the barrier that is the easiest to remove. It stands for `weight` partitions.
---@type fun(plan: engine.Plan, gaps: engine.Gaps, p: engine.Partition, barriers: engine.Barrier[], weight: number)
local function add_to_gap(plan, gaps, p, barriers, weight)
  local lowest = barriers[1]
  for _, barrier in ipairs(barriers) do
    if (barrier.free_bytes or math.huge) > (lowest.free_bytes or math.huge) then
      lowest = barrier
    end
  end
  local domain = name_domain(plan, lowest.member) --[[@as string]]
  local key = domain .. "\n" .. report.name_obstacle(lowest.obstacle)
  local gap = gaps.by_key[key]
  if not gap then
    gap = { domain = domain, site = plan.goal.is_site and lowest.member.site, obstacle = lowest.obstacle, example = p,
      partitions = 0, bytes = 0, free_bytes = {}, least_lack = p.bytes - (lowest.free_bytes or 0) }
    gaps.by_key[key] = gap
    table.insert(gaps, gap)
  end
  gap.partitions = gap.partitions + weight
  gap.bytes = gap.bytes + weight * p.bytes
  for _, barrier in ipairs(lowest.free_bytes and barriers or {}) do
    if not gap.free_bytes[barrier.member] and name_domain(plan, barrier.member) == domain then
      gap.free_bytes[barrier.member] = barrier.free_bytes
    end
  end
end

---@return engine.Gaps
function protection.new_gaps()
  return { by_key = {}, is_counted = {} }
end

---Examines the suspects of a goal that has `spreads`.
---@type fun(plan: engine.Plan, gaps: engine.Gaps, goal: engine.Goal, suspects: engine.Sample)
function protection.examine(plan, gaps, goal, suspects)
  plan.goal = goal
  plan.position = plan.positions[goal]
  local offered = {}
  for _, m in ipairs(plan.members) do
    if is_offered(plan, m) then
      table.insert(offered, m)
    end
  end
  survey.set_slices(plan, plan.slots.moves)
  local found = {}
  ---@type fun(at: engine.PartitionName)
  local function check(at)
    local name = ("%s/%d"):format(at.topic, at.partition)
    local p = not gaps.is_counted[name] and model.find(plan, at.topic, at.partition)
    local barriers = p and not (p.busy or p.record.pinned) and list_barriers(plan, p, offered)
    if barriers and barriers[1] then
      gaps.is_counted[name] = true
      table.insert(found, { p = p, barriers = barriers })
    end
  end
  -- The next sample may miss the few partitions that have raised the alarm, so its example is examined again.
  local example = plan.cluster:engine_last_unprotected()
  if example then
    check(example)
  end
  local known = #found
  local examined = 0
  while examined < #suspects and plan.budget.work > 0 do
    examined = examined + 1
    check(suspects[examined])
  end
  local weight = math.max(1, (suspects.total or #suspects) / math.max(examined, 1))
  for i, item in ipairs(found) do
    add_to_gap(plan, gaps, item.p, item.barriers, i > known and weight or 1)
    gaps.is_estimate = gaps.is_estimate or weight > 1
  end
  search.renew(plan)
  plan.goal = nil
  plan.position = 1
end

---The free space of several disks may add up to enough, and still have no place for a partition.
---@type fun(plan: engine.Plan, gap: engine.Gap): number?
local function count_lacking(plan, gap)
  local free_bytes
  for _, m in ipairs(plan.members) do
    if gap.free_bytes[m] then
      free_bytes = (free_bytes or 0) + gap.free_bytes[m]
    end
  end
  return free_bytes and math.max(gap.bytes - free_bytes, gap.least_lack)
end

---Reports the gaps to the core, with the largest as the example.
---@type fun(plan: engine.Plan, gaps: engine.Gaps)
function protection.report(plan, gaps)
  local largest = gaps[1]
  local partitions = 0
  local full_sites = {}
  for _, gap in ipairs(gaps) do
    gap.lacking_bytes = count_lacking(plan, gap)
    partitions = partitions + gap.partitions
    if gap.partitions > largest.partitions then
      largest = gap
    end
    if gap.site and gap.lacking_bytes then
      table.insert(full_sites, tostring(gap.site))
    end
  end
  if largest then
    plan.cluster:engine_unprotected{ partitions = math.floor(partitions + 0.5), is_estimate = gaps.is_estimate,
      topic = largest.example.topic, partition = largest.example.partition, full_sites = full_sites,
      obstacle = report.describe_gap(largest, #gaps - 1) }
  end
end

return protection
