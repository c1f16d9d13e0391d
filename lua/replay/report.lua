-- Print the report of `veena simulate --since`.

local format_bytes = require "veena.format_bytes"
local json = require "veena.json"
local output = require "veena.output"
local period = require "veena.replay.period"

local report = {}

---@class veena.ReplayReport
---@field since string UTC
---@field until string
---@field duration_s number
---@field is_shortened boolean the log does not reach back to --since
---@field events integer how many were replayed
---@field real veena.ReplayFigures
---@field replayed? veena.ReplayFigures nil if a policy of that time fails in the test kit
---@field replay_fault? string
---@field candidate veena.ReplayFigures
---@field agrees boolean
---@field disagreements veena.Disagreement[]
---@field assumptions string[]
---@field not_replayed { at_s: number, text: string }[]

local ITEMS_SHOWN = 10
local COLUMNS = { "real", "replayed", "candidate" }

---@param seconds number
---@return string
local function format_seconds(seconds)
  return ("%.0f"):format(seconds)
end

local ROWS = {
  { title = "dead marks", field = "dead_marks", format = function(marks) return tostring(#marks) end },
  { title = "leader changes", field = "leader_changes", format = tostring },
  { title = "copies", field = "copies", format = tostring },
  { title = "copied bytes", field = "bytes", format = format_bytes },
  { title = "shard moves", field = "shard_moves", format = tostring, is_optional = true },
  { title = "offline, partition-seconds", field = "offline_s", format = format_seconds },
  { title = "rejecting writes, partition-seconds", field = "below_min_in_sync_s", format = format_seconds },
}

---@param r veena.ReplayReport
local function show_figures(r)
  local rows = {}
  for _, row in ipairs(ROWS) do
    local cells = { row.title }
    local is_shown = not row.is_optional
    for i, column in ipairs(COLUMNS) do
      local value = r[column] and r[column][row.field]
      cells[i + 1] = value and row.format(value)
      is_shown = is_shown or (value or 0) ~= 0
    end
    if is_shown then
      table.insert(rows, cells)
    end
  end
  output.table({ "FIGURE", "REAL", "REPLAYED", "CANDIDATE" }, rows)
end

---@param difference veena.Disagreement
---@return string
function report.describe_disagreement(difference)
  local subject = difference.figure:gsub("_", " ")
  if difference.member then
    subject = ("%s of %s"):format(subject, output.clean(difference.member))
  end
  return ("%s: %d real, %d replayed"):format(subject, difference.real, difference.replayed)
end

---@param heading string
---@param lines string[]
---@param shows_all? boolean
local function show_list(heading, lines, shows_all)
  if not lines[1] then
    return
  end
  print("\n" .. heading)
  for i, line in ipairs(lines) do
    if i > ITEMS_SHOWN and not shows_all then
      print(("  and %d more; --all shows them"):format(#lines - ITEMS_SHOWN))
      break
    end
    print("  " .. output.clean(line))
  end
end

---@param r veena.ReplayReport
---@param shows_all? boolean
local function show_agreement(r, shows_all)
  if r.replay_fault then
    print("\nThe policies of that time fail in the replay, so nothing shows how far to trust the candidate's figures:")
    print("  " .. output.clean(r.replay_fault))
  elseif r.agrees then
    print("\nThe replay agrees with what really happened.")
  end
  local lines = {}
  for i, difference in ipairs(r.disagreements) do
    lines[i] = report.describe_disagreement(difference)
  end
  show_list("The replay DISAGREES with what really happened, so do not rely on the candidate's figures:", lines,
    shows_all)
end

---@param r veena.ReplayReport
---@param start_ms integer
---@param shows_all? boolean
local function show(r, start_ms, shows_all)
  local function at(item)
    return period.format_time(start_ms + item.at_s * 1000)
  end
  print(("Replayed %s to %s (%s); events: %d\n"):format(r.since, r["until"],
    output.age_s(math.floor(r.duration_s)), r.events))
  show_figures(r)
  show_agreement(r, shows_all)
  show_list("Assumed:", r.assumptions, true)
  local lines = {}
  for i, item in ipairs(r.not_replayed) do
    lines[i] = ("%s  %s"):format(at(item), item.text)
  end
  show_list("Not replayed:", lines, shows_all)
  for _, column in ipairs{ { "replayed", "the policies of that time" }, { "candidate", "the candidate" } } do
    lines = {}
    for i, item in ipairs((r[column[1]] or {}).skipped or {}) do
      lines[i] = ("%s  %s %s (%s)"):format(at(item), item.event, item.subject, item.reason)
    end
    show_list(("Impossible under %s:"):format(column[2]), lines, shows_all)
  end
end

---@param call table
---@param r veena.ReplayReport
---@param start_ms integer
function report.show(call, r, start_ms)
  for _, list in ipairs{ r.disagreements, r.assumptions, r.not_replayed } do
    json.array(list)
  end
  for _, column in ipairs(COLUMNS) do
    local figures = r[column] or {}
    json.array(figures.dead_marks or {})
    json.array(figures.skipped or {})
  end
  output.answer(call, r, { method = "GET", body = call.global.json and json.encode(r) .. "\n" }, function()
    show(r, start_ms, call.options.all)
  end)
end

return report
