--!veena 2
-- The margins that keep noisy reports from causing moves.
--
-- An average keeps drifting a little. A change that just fails a test now would therefore pass it sooner or later, and
-- wake the whole balance. So a fleet at rest applies each test with a wider margin than it did while it was balancing.
-- Exact reports need no margin, but sizes always count as varying.

local noise = {}

-- The margins are fractions of the tolerance.
local ACTIVE_MARGIN = 1 / 8
local RESTING_MARGIN = 1 / 2
local FEW = 32 -- partitions on a member

---Returns true if the partition's last report of the number differs from its average.
---@type fun(sum: engine.Sum, p: engine.Partition): boolean
function noise.affects(sum, p)
  local smoothed = p.record.smoothed
  return smoothed ~= nil and smoothed[sum.metric] ~= p.record.stats[sum.metric]
end

---Returns the sum of the squares of the member's loads. Their errors cancel out in part, so the drift of the member's
---level is in proportion to the root of this.
---
---While the fleet is balancing, many loads count as equal. The margin for a few heavy ones would otherwise use up the
---space that a further metric needs for its exchanges.
---@type fun(plan: engine.Plan, sum: engine.Sum, m: engine.Member, is_active: boolean): number
local function add_squares(plan, sum, m, is_active)
  local count = m.singles + m.replicas
  if is_active and count > FEW then
    return sum.read(m) ^ 2 / count
  end
  if not sum.squares[m] then
    local _, squares = plan.cluster:loads(m.id, sum.metric)
    sum.squares[m] = squares
  end
  return sum.squares[m]
end

---Returns the margin for the gap between two members.
---@type fun(plan: engine.Plan, sum: engine.Sum, from: engine.Member, to: engine.Member, is_active: boolean): number
function noise.find_gap_margin(plan, sum, from, to, is_active)
  local from_squares = add_squares(plan, sum, from, is_active) / from[sum.scale] ^ 2
  local to_squares = add_squares(plan, sum, to, is_active) / to[sum.scale] ^ 2
  return noise.scale(plan, math.sqrt(from_squares + to_squares), is_active)
end

---Returns the margin for a level of that size.
---@type fun(plan: engine.Plan, level: number, is_active: boolean): number
function noise.scale(plan, level, is_active)
  if is_active then
    return ACTIVE_MARGIN * plan.options.tolerance * level
  end
  return RESTING_MARGIN * plan.options.tolerance * level
end

return noise
