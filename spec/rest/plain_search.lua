-- Looks for an obvious improvement of a fleet at rest. It tries every single change, with the true loads, and shares no
-- code with the engine.

local plain_search = {}

---@class rest.Partition
---@field name string
---@field topic string
---@field leader string
---@field ids string[] the members with a replica
---@field holds table<string, boolean> the same as a set
---@field stats table<string, number>

local TOLERANCE = 0.1
local LEAST_TOLERANCE = { cpu = 0.1, memory = 64 << 20 }

---@type fun(fleet: rest.Fleet, c: table): rest.Partition[]
local function read_partitions(fleet, c)
  local partitions = {}
  for i, described in ipairs(fleet.description.assignments) do
    local a = c:assignment(described.topic, described.partition)
    local p = { name = a.topic .. "/" .. a.partition, topic = a.topic, leader = a.owner_id, ids = {}, holds = {},
      stats = described.stats }
    for k, r in ipairs(a.replicas or { { id = a.owner_id } }) do
      p.ids[k] = r.id
      p.holds[r.id] = true
    end
    partitions[i] = p
  end
  return partitions
end

-- ---- loads ----

---@class rest.Sum
---@field metric string
---@field by_id table<string, number>
---@field tolerance number

---@type fun(fleet: rest.Fleet, partitions: rest.Partition[], metric: string, noise: number): rest.Sum
local function add_up(fleet, partitions, metric, noise)
  local members = fleet.description.members
  local by_id = {}
  local total = 0.0
  for _, m in ipairs(members) do
    by_id[m.id] = 0.0
  end
  for _, p in ipairs(partitions) do
    for _, id in ipairs(p.ids) do
      by_id[id] = by_id[id] + p.stats[metric]
      total = total + p.stats[metric]
    end
  end
  local worker_noise = noise * (members[1].stats[metric] or 0)
  local tolerance = math.max(TOLERANCE * total / #members, LEAST_TOLERANCE[metric] or 0, worker_noise)
  return { metric = metric, by_id = by_id, tolerance = tolerance }
end

---Returns true if the source stays at least a tolerance above the target's old load.
---@type fun(sum: rest.Sum, p: rest.Partition, from: string, to: string): boolean
local function is_downhill(sum, p, from, to)
  return sum.by_id[from] - p.stats[sum.metric] >= sum.by_id[to] + sum.tolerance
end

---@type fun(c: table, p: rest.Partition, from: string, to: string): boolean
local function keeps_racks(c, p, from, to)
  local rack = c:member(to).tags.rack
  for _, id in ipairs(p.ids) do
    if rack and id ~= from and c:member(id).tags.rack == rack then
      return false
    end
  end
  return true
end

---A move clearly helps a number if the two members differ by twice the tolerance, and it takes a tenth off their gap.
---It must lead downhill in that number and in the more important ones.
---@type fun(sums: rest.Sum[], p: rest.Partition, from: string, to: string): rest.Sum?
local function find_helped_sum(sums, p, from, to)
  for _, sum in ipairs(sums) do
    if not is_downhill(sum, p, from, to) then
      return nil
    end
    local gap = sum.by_id[from] - sum.by_id[to]
    if gap > 2 * sum.tolerance and 2 * p.stats[sum.metric] >= gap / 10 then
      return sum
    end
  end
  return nil
end

---Describes a permitted move that would clearly help, or returns nil.
---@type fun(fleet: rest.Fleet, c: table, noise: number): string?
function plain_search.find_move(fleet, c, noise)
  local partitions = read_partitions(fleet, c)
  local sums = {}
  for i, metric in ipairs(fleet.metrics) do
    sums[i] = add_up(fleet, partitions, metric, noise)
  end
  for _, p in ipairs(partitions) do
    for _, from in ipairs(p.ids) do
      for _, m in ipairs(fleet.description.members) do
        local sum = not p.holds[m.id] and find_helped_sum(sums, p, from, m.id)
        if sum and keeps_racks(c, p, from, m.id) then
          return ("%s with %.4g %s could move from %s with %.4g to %s with %.4g"):format(p.name, p.stats[sum.metric],
            sum.metric, from, sum.by_id[from], m.id, sum.by_id[m.id])
        end
      end
    end
  end
  return nil
end

---Returns, for each metric, by how many tolerances the fullest member exceeds the emptiest.
---@type fun(fleet: rest.Fleet, c: table, noise: number): number[]
function plain_search.measure_gaps(fleet, c, noise)
  local partitions = read_partitions(fleet, c)
  local gaps = {}
  for i, metric in ipairs(fleet.metrics) do
    local sum = add_up(fleet, partitions, metric, noise)
    local least, most = math.huge, 0.0
    for _, load in pairs(sum.by_id) do
      least, most = math.min(least, load), math.max(most, load)
    end
    gaps[i] = (most - least) / sum.tolerance
  end
  return gaps
end

-- ---- leaders ----

---Describes a transfer that evens out the totals, or one that corrects a skewed topic, alone or in exchange for
---another. Returns nil if there is none.
---@type fun(fleet: rest.Fleet, c: table): string?
function plain_search.find_transfer(fleet, c)
  local partitions = read_partitions(fleet, c)
  ---@type fun(id: string, topic: string, added: integer): boolean
  local function is_skewed(id, topic, added)
    local share = c:topic(topic).partitions / #fleet.description.members
    local count = (c:holders(topic, true)[id] or 0) + added
    return count > 1.5 * share and count >= share + 2
  end
  ---@type fun(p: rest.Partition, to: string): boolean
  local function has_partner(p, to)
    for _, q in ipairs(partitions) do
      if q.leader == to and q.holds[p.leader] and q.topic ~= p.topic and not is_skewed(p.leader, q.topic, 1) then
        return true
      end
    end
    return false
  end
  for _, p in ipairs(partitions) do
    for _, to in ipairs(p.ids) do
      local gap = c:counts(p.leader).leads - c:counts(to).leads
      local corrects_skew = is_skewed(p.leader, p.topic, 0) and not is_skewed(to, p.topic, 1)
      if gap >= 2 or corrects_skew and (gap == 1 or has_partner(p, to)) then
        return ("%s could lead %s instead of %s"):format(to, p.name, p.leader)
      end
    end
  end
  return nil
end

return plain_search
