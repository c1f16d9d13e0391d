--!veena 2
-- The cluster as it will be once the planned changes, and those in flight, have finished.
--
-- Partitions are read on demand. Each goal has an allowance of work, so that a plan fits the sandbox's budget on any
-- cluster and a blocked goal cannot starve the next one.

local fleet = require "engine.fleet"

local model = {}

---@class engine.Plan: { [string]: any }
---@field goals engine.Goal[] `constraints`, then those of the layout
---@field goal engine.Goal the one that is planning
---@field position integer the goals before this one may object to its changes

---@class engine.Partition: { [string]: any }
---@field topic string
---@field partition integer
---@field record table the assignment
---@field members engine.Member[]
---@field former_owner engine.Member? the worker that has come back since this shard had to leave it
---@field counter "singles"|"replicas" the members' counter that includes it
---@field busy boolean? a change is in flight or planned
---@field degraded boolean? a replica is missing, behind or unreachable

model.WORK = fleet.WORK
model.DISK_FULL = 0.98 -- not even a repair fills a disk beyond this fraction
model.FAILED_COST = 1e300 -- stands in for the result of a hook that has failed; see engine.errors
model.IN_FLIGHT, model.UNREPORTED = "moves in flight", "missing load reports"

local READ_WORK, CHECK_WORK, ALLOWED_WORK = 500, 120, 400
local DEAD_S = 120 -- how long a move waits for a dead source or target

---Adds what the rebalance and hooks need, and a plain placement does not.
---@type fun(plan: engine.Plan, is_rebalance: boolean)
function model.add_details(plan, is_rebalance)
  local cluster, members = plan.cluster, plan.members
  local by_id, wait = {}, cluster:setting("failover_after_s")
  for i = 1, #members do
    local m = members[i]
    m.change, m.load, m.size = {}, 0, m.weight
    m.responsive = m.alive and m.silent_s < wait
    by_id[m.id] = m
  end
  plan.topics, plan.partitions, plan.read, plan.holders, plan.intents = {}, {}, {}, {}, {}
  plan.spent, plan.slots, plan.position, plan.mean_bytes = 0, 0, 1, 0
  plan.by_id, plan.bytes, plan.moving, plan.obstacles, plan.led = by_id, 0, 0, {}, {}
  plan.deferred_moves = 0 -- They count as moving, but have not started.
  plan.seed = (cluster.index + math.floor(cluster.now)) * 0x9e3779b97f4a7c15 >> 34
  if is_rebalance then
    local overview = cluster:overview()
    plan.slots, plan.has_load, plan.mean_bytes = cluster:setting("max_moves"), overview.has_load, nil
    plan.is_restoring, plan.protects_logs = overview.is_restoring, overview.protects_logs
    plan.transfers = plan.slots > 0 and cluster:setting("max_transfers") or 0
    plan.has_held_partitions = overview.has_held_partitions
    -- A broker that copies nothing must leave slots for the others.
    plan.member_slots = #members > 2 and math.max(1, plan.slots * 3 // 4) or math.huge
  end
end

-- ---- work ----

---@type fun(plan: engine.Plan, work: number)
function model.charge(plan, work)
  plan.work = plan.work - work
end

---Frees what was only read, to stay within the memory budget.
---@type fun(plan: engine.Plan)
function model.forget(plan)
  local read, topics = plan.read, plan.topics
  plan.read, plan.topics, plan.partitions, plan.holders = {}, {}, {}, {}
  for _, p in ipairs(read) do
    if p.busy then
      plan.topics[p.topic], plan.partitions[p.topic] = topics[p.topic], plan.partitions[p.topic] or {}
      plan.partitions[p.topic][p.partition], plan.read[#plan.read + 1] = p, p
    end
  end
  for _, m in ipairs(plan.members) do
    m.slice, m.holdings, m.held, m.light = nil, nil, nil, nil
  end
end

---Starts a new allowance of work.
---@type fun(plan: engine.Plan)
function model.renew(plan)
  plan.gave_up = plan.gave_up or plan.work <= 0 and plan.goal and plan.goal.name
  if plan.work < model.WORK * 0.75 then
    model.forget(plan)
  end
  plan.work, plan.spent = model.WORK, plan.spent + model.WORK - plan.work
end

---Returns true while the current goal has a free slot and work left.
---@type fun(plan: engine.Plan): boolean
function model.is_open(plan)
  return plan.slots > 0 and plan.work > 0
end

---Records why the current goal is not met. The reason of a plan without intents lists the first note of each goal.
---@type fun(plan: engine.Plan, obstacle: string, format: string, ...: any)
function model.note(plan, obstacle, format, ...)
  local name = plan.goal.name
  if not plan.obstacles[name] then
    plan.obstacles[name] = obstacle
    plan.note = ("%s %s (goal %s, blocked by %s)"):format(plan.note and plan.note .. ";" or "blocked:",
      format:format(...), name, obstacle)
  end
end

---Iterates over a list while there is work left. If the list is long, each pass starts elsewhere, so that no item can
---starve the others.
---@type fun(plan: engine.Plan, list: table): fun(): any
function model.rotate(plan, list)
  local start, i = (#list > 16 or plan.is_large) and plan.seed or 0, 0
  return function()
    i = i + 1
    return i <= #list and plan.work > 0 and list[(start + i - 1) % #list + 1] or nil
  end
end

---Runs `search` on one slice of the topics after another, until it plans something or returns true.
---@type fun(plan: engine.Plan, search: fun(): any)
function model.each_slice(plan, search)
  local planned = #plan.intents
  for _ = 1, plan.slices do
    if not model.is_open(plan) or search() or #plan.intents > planned then
      return
    end
    plan.slice = plan.slice % plan.slices + 1
  end
end

-- ---- reading ----

---@type fun(m: engine.Member?): string|false|nil
function model.why_lost(m)
  return m and not m.alive and m.silent_s >= DEAD_S and ("%s has been dead for %d s"):format(m.id, m.silent_s // 1)
end

---@type fun(plan: engine.Plan, id: string): string|false|nil
function model.why_no_target(plan, id)
  local m = plan.by_id[id]
  return not m and id .. " is no longer a member" or m.draining and id .. " is draining" or model.why_lost(m)
end

---Returns true if the replica will replace another. One that is lost before the handover is only a surplus replica.
---@type fun(plan: engine.Plan, r: table): boolean
function model.is_replacing(plan, r)
  return r.replaces ~= nil and (r.in_sync or not model.why_no_target(plan, r.id))
end

---@type fun(plan: engine.Plan, name: string): table
function model.topic(plan, name)
  if not plan.topics[name] then
    plan.work = plan.work - READ_WORK
    plan.topics[name], plan.partitions[name] = plan.cluster:topic(name), {}
  end
  return plan.topics[name]
end

---Returns the result of cluster:survey.
---@type fun(plan: engine.Plan): table
function model.totals(plan)
  local options = plan.options
  plan.totals = plan.totals or plan.cluster:survey(plan.members, { metric = options.metric, shared = plan.is_audit,
    pool_label = options.pool_tag,
    history = plan.has_load or plan.has_allowed or plan.has_hooks or options.leaders == "preferred" })
  return plan.totals
end

-- Returns the size assumed for an unreported partition: its last known size, or the mean of the others, or else used
-- disk space per replica. What a move has copied so far is only a lower bound.
local function estimate_size(plan, a)
  if a.last_bytes and not (a.progress and a.progress.copied_bytes == a.last_bytes) then
    return a.last_bytes
  elseif not plan.mean_bytes then
    local mean = plan.has_load and model.totals(plan).mean_bytes or 0
    plan.mean_bytes = mean > 0 and mean or plan.bytes_per_replica or 0
  end
  return math.max(plan.mean_bytes, a.last_bytes or 0)
end

local function replace(members, from, to)
  for i = 1, #members + 1 do
    if members[i] == from then
      table.remove(members, i)
      return to and table.insert(members, i, to)
    end
  end
end

---@type fun(plan: engine.Plan, name: string, number: integer, record: table?): engine.Partition
function model.partition(plan, name, number, record)
  local topic = plan.topics[name] or model.topic(plan, name)
  if plan.partitions[name][number] then
    return plan.partitions[name][number]
  end
  plan.work = plan.work - READ_WORK
  local a, tag, by_id = record or plan.cluster:assignment(name, number), plan.options.pool_tag, plan.by_id
  local stats, replicas, leader, replaced = a.smoothed or a.stats or {}, a.replicas, by_id[a.owner_id], nil
  local p = { topic = name, partition = number, record = a, leader = leader, labels = topic.labels, stats = stats,
    members = replicas and {} or { by_id[a.target_id] or leader }, counter = replicas and "replicas" or "singles",
    former_owner = by_id[a.former_owner_id], busy = a.target_id ~= nil,
    bytes = stats.bytes or estimate_size(plan, a),
    load = stats[plan.options.metric] or plan.survey and plan.survey.mean or 0,
    pool = tag ~= "" and (topic.labels[tag] or "") or nil, degraded = replicas and #replicas < topic.replicas }
  for i = 1, replicas and #replicas or 0 do
    local r = replicas[i]
    local m = by_id[r.id]
    p.members[#p.members + 1] = m
    -- If the topic's replica count was raised meanwhile, no surplus review will finish the replacement.
    if r.coming or r.replaces and #replicas > topic.replicas and model.is_replacing(plan, r) then
      p.busy, replaced = true, by_id[r.replaces] or replaced
    end
    if not (r.in_sync and m and m.responsive) or r.lagging then
      p.degraded = true
    end
  end
  if replaced then
    replace(p.members, replaced)
  end
  plan.partitions[name][number], plan.read[#plan.read + 1] = p, p
  return p
end

---Like model.partition, but returns nil if there is no such partition.
---@type fun(plan: engine.Plan, name: string, number: integer): engine.Partition?
function model.find(plan, name, number)
  local topic = model.topic(plan, name)
  local known = topic and plan.partitions[name][number]
  local record = topic and not known and plan.cluster:assignment(name, number)
  return known or record and model.partition(plan, name, number, record) or nil
end

---Returns the member's partitions in the current slice of topics, as cluster:holdings lists them.
---@type fun(plan: engine.Plan, m: engine.Member): table
function model.holdings(plan, m)
  if m.slice ~= plan.slice then
    m.slice, m.holdings, m.held = plan.slice, plan.cluster:holdings(m.id, plan.slice, plan.slices), {}
    for _, entry in ipairs(m.holdings) do
      m.held[entry.topic] = entry
    end
    model.charge(plan, READ_WORK + 60 * #m.holdings + math.min(3 * (m.singles + m.replicas), model.WORK / 10))
  end
  return m.holdings
end

---Returns how many replicas of a topic the member will hold.
---@type fun(plan: engine.Plan, m: engine.Member, topic: string): integer
function model.count(plan, m, topic)
  if m.held and m.held[topic] then
    return #m.held[topic] + (m.change[topic] or 0)
  elseif not plan.holders[topic] then
    plan.holders[topic] = plan.cluster:holders(topic)
    model.charge(plan, 100 + 10 * ((model.topic(plan, topic) or {}).partitions or 0))
  end
  return (plan.holders[topic][m.id] or 0) + (m.change[topic] or 0)
end

---Returns how many partitions of a topic the member will lead, or own if the topic is not replicated.
---@type fun(plan: engine.Plan, m: engine.Member, topic: string): integer
function model.leads(plan, m, topic)
  local led = plan.led[topic] or {}
  if ((model.topic(plan, topic) or {}).replicas or 1) <= 1 then
    return model.count(plan, m, topic)
  end
  plan.led[topic], led.stored = led, led.stored or plan.cluster:holders(topic, true)
  return (led.stored[m.id] or 0) + (led[m] or 0)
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

-- ---- what may move ----

local function is_beside(plan, name, number, m)
  local other = model.find(plan, name, number)
  local owner = other and (other.record.replicas and other.leader or other.members[1])
  model.charge(plan, 80)
  return owner and (owner == m or plan.extra.uses_sites and m.site ~= nil and m.site == owner.site)
end

---Returns true if the member will own the partition's parent, or one of its children.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member): boolean?
function model.is_beside_relative(plan, p, m)
  local topic = plan.topics[p.topic]
  for i = 1, topic.children and #topic.children or 0 do
    if is_beside(plan, topic.children[i], p.partition, m) then
      return true
    end
  end
  return topic.parent and is_beside(plan, topic.parent, p.partition, m)
end

---Returns what keeps the current goal from moving the replica on `from` anywhere, or nil.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?): string?
function model.immovable(plan, p, from)
  local options, urgent = plan.options, plan.goal.urgent
  if p.busy then
    return model.IN_FLIGHT
  elseif not (p.leader and p.leader.alive) then
    return "partitions without a live owner"
  elseif from and from.awaits_verdict and not from.draining then
    return "stopped members" -- The liveness policy decides when their replicas are rebuilt.
  elseif p.record.pinned and (p.stray or not (urgent and p.record.replicas)) then
    return "pinned partitions"
  elseif not urgent and p.degraded and from == p.leader then
    return "degraded partitions"
  elseif not urgent and (p.leader.unreported or from and from.unreported) then
    return model.UNREPORTED
  elseif not urgent and options.cooldown_s > 0 and plan.now - (p.record.moved_at or 0) < options.cooldown_s then
    return "cooldown_s"
  elseif options.max_bytes > 0 and plan.bytes > 0 and plan.bytes + p.bytes > options.max_bytes then
    return model.IN_FLIGHT -- A partition that is larger than the limit moves alone.
  end
end

-- Returns whether the member's version may be unable to copy from the partition's leader. Workers copy nothing.
local function is_too_old(plan, p, m)
  return p.leader ~= nil and fleet.is_newer(p.leader, m) and not model.topic(plan, p.topic).stateless
end

local function has_space(m, p)
  return not m.peak or math.max(m.peak, m.bytes) + p.bytes <= m.capacity * model.DISK_FULL
end

---Returns the name of a goal that objects to the move, or nil. `from` is nil for an additional replica. In an exchange,
---`back` moves the other way.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member, back: table?): string?
function model.objection(plan, p, from, to, back)
  local goals, rules = plan.goals, plan.rules
  plan.work = plan.work - CHECK_WORK
  for i = 1, from and plan.position - 1 or 0 do
    local goal = goals[i]
    if goal.cost and goal.cost(plan, p, to, from) > goal.cost(plan, p, from, from)
      or goal.accepts and not goal.accepts(plan, p, from, to, back) then
      return p.errors and p.errors[to] or goal.name
    end
  end
  plan.work = plan.work - (plan.has_allowed and ALLOWED_WORK or 0)
  local is_urgent = plan.goal and plan.goal.urgent
  for i = 1, #rules do
    local goal = rules[i]
    if goal.forbids(plan, p, to, from)
      and not (is_urgent and goal.soft and p.waives_soft_rules and has_space(to, p)) then
      p.met_soft_rule = p.met_soft_rule or goal.soft
      return p.errors and p.errors[to] or goal.name
    end
  end
  -- A repair or a drain tries such a member if it finds no other, because many versions are compatible.
  if is_too_old(plan, p, to) and not (is_urgent and p.waives_versions) then
    p.met_old_version = is_urgent
    return "members with an older data_version"
  end
  local protection = plan.protects_logs and plan.cluster:protects(p.topic, p.partition, to.id, is_urgent)
  if protection then
    return protection
  end
  local hook_error = plan.errors and plan.errors.find_for_move(plan, p, from, to)
  if hook_error then
    return hook_error
  end
  if to.unreported and not (is_urgent and (p.waives_reports or plan.is_blind or p.may_wait and to.is_awaited)) then
    p.met_unreported = true
    return model.UNREPORTED
  end
  return from and plan.group_objection and plan.group_objection(p, from, to, back) or nil
end

---Compares two members by `hook` of the goals, in order. Returns a negative number if `a` is better. Without `b`, it
---compares with a member that costs nothing.
---@type fun(plan: engine.Plan, hook: "cost"|"leader_cost", p: table, a: table, b: table?, from: table?): number
function model.compare(plan, hook, p, a, b, from)
  local goals = hook == "cost" and plan.costs or plan.leader_costs
  for i = 1, #goals do
    local cost = goals[i][hook]
    local x, y = cost(plan, p, a, from), b and cost(plan, p, b, from) or 0
    -- A partition needs a leader, so a goal that fails for either replica has no say between the two.
    if x ~= y and (hook == "cost" or x ~= model.FAILED_COST and y ~= model.FAILED_COST) then
      return x - y
    end
  end
  return 0
end

-- ---- changes ----

---Adds the partition to the member's counters, or with -1 subtracts it.
---@type fun(p: engine.Partition, m: engine.Member?, sign: integer)
function model.account(p, m, sign)
  if m then
    m[p.counter], m.change[p.topic] = m[p.counter] + sign, (m.change[p.topic] or 0) + sign
    m.load, m.bytes = m.load + sign * p.load, m.bytes and m.bytes + sign * p.bytes
    for i = 1, m.sums and #m.sums or 0 do
      local sum = m.sums[i]
      m[sum.field] = m[sum.field] + sign * sum.value(p)
    end
  end
end

---Counts the replica on `from` as being on `to`. Either may be nil.
---@type fun(p: engine.Partition, from: engine.Member?, to: engine.Member?)
function model.shift(p, from, to)
  model.account(p, from, -1)
  model.account(p, to, 1)
  replace(p.members, from, to)
end

---Adds the partition to the member's leaderships, or with -1 subtracts it.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member?, sign: integer)
function model.count_leader(plan, p, m, sign)
  if m then
    local led = plan.led[p.topic] or {}
    m.leads, plan.led[p.topic], led[m] = m.leads + sign, led, (led[m] or 0) + sign
    for i = 1, m.leader_sums and #m.leader_sums or 0 do
      local sum = m.leader_sums[i]
      m[sum.field] = m[sum.field] + sign * sum.value(p)
    end
  end
end

---@type fun(plan: engine.Plan, p: engine.Partition, intent: table)
function model.emit(plan, p, intent)
  intent.topic, intent.partition, p.busy = p.topic, p.partition, true
  intent.goal = p.cause or plan.goal and plan.goal.name
  plan.intents[#plan.intents + 1] = intent
end

---Returns the target or the source of a move, if that member already has its share of the move slots.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member): engine.Member|false
function model.saturated(plan, p, to)
  return (to.moves or 0) >= plan.member_slots and to or (p.leader.moves or 0) >= plan.member_slots and p.leader
end

-- A move of a saturated member is counted but left for a later pass, because another target would be a worse choice.
local function start_or_defer(plan, p, from, to, reason, is_deferred)
  if is_deferred then
    p.busy, plan.has_deferred, plan.deferred_moves = true, true, plan.deferred_moves + 1
    plan.slots = plan.slots + (plan.goal.urgent and 1 or 0) -- Other urgent moves may use the slot.
  else
    model.emit(plan, p, { from = p.record.replicas and from and from.id, to = to.id, reason = reason })
    to.moves, p.leader.moves = (to.moves or 0) + 1, (p.leader.moves or 0) + 1
  end
  model.shift(p, from, to)
  to.peak = to.peak and to.peak + p.bytes
  plan.slots, plan.bytes, plan.moving = plan.slots - 1, plan.bytes + p.bytes, plan.moving + 1
end

---Plans a move, and those of the partitions that stay together with it. The second half of an exchange starts only
---with the first. The caller has consulted `immovable` and `objection`.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member?, to: engine.Member, reason: string)
function model.move(plan, p, from, to, reason)
  local last, is_deferred = plan.last_move, model.saturated(plan, p, to)
  plan.last_move = { from = from, to = to, is_deferred = is_deferred }
  if last and last.from == to and last.to == from then
    is_deferred, plan.last_move = last.is_deferred, nil
  end
  start_or_defer(plan, p, from, to, reason, is_deferred)
  for _, q in ipairs(from and plan.followers and plan.followers(p, from, to) or {}) do
    plan.in_group, q.cause = true, p.cause
    if plan.slots > 0 and not (model.immovable(plan, q, from) or model.objection(plan, q, from, to)) then
      start_or_defer(plan, q, from, to, ("together with %s/%d"):format(p.topic, p.partition), is_deferred)
    end
    plan.in_group = false
  end
end

---Plans a leadership transfer.
---@type fun(plan: engine.Plan, p: engine.Partition, to: engine.Member, reason: string?)
function model.transfer(plan, p, to, reason)
  model.emit(plan, p, { leader = to.id, reason = reason })
  model.count_leader(plan, p, p.leader, -1)
  model.count_leader(plan, p, to, 1)
  p.leader, plan.slots, plan.transfers = to, plan.slots - 1, plan.transfers and plan.transfers - 1
end

return model
