-- Advance the clock of a test cluster, and record what the leader's controllers decide meanwhile.
--
-- The controllers are the server's own. This file only chooses when time passes and by how much.
-- A pass is one plan of the rebalance policy. Between passes the other controllers run at every tick.

local Events = require "veena.spec.events"
local controller = require "veena.spec.controller"
local own_reasons = require "veena.spec.own_reasons"
local veena = require "veena.spec"

local PASS_S = 10 -- the leader's timer
local IDLE_PASS_S = 60 -- the longest step of a timeline with realistic brokers
local IDEAL_PASSES, TIMED_PASSES = 2000, 100000
local IDLE_PASSES_MAX = 20 -- in a row, while the policy reports that it is searching or waiting
local LIMIT_S = 7 * 86400
local EXACT_S = 900 -- For this long after a fault, the clock ticks every second. Then the steps grow.
local EVENT_S = 3 -- in which a broker that has returned catches up, and gets its leaderships back
local HEARTBEAT_S = 0.02 -- in which a worker learns of a change, and responds
local PATIENCE_S = 86400 -- A policy that has not decided about a fault by then is taken to leave it alone.

---@class veena.TurnOptions
---@field plans? boolean the rebalance policy is called once
---@field paused? table<string, boolean> kinds of policy that are not called
---@field skip_s? number time that passes for the controllers' timers, but not for the cluster
---@field lists_touched? boolean
---@field ignores_rules? boolean the engine asks no rule of the rebalance
---@field has_same_policies? boolean they are those of the cluster's last turn, so a final plan need not run again

---@class veena.Turn what the controllers did at one instant
---@field has_changed boolean an intent of a policy took effect, or a leader changed
---@field has_looked boolean the members had acted, so the liveness policy was due
---@field intents table[] moves and verdicts that took effect, and intents with the code for which they were `refused`
---@field leader_changes integer
---@field deferred_moves integer moves of shards that the plan wanted, and the core's pacing put off
---@field is_continuation? boolean the plan only went on with moves that an earlier pass had to put off
---@field is_repeated boolean nothing has changed since a final plan, which stands for this one
---@field reason? string that of the plan, if there was one
---@field state? string how the engine's pass has ended
---@field summary? string
---@field obstacles? table[]
---@field planned_by? string[]
---@field queue? table
---@field reasons? table<string, string> why the liveness policy leaves each suspect alone
---@field logs string[]
---@field awaits_handover boolean a new replica has caught up, but the one that it replaces still leads
---@field is_examining boolean the plan has examined a part of the partitions, and others are left
---@field copy_rates? table<string, integer> with `touched`, once a plan has run: the limits that rules have set
---@field touched? { topic: string, partition: integer }[]

---@class veena.Run: veena.Events
---@field paused table<string, boolean> kinds of policy that are not called
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field policies table<string, userdata> by kind
---@field ignores_rules? boolean the engine asks no rule of the rebalance
---@field unfinished? table<string, table> by TOPIC/PARTITION, the copies that ideal brokers leave to realistic ones
---@field sees_dead? boolean the liveness policy has a rule for dead members
---@field has_shard_times? boolean its workers take time to start and stop a shard
---@field shard_fault_s? number when those last changed
---@field shard_faults veena.ShardFault[]
---@field is_crashed table<string, true> the workers that a shard has crashed, until they start again
---@field owed_moves integer how many of the moves that the last pass wanted have yet to start
---@field active_s number when a timeline with realistic brokers last had a change or an event
---@field report table
---@field progress fun(changes: integer)
---@field observe? fun(turn: veena.Turn)
local Run = setmetatable({}, Events)
Run.__index = Run

---@class veena.ShardFault
---@field topic? string
---@field partition? integer
---@field member? string
---@field how? "error"|"hang"|"crash"|"warmup"|"hold" the last is a replayed hang, which only a later event ends

---@class veena.ShardTimes
---@field start_s? number from a shard's assignment, or the end of its warm-up, until it runs
---@field stop_s? number from the request to release a shard until its work has ended
---@field warm_s? number the length of a warm-up; without it, the workers have none

---@class veena.RunLimits
---@field passes? integer
---@field deadline_ms? number no further pass starts after this value of veena.now_ms()
---@field run_s? number run for exactly this long
---@field is_timeline? boolean the caller looks at single seconds, even with realistic brokers
---@field limit_s? number give up after this long
---@field quiet_s? number the time without a change after which the fleet counts as settled

local leader = {}

---By cluster, the policies of its last turn. A run never changes that table.
---@type table<table, table<string, userdata>>
local last_policies = setmetatable({}, { __mode = "k" })

---Returns the first kind whose function the policy has.
---@param policy userdata
---@return string?
function leader.kind_of(policy)
  local fields = veena.fields(policy)
  for _, kind in ipairs(veena.kinds) do
    if fields[kind.fn] then
      return kind.name
    end
  end
end

---Warns about a policy under a wrong key, because the built-in one runs in its place.
---@param policies? table by kind, or a list
---@return table<string, userdata>
function leader.sort_by_kind(policies)
  local by_kind = {}
  for key, policy in pairs(policies or {}) do
    if type(policy) == "userdata" then
      local kind = type(key) == "number" and leader.kind_of(policy) or key
      if type(kind) == "string" and veena.kinds[kind] then
        by_kind[kind] = policy
      else
        io.stderr:write(("warning: '%s' is not a kind of policy, so that policy does not run\n"):format(kind))
      end
    end
  end
  return by_kind
end

---Returns the members that are down or have been silent for long enough to be noticed.
---@param c table cluster
---@param is_silent? table<string, true> further ones
---@return string[] ids
function leader.list_silent(c, is_silent)
  local ids, limit_s = {}, math.min(c:setting("failover_after_s"), c:setting("dead_after_s"))
  for _, m in ipairs(c:members()) do
    if m.status ~= "alive" or m.silent_s >= limit_s or is_silent and is_silent[m.id] then
      table.insert(ids, m.id)
    end
  end
  return ids
end

---@param policies? table<string, userdata> by kind; the built-in policy replaces a missing one
---@param cluster table the run changes it in place
---@param progress? fun(changes: integer)
---@return veena.Run
function leader.new(policies, cluster, progress)
  local run = { policies = {}, cluster = cluster, silent = {}, slow = {}, stalled = {}, departures = {}, paused = {},
    shard_faults = {}, is_crashed = {}, owed_moves = 0, now_s = 0, fault_s = 0, active_s = 0,
    progress = progress or function() end,
    report = { moves = {}, bytes = 0, unsized_moves = 0, leader_changes = 0, removed_replicas = 0, refused = {},
      passes = 0, converged = false, reason = "", verdicts = {}, reasons = {}, refused_verdicts = {} } }
  local given = leader.sort_by_kind(policies)
  for _, kind in ipairs{ "placement", "rebalance", "liveness", "failover", "layout" } do
    run.policies[kind] = given[kind] or veena.shipped(kind)
  end
  run.sees_dead = veena.fields(run.policies.liveness).sees_dead
  return setmetatable(run, Run)
end

---Starts a run on a copy of the cluster. The members that are silent or slow stay so, and all others send a heartbeat,
---so that the times of later faults count from now.
---@param policies? table<string, userdata> by kind
---@param c table cluster
---@param progress? fun(changes: integer)
---@param is_silent? table<string, true> members whose silence has not been noticed yet
---@return veena.Run
function leader.start(policies, c, progress, is_silent)
  local silent, slow = leader.list_silent(c, is_silent), {}
  for id, evidence in pairs(c:evidence()) do
    slow[id] = evidence.slow and evidence.slow.wait_s
  end
  for _, id in ipairs(silent) do
    slow[id] = nil
  end
  local run = leader.new(policies, c:after{ silent = silent }, progress)
  run.silent, run.slow = silent, slow
  controller.register_members(run.cluster)
  return run
end

---Replaces one policy, as a push does.
---@param kind string
---@param policy userdata
function Run:set_policy(kind, policy)
  local policies = {}
  for name, active in pairs(self.policies) do
    policies[name] = active
  end
  policies[kind] = policy
  self.policies = policies -- A new table, so that no earlier plan stands for the next.
  self.sees_dead = veena.fields(policies.liveness).sees_dead
end

---Replaces the ideal brokers.
---@param brokers veena.Brokers
---@return veena.Run self
function Run:use(brokers)
  local report = self.report
  self.brokers, self.cluster, self.silent = brokers, brokers.cluster, brokers:list_down()
  report.aborts, report.seconds, report.busy_s, report.overfills = 0, 0, 0, {}
  brokers.overfills = report.overfills
  controller.register_members(self.cluster)
  return self
end

---Lets the workers take time to warm up, start and stop a shard. Otherwise a handover or a start takes one pass.
---@param times veena.ShardTimes
function Run:set_shard_times(times)
  controller.set_shard_times(self.cluster, times.start_s or 0, times.stop_s or 0, times.warm_s or 0)
  self.has_shard_times = true
  if times.warm_s then -- The workers declare their warm-up before the first plan.
    controller.tick(self.cluster, { silent = self.silent })
  end
end

---@param faults veena.ShardFault[]
function Run:set_shard_faults(faults)
  local reported = {}
  for _, fault in ipairs(faults) do
    if fault.how ~= "crash" then
      table.insert(reported, fault)
    end
  end
  controller.set_shard_faults(self.cluster, reported)
  self.shard_faults = faults
  self.shard_fault_s = self.now_s
  self.fault_s = self.now_s
end

-- ---- the report ----

---The cluster knows only that a shard has no worker, or that its worker is leaving. The run knows the event.
---@return string?
local function explain_move(run, intent)
  if run.departures[intent.from] then
    return intent.from .. " " .. run.departures[intent.from]
  elseif intent.kind == "placement" then
    return intent.from .. " has failed"
  end
  return intent.reason
end

local function record_move(run, intent)
  local report, stats = run.report, run.cluster:assignment(intent.topic, intent.partition).stats
  local bytes = stats and stats.bytes
  table.insert(report.moves, { topic = intent.topic, partition = intent.partition, from = intent.from, to = intent.to,
    bytes = bytes, reason = explain_move(run, intent) })
  report.bytes = report.bytes + (bytes or 0)
  report.unsized_moves = report.unsized_moves + (bytes and 0 or 1)
end

---A group of workers ends with its last member, and then gets no plan.
local function has_no_worker(c)
  return c:returning() ~= nil and not c:members{ status = "alive" }[1]
end

local function record_refusal(report, intent)
  if intent.kind == "failover" and intent.refused == "lease_active" then
    return -- The election only waits.
  end
  report.refused[intent.refused] = (report.refused[intent.refused] or 0) + 1
  if intent.refusal then
    report.refused_verdicts[intent.refused] = intent.refusal
  end
end

---Returns whether the rule `slow` has only changed the floor of a measure, to begin or end a trial. The report leaves
---that out, because specs written for 0.6.0 compare the whole list of verdicts.
---@type fun(run: veena.Run, intent: table): boolean
local function is_trial_of_slow_broker(run, intent)
  if intent.action ~= "set_aside" or intent.for_s == 0 or (intent.rule or "slow") ~= "slow" then
    return false
  end
  local evidence = run.cluster:evidence()[intent.member]
  return evidence ~= nil and evidence.set_aside.trials ~= nil
end

local function record_intent(run, intent)
  local report = run.report
  if intent.refused then
    record_refusal(report, intent)
    return
  elseif is_trial_of_slow_broker(run, intent) then
    return
  end
  if intent.action then
    table.insert(report.verdicts, { at_s = run.now_s, member = intent.member, action = intent.action,
      for_s = intent.for_s and intent.for_s + 0.0, topic = intent.topic, partition = intent.partition,
      reason = intent.reason, rule = intent.rule, floor = intent.floor })
    if intent.action == "remove" then
      run:forget(intent.member)
    end
  elseif intent.to then
    record_move(run, intent)
  elseif not intent.abort then
    report.removed_replicas = report.removed_replicas + 1
  end
  if run.brokers and (intent.abort or intent.action == "abort") then
    report.aborts = report.aborts + 1
  end
end

---The core starts only a few moves of shards at a time. The plans that it takes to start as many as one pass wanted
---belong to that pass, so that a limit on passes does not depend on the pacing.
---@param turn veena.Turn
---@param started integer the moves that this plan started
local function count_pass(run, turn, started)
  turn.is_continuation = run.owed_moves > 0
  if turn.is_continuation then
    run.owed_moves = math.min(run.owed_moves - math.max(started, 1), turn.deferred_moves)
  else
    run.owed_moves = turn.deferred_moves
    run.report.passes = run.report.passes + 1
  end
end

---The cluster does not call the rebalance policy while it could do nothing.
---@param turn veena.Turn
local function record_outcome(run, turn)
  if not turn.reason and has_no_worker(run.cluster) then
    turn.reason = "no worker is running"
  end
  local reason = turn.reason or run.cluster:setting("max_moves") == 0 and "max_moves is 0"
  if reason then
    local report = run.report
    report.reason = reason
    report.state = own_reasons.read_state(reason) or turn.state
    report.summary = turn.summary
    if not turn.state then
      report.summary = own_reasons.summarize(reason)
    end
    report.obstacles = turn.obstacles
  end
  for _, wait in ipairs(turn.queue and turn.queue.waits or {}) do
    if wait.code == "round" then
      run.report.round = run.report.round or { reason = wait.reason, after_moves = #run.report.moves }
      break
    end
  end
end

---Runs the controllers until they have nothing left to do at this instant.
---@param options? veena.TurnOptions
---@return veena.Turn
function Run:turn(options)
  options = options or {}
  options.paused, options.lists_touched = self.paused, self.brokers ~= nil
  options.ignores_rules = self.ignores_rules
  options.has_same_policies = last_policies[self.cluster] == self.policies
  last_policies[self.cluster] = self.policies
  local report, turn = self.report, controller.turn(self.cluster, self.policies, options)
  local earlier_moves = #report.moves
  for _, intent in ipairs(turn.intents) do
    record_intent(self, intent)
  end
  report.leader_changes = report.leader_changes + turn.leader_changes
  if turn.has_looked then
    report.reasons = turn.reasons or {}
  end
  if options.plans then
    count_pass(self, turn, #report.moves - earlier_moves)
    record_outcome(self, turn)
  end
  if self.brokers then
    self.brokers:follow(turn.touched)
    for _, intent in ipairs(turn.intents) do
      if intent.kind == "placement" and not intent.refused then -- Its entry lists several shards, and touches none.
        self.brokers:follow{ intent }
      end
    end
    self.brokers.rule_rates = turn.copy_rates or self.brokers.rule_rates
  end
  if self.observe then
    self.observe(turn)
  end
  self.progress(#report.moves + report.leader_changes)
  return turn
end

-- ---- time ----

---Returns whether a silent or stopped member has not been found dead, or a slow one has not been set aside. Under a
---policy that can remove members, a dead one also awaits a verdict.
local function awaits_verdict(run)
  if run.paused.liveness then
    return false
  end
  for _, id in ipairs(run.silent) do
    local m = run.cluster:member(id)
    if m and (m.status == "alive" or m.awaits_verdict or run.sees_dead and m.kind ~= "worker") then
      return true
    end
  end
  for key, value in pairs(run.slow) do
    local m = run.cluster:member(type(key) == "string" and key or value)
    if m and m.kind ~= "worker" and not (m.withheld and m.withheld.in_sync) then
      return true
    end
  end
  return false
end

local function is_late(run)
  return run.deadline_ms and veena.now_ms() > run.deadline_ms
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

---Returns the workers that own a shard which ends their process.
---@type fun(run: veena.Run): string[]
local function list_doomed_workers(run)
  local ids = {}
  for _, fault in ipairs(run.shard_faults) do
    for topic in run.cluster:topics() do
      local is_hit = fault.how == "crash" and (fault.topic or topic.name) == topic.name
      for _, a in ipairs(is_hit and run.cluster:assignments(topic.name) or {}) do
        if a.owner_id ~= "" and (fault.partition or a.partition) == a.partition
          and (fault.member or a.owner_id) == a.owner_id then
          table.insert(ids, a.owner_id)
        end
      end
    end
  end
  return ids
end

---A worker keeps its id here, so its next process can register only once the lease of the last has run out.
---@type fun(run: veena.Run)
local function crash_workers(run)
  for _, m in ipairs(next(run.is_crashed) and run.cluster:members() or {}) do
    if run.is_crashed[m.id] and m.status ~= "alive" then
      run.is_crashed[m.id] = nil
      run:apply_events{ alive = { m.id } }
    end
  end
  for _, id in ipairs(list_doomed_workers(run)) do
    if not run.is_crashed[id] then
      run.is_crashed[id] = true
      table.insert(run.silent, id)
      if run.brokers then
        run.brokers:set_down(id, true)
      end
    end
  end
end

local function tick(run, seconds, completes)
  run:elect_server()
  run.now_s = run.now_s + seconds
  if run.brokers then
    run.brokers:elapse(seconds, next(run.slow) and run.slow, controller.tick)
  else
    controller.tick(run.cluster, { seconds = seconds, silent = run.silent, slow = run.slow, stalled = run.stalled,
      complete = completes, unfinished = run.unfinished })
  end
  if run.report.seconds then
    run.report.seconds = run.report.seconds + seconds
  end
end

---Lets time pass without a plan. Stops at the first change, because that would wake the rebalance.
---@param seconds number
---@return boolean changed
function Run:advance(seconds)
  local left, completes = seconds, true
  repeat
    local step, age_s = math.min(left, math.max(1, until_retry_s(self) + 1)), self.now_s - self.fault_s
    if self.shard_faults[1] or self.shard_fault_s and self.now_s - self.shard_fault_s < EXACT_S then
      step = math.min(step, 1)
    elseif awaits_verdict(self) and not is_late(self) then
      step = math.min(step, age_s < EXACT_S and 1 or age_s // 20)
    end
    tick(self, step, completes)
    crash_workers(self)
    left, completes = left - step, false
    if self:turn().has_changed then
      return true
    end
  until left <= 0
  return false
end

-- ---- passes ----

---Ideal brokers finish a move at once, so the first pass that changes nothing is usually the last.
---@param turn veena.Turn that of the last pass
---@param idle integer passes in a row without a change
---@return number? seconds until the next pass; nil if the fleet is at rest
local function pace_ideal(run, limits, turn, idle)
  if limits.run_s then -- A spec looks at single seconds.
    return (idle == 0 or turn.awaits_handover) and 1 or PASS_S
  elseif idle == 0 and (turn.is_continuation or run.owed_moves > 0) then
    return 1 -- The leader plans again as soon as a shard has started.
  elseif idle == 0 and next(run.slow) then
    return 0 -- The changes must end before the slow broker's next trial.
  end
  local is_waiting = run.report.state == "waiting"
  local is_searching = run.report.state == "searching"
  if is_searching and turn.is_examining then -- Each pass examines further partitions, so these end by themselves.
    return PASS_S
  elseif idle > ((is_waiting or is_searching or turn.awaits_handover) and IDLE_PASSES_MAX or 0) then
    return nil
  end
  -- The steps grow while the policy waits, so that timers of up to several hours run out.
  return PASS_S * (is_waiting and math.max(idle, 1) ^ 2 or 1)
end

---With realistic brokers, the passes after an empty plan are skipped until a copy ends or all have reported again.
---@param turn veena.Turn
---@return number seconds until the next pass
local function pace_realistic(run, limits, turn, idle)
  if idle == 0 or limits.run_s or turn.awaits_handover then
    return PASS_S
  end
  return math.max(PASS_S, math.min(run.brokers.options.report_s, run.brokers:next_copy_s() or math.huge))
end

---The end of a measure is an event too: the member catches up in the following seconds, and then gets leaderships.
---@return number seconds until a measure against a member ends; at most 0 just after that, and math.huge without one
local function until_measure_ends_s(run)
  local least = math.huge
  for _, verdict in ipairs(run.report.verdicts) do
    local left_s = verdict.at_s + (verdict.for_s or 0) - run.now_s
    if verdict.for_s and left_s > -EVENT_S then
      least = math.min(least, left_s)
    end
  end
  return least
end

---As on a server, a plan follows soon after an event, a change, or the end of a copy or a measure. While nothing
---happens, the steps grow like those between verdicts, so a policy's timer ends at most 5% late.
---@param turn veena.Turn
---@return number seconds until the next pass
local function pace_timeline(run, _, turn, idle)
  if idle == 0 or turn.awaits_handover or run.now_s - run.fault_s < EVENT_S then
    run.active_s = run.now_s
    return 1
  end
  local next_copy_s = run.brokers:next_copy_s()
  local step = PASS_S
  if not (next_copy_s or turn.is_examining or run.report.state == "searching") then
    step = math.max(PASS_S, math.min(IDLE_PASS_S, (run.now_s - run.active_s) // 20))
  end
  return math.max(1, math.ceil(math.min(step, next_copy_s or step, until_measure_ends_s(run))))
end

---Workers respond to a change at once, and the leader plans again as soon as a shard has started or stopped.
---@param run veena.Run
---@param idle integer
---@return number? seconds until the next pass; nil if the fleet is at rest
local function pace_shards(run, limits, turn, idle)
  if idle == 0 then
    return HEARTBEAT_S
  end
  local next_s = controller.next_shard_s(run.cluster)
  if not (next_s or limits.run_s) then
    return pace_ideal(run, limits, turn, idle)
  end
  return math.max(HEARTBEAT_S, math.min(PASS_S, next_s or PASS_S))
end

local function default_quiet_s(run)
  local options = run.brokers and run.brokers.options
  return options and options.keep_s + options.late_s + 4 * options.report_s or 0
end

---Runs all policies for `run_s`, or else until the fleet is at rest and no verdict is to come.
---@param limits veena.RunLimits
---@return boolean converged no copy is in flight, and the last `quiet_s` (at most half of the run) had no change
function Run:settle(limits)
  local report, brokers = self.report, self.brokers
  local pace = pace_ideal
  if brokers and limits.is_timeline then
    pace = pace_timeline
  elseif brokers then
    pace = pace_realistic
  elseif self.has_shard_times then
    pace = pace_shards
  end
  local quiet_s = limits.quiet_s or default_quiet_s(self)
  local stop = self.now_s + (limits.run_s or limits.limit_s or brokers and LIMIT_S or math.huge)
  local busy_at, idle, decided = self.now_s, 0, false
  local function is_settled(idle_s)
    return self.now_s - busy_at >= idle_s and report.state ~= "searching"
  end
  self.deadline_ms = limits.deadline_ms or self.deadline_ms
  local passes_before = report.passes
  local passes = limits.passes or limits.run_s and math.maxinteger or brokers and TIMED_PASSES or IDEAL_PASSES
  while report.passes - passes_before < passes or self.owed_moves > 0 do
    local turn = self:turn{ plans = true }
    if not turn.has_changed and controller.dismiss_workers(self.cluster) then -- Their shards have no successor.
      decided = true
    end
    idle = (turn.has_changed or decided) and 0 or idle + 1
    local is_busy = idle == 0 or brokers and brokers:next_copy_s()
      or self.has_shard_times and controller.next_shard_s(self.cluster)
    local step = pace(self, limits, turn, idle)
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
