--!veena 2
-- Places new partitions: spread.place(cluster, topic, partitions, options).
--
-- Members take turns, the least loaded first, so a balanced fleet stays balanced and an empty member does not get a
-- whole topic. The replicas of a partition go to different sites. With too few members, a partition gets fewer
-- replicas. lib/spread_turns.lua has the general algorithm, and lib/spread_quota.lua a faster one for a common case.
-- The options are the parameters of placement.lua, and:
--
--   params           a policy's parameters; unknown ones are ignored
--   weight(member)   relative capacity
--   site(member)     failure domain
--   fits(member)     whether the member may hold this topic
--   goals            as for lib.balance; their `forbids` rules apply

local fleet = require "lib.balance_fleet"
local goals = require "lib.balance_goals"

local spread = {}

local OPTIONS = { start = "least_loaded", weight = false, site = false, fits = false, goals = false }
local LARGE = 17 -- partitions

-- Returns nil unless the topic is new, large and replicated, and its partitions are interchangeable.
local function place_by_quota(plan, topic, partitions, eligible)
  if plan.copies == 1 or plan.rules_vary or topic.parent or #partitions < LARGE or #partitions ~= topic.partitions then
    return nil
  end
  local p, fit = { topic = topic.name, pool = plan.pool }, {}
  for i = 1, #eligible do
    local m = eligible[i]
    fit[#fit + 1] = (not (m.capacity or p.pool) or goals.permits(plan, p, m)) and m or nil
  end
  return require("lib.spread_quota")(plan.members, fit, partitions, plan.copies)
end

-- A member without a site could share one with any other. Such members get replicas only if the known sites are too
-- few, and then count as one more site.
local function with_known_sites(eligible, copies)
  local known, sites, count = {}, {}, 0
  for i = 1, #eligible do
    local m = eligible[i]
    if m.lacks_site then
      m.site = ""
    elseif m.site then
      known[#known + 1], count, sites[m.site] = m, count + (sites[m.site] and 0 or 1), true
    end
  end
  return count >= copies and known or eligible
end

function spread.place(cluster, topic, partitions, options)
  options = fleet.options(cluster, "spread.place", options, OPTIONS)
  local members, eligible, weighted, lacks_sites = fleet.read(cluster, options)
  if #eligible == 0 then
    local unfit = {}
    for _, m in ipairs(members) do
      unfit[#unfit + 1] = m.is_unfit and m.id or nil
    end
    if #unfit == 0 then
      return {}, "no member is alive, placeable and not draining"
    end
    local names = table.concat(unfit, ", ", 1, math.min(#unfit, 3))
    return {}, "the filter `fits` excludes every available member: " .. names
      .. (#unfit > 3 and (" and %d more"):format(#unfit - 3) or "")
  end
  local copies = math.max(topic.replicas or 1, 1)
  if copies > 1 and lacks_sites then
    eligible = with_known_sites(eligible, copies)
  end
  local plan = { cluster = cluster, options = options, has_allowed = cluster.has_allowed, members = members,
    copies = copies, rules = {} }
  for _, goal in ipairs((assert(goals.resolve(options.goals)))) do
    plan.rules[#plan.rules + 1] = goal.forbids and goal or nil
  end
  plan.rules_vary = plan.has_allowed or options.goals -- other rules are the same for every partition of a topic
  plan.pool = options.pool_tag ~= "" and ((topic.labels or {})[options.pool_tag] or "") or nil
  local owners = not weighted and place_by_quota(plan, topic, partitions, eligible)
    or require("lib.spread_turns")(plan, topic, partitions, eligible, weighted)
  if plan.forbidden_by and not next(owners) then
    local rule = plan.forbidden_by.name ~= "constraints" and "the goal " .. plan.forbidden_by.name
      or plan.has_allowed and "`allowed`" or "the topic's pool"
    return owners, rule .. " forbids every eligible member"
  end
  return owners, (copies > 1 and ("%d of %d replicas, "):format(math.min(copies, #eligible), copies) or "")
    .. ("round robin over %d members"):format(#eligible)
    .. (topic.parent and ", avoiding the owners of " .. topic.parent or "")
end

return spread
