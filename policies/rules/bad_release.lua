--!veena 2
-- A new worker that fails shards which run elsewhere is unready until it passes a trial with one shard. Its first
-- pause is short, because a rollout waits for it.
--
-- A release can also fail only after its worker has become ready. Each later worker must then run for longer than that
-- one did, so the rollout stops at the first failure.

local causes = require "rules.causes"
local probation = require "rules.probation"

local ELSEWHERE_S = 3
local TERMS = { blame = "release", first_pause_s = 30, alone_s = ELSEWHERE_S }
-- One shard must not make a ready worker unready.
local TERMS_IF_READY = { blame = "release", first_pause_s = 30, alone_s = math.huge }
local CRASH_KEPT_S = 300
local OUTLAST = 1.5 -- times the life of the worker that failed

local rule = { name = "bad_release" }

---Decides on a worker whose process has been restarted after a crash. It may have a better release by now, so it gets
---no pause beyond the delay of any restarted worker, and its first shard that runs ends the verdict.
---@type fun(worker: rules.Worker, crashes: rules.Charge[]): liveness.Blame?
local function decide_on_crashes(worker, crashes)
  if not worker.age_s or worker.running > 0 and worker.starting == 0 then
    return nil
  end
  local kept_s = math.min(worker.cleared_age_s or CRASH_KEPT_S, CRASH_KEPT_S)
  for _, crash in ipairs(crashes) do
    if crash.age_s < kept_s and crash.elsewhere_s >= ELSEWHERE_S then
      return { blame = "release",
        reason = "an earlier process of this name has crashed while it started shards that run on other workers" }
    end
  end
  return nil
end

---A worker that has joined since that one's first error, and has outlasted it, shows that the release has been fixed.
---@type fun(failed: rules.Worker, needed_s: number, group: rules.Group): boolean
local function is_outlasted(failed, needed_s, group)
  for _, other in ipairs(group.workers) do
    local is_later = other.age_s and other.age_s <= failed.first_error_age_s
    if is_later and other.proven and other.running > 0 and not other.last_error_age_s and other.age_s > needed_s then
      return true
    end
  end
  return false
end

---Returns a new worker that has failed, and that this one has yet to outlast.
---@type fun(worker: rules.Worker, group: rules.Group, found: rules.Causes): rules.Worker?
local function find_late_failure(worker, group, found)
  for _, other in ipairs(group.workers) do
    local is_blamed = other.verdict and other.verdict.blame == "release"
    if found.is_new[other.id] and other ~= worker and (is_blamed or causes.has_recent_error(other)) then
      local needed_s = OUTLAST * causes.brief_life_s(other)
      if causes.clean_s(worker) <= needed_s and not is_outlasted(other, needed_s, group) then
        return other
      end
    end
  end
  return nil
end

---@type fun(cluster: table, worker: rules.Worker, group: rules.Group, found: rules.Causes): liveness.Blame?
local function decide_on_unproven(cluster, worker, group, found)
  local verdict = probation.decide(cluster, worker, group, TERMS)
    or decide_on_crashes(worker, found.crashes[worker.machine] or {})
  local is_pardoned = worker.cleared_age_s and worker.cleared_age_s < causes.clean_s(worker)
  if not worker.age_s or is_pardoned or verdict and verdict.blame then
    return verdict
  end
  local failed = find_late_failure(worker, group, found)
  if not failed then
    return verdict
  end
  return { unready = true, pause_s = verdict and verdict.pause_s,
    reason = ("shards began to fail on the new worker %s soon after its start, so this one must run without errors "
      .. "for longer"):format(failed.id) }
end

---@type fun(cluster: table, worker: rules.Worker, group: rules.Group): liveness.Blame?
function rule.decide_worker(cluster, worker, group)
  local found = causes.of(cluster, group)
  if found.has_bad_fleet and causes.has_recent_error(worker) then
    return { blame = "release", pause_s = TERMS.first_pause_s, reason = causes.BAD_FLEET }
  elseif not worker.proven then
    return decide_on_unproven(cluster, worker, group, found)
  elseif found.is_new[worker.id] then
    return probation.decide(cluster, worker, group, TERMS_IF_READY)
  end
  return nil
end

return rule
