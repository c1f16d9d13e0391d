--!veena 2
-- Finds targets for replicas that have to move or are missing.
--
-- Targets are drafted for more replicas than there are move slots, and then levelled. Without that, the last replicas
-- of a drain often have only loaded members left to choose from, and a second move follows.

local disks = require "engine.disks"
local fleet = require "engine.fleet"
local flight = require "engine.flight"
local model = require "engine.model"

local drafts = {}

drafts.NO_TARGET = "too few members"

local LOOKAHEAD = 24 -- drafts beyond the free slots
local CHOICES = 12   -- equally good targets to compare for each replica
local SAMPLE = 300   -- replicas to check in the dry run of a drain that has over three times as many
local BESIDE = 1e6   -- score of a target that holds the partition's parent or child

---@type fun(plan: engine.Plan, list: table): boolean
function drafts.wants_more(plan, list)
  return plan.work > 0 and #list < plan.slots + (list.lookahead or LOOKAHEAD)
end

---Returns the member's load if it received one more partition like `p`.
---@type fun(p: engine.Partition, m: engine.Member): number
local function fill(p, m)
  return p.load > 0 and (m.load + p.load) / m.size or (m[p.counter] + 1) / m.weight
end

-- Counting a topic's replicas reads its partitions, so it stops when work is short.
local function topic_fill(plan, p, m)
  return plan.work > model.WORK / 2 and (model.count(plan, m, p.topic) + 0.5) / m.weight or 0
end

---Returns how much the member has, in all and of the partition's topic. The fullest one should give up a replica.
---@type fun(plan: engine.Plan, p: engine.Partition, m: engine.Member): number
function drafts.fullness(plan, p, m)
  return fill(p, m) + topic_fill(plan, p, m)
end

-- Returns the possible targets in ascending order of `fill`.
local function ranking(plan, list, p)
  local key = p.load > 0 and "load" or p.counter
  if not list[key] then
    local targets = list.targets or plan.eligible
    local sorted = table.move(targets, 1, #targets, 1, {})
    function sorted.less(a, b)
      local x, y = fill(p, a), fill(p, b)
      return x < y or x == y and a.index < b.index
    end
    table.sort(sorted, sorted.less)
    model.charge(plan, 300 * #sorted)
    list[key] = sorted
  end
  return list[key]
end

-- After a stalled move, only another target can show which of the two members is at fault.
local function has_stalled(plan, p, m)
  local skips = plan.goal.urgent and not p.waives_stalls and p.leader and m.stalled_from == p.leader.id
  p.met_stall = p.met_stall or skips
  return skips
end

-- Returns the least loaded of the cheapest targets, and the obstacle in case there is none.
local function list_targets(plan, members, p, from, present)
  local targets, obstacle, cost = {}, nil, plan.goal.cost
  local costly = {} -- by site, the pool in which the site has been ruled out
  local is_by_site = #plan.costs == 1 and plan.costs[1].is_site
  for i = 1, #members do
    local m = members[i]
    if costly[m.site] ~= m.pool and (m.eligible or p.may_wait) and not model.holds(p, m)
      and not (m.stalled_from and has_stalled(plan, p, m)) then
      plan.work = plan.work - 250
      local order = present and cost(plan, p, m, from) >= present and 1
        or targets[1] and model.compare(plan, "cost", p, m, targets[1], from) or -1
      if order < 0 or order == 0 and #targets < CHOICES then
        local objection = model.objection(plan, p, from, m)
        obstacle = objection ~= "constraints" and objection or obstacle or objection
        if not objection then
          targets = order < 0 and {} or targets
          targets[#targets + 1] = m
        end
      elseif m.site and is_by_site then
        costly[m.site] = m.pool
      end
      if #targets == CHOICES and model.compare(plan, "cost", p, targets[1], nil, from) == 0 then
        break
      end
    end
  end
  model.charge(plan, 12 * #members)
  return targets, obstacle or drafts.NO_TARGET
end

-- Widens the choice for an urgent move that has found no target. Returns false if nothing more may be given up. A known
-- disk is preferred to an unknown one.
local function relax(plan, p, from)
  if p.met_old_version and not p.waives_versions then
    p.waives_versions = true
  elseif p.met_stall and not p.waives_stalls then
    p.waives_stalls = true
  elseif not plan.goal.urgent or p.met_soft_rule and not disks.is_repair(p, from) then
    return false
  elseif p.met_soft_rule and not p.waives_soft_rules then
    p.waives_soft_rules = true
  elseif p.met_unreported and not p.waives_reports then
    p.waives_reports = true
  else
    return false
  end
  return true
end

-- Returns the best of the targets, and those that fleet.level may use instead without crowding the topic. Their
-- field `all` also has those that do crowd it.
local function choose_target(plan, p, targets)
  local best, best_score, scores, least, choices = nil, math.huge, {}, math.huge, { all = {} }
  local slack = p.load == 0 and p.record.replicas and 1 or 0
  for i, m in ipairs(targets) do
    if m.responsive or not p.record.replicas or p.may_wait and m.is_awaited then
      scores[i] = topic_fill(plan, p, m) + ((m.has_zero_weight or model.is_beside_relative(plan, p, m)) and BESIDE or 0)
      least = math.min(least, scores[i])
      if not best or scores[i] < BESIDE and best_score >= BESIDE
        or scores[i] < best_score and fill(p, m) <= fill(p, targets[1]) + slack then
        best, best_score = m, scores[i]
      end
    end
  end
  for i, m in ipairs(targets) do
    choices[#choices + 1] = scores[i] and scores[i] <= least + 1 and m or nil
    choices.all[#choices.all + 1] = scores[i] and scores[i] < BESIDE and m or nil
  end
  return best, choices
end

---Drafts the move of the replica on `from`, or without `from` an additional replica. With `present`, the target must
---cost the current goal less than that. Returns the obstacle, or else nil and the target.
---@type fun(plan: engine.Plan, list: table, p: table, from: table?, reason: string, present: number?): string?, table?
function drafts.add(plan, list, p, from, reason, present)
  local obstacle, best, choices = model.immovable(plan, p, from), nil, nil
  model.charge(plan, 50)
  if not obstacle then
    local targets, why
    repeat
      targets, why = list_targets(plan, ranking(plan, list, p), p, from, present)
    until targets[1] or not relax(plan, p, from)
    best, choices = choose_target(plan, p, targets)
    obstacle = targets[1] and "silent members" or why
    if not best and list.last_resort then
      p.waives_versions = true -- `relax` has not seen these members, and they may be older too.
      best, obstacle = list.last_resort(plan, p, from, obstacle)
    end
  end
  if not best then
    if obstacle ~= drafts.NO_TARGET or not present or plan.goal.problem then -- A mere preference is then at its best.
      model.note(plan, obstacle --[[@as string]], "%s/%d: %s", p.topic, p.partition, reason)
    end
    return obstacle
  end
  local members = ranking(plan, list, p)
  p.busy = true
  model.shift(p, from, best)
  for _, m in ipairs{ best, from } do
    if (m.eligible or m.is_awaited) and fleet.remove(members, m) then
      fleet.insert(members, m, members.less)
    end
  end
  list[#list + 1] = { p = p, from = from, first = best, member = best, choices = choices, reason = reason }
  return nil, best
end

-- Levelling treats the choices as independent, which a hook need not do.
local function level(plan, list)
  local by_counter = { singles = {}, replicas = {} }
  for i = math.max(1, #list - 4 * LOOKAHEAD), plan.followers and 0 or #list do
    if list[i].p.load == 0 then
      table.insert(by_counter[list[i].p.counter], list[i])
    end
  end
  for counter, items in pairs(by_counter) do
    fleet.level(items, counter)
    for _, d in ipairs(items) do
      d.choices = d.choices.all
    end
    fleet.level(items, counter)
  end
end

---Levels the drafts, and plans as many of them as there are slots. Those whose target is awaited go to `list.wait`.
---@type fun(plan: engine.Plan, list: table)
function drafts.commit(plan, list)
  level(plan, list)
  for _, d in ipairs(list) do
    local counter = d.p.counter
    d.member[counter] = d.member[counter] - 1
    d.first[counter] = d.first[counter] + 1
    model.shift(d.p, d.first, d.from)
    d.p.busy = false
  end
  for _, d in ipairs(list) do
    local may_displace = not (d.from and d.from.alive) and plan.optional[1]
    if d.p.may_wait and d.member.is_awaited then
      list.wait(plan, d.from, d.member)
    elseif (plan.slots > 0 or may_displace) and not model.immovable(plan, d.p, d.from)
      and not model.objection(plan, d.p, d.from, d.member) then
      local needs_slot = may_displace and (plan.slots <= 0 or model.saturated(plan, d.p, d.member))
      if not (needs_slot and flight.displace(plan, d.p, d.member)) and plan.slots > 0 then
        model.move(plan, d.p, d.from, d.member, d.reason)
      end
    end
  end
end

-- A hook that fails for one partition usually fails for its whole topic, which must not use up the work of the others.
-- Each pass starts elsewhere in the topic, so the partitions that are skipped get their turn.
local function should_skip_topic(plan, p)
  return p.errors and not p.busy and plan.work < model.WORK * 0.75
end

---Calls `visit` for the member's partitions until it returns true or there are enough drafts.
---@type fun(plan: engine.Plan, list: table, m: engine.Member, visit: fun(p: engine.Partition): any)
function drafts.each_held(plan, list, m, visit)
  model.each_slice(plan, function()
    local holdings = drafts.wants_more(plan, list) and model.holdings(plan, m) or {}
    for entry in model.rotate(plan, holdings) do
      -- Most obstacles concern a whole topic, so a sample is spread over the topics.
      local quota = m.is_trial and m.singles + m.replicas > 3 * SAMPLE and SAMPLE // #holdings or math.huge
      for number in model.rotate(plan, (m.alive or entry.replicated) and entry or {}) do
        local p = drafts.wants_more(plan, list) and model.partition(plan, entry.topic, number)
        if not p or visit(p) then
          return true
        end
        quota = quota - 1
        if quota <= 0 or should_skip_topic(plan, p) then
          break
        end
      end
    end
    return not drafts.wants_more(plan, list)
  end)
end

---Calls `visit` for the partitions in `listed` until there are enough drafts.
---@type fun(plan: engine.Plan, list: table, listed: table[], visit: fun(p: engine.Partition))
function drafts.each_listed(plan, list, listed, visit)
  local is_skipped = {}
  for at in model.rotate(plan, listed) do
    if not drafts.wants_more(plan, list) then
      return
    end
    local p = not is_skipped[at.topic] and model.find(plan, at.topic, at.partition)
    if p then
      visit(p)
      is_skipped[at.topic] = should_skip_topic(plan, p)
    end
  end
end

return drafts
