--!veena 2
-- Places new partitions. Each replica goes to the permitted member of the lowest cost, and among equals to the one
-- whose turn it is. With too few members, a partition gets fewer replicas. Any rest waits for the next pass.

local budget = require "engine.budget"
local deal = require "engine.place.deal"
local fleet = require "engine.read.fleet"
local goals = require "engine.read.goals"
local queues = require "engine.place.queues"
local shortlist = require "engine.place.shortlist"

local LAST, INDEX, RANK = queues.LAST, queues.INDEX, queues.RANK_SHIFT
local LOOK_WORK, ALLOWED_WORK, PLACE_WORK = 60, 200, 400
local RETRIES, LAST_RETRIES = 600, 2400 -- further looks at forbidden members: for a better choice, and for any
local REVISED, REVISED_SITES = 16, 4    -- the last partitions to reconsider, and the sites to offer them to

---@class engine.Placement: engine.Plan
---@field new_topic engine.Topic
---@field copies integer the replicas of each partition
---@field pool? string
---@field by_number boolean partition p goes to member p mod n
---@field is_small boolean see queues.is_small
---@field target_count integer
---@field shares? table<engine.Member, number> with mixed disks, the replicas of the topic that each should get
---@field has_last_resorts? boolean
---@field former_owners? table<integer, string> by partition number
---@field parents? table<string, engine.Member> the members by id, for finding the owners of a parent
---@field forbidden_by? engine.Goal the last rule that has excluded a member
---@field forbidden engine.Member that member
---@field look_work integer the charge for evaluating a member
---@field look_cost integer the same with an estimate for the hooks
---@field list_candidates function
---@field assign function

local charge = budget.charge

-- ---- the members ----

-- A member that owes a load report is the last choice. But while most are yet to send their first, after an election or
-- their start, the few that have reported would get whole topics.
---@param plan engine.Placement
local function mark_unreported(plan, unreported)
  local cluster, are_most = plan.cluster, 2 * #unreported > fleet.count(plan, plan.eligible)
  if #unreported < #plan.eligible and not (are_most and cluster.leader_for_s < fleet.REPORT_S) then
    for _, m in ipairs(unreported) do
      local is_late = not are_most or plan.now - (cluster:member(m.id).status_since or 0) >= fleet.REPORT_S
      m.is_last_choice = is_late and LAST or m.is_last_choice
    end
  end
end

-- A member without a site could share one with any other. Such members get replicas only if the known sites are too
-- few, and then count as one more site.
local function with_known_sites(targets, copies)
  local known, sites, count = {}, {}, 0
  for _, m in ipairs(targets) do
    if m.lacks_site then
      m.site, m.lacks_site = "", nil
    elseif m.site then
      known[#known + 1], count, sites[m.site] = m, count + (sites[m.site] and 0 or 1), true
    end
  end
  return count >= copies and known or targets
end

---@type fun(plan: engine.Placement): string
local function describe_empty_pool(plan)
  local tag = plan.options.pool_tag
  local label = (plan.new_topic.labels or {})[tag] or ""
  if plan.pool == label .. "+redis" then
    return "the topic needs Redis agents"
  elseif plan.pool ~= label or tag == "" then
    return "Redis agents and other brokers never share a topic"
  elseif label == "" then
    return "the topic lacks the label " .. tag
  end
  return ("none has the tag %s=%s"):format(tag, label)
end

-- Applies what holds for every partition of the topic, and leaves the other rules in `plan.rules`. A member that is
-- delayed or avoided is not eligible, but it is better than a missing replica. So is one that has gone silent.
---@param plan engine.Placement
local function list_targets(plan)
  local copies, pool = plan.copies, plan.pool
  local targets, unreported, max_disk = plan.eligible, {}, plan.limits_disks and plan.options.max_disk
  for i = 1, #targets do
    local m = targets[i]
    if m.unreported then
      unreported[#unreported + 1] = m
    elseif m.capacity and max_disk and m.capacity > 0 and (m.bytes or 0) > m.capacity * max_disk then
      m.is_last_choice = LAST
    end
  end
  if unreported[1] then
    mark_unreported(plan, unreported)
  end
  for _, m in ipairs(#targets < copies and plan.members or {}) do
    if m.last_resort then
      targets[#targets + 1] = m
    end
  end
  for i = 1, #targets do
    local m = targets[i]
    if m.is_silent or m.last_resort then
      m.is_last_choice, m.last_resort, plan.has_last_resorts = LAST, true, true
    elseif m.demoted then
      plan.has_last_resorts = true
    end
  end
  if pool and not plan.by_number then
    local all = targets
    targets = {}
    for _, m in ipairs(all) do
      targets[#targets + 1] = m.pool == pool and m or nil
    end
    if plan.has_pools and not plan.has_allowed then
      table.remove(plan.rules, 1)
    end
    if all[1] then
      plan.why_empty = "the topic's pool forbids every eligible member: " .. describe_empty_pool(plan)
    end
  end
  return copies > 1 and plan.lacks_sites and with_known_sites(targets, copies) or targets
end

-- ---- one replica ----

local function is_beside_parent(p, m)
  return p.parent and (m == p.parent or p.counter == "replicas" and m.site and m.site == p.parent.site)
end

-- Returns what speaks against the member: false if a rule forbids it, nil if nothing does, and otherwise costs by
-- position. They have `is_own` if another member of its queue could do better.
---@param plan engine.Placement
local function evaluate(plan, p, m)
  local rules, costs, found = plan.rules, plan.costs, m.is_last_choice and { [0] = 1, is_own = plan.by_number }
  charge(plan.budget, plan.look_work)
  for i = 1, #rules do
    if rules[i].forbids(plan, p, m) then
      if not rules[i].soft then
        plan.forbidden_by, plan.forbidden = rules[i], m
        return false
      end
      found = { [0] = 1, is_own = true }
    end
  end
  for i = 1, #costs do
    local cost = costs[i].cost(plan, p, m)
    if cost > 0 then
      found = found or {}
      found[i], found.is_own = cost, found.is_own or not costs[i].is_site
    end
  end
  if plan.errors and plan.errors.find(plan, p, m) then
    return false
  end
  if p.avoids_parent and (m.has_zero_weight or is_beside_parent(p, m)) then
    found = found or {}
    found[#costs + 1], found.is_own = m.has_zero_weight and 3 or m == p.parent and 2 or 1, true
  end
  return found
end

---@param plan engine.Placement
local function compare(plan, a, b)
  for i = 0, (a or b) and #plan.costs + 1 or -1 do
    local difference = (a and a[i] or 0) - (b and b[i] or 0)
    if difference ~= 0 then
      return difference
    end
  end
  return 0
end

-- Returns the best of the first `looks` members of each queue, its costs, and the forbidden ones that it has met.
---@param plan engine.Placement
local function search(plan, q, p, looks)
  local members, order, best, best_key, best_costs, forbidden = q.members, q.order, nil, 0, nil, nil
  for i = 1, #order do
    if best and not best_costs and order[i] >> RANK >= best_key >> RANK then
      break
    end
    local queue, left = q.by_site[q.copies > 1 and members[order[i] & INDEX].site or false], looks
    for position = queue.head, #queue do
      local key = queue[position]
      local m = members[key & INDEX]
      if m.held_by ~= p then
        local costs = evaluate(plan, p, m)
        if costs == false then
          forbidden = forbidden or {}
          forbidden[#forbidden + 1] = m
        else
          local difference = best and compare(plan, costs, best_costs) or -1
          if difference < 0 or difference == 0 and key >> RANK < best_key >> RANK then
            best, best_key, best_costs = m, key, costs
          end
          left = left - 1
          if not (costs and costs.is_own and left > 0) then
            break
          end
        end
      end
    end
  end
  return best, best_costs, forbidden
end

local function take_out(q, m)
  local queue = q.by_site[q.copies > 1 and m.site or false]
  local position = q.members[queue[queue.head] and queue[queue.head] & INDEX] == m and queue.head
    or select(2, queues.find(q, m))
  return position and queues.remove(q, queue, position), queue
end

-- Asking about a forbidden member for every partition would exhaust the budget on a large fleet, so it leaves its
-- queue. It may be permitted for a later partition, so the sites take turns to get theirs back.
local function set_aside(q, members)
  for _, m in ipairs(members) do
    local _, queue = take_out(q, m)
    if not queue.aside then
      queue.aside = {}
      q.aside[#q.aside + 1] = queue
    end
    queue.aside[#queue.aside + 1], m.is_aside = m, true
  end
end

local function readmit(q, count)
  for i = 1, count do
    local queue = table.remove(q.aside, 1)
    if not queue then
      return i - 1
    end
    local m = table.remove(queue.aside, 1)
    m.is_aside, queue.aside = nil, queue.aside[1] and queue.aside
    q.aside[#q.aside + 1] = queue.aside and queue
    queues.insert(q, m)
  end
  return count
end

-- `left` counts the replicas that are still to be placed.
---@param plan engine.Placement
local function choose(plan, q, p, left)
  local looks = plan.by_number and #q.members or plan.budget.work / (left * (#q.order + 1) * plan.look_cost)
  local waiting = q.aside[1]
  local best, costs, forbidden = search(plan, q, p, looks)
  if forbidden and not plan.by_number then
    set_aside(q, forbidden)
  end
  if waiting and (costs or not best) then
    local kind = best and "retries" or "last_retries"
    local count = readmit(q, best and math.min(q.retries, RETRIES // left + 1) or q.last_retries)
    q[kind] = q[kind] - count
    if count > 0 then
      best, costs, forbidden = search(plan, q, p, looks)
      set_aside(q, forbidden or {})
    end
  end
  return best, costs
end

-- Gives the partition a replica on `to` in place of that on `from`. Either may be nil.
---@param plan engine.Placement
local function change(plan, q, p, from, to)
  for sign = from and -1 or 1, to and 1 or -1, 2 do
    local m = sign < 0 and from or to
    local is_queued = not (plan.by_number or m.is_aside) and take_out(q, m)
    m.placed, m.held_by = (m.placed or 0) + sign, sign > 0 and p or nil
    if m.change then
      require("engine.read.model").account(p, m, sign)
    else
      m[p.counter] = m[p.counter] + sign
    end
    if is_queued then
      queues.insert(q, m)
    end
  end
  if from then
    fleet.remove(p.members, from)
  end
  p.members[#p.members + 1] = to
  charge(plan.budget, PLACE_WORK)
end

-- Replaces a replica of the partition, if that costs nothing.
---@param plan engine.Placement
local function try_replacing(plan, q, p, from, to)
  for _, m in ipairs(p.members) do
    if m == to then
      return false
    end
  end
  change(plan, q, p, from, nil)
  local old, new = evaluate(plan, p, from), evaluate(plan, p, to)
  local is_as_good = new ~= false and (old == false or compare(plan, new, old) <= 0)
  change(plan, q, p, nil, is_as_good and to or from)
  return is_as_good
end

-- ---- leaders ----

local function leads_less(a, b)
  local x, y = a.led or 0, b.led or 0
  if a.weight == b.weight and a.engine_weight ~= b.engine_weight then
    -- Mixed disks share each topic. By the totals alone, a small one could lead all its replicas of it.
    x = (x + 1) / a.engine_weight
    y = (y + 1) / b.engine_weight
  end
  if x == y or a.weight ~= b.weight then
    x, y = (a.leads + 1) / a.engine_weight, (b.leads + 1) / b.engine_weight
  end
  return x < y or x == y and a.index < b.index
end

-- A small topic has few members to choose its leaders from. A member with fewer leaderships may therefore take the
-- place of one of the same site, whose turn it was just as much.
---@param plan engine.Placement
local function substitute(plan, q, p)
  local best, from
  for _, m in ipairs(p.members) do
    best = (not best or leads_less(m, best)) and m or best
  end
  for _, m in ipairs(p.members) do
    local queue = q.by_site[m.site or false]
    local head = queue[queue.head]
    local peer = head and q.members[queue[queues.last_due(queue, head)] & INDEX]
    if peer and peer.leads < m.leads and (peer.placed or 0) == m.placed - 1 and peer.replicas == m.replicas - 1
      and peer.engine_weight == m.engine_weight and leads_less(peer, best) then
      best, from = peer, m
    end
  end
  return from and try_replacing(plan, q, p, from, best)
end

-- Sets `p.choices` to the replicas that the goals rank first. A member that is avoided leads only if no other can, and
-- a child avoids its parent's leader.
---@param plan engine.Placement
local function list_leaders(plan, p)
  local function is_last(m) return m.last_resort or m.demoted end
  local function penalty(m) return (is_last(m) and 2 or 0) + (is_beside_parent(p, m) and 1 or 0) end
  local choices = {}
  for _, m in ipairs(p.members) do
    local first = choices[1]
    local order = not first and -1 or plan.leader_costs[1] and is_last(m) == is_last(first)
      and require("engine.read.model").compare(plan, "leader_cost", p, m, first) or 0
    order = order ~= 0 and order or penalty(m) - penalty(first)
    choices = order < 0 and {} or choices
    choices[#choices + 1] = order <= 0 and m or nil
  end
  return choices
end

---@param plan engine.Placement
local function choose_leader(plan, p)
  local choices = (plan.leader_costs[1] or p.parent or plan.has_last_resorts) and list_leaders(plan, p) or p.members
  local leader = choices[1]
  for i = 2, #choices do
    if leads_less(choices[i], leader) then
      leader = choices[i]
    end
  end
  p.choices, p.member, leader.led = choices, leader, (leader.led or 0) + 1
  if plan.led then
    p.leader = leader
    require("engine.read.model").count_leader(plan, p, leader, 1)
  else
    leader.leads = leader.leads + 1
  end
end

-- ---- the topic ----

-- The last partitions may have had to skip a member. An earlier one can take it.
---@param plan engine.Placement
local function revise(plan, q, placed)
  for i = 1, math.min(#q.order, REVISED_SITES) do
    local to = q.members[q.order[i] & INDEX]
    for k = #placed, math.max(1, #placed - REVISED), -1 do
      local p, is_done = placed[k], false
      for j = 1, #p.members do
        local from = p.members[j]
        is_done = is_done or from.placed >= (to.placed or 0) and from ~= p.member and fleet.narrows(from, to, p.counter)
          and (not plan.shares or from.engine_weight == to.engine_weight) and try_replacing(plan, q, p, from, to)
          and (p.choices == p.members or not p.choices or fleet.remove(p.choices, from) or true)
      end
      if is_done or plan.budget.work <= 0 then
        break
      end
    end
  end
end

-- Replicas that the topic already has count as turns taken, so a member that lost its disk gets its part back.
---@param plan engine.Placement
local function count_existing(plan, topic)
  local held, led = plan.cluster:holders(topic.name), plan.cluster:holders(topic.name, true)
  for _, m in ipairs(next(held) and plan.members or {}) do
    m.placed, m.led = held[m.id], led[m.id]
  end
end

---@param plan engine.Placement
local function find_member(plan, id)
  for _, m in ipairs(not plan.parents and plan.members or {}) do
    plan.parents = plan.parents or {}
    plan.parents[m.id] = m
  end
  return plan.parents[id]
end

-- Returns nil for an unreplicated child, which waits until its parent's partition has an owner.
---@param plan engine.Placement
local function new_partition(plan, topic, number, counter, pool)
  local p = { partition = number, members = {}, counter = counter }
  local parent = topic.parent and plan.cluster:assignment(topic.parent, number)
  if plan.rules[1] or plan.by_id then
    p.topic, p.pool, p.labels, p.stats, p.bytes, p.load = topic.name, pool, topic.labels or {}, {}, 0, 0
    p.record = { topic = topic.name, partition = number, state = "unplaced", owner_id = "",
      replicas = counter == "replicas" and {} or nil }
  end
  if plan.by_id then
    plan.partitions[topic.name][number] = p
    local record = topic.stateless and plan.cluster:assignment(topic.name, number)
    p.former_owner = record and plan.by_id[record.former_owner_id] or nil
  end
  if parent or plan.by_number then
    p.parent, p.avoids_parent = parent and find_member(plan, parent.owner_id), counter == "singles"
  end
  return (not parent or parent.owner_id ~= "" or counter == "replicas") and p or nil
end

---@param plan engine.Placement
local function take_turns(plan, q, topic, partitions, targets, pool)
  local copies, placed = q.copies, {}
  q.aside, q.retries, q.last_retries = {}, RETRIES, LAST_RETRIES
  plan.look_work = LOOK_WORK + (plan.has_allowed and ALLOWED_WORK or 0)
  plan.look_cost = plan.look_work + (plan.has_hooks and 200 * (#plan.rules + #plan.costs) or 0)
  queues.start(q)
  if plan.by_number then -- The one queue lists the members twice, and each partition starts at its own number.
    q.members, q.order = targets, { 1 }
    for i = 1, 2 * #targets do
      q.list[1][i] = (i - 1) % #targets + 1
    end
  end
  for i, number in ipairs(partitions) do
    local p = (plan.budget.work > 0 or i == 1) and new_partition(plan, topic, number, q.counter, pool)
    if plan.by_number then
      q.list[1].head = number % #q.members + 1
    elseif p and q.aside[1] then
      readmit(q, copies)
    end
    for k = 1, p and copies or 0 do
      local m = choose(plan, q, p, (#partitions - i + 1) * copies - k + 1)
      if not m then
        break
      end
      change(plan, q, p, nil, m)
    end
    placed[#placed + 1] = p and p.members[1] and p or nil
    if copies > 1 and p and p.members[1] then
      if plan.is_small or #partitions * copies < plan.target_count then
        substitute(plan, q, p)
      end
      choose_leader(plan, p)
    end
  end
  if not plan.by_number and (copies > 1 or topic.parent) then
    revise(plan, q, placed)
  end
  if copies > 1 then
    fleet.level(placed, "leads", #placed / plan.target_count)
  end
  return placed
end

-- Returns the result of a placement policy, and the fewest replicas of a partition.
local function list_owners(placed, copies)
  local owners, fewest = {}, copies
  for _, p in ipairs(placed) do
    local ids = { (p.member or p.members[1]).id }
    for _, m in ipairs(copies > 1 and p.members or {}) do
      ids[#ids + 1] = m ~= p.member and m.id or nil
    end
    owners[p.partition], fewest = copies > 1 and ids or ids[1], math.min(fewest, #ids)
  end
  return owners, fewest
end

---@param plan engine.Placement
local function explain(plan, topic, owners, fewest, count)
  local goal, exclusion = plan.forbidden_by, ""
  if plan.first_error then
    if not next(owners) then
      return plan.first_error
    end
    exclusion = "; " .. plan.first_error
  elseif goal then
    local is_core = goal == plan.goals[1]
    local rule = not is_core and "the goal " .. goal.name or plan.has_allowed and "`allowed`" or "the topic's pool"
    local why = is_core and plan.refusal or goal.problem and plan.forbidden.id .. " " .. goal.problem
    why = type(why) == "string" and ": " .. why or ""
    if not next(owners) then
      return rule .. " forbids every eligible member" .. why
    end
    exclusion = ("; %s excluded %s%s"):format(rule, plan.forbidden.id, is_core and why or "")
  end
  return (plan.copies > 1 and ("%d of %d replicas, "):format(math.min(fewest, count), plan.copies) or "")
    .. ("round robin over %d member%s"):format(count, count == 1 and "" or "s")
    .. (topic.parent and ", avoiding the owners of " .. topic.parent or "") .. exclusion
end

local function has_versions(members)
  for i = 1, #members do
    if members[i].tags.data_version then
      return true
    end
  end
  return false
end

-- During a rolling upgrade, the replica with the oldest version leads, because it may be unable to follow the others.
local function lead_with_oldest(owners, targets)
  local by_id = {}
  for _, m in ipairs(targets) do
    if not m.last_resort then
      by_id[m.id] = m
    end
  end
  for _, ids in pairs(owners) do
    for i = 2, #ids do
      local leader, follower = by_id[ids[1]], by_id[ids[i]]
      if leader and follower and fleet.is_newer(leader, follower) then
        ids[1], ids[i] = ids[i], ids[1]
      end
    end
  end
end

---Makes a shard without an owner prefer its former one, until that worker has its share of the topic.
---@type fun(plan: engine.Placement, topic: engine.Topic, partitions: integer[])
local function prefer_former_owners(plan, topic, partitions)
  local former_owners = {}
  for _, number in ipairs(partitions) do
    local record = plan.cluster:assignment(topic.name, number)
    former_owners[number] = record and record.former_owner_id
  end
  if not next(former_owners) then
    return
  end
  ---@type engine.ReplicaHook
  local function cost(_, p, m)
    local id = former_owners[p.partition]
    local has_share = (m.placed or 0) >= topic.partitions * m.weight / plan.target_count
    if has_share then
      return 2
    end
    return id and id ~= m.id and 1 or 0
  end
  plan.former_owners = former_owners
  table.insert(plan.costs, { name = "former_owner", cost = cost })
end

---@param plan engine.Placement
local function assign(plan, partitions, targets)
  local topic, copies, pool = plan.new_topic, plan.copies, plan.pool
  local size = math.max(#partitions, topic.partitions or 0)
  plan.is_small = queues.is_small(#partitions, copies)
  plan.target_count = fleet.count(plan, targets)
  if not targets[1] then
    return {}, plan.why_empty or "no member is alive, placeable and not draining"
  elseif #partitions < size then
    count_existing(plan, topic)
  end
  if plan.by_id then
    topic.labels = topic.labels or {}
    plan.topics[topic.name], plan.partitions[topic.name] = topic, {}
  end
  if topic.stateless and plan.returns_shards and not plan.by_number then
    prefer_former_owners(plan, topic, partitions)
  end
  if not plan.by_number and fleet.has_mixed_disks(targets) and fleet.may_follow_disks(plan) then
    plan.shares = require("engine.read.disk_weights").share_topic(targets, size, copies)
  end
  local q = queues.new(plan, targets, size * copies, targets[(partitions[1] or 0) % #targets + 1])
  local owners, fewest = not (plan.is_small or plan.rules[1] or plan.by_id or plan.weighted or plan.by_number
    or plan.shares or topic.parent or plan.has_last_resorts or plan.former_owners) and deal(q, partitions) or nil,
    copies
  if not owners then
    owners, fewest = list_owners(take_turns(plan, q, topic, partitions, targets, pool), copies)
  end
  if copies > 1 and has_versions(targets) then
    lead_with_oldest(owners, targets)
  end
  return owners, explain(plan, topic, owners, fewest, plan.target_count)
end

local function begin(cluster, topic, params, is_exposed)
  local function read_shortlist(plan) return shortlist(plan, topic, is_exposed, REVISED_SITES) end
  local plan = goals.new_plan(cluster, "place", params, nil, read_shortlist) --[[@as engine.Placement]]
  plan.new_topic, plan.copies = topic, math.max(topic.replicas or 1, 1)
  if plan.has_pools or topic.labels and topic.labels.driver == "redis" then
    plan.pool = fleet.find_pool(plan, topic)
  end
  plan.by_number = plan.options.start == "first" and plan.copies == 1
  return plan
end

local STEPS = { list_candidates = list_targets, assign = assign }

local place = {}

---@type fun(cluster: table, topic: table, params: table?): table
function place.begin(cluster, topic, params)
  return require("engine.steps").new(begin(cluster, topic, params, true), STEPS, { "list_candidates", "assign" })
end

---@type fun(cluster: table, topic: table, partitions: integer[], params: table?): table, string
function place.run(cluster, topic, partitions, params)
  local plan = begin(cluster, topic, params, false)
  return assign(plan, partitions, list_targets(plan))
end

return place
