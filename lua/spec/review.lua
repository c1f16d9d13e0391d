-- The steps of the review of a policy change. The commands run them on a copy of the cluster's state, and the leader
-- runs them for the dashboard, so both give the same warnings.

local advice = require "veena.spec.advice"
local veena = require "veena.spec"
local warnings = require "veena.spec.warnings"

local review = {}

review.CLUSTERS = 30 -- random ones to check; `veena policy check` does more
review.NOT_AT_REST = "the review ended before the cluster came to rest, so more may move; " ..
  "`veena simulate` has no time limit"

local HINTS_MAX = 4 -- values of one tag or label
local OUT_OF_TIME = { message = "out of time" }

---@class veena.CheckHints
---@field tags? table<string, string[]>
---@field labels? table<string, string[]>

---@param hints veena.CheckHints
---@param field "tags"|"labels"
---@param map table<string, string>
local function add_hints(hints, field, map)
  for name, value in pairs(map) do
    hints[field] = hints[field] or {}
    local values = hints[field][name] or {}
    hints[field][name] = values
    local is_wanted = #values < HINTS_MAX
    for _, known in ipairs(values) do
      is_wanted = is_wanted and known ~= value
    end
    if is_wanted then
      table.insert(values, value)
    end
  end
end

---Random clusters get the tags and labels of the real one, so that the policy's rules are reached.
---@param cluster table
---@return veena.CheckHints
function review.list_hints(cluster)
  local hints = {}
  for _, m in ipairs(cluster:members()) do
    add_hints(hints, "tags", m.tags)
  end
  for topic in cluster:topics() do
    add_hints(hints, "labels", topic.labels)
  end
  return hints
end

---@class veena.RandomCheck
---@field clusters integer how many were checked
---@field warnings veena.Warning[]
---@field failure? string the first property that does not hold, with an example

---Tests the policies together on random clusters, until one fails or the time is up.
---@param policies table<string, userdata> by kind
---@param hints veena.CheckHints
---@param deadline_ms number a value of veena.now_ms()
---@param progress? fun(ran: integer, count: integer)
---@return veena.RandomCheck
function review.check(policies, hints, deadline_ms, progress)
  local result = { clusters = 0, warnings = {} }
  local function count(ran)
    result.clusters = ran
    if progress then
      progress(ran, review.CLUSTERS)
    end
    if ran < review.CLUSTERS and not result.failure and veena.now_ms() > deadline_ms then
      error(OUT_OF_TIME)
    end
  end
  local function note_failure(failure) -- The time may run out while the example is being reduced.
    result.failure = result.failure
      or ("on the random cluster with seed %d, it is not true that %s:\n%s")
        :format(failure.seed, failure.about, failure.message)
  end
  local is_done, r = pcall(veena.check, policies,
    { clusters = review.CLUSTERS, hints = hints, may_be_uncalled = true, progress = count, found = note_failure })
  if is_done then
    local first = r.failures[1]
    result.warnings = warnings.read(r)
    result.failure = first and ("on a random cluster, it is not true that %s:\n%s"):format(first.about, first.message)
    return result
  end
  local has_hit_limit = type(r) == "string" and veena.now_ms() >= deadline_ms -- The leader ends a step with an error.
  if r ~= OUT_OF_TIME and not has_hit_limit then
    error(r, 0)
  end
  return result
end

---Returns the warnings about the state in which the simulation of a change ends.
---@param policies table<string, userdata> by kind
---@param report table
---@return veena.Warning[]
function review.evaluate_simulation(policies, report)
  local found = advice.after_simulation(policies, report)
  local ending = report.held or report
  if ending.converged and ending.after.site_violations > report.before.site_violations then
    table.insert(found, warnings.new("fewer_sites",
      { count = ending.after.site_violations, count_now = report.before.site_violations }))
  end
  return found
end

---A policy that names absent or ineligible members passes the leader's test, and then leaves the next topic unplaced.
---@param trial table? what a placement policy does with a new topic
---@return veena.Warning?
function review.evaluate_placement(trial)
  if trial and #trial.intents == 0 and trial.refused[1] then
    return warnings.new("placements_refused", { refusal = trial.refused[1].code })
  end
  return nil
end

return review
