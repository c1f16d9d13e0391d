--!veena 2
-- The cluster as it will be once the planned changes, and those in flight, have finished.
--
-- Topics and partitions are read on demand, and each read is charged to the budget.

local budget = require "engine.budget"
local clock = require "engine.clock"
local fleet = require "engine.read.fleet"

local model = {}

---@class engine.PlanModel
---@field by_id table<string, engine.Member>
---@field seed integer differs between passes, so that each search starts elsewhere; read it through clock.lua
---@field topics table<string, engine.Topic> those that have been read
---@field partitions table<string, table<integer, engine.Partition>> those that have been read, by topic and number
---@field read engine.Partition[] the same as a list
---@field holders table<string, table<string, integer>> by topic and member id, the stored number of replicas
---@field led table<string, table> by topic, the change of each member's leaderships, and the `stored` numbers
---@field holdings table<engine.Member, engine.Holdings>
---@field lightest table<engine.Member, engine.LightList>
---@field serving_weights? table<string, number> by topic, the total weight of its eligible workers; see served.lua
---@field totals? engine.Survey
---@field mean_bytes? number the size that is assumed for an unreported partition
---@field bytes_per_replica? number used disk space, divided by the replicas

---A member's partitions in one slice of the topics. The searches keep what they learn about these partitions here, so
---that it is dropped with them.
---@class engine.Holdings
---@field slice? integer
---@field entries engine.Holding[]
---@field by_topic table<string, engine.Holding>
---@field lightest? engine.LightList for pick.lua
---@field is_weighed? boolean see model.weigh
---@field rankings? table<engine.Member, engine.TopicRanking> for pick.lua, by the receiving member
---@field size_gaps? table<string, engine.LoadRange> for load.lua, by the field of the sum
---@field lacks_medium? boolean for load.lua: no partition of a medium load could move
---@field links? engine.Link[] for links.lua

---The numbers of a member's partitions in one topic.
---@class engine.Holding
---@field [integer] integer
---@field topic string
---@field replicated boolean
---@field owners string[] the owner or leader of each
---@field lightest? number the lowest load among them; see model.weigh
---@field heaviest? number the highest

---@class engine.LightList
---@field [integer] engine.LightPartition
---@field next_for? table<engine.Member, integer> by the receiving member, where pick.light continues

---@class engine.LightPartition: engine.PartitionName
---@field load number

model.FAILED_COST = 1e300 -- stands in for the result of a hook that has failed; see errors.lua
-- A member is skewed from this many partitions of a topic above its share, if it also has this multiple of its share.
model.SKEW = 2
model.SKEW_RATIO = 1.5

local READ_WORK <const> = 500
local DEAD_S <const> = 120 -- how long a move waits for a dead source or target

local charge = budget.charge

---Adds what the rebalance and hooks need, and a plain placement does not.
---@type fun(plan: engine.Plan)
function model.start(plan)
  local cluster = plan.cluster
  local members = plan.members
  local failover_after_s = cluster:setting("failover_after_s")
  local by_id = {}
  for i = 1, #members do
    local m = members[i]
    m.change = {}
    m.load = 0
    m.size = m.weight
    m.responsive = m.alive and m.silent_s < failover_after_s
    by_id[m.id] = m
  end
  plan.by_id = by_id
  clock.draw_seed(plan)
  plan.topics = {}
  plan.partitions = {}
  plan.read = {}
  plan.holders = {}
  plan.led = {}
  plan.holdings = {}
  plan.lightest = {}
  if plan.role ~= "plan" then
    plan.mean_bytes = 0 -- Only the rebalance can afford to estimate it.
  end
end

---Frees what was only read, to stay within the memory budget.
---@type fun(plan: engine.Plan)
function model.forget(plan)
  local topics = {}
  local partitions = {}
  local kept = {}
  local read = plan.read
  for i = 1, #read do
    local p = read[i]
    if p.busy then
      topics[p.topic] = plan.topics[p.topic]
      partitions[p.topic] = partitions[p.topic] or {}
      partitions[p.topic][p.partition] = p
      kept[#kept + 1] = p
    end
  end
  plan.topics = topics
  plan.partitions = partitions
  plan.read = kept
  plan.holders = {}
  plan.holdings = {}
  plan.lightest = {}
end

-- ---- reading ----

---@type fun(at: engine.PartitionName|engine.Partition|engine.RuleMove): string
function model.name(at)
  return at.topic .. "/" .. at.partition
end

---Returns nil if there is no such topic.
---@type fun(plan: engine.Plan, name: string): engine.Topic
function model.topic(plan, name)
  if not plan.topics[name] then
    charge(plan.budget, READ_WORK)
    plan.topics[name] = plan.cluster:topic(name)
    plan.partitions[name] = {}
  end
  return plan.topics[name]
end

---Returns the counts over all partitions.
---@type fun(plan: engine.Plan): engine.Survey
function model.totals(plan)
  if not plan.totals then
    local options = plan.options
    local needs_history = plan.has_load or plan.has_allowed or plan.has_hooks or options.leaders == "preferred"
    plan.totals = plan.cluster:survey(plan.members,
      { metric = options.metric, shared = plan.is_audit, pool_label = options.pool_tag, history = needs_history,
        leaders = plan.role == "plan", skew = model.SKEW, skew_ratio = model.SKEW_RATIO })
  end
  return plan.totals
end

---Returns the mean size of the reported partitions, or 0 without any.
---@type fun(plan: engine.Plan): number
function model.mean_size(plan)
  return plan.has_load and model.totals(plan).mean_bytes or 0
end

---Returns the size assumed for an unreported partition: its last known size, or the mean of the others, or else used
---disk space per replica. What a move has copied so far is only a lower bound.
---@type fun(plan: engine.Plan, a: engine.Assignment): number
local function estimate_size(plan, a)
  local last_bytes = a.last_bytes
  if last_bytes and not (a.progress and a.progress.copied_bytes == last_bytes) then
    return last_bytes
  end
  if not plan.mean_bytes then
    local mean = model.mean_size(plan)
    plan.mean_bytes = mean > 0 and mean or plan.bytes_per_replica or 0
  end
  if last_bytes and last_bytes > plan.mean_bytes then
    return last_bytes
  end
  return plan.mean_bytes
end

---Without `from`, this appends `to`. Without `to`, it removes `from`.
---@type fun(members: engine.Member[], from: engine.Member?, to: engine.Member?)
local function replace(members, from, to)
  for i = 1, #members + 1 do
    if members[i] == from then
      if to then
        members[i] = to
      else
        table.remove(members, i)
      end
      return
    end
  end
end

---Returns the reason for an abort if the member has been dead for too long, and otherwise nil.
---@type fun(m: engine.Member?): string?
function model.why_lost(m)
  if m and not m.alive and m.silent_s >= DEAD_S then
    return ("%s has been dead for %d s"):format(m.id, m.silent_s // 1)
  end
  return nil
end

---Returns the reason for an abort if the member can no longer receive a replica, and otherwise nil.
---@type fun(plan: engine.Plan, id: string): string?
function model.why_no_target(plan, id)
  local m = plan.by_id[id]
  if not m then
    return id .. " is no longer a member"
  elseif m.draining then
    return id .. " is draining"
  end
  return model.why_lost(m)
end

---Returns true if the replica will replace another. One that is lost before the handover is only a surplus replica.
---@type fun(plan: engine.Plan, r: engine.Replica): boolean
function model.is_replacing(plan, r)
  return r.replaces ~= nil and (r.in_sync or not model.why_no_target(plan, r.id))
end

---@type fun(plan: engine.Plan, p: engine.Partition, replicas: engine.Replica[], wanted: integer)
local function read_replicas(plan, p, replicas, wanted)
  local by_id = plan.by_id
  local members = p.members
  local count = #replicas
  local replaced
  p.degraded = count < wanted
  for i = 1, count do
    local r = replicas[i]
    local m = by_id[r.id]
    members[#members + 1] = m
    -- If the topic's replica count was raised meanwhile, no review of surplus replicas will finish the replacement.
    if r.coming or r.replaces and count > wanted and model.is_replacing(plan, r) then
      p.busy = true
      replaced = by_id[r.replaces] or replaced
    end
    if not (r.in_sync and m and m.responsive) or r.lagging then
      p.degraded = true
    end
  end
  if replaced then
    replace(members, replaced, nil)
  end
end

---`record` saves a read if the caller has the assignment already.
---@type fun(plan: engine.Plan, name: string, number: integer, record: engine.Assignment?): engine.Partition
function model.partition(plan, name, number, record)
  local topic = plan.topics[name] or model.topic(plan, name)
  local known = plan.partitions[name]
  if known[number] then
    return known[number]
  end
  charge(plan.budget, READ_WORK)
  ---@type engine.Assignment
  local a = record or plan.cluster:assignment(name, number)
  local options = plan.options
  local by_id = plan.by_id
  local stats = a.smoothed or a.stats or {}
  ---@type engine.Partition
  local p = {
    topic = name, partition = number, record = a, labels = topic.labels, stats = stats, members = {},
    leader = by_id[a.owner_id], former_owner = by_id[a.former_owner_id], counter = "replicas",
    busy = a.target_id ~= nil, degraded = nil, pool = nil,
    bytes = stats.bytes or estimate_size(plan, a),
    load = stats[options.metric] or plan.survey and plan.survey.mean or 0,
  }
  if plan.has_pools then
    p.pool = fleet.find_pool(plan, topic)
  end
  if a.replicas and plan.keeps_counts and not a.raised then
    read_replicas(plan, p, a.replicas, 1) -- It lacks no replica, however few it has.
  elseif a.replicas then
    read_replicas(plan, p, a.replicas, topic.replicas)
  else
    p.counter = "singles"
    p.members[1] = by_id[a.target_id] or p.leader
  end
  known[number] = p
  local read = plan.read
  read[#read + 1] = p
  return p
end

---Like model.partition, but returns nil if there is no such partition.
---@type fun(plan: engine.Plan, name: string, number: integer): engine.Partition?
function model.find(plan, name, number)
  if not (plan.topics[name] or model.topic(plan, name)) then
    return nil
  end
  local known = plan.partitions[name][number]
  if known then
    return known
  end
  local record = plan.cluster:assignment(name, number)
  return record and model.partition(plan, name, number, record)
end

---Returns the member's partitions in the current slice of topics.
---@type fun(plan: engine.Plan, m: engine.Member): engine.Holdings
function model.holdings(plan, m)
  local holdings = plan.holdings[m]
  if holdings and holdings.slice == plan.slice then
    return holdings
  end
  local entries = plan.cluster:holdings(m.id, plan.slice, plan.slices)
  local by_topic = {}
  for i = 1, #entries do
    local entry = entries[i]
    by_topic[entry.topic] = entry
  end
  holdings = { slice = plan.slice, entries = entries, by_topic = by_topic }
  plan.holdings[m] = holdings
  charge(plan.budget, READ_WORK + 60 * #entries + math.min(3 * (m.singles + m.replicas), budget.ALLOWANCE / 10))
  return holdings
end

---Adds the range of the loads to each topic, so that a search can skip a topic without reading its partitions.
---@type fun(plan: engine.Plan, holdings: engine.Holdings)
function model.weigh(plan, holdings)
  if not holdings.is_weighed then
    holdings.is_weighed = true
    plan.cluster:weigh(holdings.entries, plan.options.metric, plan.survey.mean)
    charge(plan.budget, 30 * #holdings.entries)
  end
end

---Returns how many replicas of a topic the member will hold.
---@type fun(plan: engine.Plan, m: engine.Member, topic: string): integer
function model.count(plan, m, topic)
  local holdings = plan.holdings[m]
  local entry = holdings and holdings.by_topic[topic]
  if entry then
    return #entry + (m.change[topic] or 0)
  end
  local holders = plan.holders[topic]
  if not holders then
    holders = plan.cluster:holders(topic)
    plan.holders[topic] = holders
    local record = model.topic(plan, topic)
    charge(plan.budget, 100 + 10 * (record and record.partitions or 0))
  end
  return (holders[m.id] or 0) + (m.change[topic] or 0)
end

---Returns how many partitions of a topic the member will lead, or own if the topic is not replicated.
---@type fun(plan: engine.Plan, m: engine.Member, topic: string): integer
function model.leads(plan, m, topic)
  local record = model.topic(plan, topic)
  if not record or (record.replicas or 1) <= 1 then
    return model.count(plan, m, topic)
  end
  local led = plan.led[topic] or {}
  plan.led[topic] = led
  led.stored = led.stored or plan.cluster:holders(topic, true)
  return (led.stored[m.id] or 0) + (led[m] or 0)
end

---Counts the replicas that are in sync now, on members that respond.
---@type fun(plan: engine.Plan, p: engine.Partition): integer
function model.count_working(plan, p)
  local count = 0
  for _, r in ipairs(p.record.replicas) do
    local m = plan.by_id[r.id]
    if r.in_sync and m and m.responsive then
      count = count + 1
    end
  end
  return count
end

---Returns true if a replicated partition has fewer working replicas than its topic's min_in_sync.
---@type fun(plan: engine.Plan, p: engine.Partition): boolean
function model.rejects_writes(plan, p)
  return p.record.replicas ~= nil and model.count_working(plan, p) < (model.topic(plan, p.topic).min_in_sync or 1)
end

---@type fun(p: engine.Partition, m: engine.Member?): boolean
function model.holds(p, m)
  local members = p.members
  for i = 1, #members do
    if members[i] == m then
      return true
    end
  end
  return false
end

---@type fun(plan: engine.Plan, name: string, number: integer, m: engine.Member): boolean
local function is_beside(plan, name, number, m)
  local other = model.find(plan, name, number)
  charge(plan.budget, 80)
  if not other then
    return false
  end
  local owner = other.record.replicas and other.leader or other.members[1]
  return owner == m
end

---Returns true if the member will own the partition's parent, or one of its children.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member): boolean
function model.is_beside_relative(plan, p, m)
  local topic = plan.topics[p.topic]
  local children = topic.children
  if children then
    for i = 1, #children do
      if is_beside(plan, children[i], p.partition, m) then
        return true
      end
    end
  end
  return topic.parent ~= nil and is_beside(plan, topic.parent, p.partition, m)
end

---Compares two members by `hook` of the goals, in order. Returns a negative number if `a` is better. Without `b`, it
---compares with a member that costs nothing.
---@param plan engine.Plan
---@param hook "cost"|"leader_cost"
---@param p engine.Partition
---@param a engine.Member
---@param b engine.Member?
---@param from engine.Member?
---@return number
function model.compare(plan, hook, p, a, b, from)
  local is_for_leader = hook == "leader_cost"
  local goals = is_for_leader and plan.leader_costs or plan.costs
  local cannot_wait = is_for_leader or plan.repair
  for i = 1, #goals do
    local cost = goals[i][hook]
    local x = cost(plan, p, a, from)
    local y = b and cost(plan, p, b, from) or 0
    -- A partition needs a leader and its repair, so a goal that fails for either member does not decide between them.
    if x ~= y and not (cannot_wait and (x == model.FAILED_COST or y == model.FAILED_COST)) then
      return x - y
    end
  end
  return 0
end

-- ---- applying changes ----

---@type fun(sums: engine.Sum[], p: engine.Partition, m: engine.Member, sign: integer)
local function add_to_sums(sums, p, m, sign)
  for i = 1, #sums do
    local sum = sums[i]
    m[sum.field] = m[sum.field] + sign * sum.value(p)
  end
end

---Adds the partition to the member's counters, or with -1 subtracts it.
---@type fun(p: engine.Partition, m: engine.Member?, sign: integer)
function model.account(p, m, sign)
  if not m then
    return
  end
  local counter = p.counter
  local change = m.change
  m[counter] = m[counter] + sign
  change[p.topic] = (change[p.topic] or 0) + sign
  m.load = m.load + sign * p.load
  if m.bytes then
    m.bytes = m.bytes + sign * p.bytes
  end
  if m.sums then
    add_to_sums(m.sums, p, m, sign)
  end
end

---Counts the replica on `from` as being on `to`. Either may be nil.
---@type fun(p: engine.Partition, from: engine.Member?, to: engine.Member?)
function model.shift(p, from, to)
  model.account(p, from, -1)
  model.account(p, to, 1)
  replace(p.members, from, to)
end

---Takes an admitted move out of the model again.
---@type fun(move: engine.Move)
function model.take_back(move)
  local to = move.to
  model.shift(move.p, to, move.from)
  if to.peak then
    to.peak = to.peak - move.p.bytes
  end
end

---Adds the partition to the member's leaderships, or with -1 subtracts it.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member?, sign: integer)
function model.count_leader(plan, p, m, sign)
  if not m then
    return
  end
  local led = plan.led[p.topic] or {}
  plan.led[p.topic] = led
  led[m] = (led[m] or 0) + sign
  m.leads = m.leads + sign
  if m.leader_sums then
    add_to_sums(m.leader_sums, p, m, sign)
  end
end

---Counts `to` as the partition's leader.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member)
function model.shift_leader(plan, p, to)
  model.count_leader(plan, p, p.leader, -1)
  model.count_leader(plan, p, to, 1)
  p.leader = to
  p.busy = true
end

return model
