-- The verdicts of a liveness policy, as `veena simulate` and the review of a push show them.

local faults = require "veena.spec.faults"
local output = require "veena.text.output"
local term = require "veena.term"

local verdicts = {}

local TITLES = { "MEMBER", "IF SILENT", "IF SLOW", "IF IT CRASHES AND RESTARTS", "IF IT STOPS CLEANLY" }
local WIDTH = 120 -- that a table with all of them needs

---@param report table of a simulation
---@return string[][] rows with the time, the member, the verdict and the reason, which names the rule
function verdicts.rows(report)
  local rows, spared = {}, {}
  for i, v in ipairs(report.verdicts) do
    local reason = v.rule and ("rule %s: %s"):format(v.rule, v.reason or "no reason given") or v.reason
    rows[i] = { ("%.0f s"):format(v.at_s), v.member, faults.describe_verdict(v), reason }
  end
  for id in pairs(report.reasons) do
    table.insert(spared, id)
  end
  table.sort(spared)
  for _, id in ipairs(spared) do
    table.insert(rows, { "-", id, "none", report.reasons[id] })
  end
  return rows
end

-- Returns the columns of each table. A narrow terminal would cut off the times, so it gets two tables.
local function choose_columns()
  return (term.width() or math.huge) < WIDTH and { { 1, 2, 3 }, { 1, 4, 5 } } or { { 1, 2, 3, 4, 5 } }
end

---Shows the first verdict on each member after each fault.
---@param trial veena.FaultTrial
function verdicts.show_trial(trial)
  local fields = { "member", table.unpack(faults.NAMES) }
  for _, columns in ipairs(trial.rows[1] and choose_columns() or {}) do
    local titles, rows = {}, {}
    for k, column in ipairs(columns) do
      titles[k] = TITLES[column]
      for i, tried in ipairs(trial.rows) do
        rows[i] = rows[i] or {}
        rows[i][k] = tried[fields[column]]
      end
    end
    output.table(titles, rows)
    print()
  end
  if trial.untried > 0 then
    print(("%d more combination%s of tags and labels %s not tried; `veena simulate --fail ID` tries any broker\n")
      :format(trial.untried, trial.untried == 1 and "" or "s", trial.untried == 1 and "was" or "were"))
  end
end

return verdicts
