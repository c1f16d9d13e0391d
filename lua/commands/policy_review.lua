-- The review of a change of policies, which `policy edit`, `push`, `set`, `try`, `rollback`, `undo` and `load` share.
-- It simulates the change on a copy of the cluster, for brokers and workers, and names the rules that would stay
-- broken. New sources are also tried on random clusters, and a liveness policy on members with each kind of fault.
-- If there are warnings, the active policies get the same review, which shows those that the change has not caused.

local EXIT = require "veena.client.exit_codes"
local advice = require "veena.spec.advice"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local faults = require "veena.spec.faults"
local findings = require "veena.policy.findings"
local progress = require "veena.progress"
local shared = require "veena.spec.review"
local simulate = require "veena.commands.simulate"
local simulate_report = require "veena.commands.simulate_report"
local spec = require "veena.spec"
local stored = require "veena.policy.stored"
local term = require "veena.term"
local terminal = require "veena.text.terminal"
local texts = require "veena.policy.texts"
local trials = require "veena.commands.policy_trials"
local verdicts = require "veena.commands.verdicts"
local warnings = require "veena.spec.warnings"

local review = {}

local REPORT_S, POLL_S = 75, 3 -- Brokers report their load at least every 60 s.
local ADVISORY_S = 5 -- for each step of the review, so that an urgent push or rollback is not held up

review.NO_CHECK = { name = "no-check", kind = "flag", help = "Skip the test on random clusters" }
review.STRICT = { name = "strict", kind = "flag", help = "Change nothing and exit with 1 on a new warning" }

---@class veena.PolicyChange
---@field candidates? table<string, table> new sources by kind, which keep the active parameters
---@field restored? table<string, table|integer> by kind: a text with its own parameters, or the number of a version
---@field params? table<string, table<string, string>> new parameters by kind, as the user has typed them
---@field settings? table<string, any> the cluster settings that change too
---@field reported? veena.Warning[] the leader's warnings, which the command shows anyway
---@field warnings? string[] further warnings about the change, for the review to show
---@field notes? string[] warnings to show that do not speak against the change
---@field is_unchanged? boolean it equals what is active, so it cannot make anything worse
---@field dir? string the folder that it comes from, which may accept warnings
---@field trials? veena.Trials where the active policies are tried; by default on the leader

---The time that the user or a review takes does not count towards --timeout.
---@param call table
function review.restart_clock(call)
  if call.global.clock then
    call.global.clock.deadline = nil
  end
end

---@param change veena.PolicyChange
---@return veena.Findings
local function begin_findings(change)
  local found = findings.new()
  found:add_reported(change.reported)
  found:object(change.warnings)
  for _, text in ipairs(change.notes or {}) do
    found:show(text)
  end
  return found
end

-- Tests the new policies together on random clusters, and raises the first violation. Returns the number of clusters.
local function check(call, change, policies, cluster, found, limit_s)
  local checked = {}
  for kind in pairs(not call.options["no-check"] and change.candidates or {}) do
    checked[kind] = kind ~= "schema" and policies[kind] or nil
  end
  if not next(checked) then
    return 0
  end
  progress.begin("checking", "clusters")
  ---@type veena.RandomCheck
  local result = simulate.try(shared.check, checked, shared.list_hints(cluster), spec.now_ms() + 1000 * limit_s,
    progress.show)
  found:warn(result.warnings)
  if result.failure then
    error({ exit = EXIT.FAILED, message = result.failure .. "\n--no-check skips this test", is_finding = true })
  end
  return result.clusters
end

local function changes_kind(change, kind)
  return (change.candidates or {})[kind] or (change.restored or {})[kind] or (change.params or {})[kind]
end

local function can_move_replicas(change)
  for _, kind in ipairs(simulate.KINDS) do
    if changes_kind(change, kind) then
      return true
    end
  end
  for name in pairs(change.settings or {}) do
    if spec.fleet_defaults[name] then
      return true
    end
  end
  return false
end

local function has_effect(report)
  for _, part in ipairs{ report, table.unpack(report.workers or {}) } do
    if part.moves[1] or part.leader_changes + part.removed_replicas > 0 or part.verdicts[1] or not part.converged
      or part.before.unplaced ~= part.after.unplaced or part.held then
      return true
    end
  end
  return advice.uncorrected(report)[1] ~= nil
end

-- A new Raft leader has no load reports, and the rebalance plans little until they arrive.
local function prepare_with_reports(c, call, change)
  local cluster, policies, groups = simulate.prepare(c, change)
  for poll = 1, can_move_replicas(change) and REPORT_S // POLL_S or 0 do
    if cluster.leader_for_s >= REPORT_S or not advice.missing_reports(cluster) then
      break
    elseif poll == 1 then
      io.stderr:write(("waiting up to %d s for load reports after the election\n"):format(REPORT_S))
    end
    term.sleep(POLL_S)
    review.restart_clock(call)
    cluster, policies, groups = simulate.prepare(c, change)
  end
  return cluster, policies, groups
end

local function list_kinds(change)
  local kinds = {}
  for _, kind in ipairs(texts.sorted_keys(change.candidates or {}, change.restored or {}, change.params or {})) do
    kinds[kind] = true
  end
  return kinds
end

-- A change of only some policies can give them another version of a module than the others have.
local function warn_of_split_modules(c, change)
  local new, others, has_modules = {}, {}, false
  for kind in pairs(list_kinds(change)) do
    new[kind] = (change.candidates or {})[kind] or (change.restored or {})[kind]
    has_modules = has_modules or new[kind] ~= nil and next(new[kind].lib or {}) ~= nil
  end
  for _, kind in ipairs(has_modules and spec.kinds or {}) do
    others[kind.name] = not new[kind.name] or nil
  end
  local active = {}
  for kind, policy in pairs(next(others) and stored.read_active(c, others) or {}) do
    active[kind] = policy.text
  end
  return advice.split_modules(new, active)
end

---Reviews an edit without a time limit. A policy that fails in the review fails the command.
---@param c table
---@param call table
---@param change veena.PolicyChange
function review.require_sound(c, call, change)
  local cluster, policies, groups = prepare_with_reports(c, call, change)
  local found = begin_findings(change)
  found:warn(warn_of_split_modules(c, change))
  local ran = check(call, change, policies, cluster, found, math.huge)
  if ran > 0 then
    print(("checked on %d random clusters"):format(ran))
  end
  if changes_kind(change, "liveness") then
    local trial = simulate.try_with_progress("trying faults", faults.try, policies, cluster)
    verdicts.show_trial(trial)
    found:warn(trial.warnings)
    if trial.errors[1] then
      client.fail(EXIT.FAILED, table.concat(trial.errors, "\n"))
    end
  end
  if can_move_replicas(change) then
    local report = simulate.run_policies(policies, cluster, {}, groups)
    simulate_report.show_moves(report, call.options.all)
    found:warn(advice.after_simulation(policies, report))
  else
    print(("the %s policy moves no replica and changes no leader"):format((next(change.candidates))))
  end
  review.restart_clock(call)
end

-- Scripts parse the standard output of these commands, so the review stays out of it.
local function show_on_stderr(call, found, show, ...)
  local text, is_shown, problem = terminal.capture(simulate.try, show, ...)
  if not is_shown then
    error(problem, 0)
  elseif not (call.global.json or found.is_silent) then
    io.stdout:flush()
    terminal.write_trusted(io.stderr, text)
  end
end

local function read_state(c, call, change, limit_s, is_sample)
  if is_sample or limit_s < math.huge then
    return simulate.prepare(c, change, is_sample)
  end
  return prepare_with_reports(c, call, change)
end

-- Returns the cluster, the policies after the change, and the groups of workers. A sample has only the first topics.
local function download(c, call, change, limit_s, is_sample)
  local timeout_ms = call.global.timeout
  if limit_s < math.huge and not (timeout_ms and timeout_ms > 0 and timeout_ms < 1000 * limit_s) then
    timeout_ms = 1000 * limit_s
  end
  review.restart_clock(call)
  local _ <close> = terminal.override(call.global, "timeout", timeout_ms)
  local began = term.monotonic()
  local is_read, cluster, policies, groups = pcall(read_state, c, call, change, limit_s, is_sample)
  if is_read then
    return cluster, policies, groups
  elseif type(cluster) == "table" and not cluster.interrupted and term.monotonic() - began >= limit_s - 0.2 then
    client.fail(EXIT.FAILED, ("the cluster's state took over %d s to download; `veena simulate` has no time limit")
      :format(limit_s))
  end
  error(cluster, 0)
end

local function deadline_ms(limit_s)
  return limit_s < math.huge and spec.now_ms() + 1000 * limit_s or nil
end

---@return veena.FaultTrial
local function try_faults(call, cluster, policies, found, limit_s)
  local trial = simulate.try_with_progress("trying faults", faults.try, policies, cluster, deadline_ms(limit_s))
  show_on_stderr(call, found, verdicts.show_trial, trial)
  found:warn(trial.errors)
  found:warn(trial.warnings)
  return trial
end

local function show_effect(call, change, cluster, policies, groups, found, limit_s)
  local scenario = { deadline_ms = deadline_ms(limit_s) }
  local report, final, later = simulate.run_policies(policies, cluster, scenario, groups)
  local ending = report.held or report
  if has_effect(report) then
    show_on_stderr(call, found, simulate_report.show_moves, report, false, true)
  end
  found:warn(shared.evaluate_simulation(policies, report))
  if ending.converged and ending.after.violations[1] then
    found:add_cases(select(2, simulate.try_with_progress("auditing", spec.audit, policies, later or final, true)))
  end
  if not ending.converged then
    -- Two runs that did not come to rest cannot be compared, so the active policies excuse only themselves.
    local warn = change.is_unchanged and limit_s == math.huge and found.warn or found.object
    warn(found, { shared.NOT_AT_REST })
  end
end

---@class veena.ReviewSteps
---@field simulates boolean
---@field tries_faults boolean
---@field checks boolean

---@param change veena.PolicyChange
---@return veena.ReviewSteps
local function choose_steps(call, change)
  local checks = false
  for kind in pairs(change.candidates or {}) do
    checks = checks or kind ~= "schema" and not call.options["no-check"]
  end
  return { simulates = can_move_replicas(change), tries_faults = changes_kind(change, "liveness") ~= nil,
    checks = checks }
end

local function read_restored(c, change)
  for kind, version in pairs(change.restored or {}) do
    if type(version) == "number" then
      change.restored[kind] = stored.read_version(c, kind, version)
    end
  end
  return true
end

-- A step that fails is a warning, and the others still run.
---@param change veena.PolicyChange
---@param steps veena.ReviewSteps
---@param found veena.Findings
local function run_steps(c, call, change, steps, found)
  local limit_s = call.options.strict and math.huge or ADVISORY_S
  local function attempt(step, ...)
    local results = table.pack(pcall(step, ...))
    local problem = not results[1] and results[2]
    if not problem then
      return table.unpack(results, 2, results.n)
    elseif problem.interrupted then
      error(problem, 0)
    end
    local text = (problem.is_finding and "" or "the review failed: ") .. tostring(problem.message or problem)
    if problem.is_finding or change.is_unchanged then
      found:warn{ text }
    else
      found:object{ text }
    end
  end
  if not attempt(read_restored, c, change) then
    return
  end
  found:warn(attempt(warn_of_split_modules, c, change))
  local cluster, policies, groups
  if steps.simulates then
    cluster, policies, groups = attempt(download, c, call, change, limit_s, false)
  end
  if cluster then
    attempt(show_effect, call, change, cluster, policies, groups, found, limit_s)
  elseif change.candidates and (steps.tries_faults or steps.checks) then -- These need only a sample.
    cluster, policies = attempt(download, c, call, change, limit_s, true)
  end
  local trial = cluster and steps.tries_faults and attempt(try_faults, call, cluster, policies, found, limit_s)
  if cluster and not (trial and trial.errors[1]) then -- The random clusters would only report the same error again.
    attempt(check, call, change, policies, cluster, found, limit_s)
  end
end

---@param c table
---@param text veena.PolicyText? a placement policy
---@param where? veena.Trials by default on the leader
---@return veena.Warning?
function review.warn_of_refusals(c, text, where)
  return shared.evaluate_placement(text and (client.try((where or trials.on_leader(c)).place, text)))
end

-- Returns the warnings that the same review gives the policies that the change replaces.
---@param change veena.PolicyChange
---@param steps veena.ReviewSteps
---@return veena.Findings
local function review_active(c, call, change, steps)
  local found, candidates = findings.new(true), {}
  local where = change.trials or trials.on_leader(c)
  for kind, policy in pairs(stored.read_active(c, list_kinds(change))) do
    local text, new = policy.text, (change.candidates or {})[kind]
    local is_complete = not (c.incomplete_kinds or {})[kind] -- It cannot run without the modules in --policy-dir.
    if policy.origin ~= "shipped" and is_complete then
      local dry = client.try(where.push, stored.path(kind),
        { source = text.source, lib = next(text.lib or {}) and text.lib or nil })
      found:warn(warnings.read(dry and dry.would and dry.intents[1] or nil))
      found:warn{ review.warn_of_refusals(c, kind == "placement" and text or nil, where) }
      candidates[kind] = { source = text.source, name = text.name, lib = text.lib,
        tolerates_errors = not new or new.tolerates_errors }
    end
  end
  local _ <close> = terminal.override(call.options, "no-check", not steps.checks)
  run_steps(c, call, { candidates = candidates }, steps, found)
  return found
end

---Shows the effect of a change, if it has one. Scripts rely on these commands, so every problem is only a warning,
---unless the call has --strict. At a terminal, whatever --strict would refuse leads to the `question`.
---@param c table
---@param call table
---@param change veena.PolicyChange
---@param question? string
---@return veena.Finding[] open the warnings that have been neither accepted nor confirmed
function review.advise(c, call, change, question)
  local found, steps = begin_findings(change), choose_steps(call, change)
  local asks = question ~= nil and changes.is_interactive(call)
  run_steps(c, call, change, steps, found)
  if change.dir then
    found:excuse_accepted(change.dir)
  end
  if call.options.strict or asks then
    found:excuse_lasting(function()
      return change.is_unchanged and found or review_active(c, call, change, steps)
    end)
  end
  review.restart_clock(call)
  if call.options.strict and found.open[1] then
    client.fail(EXIT.FAILED, found:describe_refusal(change.dir))
  elseif call.options.strict and found:has_shown_any() then
    io.stderr:write("these warnings are accepted, or the change does not make them worse\n")
  elseif asks and found.open[1] then
    changes.confirm(call, question --[[@as string]])
    return {}
  end
  return found.open
end

return review
