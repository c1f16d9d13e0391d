--!veena 2
-- The pause and the trial of a worker on which shards fail, for the rules bad_machine and bad_release.
--
-- The pause begins with the first failure, or the worker would attract more shards as the emptiest. The worker is
-- blamed only once the shards have run elsewhere. After the pause, the core sends it one shard.

local causes = require "rules.causes"

local probation = {}

local PAUSE_MAX_S = 3600
local TRIAL_S = 15 -- The worker passes if nothing has failed by then, and nothing is still starting.
local NO_TRIAL_S = 600 -- A verdict ends if the worker has got no shard for this long after its pause.
local EVIDENCE_S = 300 -- The evidence has every failure of at least this age.
local ELSEWHERE_S = 10

---@class rules.Terms
---@field blame "machine"|"release"
---@field first_pause_s number
---@field alone_s number for how long a single shard must run elsewhere to prove the blame

---Returns the failures that count against the worker. The end of a verdict, as by an uncordon, forgives earlier ones.
---@type fun(cluster: table, worker: rules.Worker, group: rules.Group): rules.Charge[]
local function list_charges(cluster, worker, group)
  local charges = {}
  for _, charge in ipairs(causes.of(cluster, group).charges[worker.id] or {}) do
    if charge.age_s < (worker.cleared_age_s or math.huge) and (worker.verdict or charge.age_s < EVIDENCE_S) then
      table.insert(charges, charge)
    end
  end
  return charges
end

---Returns a shard that proves the blame.
---@type fun(charges: rules.Charge[], terms: rules.Terms): rules.Shard?
local function find_proof(charges, terms)
  local first
  for _, charge in ipairs(charges) do
    if charge.elsewhere_s >= terms.alone_s then
      return charge.shard
    elseif charge.elsewhere_s >= ELSEWHERE_S then
      if first and first ~= charge.shard then
        return first
      end
      first = charge.shard
    end
  end
  return nil
end

---@type fun(worker: rules.Worker, charges: rules.Charge[]): boolean
local function has_failed_trial(worker, charges)
  for _, charge in ipairs(charges) do
    if worker.trial_age_s and charge.age_s <= worker.trial_age_s then
      return true
    end
  end
  return false
end

---@type fun(worker: rules.Worker): boolean
local function has_served(worker)
  if worker.trial_age_s then
    -- A shard that keeps failing some seconds after its start runs for most of the time.
    local has_erred = causes.has_recent_error(worker) and (worker.last_error_age_s or math.huge) <= worker.trial_age_s
    return worker.trial_age_s >= TRIAL_S and worker.starting + worker.failing == 0 and not has_erred
  end
  return worker.failure_age_s >= worker.verdict.pause_s + NO_TRIAL_S
end

---@type fun(cluster: table, worker: rules.Worker, group: rules.Group, terms: rules.Terms): liveness.Blame?
function probation.decide(cluster, worker, group, terms)
  if not worker.failure_age_s then
    return nil
  end
  local charges = list_charges(cluster, worker, group)
  local last = worker.verdict
  if last and last.unready and last.pause_s == 0 then -- That verdict was for the errors of another worker.
    last = nil
  end
  local has_other_cause = not charges[1] and worker.failure_age_s < EVIDENCE_S
  if has_other_cause or not (last or charges[1]) then
    return nil
  end
  local pause_s = terms.first_pause_s
  if last and has_failed_trial(worker, charges) then
    pause_s = math.min(math.max(2 * last.pause_s, pause_s), PAUSE_MAX_S)
  elseif last and has_served(worker) then
    return nil
  elseif last then
    pause_s = last.pause_s
  end
  if last and last.blame then
    return { blame = terms.blame, pause_s = pause_s, reason = last.reason }
  end
  local proof = find_proof(charges, terms)
  if proof then
    return { blame = terms.blame, pause_s = pause_s,
      reason = ("%s/%d failed there, and runs on another worker"):format(proof.topic, proof.partition) }
  end
  return { pause_s = pause_s, reason = "a shard has failed there, and the cause is not known yet" }
end

return probation
