-- Run the policies pass after pass, as the Raft leader does, and record what they decide.

local veena = require "veena.spec"

local PASS_S = 10 -- the leader's timer
local IDEAL_PASSES, TIMED_PASSES = 2000, 100000
local IDLE_PASSES_MAX = 20 -- in a row, while the policy reports that it is searching or waiting
local LIMIT_S = 7 * 86400
local EXACT_S = 900 -- For this long after a fault, the liveness policy is asked every second. Then the steps grow.
local PATIENCE_S = 86400 -- A policy that has not decided about a fault by then is taken to leave it alone.

---@class veena.Run
---@field cluster table changed in place
---@field brokers? veena.Brokers nil for ideal brokers
---@field silent string[] members that send no heartbeats
---@field slow table members that hold up writes, as cluster:after takes them
---@field stalled string[] members that receive no data; only for ideal brokers
---@field now_s number since the run began
---@field fault_s number when the faults last changed
---@field needs_service boolean a partition may lack an owner
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field policies table<string, userdata> by kind; a kind without a policy decides nothing
---@field pace? fun(run: veena.Run, limits: veena.RunLimits, idle: integer): number? replaces the time between passes
---@field report table
---@field progress fun(changes: integer)
---@field observe? fun(kind: string, result: table) sees each decision before it is applied
local Run = {}
Run.__index = Run

---@class veena.RunLimits
---@field passes? integer
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field run_s? number run for exactly this long
---@field limit_s? number give up after this long
---@field quiet_s? number the time without a change after which the fleet counts as settled

local leader = {}

---@param policies? table<string, userdata> by kind; the built-in policy replaces a missing one
---@param progress? fun(changes: integer)
---@return veena.Run
function leader.new(policies, progress)
  local run = { policies = {}, silent = {}, slow = {}, stalled = {}, now_s = 0, fault_s = 0, needs_service = true,
    progress = progress or function() end,
    report = { moves = {}, bytes = 0, unsized_moves = 0, leader_changes = 0, removed_replicas = 0, refused = {},
      passes = 0, converged = false, reason = "", verdicts = {}, reasons = {}, refused_verdicts = {} } }
  for _, kind in ipairs{ "placement", "rebalance", "liveness", "failover", "layout" } do
    run.policies[kind] = policies and policies[kind] or veena.shipped(kind)
  end
  return setmetatable(run, Run)
end

---Replaces the ideal brokers.
---@param brokers veena.Brokers
---@return veena.Run self
function Run:use(brokers)
  local report = self.report
  self.brokers, self.cluster, self.silent = brokers, brokers.cluster, brokers:list_down()
  report.aborts, report.seconds, report.busy_s, report.overfills = 0, 0, 0, {}
  brokers.overfills = report.overfills
  self.needs_service = false -- The brokers keep track of that.
  return self
end

---The members that are silent or slow in `c` stay so.
---@param c table cluster
function Run:continue_faults(c)
  local suspects, limit_s = c:evidence(), math.min(c:setting("failover_after_s"), c:setting("dead_after_s"))
  for _, m in ipairs(c:members()) do
    local evidence = suspects[m.id]
    if m.status ~= "alive" or m.silent_s >= limit_s then
      table.insert(self.silent, m.id)
    elseif evidence and evidence.slow then
      self.slow[m.id] = evidence.slow.wait_s
    end
  end
end

local function record_move(run, a, intent)
  local report, bytes = run.report, a.stats and a.stats.bytes
  report.moves[#report.moves + 1] = { topic = a.topic, partition = a.partition, to = intent.to, bytes = bytes,
    from = intent.from or not a.replicas and a.owner_id or nil, reason = intent.reason }
  report.bytes = report.bytes + (bytes or 0)
  report.unsized_moves = report.unsized_moves + (bytes and 0 or 1)
end

local function is_abort(a, intent)
  for _, r in ipairs(a.replicas or {}) do
    if r.id == intent.from and r.coming then
      return true
    end
  end
  return intent.abort
end

local function record(run, kind, intent)
  local report = run.report
  if intent.leader then
    report.leader_changes = report.leader_changes + 1
  elseif kind == "liveness" then
    local action = intent.measure or (intent.dead and "dead" or "abort")
    table.insert(report.verdicts, { at_s = run.now_s, member = intent.member, action = action, for_s = intent.for_s,
      topic = intent.topic, partition = intent.partition, reason = intent.reason })
    if intent.abort and run.brokers then
      report.aborts = report.aborts + 1
    end
  elseif kind == "rebalance" then
    local a = run.cluster:assignment(intent.topic, intent.partition)
    if intent.to then
      record_move(run, a, intent)
    elseif run.brokers and is_abort(a, intent) then
      report.aborts = report.aborts + 1
    elseif intent.from then
      report.removed_replicas = report.removed_replicas + 1
    end
  end
end

---Calls one policy and applies its intents.
---@param kind string
---@return boolean changed, table result
local function decide(run, kind, args)
  if not run.policies[kind] then
    return false, { reasons = {}, refused = {} }
  end
  args.kind, args.layout = kind, run.policies.layout
  local report, r = run.report, veena.try(run.policies[kind], run.cluster, args)
  if run.observe then
    run.observe(kind, r)
  end
  for _, intent in ipairs(r.intents) do
    record(run, kind, intent)
  end
  for _, refusal in ipairs(r.refused) do
    report.refused[refusal.code] = (report.refused[refusal.code] or 0) + 1
  end
  local target = run.brokers or run.cluster
  if #r.intents > 0 then
    target:apply(r.intents, true)
  end
  if r.offline then
    target:apply({ r.offline }, true)
  end
  run.progress(#report.moves + report.leader_changes)
  return #r.intents > 0, r
end

-- ---- the liveness policy, and time ----

---Asks the liveness policy about every suspect member.
---@return boolean changed
local function review(run)
  local changed, result = decide(run, "liveness", { suspects = true })
  run.report.reasons = {}
  for id, reason in pairs(result.reasons) do
    if reason ~= "" and run.cluster:member(id).status == "alive" then
      run.report.reasons[id] = reason
    end
  end
  for _, refusal in ipairs(result.refused) do
    run.report.refused_verdicts[refusal.code] = refusal.rule
  end
  run.needs_service = run.needs_service or changed
  return changed
end

---Returns whether a silent member is still alive, or a slow one has not been set aside.
local function awaits_verdict(run)
  for _, id in ipairs(run.silent) do
    if run.cluster:member(id).status == "alive" then
      return true
    end
  end
  for key, value in pairs(run.slow) do
    local m = run.cluster:member(type(key) == "string" and key or value)
    if not (m.withheld and m.withheld.in_sync) then
      return true
    end
  end
  return false
end

local function is_late(run)
  return run.deadline_ms and veena.now_ms() > run.deadline_ms
end

local function tick(run, seconds, completes)
  run.now_s = run.now_s + seconds
  if run.brokers then
    run.brokers:after{ seconds = seconds, slow = next(run.slow) and run.slow }
    run.report.seconds = run.report.seconds + seconds
  else
    run.cluster:after({ seconds = seconds, silent = run.silent, slow = run.slow, stalled = run.stalled,
      complete = completes }, true)
  end
end

---Lets time pass while only the liveness policy runs. Stops at its first verdict, so that the others can react.
---@param seconds number
---@param holds_moves? boolean ideal brokers do not complete their moves
---@return boolean changed
function Run:advance(seconds, holds_moves)
  local left, completes = seconds, not holds_moves
  repeat
    local step, age_s = left, self.now_s - self.fault_s
    if awaits_verdict(self) and not is_late(self) then
      step = math.min(left, age_s < EXACT_S and 1 or age_s // 20)
    end
    tick(self, step, completes)
    left, completes = left - step, false
    if review(self) then
      return true
    end
  until left <= 0
  return false
end

-- ---- the other policies ----

local function elect(run, a)
  return a.replicas ~= nil
    and (decide(run, "failover", { assignment = a.topic .. "/" .. a.partition, placement = run.policies.placement }))
end

---Returns the set of members that lead replicated partitions, although they are silent or demoted.
local function find_unfit_leaders(run)
  local c, ids, unfit = run.cluster, table.move(run.silent, 1, #run.silent, 1, {}), {}
  for id, evidence in pairs(c:evidence()) do
    if evidence.demote.active or evidence.set_aside.active then
      table.insert(ids, id)
    end
  end
  for _, id in ipairs(ids) do
    unfit[id] = c:counts(id).leads > 0 or nil
  end
  return unfit
end

---Replaces the leaders that are unfit or missing, and places the partitions that have no owner.
---@return boolean changed
function Run:restore_service()
  local c, unfit, changed = self.cluster, find_unfit_leaders(self), false
  if not (self.brokers and self.brokers:needs_service() or self.needs_service or next(unfit)) then
    return false
  end
  self.needs_service = false
  for topic in c:topics() do
    local unplaced = false
    for _, a in ipairs(c:assignments(topic.name)) do
      unplaced = unplaced or a.state == "unplaced"
      if unfit[a.owner_id] or a.state == "leaderless" or a.state == "owner_dead" then
        changed = elect(self, a) or changed
      end
    end
    changed = unplaced and decide(self, "placement", { topic = topic.name }) or changed
  end
  return changed
end

---Hands over the leaderships of draining members, and calls the rebalance policy.
---@return boolean changed
local function rebalance(run)
  local report, handed_over = run.report, false
  for _, m in ipairs(run.cluster:members{ status = "alive", draining = true }) do
    for a in run.cluster:owned(m.id) do
      handed_over = elect(run, a) or handed_over
    end
  end
  local changed, result = decide(run, "rebalance", { placement = run.policies.placement })
  report.passes, report.reason = report.passes + 1, type(result.reason) == "string" and result.reason or ""
  return changed or handed_over
end

-- ---- the loop ----

-- On a large cluster, each pass examines a part of the worklist, so these passes end by themselves.
local function is_examining(reason)
  return reason:find("^searching: %d+ partitions have yet to be examined") ~= nil
end

---Ideal brokers finish a move at once, so the first pass that changes nothing is the last.
---@param idle integer passes in a row without a change
---@return number? seconds until the next pass; nil if the fleet is at rest
local function pace_ideal(run, limits, idle)
  if limits.run_s then -- A spec looks at single seconds.
    return (idle == 0 or next(find_unfit_leaders(run))) and 1 or PASS_S
  elseif idle == 0 and next(run.slow) then
    return 0 -- The changes must end before the slow broker's next trial.
  end
  local reason = run.report.reason
  local waiting = reason:find("^waiting")
  if not is_examining(reason) and idle > ((waiting or reason:find("^searching")) and IDLE_PASSES_MAX or 0) then
    return nil
  end
  -- The steps grow while the policy waits, so that timers of up to several hours run out.
  return PASS_S * (waiting and math.max(idle, 1) ^ 2 or 1)
end

---With realistic brokers, the passes after an empty plan are skipped until a copy ends or all have reported again.
---@return number seconds until the next pass
local function pace_realistic(run, limits, idle)
  if idle == 0 or limits.run_s then
    return PASS_S
  end
  return math.max(PASS_S, math.min(run.brokers.options.report_s, run.brokers:next_copy_s() or math.huge))
end

local function default_quiet_s(run)
  local options = run.brokers and run.brokers.options
  return options and options.keep_s + options.late_s + 4 * options.report_s or 0
end

---Returns the time that can pass before a slow broker is tried again. That repeats for ever, so a run without a fixed
---length ends before it.
local function until_retry_s(run)
  local least = math.huge
  for _, evidence in pairs(next(run.slow) and run.cluster:evidence() or {}) do
    if evidence.set_aside.active then
      least = math.min(least, evidence.set_aside.for_s - evidence.set_aside.age_s - 1)
    end
  end
  return least
end

---Runs all policies for `run_s`, or else until the fleet is at rest and no verdict is to come.
---@param limits veena.RunLimits
---@return boolean converged no copy is in flight, and the last `quiet_s` (at most half of the run) had no change
function Run:settle(limits)
  local report, brokers = self.report, self.brokers
  local pace = self.pace or brokers and pace_realistic or pace_ideal
  local quiet_s = limits.quiet_s or default_quiet_s(self)
  local stop = self.now_s + (limits.run_s or limits.limit_s or brokers and LIMIT_S or math.huge)
  local busy_at, idle = self.now_s, 0
  local function is_settled(idle_s)
    return self.now_s - busy_at >= idle_s and not report.reason:find("^searching")
  end
  self.deadline_ms = limits.deadline_ms or self.deadline_ms
  local decided = review(self)
  for _ = 1, limits.passes or limits.run_s and math.maxinteger or brokers and TIMED_PASSES or IDEAL_PASSES do
    local restored = self:restore_service()
    idle = (rebalance(self) or restored or decided) and 0 or idle + 1
    local is_busy, step = idle == 0 or brokers and brokers:next_copy_s(), pace(self, limits, idle)
    if step and not (is_busy or limits.run_s) and step > until_retry_s(self) then
      return is_settled(0)
    end
    decided = step ~= nil and self:advance(math.min(step, stop - self.now_s))
    if is_busy or decided then
      busy_at, report.busy_s = self.now_s, report.seconds
    end
    if self.now_s >= stop then
      return limits.run_s ~= nil and is_settled(math.min(quiet_s, limits.run_s / 2))
    elseif not step or brokers and not limits.run_s and self.now_s - busy_at >= quiet_s then
      local patience_s = math.min(math.min(stop, self.fault_s + PATIENCE_S) - self.now_s, until_retry_s(self))
      decided = patience_s > 0 and awaits_verdict(self) and self:advance(patience_s)
      if not decided then
        return is_settled(quiet_s)
      end
    elseif is_late(self) then
      break
    end
  end
  return false
end

return leader
