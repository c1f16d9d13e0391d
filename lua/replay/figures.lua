-- The rows of a replay's report, and how two replays compare in them. In every row, less is better.

local format_bytes = require "veena.spec.format_bytes"

local figures = {}

---@class veena.FigureRow
---@field field string of veena.ReplayFigures
---@field name string as a sentence has it
---@field title? string in the table, if that differs
---@field format fun(value: any): string
---@field noise? number a difference up to this is chance. A row without it is neither a benefit nor a cost.
---@field noise_per? string a field that counts the partitions, each of which adds a little to the noise
---@field is_optional? boolean the table leaves it out if it is 0 in every column
---@field starts_at_notice? boolean a later notice of a failure lowers it

local NOISE_FRACTION = 0.02
local NOISE_PER_PARTITION_S = 2 -- A replay's clock ticks once a second, at both ends of a condition.

---@param seconds number
---@return string
local function format_seconds(seconds)
  return ("%.0f"):format(seconds)
end

---@type veena.FigureRow[]
figures.ROWS = {
  { field = "dead_marks", name = "dead marks", format = function(marks) return tostring(#marks) end },
  { field = "leader_changes", name = "leader changes", format = tostring, noise = 1 },
  { field = "copies", name = "copies", format = tostring, noise = 1 },
  { field = "bytes", name = "copied bytes", format = format_bytes, noise = 1e6 },
  { field = "shard_moves", name = "shard moves", format = tostring, noise = 1, is_optional = true },
  { field = "offline_s", name = "time offline", title = "offline, partition-seconds",
    format = format_seconds, noise = 3, starts_at_notice = true },
  { field = "below_min_in_sync_s", name = "time rejecting writes", title = "rejecting writes, partition-seconds",
    format = format_seconds, noise = 3, starts_at_notice = true },
  { field = "down_s", name = "downtime", title = "down from last heartbeat, partition-seconds",
    format = format_seconds, noise = 3 },
  { field = "under_replicated_s", name = "time under-replicated", title = "under-replicated, partition-seconds",
    format = format_seconds, noise = 3, noise_per = "most_under_replicated", is_optional = true },
  { field = "unprotected_s", name = "time in too few racks", title = "in too few racks, partition-seconds",
    format = format_seconds, noise = 3, noise_per = "most_unprotected", is_optional = true },
  { field = "draining_s", name = "time on draining members", title = "on draining members, partition-seconds",
    format = format_seconds, noise = 3, noise_per = "most_draining", is_optional = true },
  { field = "down_at_end", name = "partitions down at the end", format = tostring, noise = 0 },
  { field = "under_replicated_at_end", name = "partitions under-replicated at the end", format = tostring, noise = 0,
    is_optional = true },
  { field = "unprotected_at_end", name = "partitions in too few racks at the end", format = tostring, noise = 0,
    is_optional = true },
  { field = "draining_at_end", name = "partitions not drained at the end", format = tostring, noise = 0,
    is_optional = true },
}

---@type table<string, veena.FigureRow>
figures.BY_FIELD = {}
for _, row in ipairs(figures.ROWS) do
  figures.BY_FIELD[row.field] = row
end

---@param row veena.FigureRow
---@param base veena.ReplayFigures
---@param candidate veena.ReplayFigures
---@return "better"|"worse"|nil
local function compare_row(row, base, candidate)
  local before = base[row.field]
  local after = candidate[row.field]
  if not (row.noise and before and after) then
    return nil
  end
  local noise = math.max(row.noise, NOISE_FRACTION * before, NOISE_PER_PARTITION_S * (base[row.noise_per] or 0))
  if math.abs(after - before) <= noise then
    return nil
  elseif after < before then
    return "better"
  end
  return "worse"
end

---A row that starts at the notice of a failure counts only if the downtime bears it out. Otherwise a longer timeout
---would look like a benefit.
---@param base veena.ReplayFigures
---@param candidate veena.ReplayFigures
---@return { better: string[], worse: string[] } fields
function figures.compare(base, candidate)
  local fields = { better = {}, worse = {} }
  local downtime = compare_row(figures.BY_FIELD.down_s, base, candidate)
  for _, row in ipairs(figures.ROWS) do
    local verdict = compare_row(row, base, candidate)
    if verdict and (verdict == downtime or not row.starts_at_notice) then
      table.insert(fields[verdict], row.field)
    end
  end
  return fields
end

return figures
