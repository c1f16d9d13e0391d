--!veena 2
-- Reserves each member for one side of a keep_apart group. Every side gets its share of each site and subsite, so that
-- it can still spread its replicas.
--
-- A policy keeps no state. The result is stable all the same, because a member stays with the side that it holds.

local shares = {}

local EVERYWHERE = "" -- the name of the domain that has all members

-- ---- step 1: which sides compete for which members ----

-- A side without topics gets members too, so that its first topic finds some.
local function may_use(plan, side, member)
  for _, topic in ipairs(side.topics) do
    if plan:permits(topic.name, member) then
      return true
    end
  end
  return #side.topics == 0
end

-- A member that is only down or cordoned keeps its side. Otherwise every restart would shift the shares.
local function takes_part(member, sides)
  for _, side in ipairs(sides) do
    if side.held[member.id] and not member.draining then
      return true
    end
  end
  return member.eligible
end

-- Pools and `allowed` come before this rule. A *class* is the members of one pool that the same sides may use.
-- The classes with the fewest sides come first, so that a contested member goes to a side that has no other.
local function list_classes(plan, sides)
  local classes = {}
  local by_key = {}
  for _, member in ipairs(plan.members) do
    local key = member.pool
    local users = {}
    for position, side in ipairs(sides) do
      if may_use(plan, side, member) then
        key = key .. "\n" .. position
        table.insert(users, side)
      end
    end
    if #users > 0 and takes_part(member, sides) then
      if not by_key[key] then
        by_key[key] = { key = key, sides = users, members = {} }
        table.insert(classes, by_key[key])
      end
      table.insert(by_key[key].members, member)
    end
  end
  table.sort(classes, function(a, b)
    if #a.sides ~= #b.sides then
      return #a.sides < #b.sides
    end
    return a.key < b.key
  end)
  return classes
end

-- ---- step 2: how many members each side gets ----

-- Returns true if share `a` should get the next member rather than `b`. Every side first gets one member, and then
-- enough for its replicas. After that the quotas stay equal, and an odd member goes where it saves moves.
local function is_needier(a, b)
  local a_is_empty = a.quota == 0 and not a.has_other_members
  local b_is_empty = b.quota == 0 and not b.has_other_members
  if a_is_empty ~= b_is_empty then
    return a_is_empty
  end
  local a_is_short, b_is_short = a.quota < a.side.needs, b.quota < b.side.needs
  if a_is_short ~= b_is_short then
    return a_is_short
  end
  if a.quota ~= b.quota then
    return a.quota < b.quota
  end
  return a.members_in_use > b.members_in_use
end

-- Returns one share for each side of the class. Its `quota` is a number of members, and `taken` will count the members
-- that it has received in each domain. `pool_counts` has each side's members from the pool's earlier classes.
local function list_shares(class, pool_counts)
  local list = {}
  for _, side in ipairs(class.sides) do
    local share = { side = side, quota = 0, members_in_use = 0, taken = {} }
    share.has_other_members = (pool_counts[side] or 0) > 0
    for _, member in ipairs(class.members) do
      if side.held[member.id] then
        share.members_in_use = share.members_in_use + 1
      end
    end
    table.insert(list, share)
  end
  for _ = 1, #class.members do
    local neediest = list[1]
    for _, share in ipairs(list) do
      if is_needier(share, neediest) then
        neediest = share
      end
    end
    neediest.quota = neediest.quota + 1
  end
  return list
end

-- ---- step 3: which members those are ----

-- Returns unique names for the member's site and for its innermost subsite.
local function domains_of(member, subsite_tags)
  local site = "\n" .. tostring(member.site or "")
  local subsite = site .. "\n"
  for _, tag in ipairs(subsite_tags) do
    subsite = subsite .. (member.tags[tag] or member.labels[tag] or "") .. "\n"
  end
  return site, subsite
end

local function count_member(counts, site, subsite)
  for _, domain in ipairs{ EVERYWHERE, site, subsite } do
    counts[domain] = (counts[domain] or 0) + 1
  end
end

-- A side has a claim on each member that holds its replicas. The claims with the most replicas come first.
local function list_claims(members, class_shares)
  local claims = {}
  for _, member in ipairs(members) do
    for _, share in ipairs(class_shares) do
      local replicas = share.side.held[member.id]
      if replicas then
        table.insert(claims, { member = member, share = share, replicas = replicas })
      end
    end
  end
  table.sort(claims, function(a, b) return a.replicas > b.replicas end)
  return claims
end

local function reserve_members(members, class_shares, subsite_tags, side_of)
  local domain_sizes = {}
  for _, member in ipairs(members) do
    count_member(domain_sizes, domains_of(member, subsite_tags))
  end

  -- Returns how many more of the domain's members the share is due. That can be a fraction, or negative.
  local function due(share, domain)
    return domain_sizes[domain] * share.quota / #members - (share.taken[domain] or 0)
  end

  -- A member stays with the side that has the most replicas on it, as long as that side is due more.
  for _, claim in ipairs(list_claims(members, class_shares)) do
    local share = claim.share
    local site, subsite = domains_of(claim.member, subsite_tags)
    local is_due = due(share, EVERYWHERE) > 0 and due(share, site) > 0 and due(share, subsite) > 0
    if is_due and not side_of[claim.member.id] then
      side_of[claim.member.id] = share.side
      count_member(share.taken, site, subsite)
    end
  end

  -- Each remaining member goes to the side that is due the most in the member's site and subsite.
  for _, member in ipairs(members) do
    if not side_of[member.id] then
      local site, subsite = domains_of(member, subsite_tags)
      local best, most_due = class_shares[1], -math.huge
      for _, share in ipairs(class_shares) do
        local due_here = due(share, site) + due(share, subsite)
        if due(share, EVERYWHERE) > 0 and due_here > most_due then
          best, most_due = share, due_here
        end
      end
      side_of[member.id] = best.side
      count_member(best.taken, site, subsite)
    end
  end
end

---@class rules.Division
---@field sides rules.Side[]
---@field side_of table<string, rules.Side?> the side for which a member is reserved, by the member's id
---@field has_enough_members boolean every side has a member for each replica of a partition

---@type fun(plan: table, sides: rules.Side[], subsite_tags: string[]): rules.Division
function shares.divide(plan, sides, subsite_tags)
  local division = { sides = sides, side_of = {}, has_enough_members = true }
  local member_counts = {}
  local counts_by_pool = {}
  for _, class in ipairs(list_classes(plan, sides)) do
    local pool = class.members[1].pool
    counts_by_pool[pool] = counts_by_pool[pool] or {}
    local pool_counts = counts_by_pool[pool]
    local class_shares = list_shares(class, pool_counts)
    reserve_members(class.members, class_shares, subsite_tags, division.side_of)
    for _, share in ipairs(class_shares) do
      member_counts[share.side] = (member_counts[share.side] or 0) + share.quota
      pool_counts[share.side] = (pool_counts[share.side] or 0) + share.quota
    end
  end
  for _, side in ipairs(sides) do
    if (member_counts[side] or 0) < side.needs then
      division.has_enough_members = false
    end
  end
  return division
end

return shares
