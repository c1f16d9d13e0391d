-- Decide whether a replay under the policies of the time agrees with what really happened.

local maps = require "veena.spec.maps"

local agreement = {}

-- The timing of a real cluster changes these counts a little from run to run.
local TOLERANCE_FRACTION = 0.25
local TOLERANCE_COUNT = 3
local COUNTS = { "leader_changes", "copies", "shard_moves" }
local TOLERANCE_S = 3 -- for each partition that was down
local DOWNTIMES = { "offline_s", "below_min_in_sync_s", "down_s" }

---@param figures veena.ReplayFigures
---@return table<string, integer> marks by member
function agreement.count_dead_marks(figures)
  local counts = {}
  for _, mark in ipairs(figures.dead_marks) do
    counts[mark.member] = (counts[mark.member] or 0) + 1
  end
  return counts
end

---@class veena.Disagreement
---@field figure string a field of veena.ReplayFigures
---@field member? string whose dead marks differ
---@field real number
---@field replayed number

---@param real veena.ReplayFigures
---@param replayed veena.ReplayFigures
---@return veena.Disagreement[]
function agreement.list_differences(real, replayed)
  local differences = {}
  local real_marks = agreement.count_dead_marks(real)
  local replayed_marks = agreement.count_dead_marks(replayed)
  for member in pairs(replayed_marks) do
    real_marks[member] = real_marks[member] or 0
  end
  for _, member in ipairs(maps.sorted_keys(real_marks)) do
    local count = replayed_marks[member] or 0
    if count ~= real_marks[member] then
      table.insert(differences, { figure = "dead_marks", member = member, real = real_marks[member], replayed = count })
    end
  end
  ---@type fun(figures: string[], tolerance: number)
  local function compare(figures, tolerance)
    for _, figure in ipairs(figures) do
      if math.abs(real[figure] - replayed[figure]) > math.max(tolerance, TOLERANCE_FRACTION * real[figure]) then
        table.insert(differences, { figure = figure, real = real[figure], replayed = replayed[figure] })
      end
    end
  end
  compare(COUNTS, TOLERANCE_COUNT)
  compare(DOWNTIMES, TOLERANCE_S * math.max(1, replayed.most_down or 0))
  return differences
end

return agreement
