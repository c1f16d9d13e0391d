-- Print the report of `veena simulate --since`.

local figures = require "veena.replay.figures"
local format_bytes = require "veena.spec.format_bytes"
local json = require "veena.json"
local output = require "veena.text.output"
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
---@field better string[] the fields in which the candidate beats the replay
---@field worse string[]
---@field agrees boolean
---@field disagreements veena.Disagreement[]
---@field assumptions string[]
---@field not_replayed { at_s: number, text: string }[]

local ITEMS_SHOWN = 10
local COLUMNS = { "real", "replayed", "candidate" }

---@param r veena.ReplayReport
local function show_figures(r)
  local rows = {}
  for _, row in ipairs(figures.ROWS) do
    local cells = { row.title or row.name }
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

---@param words string[]
---@return string
local function join(words)
  if not words[2] then
    return words[1]
  end
  return ("%s and %s"):format(table.concat(words, ", ", 1, #words - 1), words[#words])
end

---@param fields string[]
---@return string
local function name_rows(fields)
  local names = {}
  for i, field in ipairs(fields) do
    names[i] = figures.BY_FIELD[field].name
  end
  return join(names) or "no row"
end

---@param r veena.ReplayReport
local function show_comparison(r)
  if r.better[1] or r.worse[1] then
    print(("\nThe candidate is better in %s; it is worse in %s."):format(name_rows(r.better), name_rows(r.worse)))
  elseif r.replayed then
    print("\nThe candidate is neither better nor worse in any row.")
  end
end

---@param migration veena.Migration
local function show_migration(migration)
  local costs = {}
  for _, field in ipairs{ "copies", "leader_changes", "shard_moves" } do
    if migration[field] > 0 then
      table.insert(costs, ("%s: %d"):format(figures.BY_FIELD[field].name, migration[field]))
    end
  end
  if migration.bytes then
    table.insert(costs, "copied bytes: " .. format_bytes(migration.bytes))
  end
  print(("The table leaves out the one-time migration to the candidate's layout (%s).")
    :format(table.concat(costs, ", ")))
end

---@param difference veena.Disagreement
---@return string
function report.describe_disagreement(difference)
  local subject = figures.BY_FIELD[difference.figure].name
  if difference.member then
    subject = ("%s of %s"):format(subject, output.clean(difference.member))
  end
  return ("%s: %.0f real, %.0f replayed"):format(subject, difference.real, difference.replayed)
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
  show_comparison(r)
  if r.candidate.migration then
    show_migration(r.candidate.migration)
  end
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
  for _, list in ipairs{ r.better, r.worse, r.disagreements, r.assumptions, r.not_replayed } do
    json.array(list)
  end
  for _, column in ipairs(COLUMNS) do
    local outcome = r[column] or {}
    json.array(outcome.dead_marks or {})
    json.array(outcome.skipped or {})
  end
  output.answer(call, r, { method = "GET", body = call.global.json and json.encode(r) .. "\n" }, function()
    show(r, start_ms, call.options.all)
  end)
end

return report
