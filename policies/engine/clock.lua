--!veena 2
-- Gives the rebalance its timers and its seed, and records whether a pass has depended on them.
--
-- Every timer counts from a past event, so one that has run out stays so until the cluster changes. A pass that has met
-- no running timer and used no seed would therefore decide the same at any later time, and the test kit does not run it
-- again. That holds only if no other file reads the time, which spec/kit_rest_spec.lua checks.

local clock = {}

local GOLDEN_RATIO = 0x9e3779b97f4a7c15
local ACTIVE_S = 30

-- ---- timers ----

---Returns true while an age that grows with the time is below the limit.
---@type fun(plan: engine.Plan, age_s: number, limit_s: number): boolean
function clock.is_younger(plan, age_s, limit_s)
  if age_s < limit_s then
    plan.depends_on_time = true
    return true
  end
  return false
end

---Returns true for `limit_s` after an event. `at` is in Unix seconds, or nil if the event has never happened.
---@type fun(plan: engine.Plan, at: number?, limit_s: number): boolean
function clock.is_recent(plan, at, limit_s)
  return clock.is_younger(plan, plan.now - (at or 0), limit_s)
end

---A recent move shows that the rebalance is under way, also in a cluster that a spec describes.
---@type fun(plan: engine.Plan, totals: engine.Survey): boolean
function clock.has_just_moved(plan, totals)
  return clock.is_recent(plan, totals.moved_at, ACTIVE_S)
end

---@type fun(plan: engine.Plan): boolean
function clock.is_balancing(plan)
  local round = plan.round
  local is_active = round.memory.is_open == 1 and not round.is_suspended
  return is_active and plan.slots.moving > 0 or clock.has_just_moved(plan, plan.survey)
end

---This includes an event just before the election, for which the rebalance may still have been under way.
---@type fun(plan: engine.Plan, at: number?): boolean
function clock.is_since_election(plan, at)
  return clock.is_recent(plan, at, plan.cluster.leader_for_s + ACTIVE_S)
end

---@type fun(plan: engine.Plan, deadline: number): boolean
function clock.is_before(plan, deadline)
  return clock.is_younger(plan, plan.now, deadline)
end

---Returns true for `limit_s` after the election of the Raft leader.
---@type fun(plan: engine.Plan, limit_s: number): boolean
function clock.is_new_leader(plan, limit_s)
  return clock.is_younger(plan, plan.cluster.leader_for_s, limit_s)
end

---Prefer the timers above: a pass that calls this always depends on the time.
---@type fun(plan: engine.Plan): number
function clock.now(plan)
  plan.depends_on_time = true
  return plan.now
end

---Returns the time for the start of a timer. The pass depends on it only once it reads that timer.
---@type fun(plan: engine.Plan): number
function clock.stamp(plan)
  return plan.now
end

---Rounds up to a minute, so that a reason stays the same from one pass to the next. Long waits get the date too.
---@type fun(plan: engine.Plan, at: number): string
function clock.format(plan, at)
  local is_long = math.max(plan.options.cooldown_s, plan.options.balance_after_s) > 12 * 3600
  local format = is_long and "!%Y-%m-%d %H:%M UTC" or "!%H:%M UTC"
  return os.date(format, math.ceil(math.min(at, 2 ^ 37) / 60) * 60) --[[@as string]] -- A date needs a finite year.
end

-- ---- the seed ----

---The index of an idle cluster stands still, so the time counts too.
---@type fun(plan: engine.Plan)
function clock.draw_seed(plan)
  plan.seed = (plan.cluster.index + math.floor(plan.cluster.now)) * GOLDEN_RATIO >> 34
end

---Returns a number that differs between passes.
---@type fun(plan: engine.Plan): integer
function clock.seed(plan)
  plan.depends_on_time = true
  return plan.seed
end

---Replaces the seed with the next one, and returns that.
---@type fun(plan: engine.Plan): integer
function clock.next_seed(plan)
  plan.seed = (clock.seed(plan) + 1) * GOLDEN_RATIO >> 34
  return plan.seed
end

---Calls cluster:at_risk. The seed makes no difference if no partition is at risk.
---@type fun(plan: engine.Plan, ids: string[], lacking: integer): table[]
function clock.sample_at_risk(plan, ids, lacking)
  local samples = plan.cluster:at_risk(ids, lacking, plan.seed)
  if samples[1] then
    plan.depends_on_time = true
  end
  return samples
end

-- ---- the end of a pass ----

---If a list is too long to show whole, the core draws another sample of it in each pass.
---@type fun(lists: table?): boolean
local function has_partial_sample(lists)
  for _, list in pairs(lists or {}) do
    if type(list) == "table" and list[1] and list.total and list.total > #list then
      return true
    end
  end
  return false
end

---Returns true if a later pass could decide otherwise on the same cluster.
---@type fun(plan: engine.Plan): boolean
function clock.has_mattered(plan)
  for _, goal in ipairs(plan.goals) do
    if has_partial_sample(goal.listed) then
      return true
    end
  end
  return plan.depends_on_time or has_partial_sample(plan.totals)
end

return clock
