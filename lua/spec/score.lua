-- veena.score(cluster, { site_tag = "rack" }): measure the balance and availability of a cluster.
-- docs/reference/policy-fields.md describes the result.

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
---@return table<veena.MemberScore, integer> numbers of the members' sites
---@return integer count
local function number_sites(rows)
  local by_site = {}
  local by_row = {}
  local count = 0
  for _, row in ipairs(rows) do
    local site = row.site or row
    if not by_site[site] then
      count = count + 1
      by_site[site] = count
    end
    by_row[row] = by_site[site]
  end
  return by_row, count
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

---@param c table cluster
---@param options? { site_tag?: string }
---@return table
return function(c, options)
  local score = { members = {} }
  local by_id, up = {}, {}
  for i, m in ipairs(c:members()) do
    local row = new_row(c, m, options and options.site_tag or c:setting("site_tag"))
    score.members[i], by_id[m.id] = row, row
    up[#up + 1] = row.state == "up" and row or nil
  end
  local _, sites = number_sites(up)
  controller.count_partitions(c, score,
    { rows = by_id, site_numbers = number_sites(score.members), sites = sites, next_topic = c:topics() })
  score.replicas, score.leaders, score.bytes = spread(up, "replicas"), spread(up, "leaders"), spread(up, "bytes")
  return score
end
