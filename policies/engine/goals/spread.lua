--!veena 2
-- The field `spreads`: the replicas of a partition are in different failure domains.

local budget = require "engine.budget"
local fleet = require "engine.read.fleet"

---@type engine.ReplicaHook
local function site_cost(_, p, m, from)
  local members, site, peers = p.members, m.site, 0
  if m.lacks_site and m ~= from and #members > (from and 1 or 0) then
    return 1 -- It may share a site with another replica.
  end
  if site then
    for i = 1, #members do
      local other = members[i]
      if other.site == site and other ~= from then
        peers = peers + 1
      end
    end
  end
  return peers
end

local function plan_moves(plan)
  require("engine.list.enforce").moves(plan)
end

-- A name must be unique only within the level above, and members without an inner tag share a domain.
---@type fun(plan: engine.Plan, tags: string[]): fun(m: engine.Member): string|false
local function new_domains(plan, tags)
  local domains = {}
  return function(m)
    if domains[m] == nil then
      local outer = tags[1] == plan.options.site_tag and m.site or fleet.tag(m, tags[1])
      domains[m] = (outer or tags[2] ~= nil) and tostring(outer or "")
      for i = 2, #tags do
        domains[m] = domains[m] .. "\n" .. (fleet.tag(m, tags[i]) or "")
      end
    end
    return domains[m]
  end
end

---@type fun(plan: engine.Plan, goal: engine.Goal)
return function(plan, goal)
  local tags = goal.spreads
  goal.plan = plan_moves
  if tags[1] == plan.options.site_tag and not (tags[2] or goal.applies) then -- The survey keeps these counts.
    goal.cost, goal.is_site, goal.problem = site_cost, true, goal.problem or "shares a site with another replica"
    function goal.suspects() return plan.survey.crowded end
    return
  end
  local domain = new_domains(plan, tags)
  plan.is_detailed, goal.problem = true, goal.problem or ("shares a %s with another replica"):format(tags[#tags])
  function goal.cost(_, p, m, from)
    local own, peers = (not goal.applies or goal.applies(plan, p.topic)) and domain(m), 0
    for _, other in ipairs(own and p.members or {}) do
      peers = peers + (other ~= from and domain(other) == own and 1 or 0)
    end
    budget.charge(plan.budget, 80)
    return peers
  end
  -- A plan looks only where another domain is free, and an audit everywhere.
  function goal.suspects()
    local domains = {}
    for _, m in ipairs(plan.members) do
      domains[m.id] = domain(m) or nil
    end
    budget.charge(plan.budget, 40 * #plan.members)
    return plan.cluster:find{ rule = plan.is_audit and "shared" or "crowded", domains = domains }
  end
end
