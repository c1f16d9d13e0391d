--!veena 2
-- When a whole site is silent, the likely cause is its network or its power, and its disks are intact. Its members stay
-- alive for a grace period, so that replace_dead_after_s does not copy the whole site to the others. Their leaderships
-- still fail over after failover_after_s.

local shipped = require "shipped.liveness"

local policy = {
  params = { grace_s = 900, set_aside_slow = true },
  check = { tags = { rack = { "r1", "r2", "r3" } } },
}

local function site_of(cluster, member)
  local tag = cluster:setting("site_tag")
  return member.tags[tag] or member.labels[tag]
end

-- Members neither fail nor return at the same moment. So half a period of silence counts, and so does a recent return,
-- which the core records as a failure. Otherwise the first member to return would make the others dead.
local function is_or_was_silent(cluster, member, evidence)
  local returned_s = evidence and evidence.failure_age_s or math.huge
  return member.silent_s > cluster:setting("failover_after_s") / 2 or returned_s < cluster:setting("dead_after_s")
end

-- One run reviews all suspects on the same view, so the members are counted once.
local sites

local function count_members(cluster)
  local suspects = cluster:evidence()
  sites = {}
  for _, m in ipairs(cluster:members()) do
    local name = site_of(cluster, m)
    if name then
      sites[name] = sites[name] or { members = 0, silent = 0 }
      sites[name].members = sites[name].members + 1
      if is_or_was_silent(cluster, m, suspects[m.id]) then
        sites[name].silent = sites[name].silent + 1
      end
    end
  end
end

-- The silence of a site's only member says nothing about the site.
local function is_site_silent(cluster, name)
  if not sites then
    count_members(cluster)
  end
  local site = sites[name]
  return site and site.members > 1 and site.silent == site.members
end

---@type fun(cluster: table, member: table, evidence: table): table
function policy.review(cluster, member, evidence)
  local verdict, site = shipped.review(cluster, member, evidence), site_of(cluster, member)
  if verdict.dead and evidence.silent_s < policy.params.grace_s and is_site_silent(cluster, site) then
    verdict.dead = false
    verdict.reason = ("all of site %s is silent, so it has %d s to return"):format(site, policy.params.grace_s)
  end
  return verdict
end

return policy
