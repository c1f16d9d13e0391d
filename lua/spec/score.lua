-- veena.score(cluster, { site_tag = "rack" }): measure the balance and availability of a cluster.
-- docs/reference/simulation.md describes the result.

local controller = require "veena.spec.controller"

---@class veena.MemberScore
---@field id string
---@field state "up"|"down"|"draining"|"cordoned"
---@field site? string
---@field replicas integer
---@field leaders integer
---@field bytes number
---@field disk? number

---@return veena.MemberScore
local function new_row(c, m, site_tag)
  local stats = m.stats or {}
  local down = m.status ~= "alive" or m.silent_s >= c:setting("failover_after_s") or controller.is_broker_down(c, m.id)
  return { id = m.id, site = m.tags[site_tag] or m.labels[site_tag], replicas = 0, leaders = 0, bytes = 0,
    state = down and "down" or m.draining and "draining" or m.placeable and "up" or "cordoned",
    disk = stats.bytes and (stats.capacity or 0) > 0 and stats.bytes / stats.capacity or nil }
end

---A member without a site is a site of its own.
---@param rows veena.MemberScore[]
---@return integer
local function count_sites(rows)
  local seen, count = {}, 0
  for _, row in ipairs(rows) do
    count = count + (seen[row.site or row] and 0 or 1)
    seen[row.site or row] = true
  end
  return count
end

---@param rows veena.MemberScore[]
---@param field string
local function spread(rows, field)
  local min, max, sum = rows[1] and rows[1][field] or 0, 0, 0
  for _, row in ipairs(rows) do
    min, max, sum = math.min(min, row[field]), math.max(max, row[field]), sum + row[field]
  end
  return { min = min, max = max, mean = sum / math.max(#rows, 1), spread = max - min }
end

---Adds a partition to its members' rows. A new replica counts once it has been in sync.
---@return veena.MemberScore[] holders, integer in_sync, boolean moving
local function add_replicas(by_id, a)
  local holders, in_sync, moving = {}, 0, a.target_id ~= nil
  for _, r in ipairs(a.replicas or { { id = a.owner_id, in_sync = true } }) do
    local row = by_id[r.id]
    if r.coming then
      moving = true
    elseif row then
      holders[#holders + 1] = row
      row.replicas, row.bytes = row.replicas + 1, row.bytes + (a.stats and a.stats.bytes or 0)
      row.leaders = row.leaders + (r.id == a.owner_id and 1 or 0)
      in_sync = in_sync + (r.in_sync and row.state ~= "down" and 1 or 0)
    end
  end
  return holders, in_sync, moving
end

---@param c table cluster
---@param options? { site_tag?: string }
---@return table
return function(c, options)
  local score = { members = {}, offline_partitions = {}, partitions = 0, unplaced = 0, moving = 0,
    under_replicated = 0, below_min_in_sync = 0, site_violations = 0 }
  local by_id, up = {}, {}
  for i, m in ipairs(c:members()) do
    local row = new_row(c, m, options and options.site_tag or c:setting("site_tag"))
    score.members[i], by_id[m.id] = row, row
    up[#up + 1] = row.state == "up" and row or nil
  end
  local sites = count_sites(up)
  local function count(measure, applies)
    score[measure] = score[measure] + (applies and 1 or 0)
  end
  for topic in c:topics() do
    for _, a in ipairs(c:assignments(topic.name)) do
      local holders, in_sync, moving = add_replicas(by_id, a)
      local owner = by_id[a.owner_id]
      count("partitions", true)
      count("moving", moving)
      count("unplaced", a.state == "unplaced")
      if a.replicas then
        count("under_replicated", in_sync < topic.replicas)
        count("below_min_in_sync", in_sync < (topic.min_in_sync or 1))
        count("site_violations", count_sites(holders) < math.min(#holders, sites))
      end
      local has_had_owner = a.state ~= "unplaced" or controller.has_lost_worker(c, a.topic, a.partition)
      if has_had_owner and (not owner or owner.state == "down") then
        table.insert(score.offline_partitions, a.topic .. "/" .. a.partition)
      end
    end
  end
  score.offline = #score.offline_partitions
  score.replicas, score.leaders, score.bytes = spread(up, "replicas"), spread(up, "leaders"), spread(up, "bytes")
  return score
end
