--!veena 2
-- Lets new replicas and leaderships follow the reported disks, where the goal `load` fills those by their size.
--
-- It sets each member's `engine_weight`. The field `weight` stays 1, because goals read it, and because the goals
-- for the counts must not start to copy what they have accepted so far.

local fleet = require "engine.read.fleet"

local disk_weights = {}

---The members that share the leaderships, as the pass has found them.
---@class engine.WeighedDisks
---@field members engine.Member[]
---@field classes engine.Member[][] those whose disks are known; see `classify`
---@field unknown engine.Member[] the others

-- A weight is a multiple of this fraction of the smallest disk. Some file systems report a capacity that varies a
-- little, which must not pass a leadership back and forth.
local STEP <const> = 1 / 8

---The ledger still has the capacity of a report that has expired.
---@type fun(m: engine.Member): number?
local function find_capacity(m)
  local capacity = m.capacity or m.unreported and m.ledger and m.ledger.capacity
  if capacity and capacity > 0 then
    return capacity
  end
  return nil
end

---Sorts the members, whose disks are known, into classes of nearly equal disks. The smallest class comes first.
---@type fun(known: engine.Member[]): engine.Member[][]
local function classify(known)
  local members_of = {}
  local capacities = {}
  for _, m in ipairs(known) do
    local capacity = find_capacity(m) --[[@as number]]
    if not members_of[capacity] then
      members_of[capacity] = {}
      table.insert(capacities, capacity)
    end
    table.insert(members_of[capacity], m)
  end
  table.sort(capacities)
  local classes = {}
  local limit = 0.0
  for _, capacity in ipairs(capacities) do
    if capacity > limit then
      table.insert(classes, {})
      limit = capacity * fleet.NEARLY_EQUAL
    end
    local class = classes[#classes]
    table.move(members_of[capacity], 1, #members_of[capacity], #class + 1, class)
  end
  return classes
end

---Gives the members of each class their weight, with a mean of 1.
---@type fun(classes: engine.Member[][], count: integer)
local function weigh_classes(classes, count)
  local smallest = find_capacity(classes[1][1]) --[[@as number]]
  local weights = {}
  local total = 0.0
  for i, class in ipairs(classes) do
    weights[i] = math.floor(find_capacity(class[1]) / smallest / STEP + 0.5)
    total = total + weights[i] * #class
  end
  for i, class in ipairs(classes) do
    for _, m in ipairs(class) do
      m.engine_weight = weights[i] * count / total
    end
  end
end

---Weighs the members whose disks are known. Returns their classes, and the other members.
---@type fun(members: engine.Member[]): engine.Member[][], engine.Member[]
local function weigh(members)
  local known = {}
  local unknown = {}
  for _, m in ipairs(members) do
    table.insert(find_capacity(m) and known or unknown, m)
  end
  local classes = classify(known)
  if classes[2] then
    weigh_classes(classes, #known)
  end
  return classes, unknown
end

-- ---- the rebalance ----

---Returns true if the members that hold replicas hold about as many, which suggests equal disks.
---@type fun(members: engine.Member[]): boolean
local function hold_alike(members)
  local most = 0
  local least = math.huge
  for _, m in ipairs(members) do
    if m.replicas > 0 then
      most = math.max(most, m.replicas)
      least = math.min(least, m.replicas)
    end
  end
  return most <= (least + 1) * fleet.NEARLY_EQUAL
end

---A member whose disk is unknown may be of any size, so it gets a weight at which it neither gains nor loses a
---leadership, or else `least`.
---@type fun(classes: engine.Member[][], unknown: engine.Member[], least: number)
local function guess_weights(classes, unknown, least)
  local most_led = 1.0
  for _, class in ipairs(classes) do
    for _, m in ipairs(class) do
      most_led = math.max(most_led, m.leads / m.engine_weight)
    end
  end
  for _, m in ipairs(unknown) do
    m.engine_weight = math.max(math.max(m.leads, 0.5) / most_led, least)
  end
end

---A member that is only away keeps its share.
---@type fun(plan: engine.Plan): engine.Member[]
local function list_sharing(plan)
  local members = {}
  for _, m in ipairs(plan.members) do
    if m.eligible or m.replicas > 0 and not m.draining then
      members[#members + 1] = m
    end
  end
  return members
end

---Sets the weights for a pass, `weighed_disks` and `has_mixed_disks`.
---@type fun(plan: engine.Plan)
function disk_weights.read(plan)
  local members = list_sharing(plan)
  local classes, unknown = weigh(members)
  plan.weighed_disks = { members = members, classes = classes, unknown = unknown }
  plan.has_mixed_disks = classes[2] ~= nil
end

---Keeps the balance of leaders from acting on disks that are unknown, as they are after an election. Returns true if a
---report that is due may change the shares.
---@type fun(weighed: engine.WeighedDisks): boolean
function disk_weights.guess_missing(weighed)
  local classes = weighed.classes
  local unknown = weighed.unknown
  local is_report_due = false
  for _, m in ipairs(unknown) do
    if m.unreported and m.eligible then
      is_report_due = true
    end
  end
  if not (is_report_due or classes[2]) then
    return false
  end
  local seem_equal = not classes[2] and hold_alike(weighed.members)
  if seem_equal and not classes[1] then
    return false
  elseif not is_report_due then -- These members report no disk at all, so they count as small ones.
    guess_weights(classes, unknown, classes[1][1].engine_weight)
    return false
  end
  guess_weights(classes, unknown, seem_equal and 1 or 0)
  return true
end

-- ---- placement ----

---Divides `total` among the items in proportion to their weights, but gives none more than `most`.
---@generic T
---@param items T[]
---@param weight_of fun(item: T): number
---@param total number
---@param most number
---@return table<T, number>
local function apportion(items, weight_of, total, most)
  local weight = 0.0
  for _, item in ipairs(items) do
    weight = weight + weight_of(item)
  end
  table.sort(items, function(a, b) return weight_of(a) > weight_of(b) end)
  local shares = {}
  for _, item in ipairs(items) do
    shares[item] = math.min(most, total * weight_of(item) / weight)
    total = total - shares[item]
    weight = weight - weight_of(item)
  end
  return shares
end

---Weighs the targets of a new topic, and returns how many of its replicas each should get. A site cannot get more than
---its part of every partition, however large its disks are.
---@type fun(targets: engine.Member[], partitions: integer, copies: integer): table<engine.Member, number>
function disk_weights.share_topic(targets, partitions, copies)
  weigh(targets)
  local sites = {}
  local by_name = {}
  for _, m in ipairs(targets) do
    if not m.is_last_choice then
      local name = copies > 1 and m.site or m
      if not by_name[name] then
        by_name[name] = { weight = 0.0 }
        table.insert(sites, by_name[name])
      end
      table.insert(by_name[name], m)
      by_name[name].weight = by_name[name].weight + m.engine_weight
    end
  end
  local most = partitions * math.ceil(copies / math.max(#sites, 1))
  local site_shares = apportion(sites, function(site) return site.weight end, partitions * copies, most)
  local shares = {}
  for _, site in ipairs(sites) do
    local in_site = apportion(site, function(m) return m.engine_weight end, site_shares[site], partitions)
    for _, m in ipairs(site) do
      shares[m] = in_site[m]
    end
  end
  return shares
end

return disk_weights
