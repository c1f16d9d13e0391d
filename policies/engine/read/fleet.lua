--!veena 2
-- Reads the members, and levels their counters.

local fleet = {}

---@class engine.PlanFleet
---@field members engine.Member[] in the order of their ids
---@field eligible engine.Member[]
---@field fleet_size integer the number of members, with those that a shortlist leaves out
---@field weighted boolean the weights differ
---@field has_mixed_disks? boolean the effective weights follow the disks, and differ
---@field weighed_disks? engine.WeighedDisks set if a rebalance follows the disks
---@field lacks_sites boolean some eligible members have no site, but most do
---@field are_workers? boolean see fleet.is_of_workers
---@field why_empty? string why no member is eligible

fleet.REPORT_S = 75 -- brokers report at least every 60 s
-- Disks within this factor count as equal. It is clear of common ratios, such as 1 TiB to 1 TB and 20 TB to 18 TB, so
-- that a capacity which varies a little does not cross it.
fleet.NEARLY_EQUAL = 1.105

local ZERO_WEIGHT = 1e-18 -- stands for 0, so that counts can be divided by it

---Scales the weights to a mean of 1, which a member without a valid weight gets. Returns true if they differ.
---@type fun(eligible: engine.Member[], weight_of: fun(m: engine.Member): any): boolean
function fleet.set_weights(eligible, weight_of)
  local raw, sum, count, uneven = {}, 0, 0, false
  for i, m in ipairs(eligible) do
    local weight = tonumber(weight_of(m) or "")
    if weight and weight >= 0 and weight < math.huge then
      raw[i] = math.max(weight, ZERO_WEIGHT)
      uneven = uneven or count > 0 and math.abs(raw[i] * count / sum - 1) > 1e-9
      sum, count = sum + raw[i], count + 1
    end
  end
  for i, m in ipairs(eligible) do
    m.weight = uneven and raw[i] and raw[i] * count / sum or 1
    m.engine_weight = m.weight
    m.has_zero_weight = uneven and raw[i] == ZERO_WEIGHT or nil
  end
  return uneven
end

---Returns true if the reported capacities are not all nearly equal. Most placements need to know no more than that, and
---so save the work of disk_weights.lua.
---@type fun(members: engine.Member[]): boolean
function fleet.has_mixed_disks(members)
  local least = math.huge
  local most = 0.0
  for i = 1, #members do
    local capacity = members[i].capacity
    if capacity and capacity > 0 then
      if capacity < least then
        least = capacity
      end
      if capacity > most then
        most = capacity
      end
    end
  end
  return most > least * fleet.NEARLY_EQUAL
end

---Returns true if the goal `load` fills the disks by their size, so that placement and leaders must follow them.
---@type fun(plan: engine.Plan): boolean
function fleet.may_follow_disks(plan)
  if plan.weighted or not plan.balances_bytes then
    return false
  end
  return plan.role ~= "place" or plan.cluster:engine_balances_bytes()
end

---Returns the value of a member's tag, or else of its label.
---@type fun(m: engine.Member, name: string): string?
function fleet.tag(m, name)
  return m.tags[name] or m.labels and m.labels[name]
end

---Returns true if the plan is that of a group of workers.
---@type fun(plan: engine.Plan): boolean
function fleet.is_of_workers(plan)
  if plan.are_workers == nil then
    local first = plan.members[1]
    plan.are_workers = first ~= nil and plan.cluster:member(first.id).kind == "worker"
  end
  return plan.are_workers
end

---Counts the members of a list, including those that a shortlist has left out.
---@type fun(plan: engine.Plan, members: engine.Member[]): integer
function fleet.count(plan, members)
  local count = #members
  if plan.fleet_size > #plan.members then
    for i = 1, count do
      count = count + (members[i].omitted or 0)
    end
  end
  return count
end

---Counts the replicas of all members, with the unreplicated partitions.
---@type fun(plan: engine.Plan): integer
function fleet.count_replicas(plan)
  local count = 0
  for _, m in ipairs(plan.members) do
    count = count + m.singles + m.replicas
  end
  return count
end

---Sets `members`, `eligible`, `fleet_size`, `weighted` and `lacks_sites` of the plan.
---@type fun(plan: engine.Plan, with_status: boolean?, shortlist: engine.Member[]?)
function fleet.read(plan, with_status, shortlist)
  local options, eligible, count, siteless = plan.options, {}, 0, 0
  local members = shortlist or plan.cluster:fleet(with_status, plan.has_hooks)
  local site_tag, pool_tag = options.site_tag, options.pool_tag
  for i = 1, #members do
    local m = members[i]
    local site = m.tags[site_tag] or m.labels and m.labels[site_tag]
    m.index = m.index or i
    m.site = site
    m.weight = 1
    m.engine_weight = 1
    m.pool = m.tags[pool_tag] or ""
    if m.eligible then
      count = count + 1
      eligible[count] = m
      if not site then
        siteless = siteless + 1 + (m.omitted or 0)
      end
    end
  end
  if plan.has_redis_agents then
    for _, m in ipairs(members) do
      m.pool = plan.cluster:engine_member_pool(m.id, pool_tag)
    end
  end
  plan.members, plan.eligible, plan.fleet_size = members, eligible, plan.fleet_size or #members
  plan.lacks_sites = siteless > 0 and 2 * siteless <= fleet.count(plan, eligible)
  for _, m in ipairs(plan.lacks_sites and eligible or {}) do
    m.lacks_site = not m.site or nil
  end
  plan.weighted = options.weight_tag ~= ""
    and fleet.set_weights(eligible, function(m) return m.tags[options.weight_tag] end)
end

---Returns the pool whose members may hold the topic.
---@type fun(plan: engine.Plan, topic: engine.Topic): string
function fleet.find_pool(plan, topic)
  local tag = plan.options.pool_tag
  local labels = topic.labels or {}
  local has_redis_label = labels.driver == "redis" and not topic.stateless
  if plan.has_redis_agents or has_redis_label then
    return plan.cluster:engine_topic_pool(topic.name, tag, labels[tag] or "", has_redis_label)
  end
  return labels[tag] or ""
end

---Returns the position at which the item belongs in a list that is sorted by `less` from `low` on.
---@type fun(list: table, item: any, less: (fun(a: any, b: any): boolean), low: integer): integer
function fleet.find_position(list, item, less, low)
  local high = #list + 1
  while low < high do
    local middle = (low + high) // 2
    if less(item, list[middle]) then
      high = middle
    else
      low = middle + 1
    end
  end
  return low
end

---@type fun(list: table, item: any, less: fun(a: any, b: any): boolean)
function fleet.insert(list, item, less)
  table.insert(list, fleet.find_position(list, item, less, 1), item)
end

---@type fun(list: table, item: any): any
function fleet.remove(list, item)
  for i = 1, #list do
    if list[i] == item then
      return table.remove(list, i)
    end
  end
end

---Returns true if moving one unit of the counter `field` brings the two members closer together. `scale` names what the
---counter is divided by, and defaults to the weight.
---@type fun(from: engine.Member, to: engine.Member, field: string, scale: string?): boolean
function fleet.narrows(from, to, field, scale)
  scale = scale or "weight"
  return (to[field] + 1) / to[scale] < from[field] / from[scale] * (1 - 1e-12)
end

---Returns the mean of a counter per unit of `scale`, which defaults to the weight.
---@type fun(members: engine.Member[], field: string, scale: string?): number
function fleet.mean(members, field, scale)
  local total, size = 0, 0
  scale = scale or "weight"
  for i = 1, #members do
    local m = members[i]
    total = total + m[field]
    size = size + m[scale]
  end
  return total / size
end

-- Searches breadth first for a member that can relieve `from`. `via` records the item that leads to each member.
local function find_relief(held, from, field, via, share)
  local queue, level = { from }, from[field] / from.engine_weight * (1 - 1e-12)
  via[from] = true
  for _, member in ipairs(queue) do
    local items = held[member]
    for i = 1, items and #items or 0 do
      local choices = items[i].choices
      for k = 1, #choices do
        local other = choices[k]
        if not via[other] then
          via[other], queue[#queue + 1] = items[i], other
          if (other[field] + 1) / other.engine_weight < level
            and not (share and held[other] and #held[other] >= share * other.engine_weight) then
            return other
          end
        end
      end
    end
  end
end

---Evens out the counter `field` by revising greedy choices, along chains where needed. Each item is already counted at
---its `member`. No member gets more than `share` items per unit of effective weight.
---@type fun(items: { member: engine.Member, choices: engine.Member[] }[], field: string, share: number?)
function fleet.level(items, field, share)
  local held, holders, via, least = {}, {}, {}, math.huge
  for i = 1, #items do
    local choices = items[i].choices
    for k = 1, #choices do
      local level = (choices[k][field] + 1) / choices[k].engine_weight
      least = level < least and level or least
    end
  end
  for i = 1, #items do
    local m = items[i].member
    local list = held[m]
    if list then
      list[#list + 1] = items[i]
    else
      held[m] = { items[i] }
      if m[field] / m.engine_weight > least then
        holders[#holders + 1] = m
      end
    end
  end
  table.sort(holders, function(a, b) return a[field] / a.engine_weight > b[field] / b.engine_weight end)
  for _, from in ipairs(holders) do
    local to = not via[from] and find_relief(held, from, field, via, share)
    while to do
      from[field], to[field], held[to] = from[field] - 1, to[field] + 1, held[to] or {}
      while to ~= from do
        local item = via[to]
        table.insert(held[to], fleet.remove(held[item.member], item))
        item.member, to = to, item.member
      end
      via = {}
      to = from[field] / from.engine_weight > least and find_relief(held, from, field, via, share)
    end
  end
end

---Compares the `data_version` tags. During a rolling upgrade, an older broker may be unable to follow a newer one.
---@type fun(a: engine.Member, b: engine.Member): boolean
function fleet.is_newer(a, b)
  local version = a.tags.data_version
  return version ~= nil and (tonumber(version) or 0) > (tonumber(b.tags.data_version) or 0)
end

return fleet
