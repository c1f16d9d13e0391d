--!veena 2
-- Finds the cause of each failure of a shard, for the rules bad_shard, bad_machine and bad_release.
--
-- A *streak* is a shard's failures in a row, with no good run between them. Its cause is an outage if most shards
-- failed at that time, the shard if it failed wherever it ran, and otherwise each worker on which it failed. A failed
-- warm-up is in no streak, because the shard has kept running. It always counts against its worker.

local causes = { BAD_FLEET = "shards began to fail on each worker just after it had started" }

local SAME_OUTAGE_S = 30
local RETRIES_MAX_S = 120 -- for which a worker retries a shard before it releases it
local STABLE_S = 300 -- A run of this length ends any streak.
local CLEAN_RUN_S = 15 -- So does a run of this length that ends without a failure.
local FATAL_EXPIRIES = 3 -- Any two crashes of workers have an innocent shard in common.
local SAME_RUN_S = 3 -- Runs that differ by this much are equally long, because an expiry is timed from a heartbeat.
local QUICK_CRASH_S = 10 -- Two crashes make a shard a suspect if the second came this soon after its start.
local NEW_WORKER_S = 60 -- A worker whose errors began this soon after its start has not shown that its release works.
local OLDER_S = 10 -- The workers of a new fleet start within this time, and none of them is older than the others.
local RECENT_ERROR_S = 60
local AT_ONCE_S = 3 -- A rollout takes longer than this to reach its next worker.
local RUNS_AGAIN_S = 5 -- A shard runs again after this time, plus twice the run that last ended in a failure.
local FAILURES_KEPT = 16

---@class rules.Failure
---@field kind "error"|"hang"|"expiry"|"warmup"
---@field worker string
---@field machine string
---@field proven boolean
---@field age_s number
---@field ran_s? number
---@field ran_after_s number
---@field own? boolean

---@class rules.Shard
---@field topic string
---@field partition integer
---@field owner? string
---@field running_s? number
---@field paused boolean
---@field verdict? liveness.Blame
---@field failures rules.Failure[]

---@class rules.Worker
---@field id string
---@field machine string
---@field proven boolean
---@field running integer
---@field starting integer
---@field failing integer
---@field age_s? number
---@field silent_s number
---@field failure_age_s? number
---@field first_error_age_s? number
---@field last_error_age_s? number
---@field cleared_age_s? number
---@field trial_age_s? number
---@field paused boolean
---@field verdict? liveness.Blame

---@class rules.Group
---@field shards rules.Shard[]
---@field workers rules.Worker[]
---@field topics { name: string, shards: integer, failing: { partition: integer, machine: string }[] }[]

---@class rules.Finding what a shard's latest streak shows
---@field cause "outage"|"errors"|"crashes"|"suspected"
---@field count integer the failures that show it
---@field spread_s? number for crashes, by how much the shard's runs before them differ
---@field goes_first? boolean for a suspect, whether it is in the half that is tried first

---@class rules.Charge a failure that counts against its worker
---@field shard rules.Shard
---@field age_s number
---@field elsewhere_s number for how long the shard has since run on another worker

---@class rules.Causes
---@field findings table<rules.Shard, rules.Finding>
---@field charges table<string, rules.Charge[]> by the worker's id
---@field crashes table<string, rules.Charge[]> by machine, the crashes of workers that had not proven themselves
---@field is_new table<string, boolean> by id, the workers that failed soon after they joined older ones
---@field is_excused table<rules.Failure, boolean> the failures of an outage, or of a worker that is blamed
---@field has_bad_fleet boolean most shards fail, and they began to as each worker started

---@class rules.Event
---@field shard string
---@field machine string
---@field age_s number
---@field failure? rules.Failure

---@class rules.Fleet
---@field by_id table<string, rules.Worker>
---@field has_proven boolean
---@field is_new table<string, boolean>
---@field lease_s number
---@field busy integer the workers that own a shard or have just lost one
---@field is_shared table<rules.Failure, boolean>

-- ---- New workers ----

---Returns for how long the worker had lived when its errors began, if that was only briefly.
---@type fun(worker: rules.Worker): number?
function causes.brief_life_s(worker)
  if worker.age_s and worker.first_error_age_s and worker.age_s - worker.first_error_age_s < NEW_WORKER_S then
    return worker.age_s - worker.first_error_age_s
  end
  return nil
end

---@type fun(worker: rules.Worker): number
function causes.clean_s(worker)
  return worker.last_error_age_s or worker.age_s or 0
end

---A release can fail some seconds after its start, when its worker is ready already. That shows if another worker
---has been free of errors since well before that start.
---@type fun(group: rules.Group): table<string, boolean>
local function find_new_workers(group)
  local longest_s = 0
  for _, worker in ipairs(group.workers) do
    if worker.proven and worker.running > 0 and worker.failing == 0 then
      longest_s = math.max(longest_s, causes.clean_s(worker))
    end
  end
  local is_new = {}
  for _, worker in ipairs(group.workers) do
    if causes.brief_life_s(worker) and worker.age_s + OLDER_S < longest_s then
      is_new[worker.id] = true
    end
  end
  return is_new
end

---@type fun(worker: rules.Worker): boolean
function causes.has_recent_error(worker)
  return worker.failing > 0 or (worker.last_error_age_s or math.huge) < RECENT_ERROR_S
end

---@type fun(values: number[]): number
local function spread(values)
  table.sort(values)
  return (values[#values] or 0) - (values[1] or 0)
end

---A fast rollout leaves no old worker to compare with. An outage then still hits all workers at the same time, but a
---release hits each of them at the same age.
---@type fun(group: rules.Group): boolean
local function errors_follow_starts(group)
  local times, lives = {}, {}
  for _, worker in ipairs(group.workers) do
    if causes.has_recent_error(worker) then
      local life_s = causes.brief_life_s(worker)
      if not life_s then
        return false
      end
      table.insert(times, worker.first_error_age_s)
      table.insert(lives, life_s)
    end
  end
  return spread(times) > 2 * spread(lives) + 1
end

-- ---- Failures at the same time ----

---A multiset that knows how many different keys it has.
---@type fun(set: { size: integer, counts: table<string, integer> }, key: string, change: integer)
local function count(set, key, change)
  local before = set.counts[key] or 0
  set.counts[key] = before + change
  if before == 0 or before + change == 0 then
    set.size = set.size + change
  end
end

---Marks each failure for which `is_most` holds, given the shards and the machines that failed within `window_s` of it.
---@param events rules.Event[]
---@param window_s number
---@param fleet rules.Fleet
---@param is_most fun(shards: integer, machines: integer): boolean
local function mark_shared(events, window_s, fleet, is_most)
  table.sort(events, function(a, b) return a.age_s < b.age_s end)
  local shards = { size = 0, counts = {} }
  local machines = { size = 0, counts = {} }
  local first, last = 1, 0
  for _, event in ipairs(events) do
    while events[last + 1] and events[last + 1].age_s <= event.age_s + window_s do
      last = last + 1
      count(shards, events[last].shard, 1)
      count(machines, events[last].machine, 1)
    end
    while events[first].age_s < event.age_s - window_s do
      count(shards, events[first].shard, -1)
      count(machines, events[first].machine, -1)
      first = first + 1
    end
    if event.failure and is_most(shards.size, machines.size) then
      fleet.is_shared[event.failure] = true
    end
  end
end

---An outage hits most shards on most workers. One bad machine can hit most shards too, but only there.
---@type fun(events: rules.Event[], shard_count: integer, fleet: rules.Fleet)
local function mark_outage(events, shard_count, fleet)
  local needed_machines = math.min(fleet.busy // 2 + 1, shard_count // 2 + 1)
  mark_shared(events, SAME_OUTAGE_S, fleet, function(shards, machines)
    return shards >= 2 and 2 * shards > shard_count and machines >= needed_machines
  end)
end

---Returns for how long the shard went on failing after the failure at this position. In a long outage the workers
---retry slowly, so few shards are released in any one moment.
---@type fun(shard: rules.Shard, position: integer): number
local function down_after_s(shard, position)
  local failure = shard.failures[position]
  local following = shard.failures[position + 1]
  if failure.ran_after_s > 0 then
    return 0
  elseif following then
    return failure.age_s - following.age_s - (following.ran_s or 0)
  end
  return failure.age_s - (shard.running_s or 0)
end

---A topic can have a database of its own, so the outage of one topic counts too.
---@type fun(group: rules.Group, fleet: rules.Fleet)
local function find_shared_failures(group, fleet)
  local errors, expiries, by_topic = {}, {}, {}
  local shard_count = 0
  local function add_error(topic, event)
    table.insert(errors, event)
    table.insert(by_topic[topic], event)
  end
  for _, topic in ipairs(group.topics) do
    shard_count = shard_count + topic.shards
    by_topic[topic.name] = {}
    for _, f in ipairs(topic.failing) do
      add_error(topic.name, { shard = topic.name .. "/" .. f.partition, machine = f.machine, age_s = 0 })
    end
  end
  for _, shard in ipairs(group.shards) do
    local name = shard.topic .. "/" .. shard.partition
    for i, f in ipairs(shard.failures) do
      local event = { shard = name, machine = f.machine, age_s = f.age_s, failure = f }
      if f.kind == "expiry" then
        table.insert(expiries, event)
      elseif f.kind ~= "warmup" then
        add_error(shard.topic, event)
        for later_s = SAME_OUTAGE_S, math.min(down_after_s(shard, i), RETRIES_MAX_S), SAME_OUTAGE_S do
          add_error(shard.topic, { shard = name, machine = f.machine, age_s = f.age_s - later_s })
        end
      end
    end
  end
  mark_outage(errors, shard_count, fleet)
  if group.topics[2] then
    for _, topic in ipairs(group.topics) do
      mark_outage(by_topic[topic.name], topic.shards, fleet)
    end
  end
  -- The crashes that one shard causes are at least a lease apart.
  mark_shared(expiries, math.min(fleet.lease_s / 2, 10), fleet, function(_, machines)
    return machines >= 2 and 2 * machines > #group.workers
  end)
end

---An outage that has ended for the proven workers does not excuse a new worker's later failure.
---@type fun(group: rules.Group, fleet: rules.Fleet)
local function end_outage_for_new_workers(group, fleet)
  local last_age_s = math.huge
  for _, worker in ipairs(group.workers) do
    local is_old = worker.proven and not fleet.is_new[worker.id]
    if is_old and worker.failing > 0 then
      return
    elseif is_old and worker.running > 0 then
      last_age_s = math.min(last_age_s, worker.failure_age_s or math.huge)
    end
  end
  for _, shard in ipairs(group.shards) do
    for _, f in ipairs(shard.failures) do
      local is_new = not f.proven or fleet.is_new[f.worker]
      if fleet.has_proven and is_new and f.kind ~= "expiry" and f.age_s < last_age_s then
        fleet.is_shared[f] = nil
      end
    end
  end
end

-- ---- Streaks ----

---A shard that fails some time after its start has recovered only once it has run for much longer than that.
---@type fun(failure: rules.Failure, ran_s: number?): boolean
local function has_recovered(failure, ran_s)
  local needed_s = math.min(STABLE_S, 60 + 2 * (failure.ran_s or STABLE_S))
  return failure.ran_after_s >= CLEAN_RUN_S or (ran_s or 0) >= needed_s
end

---@type fun(shard: rules.Shard): rules.Failure[][]
local function list_streaks(shard)
  local streaks = {}
  local previous
  for _, f in ipairs(shard.failures) do
    if f.kind ~= "warmup" then
      if not previous or has_recovered(previous, f.ran_s) then
        table.insert(streaks, {})
      end
      table.insert(streaks[#streaks], f)
      previous = f
    end
  end
  return streaks
end

---Returns the errors and the expiries after the streak's last shared failure. Those before it began the outage.
---@type fun(streak: rules.Failure[], fleet: rules.Fleet): rules.Failure[], rules.Failure[]
local function split_streak(streak, fleet)
  local errors, expiries = {}, {}
  for _, f in ipairs(streak) do
    if fleet.is_shared[f] then
      errors, expiries = {}, {}
    elseif f.kind == "expiry" then
      table.insert(expiries, f)
    else
      table.insert(errors, f)
    end
  end
  return errors, expiries
end

---Returns whether these failures show that the shard fails wherever it runs. Any number of new workers can have a bad
---release, so one of the workers must be proven. In a new fleet none can be, and it is enough that one runs others.
---@type fun(failures: rules.Failure[], group: rules.Group, fleet: rules.Fleet): boolean
local function fails_everywhere(failures, group, fleet)
  local machines = { size = 0, counts = {} }
  local has_witness = false
  for _, f in ipairs(failures) do
    local worker = fleet.by_id[f.worker]
    local is_blamed = worker and worker.verdict and worker.verdict.blame or not worker and f.own == false
    if not is_blamed then
      count(machines, f.machine, 1)
      local runs_others = f.kind == "expiry" or worker ~= nil and worker.running > 0
      local is_old = (f.proven or worker ~= nil and worker.proven) and not fleet.is_new[f.worker]
      has_witness = has_witness or is_old or runs_others and not fleet.has_proven
    end
  end
  local is_alone = #group.workers == 1 and group.workers[1].running > 0 and failures[2] and failures[1].kind ~= "expiry"
  return has_witness and (machines.size >= 2 or is_alone == true)
end

---@type fun(shard: rules.Shard, failure: rules.Failure): number
local function run_elsewhere_s(shard, failure)
  local longest_s, is_later = 0, false
  for _, f in ipairs(shard.failures) do
    if is_later and f.kind == "expiry" and f.worker ~= failure.worker then
      longest_s = math.max(longest_s, f.ran_s or 0)
    end
    is_later = is_later or f == failure
    if is_later then
      longest_s = math.max(longest_s, f.ran_after_s)
    end
  end
  if shard.owner ~= failure.worker then
    longest_s = math.max(longest_s, shard.running_s or 0)
  end
  return longest_s
end

---@type fun(expiries: rules.Failure[], group: rules.Group, fleet: rules.Fleet): rules.Finding?
local function examine_expiries(expiries, group, fleet)
  local runs = {}
  for i = 2, #expiries do -- The shard may have run for any time before its first crash.
    table.insert(runs, expiries[i].ran_s or 0)
  end
  local is_quick = runs[1] and runs[1] <= fleet.lease_s + QUICK_CRASH_S
  if (#expiries >= FATAL_EXPIRIES or is_quick) and fails_everywhere(expiries, group, fleet) then
    return { cause = "crashes", count = #expiries, spread_s = spread(runs) }
  end
  return nil
end

---@type fun(shard: rules.Shard, failure: rules.Failure, elsewhere_s: number, result: rules.Causes)
local function charge(shard, failure, elsewhere_s, result)
  result.charges[failure.worker] = result.charges[failure.worker] or {}
  table.insert(result.charges[failure.worker], { shard = shard, age_s = failure.age_s, elsewhere_s = elsewhere_s })
end

---The old owner's run shows that the old release works. It shows nothing about a proven worker's machine, since the
---source of all warm-ups may be down. Only a later start does that.
---@type fun(shard: rules.Shard, fleet: rules.Fleet, result: rules.Causes)
local function charge_warmups(shard, fleet, result)
  for _, f in ipairs(shard.failures) do
    if f.kind == "warmup" and fleet.by_id[f.worker] then
      local running_s = shard.owner ~= f.worker and shard.running_s or 0
      local is_evidence = not f.proven or running_s < f.age_s
      charge(shard, f, is_evidence and running_s or 0, result)
    end
  end
end

---@type fun(shard: rules.Shard, group: rules.Group, fleet: rules.Fleet, result: rules.Causes)
local function examine_shard(shard, group, fleet, result)
  local streaks = list_streaks(shard)
  local last = streaks[1] and streaks[#streaks][#streaks[#streaks]]
  charge_warmups(shard, fleet, result)
  for _, streak in ipairs(streaks) do
    local errors, expiries = split_streak(streak, fleet)
    local finding
    local is_outage = false
    for i = #streak, 1, -1 do
      is_outage = is_outage or fleet.is_shared[streak[i]] and streak[i].kind ~= "expiry"
      result.is_excused[streak[i]] = is_outage
    end
    if fails_everywhere(errors, group, fleet) then
      finding = { cause = "errors", count = #errors }
    else
      for _, f in ipairs(errors) do
        charge(shard, f, run_elsewhere_s(shard, f), result)
      end
    end
    if last.kind == "expiry" then
      finding = examine_expiries(expiries, group, fleet) or finding
    elseif fleet.is_shared[last] then
      finding = { cause = "outage", count = 0 }
    end
    if streak[#streak] == last and not has_recovered(last, shard.running_s) then
      result.findings[shard] = finding
    end
  end
end

---A proven worker is briefly blamed even for a single failure, which must not excuse a shard that fails now and then.
---@type fun(group: rules.Group, fleet: rules.Fleet, result: rules.Causes)
local function excuse_failures_on_blamed_workers(group, fleet, result)
  for _, shard in ipairs(group.shards) do
    for _, f in ipairs(shard.failures) do
      local worker = fleet.by_id[f.worker]
      local blame = worker and worker.verdict and worker.verdict.blame
      if blame and f.age_s < STABLE_S then
        local charges = result.charges[f.worker]
        local fails_others = charges and (charges[1].shard ~= shard or charges[#charges].shard ~= shard)
        local is_trial = f.age_s <= (worker.trial_age_s or -1)
        if blame == "release" or fails_others or is_trial then
          result.is_excused[f] = true
        end
      end
    end
  end
end

-- ---- A release that has replaced every worker ----

---Returns true if most shards of a topic began to fail at once on several workers, or if that is too long ago to tell.
---@type fun(down: rules.Shard[], group: rules.Group): boolean
local function began_at_once(down, group)
  local starts = {} -- by topic
  for _, topic in ipairs(group.topics) do
    starts[topic.name] = {}
  end
  for _, shard in ipairs(down) do
    local streaks = list_streaks(shard)
    local f = streaks[#streaks][1]
    if #streaks[#streaks] == FAILURES_KEPT then
      return true
    end
    table.insert(starts[shard.topic],
      { shard = tostring(shard.partition), machine = f.machine, age_s = f.age_s, failure = f })
  end
  local marks = { is_shared = {} }
  for _, topic in ipairs(group.topics) do
    mark_shared(starts[topic.name], AT_ONCE_S, marks, function(shards, machines)
      return 2 * shards > topic.shards and machines >= 2
    end)
  end
  return next(marks.is_shared) ~= nil
end

---The workers that join during an outage also fail just after their start. So a release is blamed only if it has taken
---most of the group's shards down, one worker after another. That blame ends when the shards run again.
---@type fun(group: rules.Group, findings: table<rules.Shard, rules.Finding>): boolean
local function has_bad_fleet(group, findings)
  local down = {}
  for _, shard in ipairs(group.shards) do
    local runs_again = (shard.running_s or 0) >= RUNS_AGAIN_S + 2 * (shard.failures[#shard.failures].ran_s or 0)
    if findings[shard] and findings[shard].cause == "outage" and not runs_again then
      table.insert(down, shard)
    end
  end
  if not down[1] or not errors_follow_starts(group) then
    return false
  end
  for _, worker in ipairs(group.workers) do
    if worker.verdict and worker.verdict.reason == causes.BAD_FLEET then
      return true
    end
  end
  local shard_count = 0
  for _, topic in ipairs(group.topics) do
    shard_count = shard_count + topic.shards
  end
  return 2 * #down > shard_count and not began_at_once(down, group)
end

-- ---- Shards that have crashed together ----

---Of the shards that one worker took with it, keeps the finding for those with the most crashes. Each crash comes
---equally long after the start of the shard that causes it, so among them it keeps those whose runs differ least.
---If that leaves several, they are only suspected, and half of them start later than the others.
---@type fun(shards: rules.Shard[], findings: table<rules.Shard, rules.Finding>)
local function narrow_suspects(shards, findings)
  local best = findings[shards[1]]
  for _, shard in ipairs(shards) do
    local finding = findings[shard]
    if finding.count > best.count or finding.count == best.count and finding.spread_s < best.spread_s then
      best = finding
    end
  end
  local suspects = {}
  for _, shard in ipairs(shards) do
    if findings[shard].count == best.count and findings[shard].spread_s <= best.spread_s + SAME_RUN_S then
      table.insert(suspects, findings[shard])
    else
      findings[shard] = nil
    end
  end
  if suspects[2] or best.count < FATAL_EXPIRIES then
    for i, finding in ipairs(suspects) do
      finding.cause = "suspected"
      finding.goes_first = 2 * i <= #suspects + 1
    end
  end
end

---@type fun(group: rules.Group, findings: table<rules.Shard, rules.Finding>)
local function separate_crashes(group, findings)
  local by_crash = {}
  for _, shard in ipairs(group.shards) do
    if findings[shard] and findings[shard].cause == "crashes" then
      local last = shard.failures[#shard.failures]
      local crash = last.worker .. " " .. last.age_s
      by_crash[crash] = by_crash[crash] or {}
      table.insert(by_crash[crash], shard)
    end
  end
  for _, shards in pairs(by_crash) do
    narrow_suspects(shards, findings)
  end
end

-- ---- Workers that have crashed at their first shards ----

---Returns for how long the shard is known to have run after the failure at this position. It seems to run until its
---worker expires, so the time of that worker's silence does not count.
---@type fun(shard: rules.Shard, position: integer, fleet: rules.Fleet): number
local function survived_s(shard, position, fleet)
  local failure = shard.failures[position]
  local owner = fleet.by_id[shard.owner]
  if shard.failures[position + 1] or not owner or not shard.running_s then
    return failure.ran_after_s
  end
  return math.max(failure.ran_after_s, shard.running_s - owner.silent_s)
end

---Any shard of a worker may have crashed it, so each charge has the one that has since run for the shortest time.
---@type fun(group: rules.Group, fleet: rules.Fleet): table<string, rules.Charge[]>
local function list_early_crashes(group, fleet)
  local by_machine, by_crash = {}, {}
  for _, shard in ipairs(group.shards) do
    for i, f in ipairs(shard.failures) do
      if f.kind == "expiry" and not f.proven and not fleet.is_shared[f] then
        local crash = f.worker .. " " .. f.age_s
        if not by_crash[crash] then
          by_crash[crash] = { shard = shard, age_s = f.age_s, elsewhere_s = math.huge }
          by_machine[f.machine] = by_machine[f.machine] or {}
          table.insert(by_machine[f.machine], by_crash[crash])
        end
        by_crash[crash].elsewhere_s = math.min(by_crash[crash].elsewhere_s, survived_s(shard, i, fleet))
      end
    end
  end
  return by_machine
end

---@type fun(cluster: table, group: rules.Group): rules.Causes
local function examine(cluster, group)
  local fleet = { by_id = {}, has_proven = false, busy = 0, is_shared = {}, is_new = find_new_workers(group),
    lease_s = cluster:setting("failover_after_s") }
  for _, worker in ipairs(group.workers) do
    fleet.by_id[worker.id] = worker
    fleet.has_proven = fleet.has_proven or worker.proven
    if worker.running + worker.starting + worker.failing > 0 or worker.failure_age_s then
      fleet.busy = fleet.busy + 1
    end
  end
  find_shared_failures(group, fleet)
  end_outage_for_new_workers(group, fleet)
  local result = { findings = {}, charges = {}, crashes = list_early_crashes(group, fleet), is_new = fleet.is_new,
    is_excused = {} }
  for _, shard in ipairs(group.shards) do
    examine_shard(shard, group, fleet, result)
  end
  excuse_failures_on_blamed_workers(group, fleet, result)
  result.has_bad_fleet = has_bad_fleet(group, result.findings)
  separate_crashes(group, result.findings)
  return result
end

local known = {} ---@type table<rules.Group, rules.Causes>

---@type fun(cluster: table, group: rules.Group): rules.Causes
function causes.of(cluster, group)
  known[group] = known[group] or examine(cluster, group)
  return known[group]
end

return causes
