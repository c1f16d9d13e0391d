--!veena 2
-- Replicated partitions are led from a given site. A topic label can name another site.
--
-- A leader needs a replica, so this takes two goals: one puts a replica into the site, and one lets that replica lead.

local rule = {}

local PROBLEM = "is outside the site that must lead"

-- Returns the set of sites that have a member.
local function list_sites(plan)
  local sites = {}
  for _, member in ipairs(plan.members) do
    if member.site then
      sites[member.site] = true
    end
  end
  return sites
end

-- Returns the site that must lead the partition, or nil. A site without members is ignored, since no move could help.
local function wanted_site(partition, options, sites)
  local site = partition.labels[options.leader_site_label] or options.leader_site
  local is_replicated = partition.counter == "replicas"
  if is_replicated and sites[site] then
    return site
  end
  return nil
end

-- The core finds these partitions faster than calls of the hooks would.
local function find_led_outside(plan, options)
  local site_by_id = {}
  for _, member in ipairs(plan.members) do
    site_by_id[member.id] = member.site
  end
  return plan.cluster:find{
    rule = "led_outside", value = options.leader_site, label = options.leader_site_label, domains = site_by_id,
  }
end

---@param options { leader_site: string, leader_site_label: string }
---@return table goal
function rule.replica_goal(options)
  local goal = { name = "leader_site:replica", problem = PROBLEM }
  local sites

  function goal.prepare(plan)
    sites = list_sites(plan)
  end

  -- One replica in the site is enough, so the others may be anywhere.
  function goal.cost(_, partition, member)
    local site = wanted_site(partition, options, sites)
    if site == nil or member.site == site then
      return 0
    end
    for _, other in ipairs(partition.members) do
      if other.site == site then
        return 0
      end
    end
    return 1
  end

  function goal.suspects(plan)
    return find_led_outside(plan, options)
  end

  return goal
end

---@param options { leader_site: string, leader_site_label: string, site_tag: string }
---@return table goal
function rule.leader_goal(options)
  local goal = { name = "leader_site", problem = PROBLEM }
  local sites

  function goal.prepare(plan)
    sites = list_sites(plan)
    if options.leader_site_label ~= "" then
      return -- Any site may have topics to lead.
    end
    if not sites[options.leader_site] then
      veena.warn(("leader_site: no member has the tag %s=%s"):format(options.site_tag, options.leader_site),
        { code = "unknown_tag" })
      return
    end
    -- The members of other sites lead nothing, so the balance of leaders must not try to give them a share.
    for _, member in ipairs(plan.members) do
      member.standby = member.site ~= options.leader_site
    end
  end

  function goal.leader_cost(_, partition, member)
    local site = wanted_site(partition, options, sites)
    if site == nil or member.site == site then
      return 0
    end
    return 1
  end

  function goal.suspects(plan)
    return find_led_outside(plan, options)
  end

  return goal
end

return rule
