-- The review of a change of policies, which `policy edit`, `push`, `set`, `try`, `rollback` and `load` share. It
-- simulates the change on a copy of the cluster, for brokers and workers, and names the rules that would stay broken.

local EXIT = require "veena.exit_codes"
local advice = require "veena.spec.advice"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local output = require "veena.output"
local progress = require "veena.progress"
local simulate = require "veena.commands.simulate"
local spec = require "veena.spec"
local term = require "veena.term"
local terminal = require "veena.terminal"
local verdicts = require "veena.commands.verdicts"

local review = {}

local CLUSTERS = 30 -- random ones to check; `veena policy check` does more
local REPORT_S, POLL_S = 75, 3 -- Brokers report their load at least every 60 s.
local ADVISORY_S = 5 -- for the download, and again for the simulation, so that an urgent rollback is not held up

---@class veena.PolicyChange
---@field candidates? table<string, table> new sources by kind, which keep the active parameters
---@field restored? table<string, table|integer> by kind: a text with its own parameters, or the number of a version
---@field params? table<string, table<string, string>> new parameters by kind, as the user has typed them
---@field settings? table<string, any> the cluster settings that change too
---@field reported? string[] warnings that the command shows anyway
---@field checks? boolean whether to test the candidates on random clusters too

---The time that the user or a review takes does not count towards --timeout.
---@param call table
function review.restart_clock(call)
  if call.global.clock then
    call.global.clock.deadline = nil
  end
end

-- Random clusters get the tags and labels of the real one, so that the policy's rules are reached.
local function list_hints(cluster)
  local function add(values, map)
    for name, value in pairs(map) do
      values[name] = values[name] or {}
      if #values[name] < 4 and not values[name]["=" .. value] then
        table.insert(values[name], value)
        values[name]["=" .. value] = true
      end
    end
  end
  local hints = { tags = {}, labels = {} }
  for _, m in ipairs(cluster:members()) do
    add(hints.tags, m.tags)
  end
  for topic in cluster:topics() do
    add(hints.labels, topic.labels)
  end
  return { tags = next(hints.tags) and hints.tags or nil, labels = next(hints.labels) and hints.labels or nil }
end

local function check(kind, policy, cluster)
  progress.begin("checking", "clusters")
  progress.show(0, CLUSTERS)
  local r = spec.check({ [kind] = policy },
    { clusters = CLUSTERS, hints = list_hints(cluster), may_be_uncalled = true, progress = progress.show })
  progress.finish()
  output.warnings(r.warnings)
  if not r.ok then
    client.fail(EXIT.FAILED, ("on a random cluster, it is not true that %s:\n%s\n--no-check skips this test"):format(
      r.failures[1].about, r.failures[1].message))
  end
  print(("checked on %d random clusters"):format(r.ran))
end

local function check_candidates(change, policies, cluster)
  for kind in pairs(change.candidates or {}) do
    if kind ~= "schema" then
      simulate.try(check, kind, policies[kind], cluster)
    end
  end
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
      or part.before.unplaced ~= part.after.unplaced then
      return true
    end
  end
  return advice.uncorrected(report)[1] ~= nil
end

local function warn(text)
  io.stdout:flush()
  io.stderr:write("warning: ", (text:gsub("[^\n]+", output.clean)), "\n")
end

local function show_warnings(change, policies, report)
  local is_reported = {}
  for _, text in ipairs(change.reported or {}) do
    is_reported[text] = true
  end
  for _, text in ipairs(advice.after_simulation(policies, report)) do
    if not is_reported[text] then
      warn(text)
    end
  end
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

---Reviews an edit without a time limit. A policy that fails in the review fails the command.
---@param c table
---@param call table
---@param change veena.PolicyChange
function review.require_sound(c, call, change)
  local cluster, policies, groups = prepare_with_reports(c, call, change)
  if not call.options["no-check"] then
    check_candidates(change, policies, cluster)
  end
  if changes_kind(change, "liveness") then
    simulate.try(verdicts.preview, policies, cluster)
  end
  if can_move_replicas(change) then
    local report = simulate.run_policies(policies, cluster, {}, groups)
    simulate.show_moves(report, call.options.all)
    show_warnings(change, policies, report)
  else
    print(("the %s policy moves no replica and changes no leader"):format((next(change.candidates))))
  end
  review.restart_clock(call)
end

-- Version 0 is the file or built-in policy.
local function read_version(c, kind, version)
  local path = "/v1/policies/" .. kind
  local function read(module)
    local response = c:send("GET", client.path(path, { version = version, lib = module }))
    if response.status ~= 200 then
      c:refuse(response)
    end
    return response.body
  end
  local text = { source = read(nil), name = kind .. ".lua", lib = {} }
  for _, stored in ipairs(version > 0 and c:call("GET", path .. "/history").versions or {}) do
    if stored.version == version then
      text.params, text.engine = stored.params, stored.engine
      for _, module in ipairs(stored.lib) do
        text.lib[module] = read(module)
      end
    end
  end
  return text
end

-- Scripts parse the standard output of these commands, so the review stays out of it.
local function show_on_stderr(report)
  local text, is_shown, problem = terminal.capture(simulate.show_moves, report)
  if not is_shown then
    error(problem, 0)
  end
  io.stdout:flush()
  terminal.write_trusted(io.stderr, text)
end

-- Returns true if every rule can be met.
local function show_effect(c, call, change)
  local clock = call.global.clock or {}
  clock.deadline = math.min(clock.deadline or math.huge, term.monotonic() + ADVISORY_S)
  for kind, version in pairs(change.restored or {}) do
    if type(version) == "number" then
      change.restored[kind] = simulate.KINDS[kind] and read_version(c, kind, version)
    end
  end
  local cluster, policies, groups = simulate.prepare(c, change)
  local deadline_ms = spec.now_ms() + 1000 * ADVISORY_S
  local report = simulate.run_policies(policies, cluster, { deadline_ms = deadline_ms }, groups)
  if has_effect(report) and not call.global.json then
    show_on_stderr(report)
  end
  show_warnings(change, policies, report)
  if not report.converged then
    warn("the review ended before the cluster came to rest, so more may move; `veena simulate` has no time limit")
  end
  if change.checks then
    if changes_kind(change, "liveness") then
      simulate.try(verdicts.preview, policies, cluster)
    end
    check_candidates(change, policies, cluster)
  end
  return report.converged and advice.uncorrected(report)[1] == nil
end

---Shows the effect of a change, if it has one. Scripts rely on these commands, so every problem is only a warning. At a
---terminal, a problem leads to the `question`.
---@param c table
---@param call table
---@param change veena.PolicyChange
---@param question? string
function review.advise(c, call, change, question)
  if not (can_move_replicas(change) or change.checks) then
    return
  end
  local is_complete, result = pcall(show_effect, c, call, change)
  review.restart_clock(call)
  if not is_complete then
    local problem = result --[[@as any]]
    if problem.interrupted then
      error(problem, 0)
    end
    warn("the review failed: " .. tostring(problem.message or problem))
  end
  if question and not (is_complete and result) and changes.is_interactive(call) then
    changes.confirm(call, question)
  end
end

return review
