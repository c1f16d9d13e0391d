--!veena 2
-- Places partitions on the least loaded members: spread.place(cluster, topic, partitions, options).
--
-- The leader goes to the member that owns the fewest partitions, and the other replicas to those that hold the fewest.
-- Ties go to the lower id. Where possible, replicas use different sites and a child's leader avoids its parent's site.
-- With too few members, a partition gets fewer replicas. Options:
--
--   weight(member)   relative capacity; default 1
--   site(member)     failure domain; default: the "rack" tag, or else the member itself
--   fits(member)     whether the member may hold this topic

local spread = {}

local OPTIONS = { weight = true, site = true, fits = true }

local function site_of(member)
  return member.tags.rack or member.id
end

-- Returns each eligible member's load. The caller adds its own placements.
local function holdings(cluster, options)
  local held = {}
  for _, m in ipairs(cluster:members{ status = "alive", draining = false, placeable = true }) do
    if not options.fits or options.fits(m) then
      local load, counts = cluster:load(m.id), cluster:counts(m.id)
      held[#held + 1] = {
        id = m.id, site = (options.site or site_of)(m), weight = options.weight and options.weight(m) or 1,
        leads = load, copies = load + counts.replicas - counts.leads,
      }
    end
  end
  return held
end

-- Returns the member not yet taken with the lowest count of `what`, preferring a site outside `shared`.
local function fewest(held, taken, shared, what, allowed)
  local best, best_apart
  for _, h in ipairs(held) do
    local apart = not shared[h.site]
    if not taken[h.id] and (not best or apart and not best_apart or apart == best_apart and
      (h[what] + 1) / h.weight < (best[what] + 1) / best.weight) then
      if not allowed or allowed(h.id) then
        best, best_apart = h, apart
      else
        taken[h.id] = true
      end
    end
  end
  return best
end

-- Chooses one partition's replicas, leader first.
local function copies_of(held, count, beside, allowed)
  local copies, taken, sites = {}, {}, {}
  for i = 1, math.min(count, #held) do
    local h = fewest(held, taken, i == 1 and { [beside] = true } or sites, i == 1 and "leads" or "copies", allowed)
    if not h then
      break
    end
    copies[i] = h.id
    taken[h.id], sites[h.site] = true, true
    h.leads, h.copies = h.leads + (i == 1 and 1 or 0), h.copies + 1
  end
  return copies
end

function spread.place(cluster, topic, partitions, options)
  options = options or {}
  for name in pairs(options) do
    if not OPTIONS[name] then
      veena.misuse(("spread.place has no option '%s'"):format(name))
    end
  end
  local held = holdings(cluster, options)
  if #held == 0 then
    return {}, "no member is alive, placeable and not draining"
  end
  local count, owners = topic.replicas or 1, {}
  for _, p in ipairs(partitions) do
    local parent = topic.parent and cluster:assignment(topic.parent, p)
    local owner = parent and cluster:member(parent.owner_id)
    local allowed = cluster.has_allowed and function(id) return cluster:allowed(topic.name, p, id) end
    local copies = copies_of(held, count, owner and (options.site or site_of)(owner) or "", allowed)
    owners[p] = count > 1 and copies[1] and copies or copies[1]
  end
  if partitions[1] and not next(owners) then
    return owners, "`allowed` forbids every eligible member"
  end
  return owners, string.format("%d of %d replicas, leaders on the least loaded of %d members", math.min(count, #held),
    count, #held)
end

return spread
