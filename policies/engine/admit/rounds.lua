--!veena 2
-- Decides when the balance may move. It moves in *rounds*, which bound its moves whatever the goals and the load do.
--
--   * An event starts a round at once, also in the middle of another. Events are the changes of the members, the
--     settings and the policies. That round leaves a rate alone until it finds a gap that noise cannot explain.
--   * A change in the number of replicas or of eligible workers starts a round that leaves the load alone. So does a
--     new Raft leader, if its predecessor was balancing.
--   * A *tenant* is a stateless topic of one shard. One that comes or goes starts no round, and ends one that is idle,
--     so that it restarts no other. With tenants, the counts always wait for a round.
--   * Otherwise a round starts once an imbalance has lasted, as imbalances.lua decides, and a pause has passed since
--     the last such round. That pause doubles each time, until the fleet has been calm for an hour.
--   * The averages cover the time since the imbalance began, until its round ends. So the round does not chase bursts.
--   * A round ends when it has nothing left to do, or when it has made about one move for each replica.
--   * Noise cannot change counts without load reports, or a goal's preference. Those use up the last round's moves
--     at any time.
--
-- A step that has to wait still searches, because that shows whether the imbalance lasts. Its changes count as made
-- until the step ends. Repairs, drains, full disks and broken rules never wait.

local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local imbalances = require "engine.admit.imbalances"
local model = require "engine.read.model"
local obstacles = require "engine.report.obstacles"
local outcome = require "engine.report.outcome"
local slots = require "engine.admit.slots"
local sums = require "engine.goals.sums"

local rounds = {}

---What the core keeps for the next pass. It stores only numbers, so 0 stands for false or for never.
---@class engine.RoundMemory
---@field digest number that of the members, the settings and the policies
---@field tenants number a digest of the tenants; 0 without any
---@field replicas number how many there are, apart from tenants
---@field eligible number how many members are
---@field standing number it rises when a worker that was held back may get shards again
---@field is_open number
---@field is_idle number it is open only to wait for reports, or for the end of a hold
---@field covers_load number the goals for a load may move
---@field is_lasting number no event has started the round
---@field is_proven number it may move for a slight gap in a rate; `open` and `holds` decide that
---@field left number the moves that it may still make
---@field planned number the moves that the last pass has planned for it
---@field active_at number when the round last had something to do, or until when it expects to
---@field ended_at number when a round without an event last had something to do
---@field pause_s number the least time from then until the next one
---@field began_at number when the imbalance began that the round corrects, or else the round itself
---@field since number when the imbalance began that is due first; 0 if the last pass has found none
---@field due_at number when it will have lasted
---@field doubtful number noise could explain it
---@field goal number the position of its goal; 0 without any timer

---@class engine.Round
---@field memory engine.RoundMemory
---@field has_event boolean
---@field is_suspended? boolean the round only waits for its last copies, after which some searches have yet to run
---@field is_waiting? boolean the changes of the current step have to wait
---@field has_run? boolean a step of the balance has run in this pass
---@field is_busy? boolean one that need not wait has found something to do
---@field is_counted? boolean the current step's changes count against the round
---@field step engine.Move[] the changes that the current step has proposed
---@field holds integer the outcome's `held_count` when it began
---@field wishes engine.Wish[] for each step that had to wait

-- ---- the start of a pass ----

---@type fun(plan: engine.Plan): boolean
local function balances_rate(plan)
  return plan.sums ~= nil or plan.leader_sums ~= nil or plan.options.metric ~= "bytes"
end

---@type fun(m: engine.Member): boolean
local function is_empty(m)
  return m.singles + m.replicas == 0 and not m.has_zero_weight
end

---@type fun(plan: engine.Plan, covers_load: number, is_lasting: boolean)
local function open(plan, covers_load, is_lasting)
  local memory = plan.round.memory
  local waiting = memory.since > 0 and plan.goals[memory.goal]
  local awaits_rate = waiting and imbalances.is_rate(waiting)
  local is_proven = is_lasting or memory.is_open == 1 and memory.is_idle == 0 and memory.is_proven == 1
  memory.began_at = waiting and memory.since or clock.stamp(plan)
  memory.is_open = 1
  memory.is_idle = 0
  memory.covers_load = covers_load
  memory.is_lasting = is_lasting and 1 or 0
  memory.is_proven = (is_proven or plan.options.balance_after_s == 0) and 1 or 0
  memory.left = fleet.count_replicas(plan) + #plan.members
  memory.active_at = clock.stamp(plan)
  if covers_load > 0 and awaits_rate then
    memory.active_at = memory.active_at + plan.options.average_s -- The averages lag, so more moves will follow.
  end
  if is_lasting or covers_load > 0 and not awaits_rate then -- Frequent events must not put off a slight imbalance.
    imbalances.take_timers(plan)
  end
end

---@type fun(plan: engine.Plan): number
local function find_start(plan)
  local memory = plan.round.memory
  return math.max(memory.due_at, memory.ended_at + memory.pause_s)
end

---@type fun(plan: engine.Plan)
local function open_lasting(plan)
  local memory = plan.round.memory
  if memory.since - memory.ended_at >= imbalances.HOUR_S then
    memory.pause_s = 0
  end
  memory.pause_s = math.min(imbalances.HOUR_S, math.max(2 * memory.pause_s, plan.options.balance_after_s))
  local goal = plan.goals[memory.goal]
  open(plan, goal and goal.find_gap and 1 or 0, true)
end

---The round ended with the last Raft leader, but the stored state shows whether there was one.
---@type fun(plan: engine.Plan): boolean
local function was_balancing(plan)
  for _, m in ipairs(plan.eligible) do
    local has_joined = clock.is_since_election(plan, plan.cluster:member(m.id).status_since) and not m.has_zero_weight
    if is_empty(m) or has_joined then
      return true
    end
  end
  return plan.slots.moving > 0 or clock.is_since_election(plan, model.totals(plan).moved_at)
end

---Call this once the moves in flight have been read.
---@type fun(plan: engine.Plan)
function rounds.begin(plan)
  local memory = { digest = 0, tenants = 0, replicas = 0, eligible = 0, is_open = 0, is_idle = 0, covers_load = 0,
    is_lasting = 0, left = 0, planned = 0, active_at = 0, ended_at = 0, pause_s = 0, began_at = 0, since = 0,
    due_at = 0, doubtful = 0, goal = 0, standing = 0, is_proven = 0 }
  local is_known, started, digest, tenants, shards, standing = plan.cluster:engine_round(memory, plan.options)
  plan.round = { memory = memory, step = {}, holds = 0, wishes = {}, has_event = memory.digest ~= digest }
  memory.left = math.max(0, memory.left - math.min(memory.planned, started))
  memory.planned = 0
  local has_clock_jumped = clock.is_before(plan, math.max(memory.since, memory.ended_at) - 1)
  if has_clock_jumped then
    imbalances.take_timers(plan)
  end
  local replicas = shards or fleet.count_replicas(plan)
  -- A broken tenant makes its workers ineligible for a while, which must restart no other tenant.
  local has_other_counts = memory.replicas ~= replicas or tenants == 0 and memory.eligible ~= #plan.eligible
    or (standing or 0) > memory.standing
  if memory.left == 0 or memory.is_idle == 1 and memory.tenants ~= tenants then
    memory.is_open = 0
  end
  local is_suspended = memory.is_idle == 1 and plan.slots.moving > 0 and balances_rate(plan)
    and not clock.is_recent(plan, memory.active_at, fleet.REPORT_S)
  if not is_known and plan.options.balance_after_s > 0 and clock.is_new_leader(plan, fleet.REPORT_S) then
    open(plan, 0, false)
    memory.is_open = was_balancing(plan) and 1 or 0
  elseif plan.round.has_event or plan.options.balance_after_s == 0 or has_clock_jumped then
    open(plan, 1, false)
    memory.ended_at = 0
  elseif memory.since > 0 and not clock.is_before(plan, find_start(plan)) then
    open_lasting(plan)
  elseif has_other_counts and (memory.is_open == 0 or is_suspended) then
    open(plan, 0, false)
  end
  plan.round.is_suspended = is_suspended and memory.is_idle == 1
  if plan.round.is_suspended and memory.is_lasting == 0 then
    memory.covers_load = 0 -- No imbalance has lasted, so it would resume with whatever burst the averages hold by then.
  end
  memory.digest = digest
  memory.tenants = tenants
  memory.replicas = replicas
  memory.eligible = #plan.eligible
  memory.standing = standing or 0
end

---Returns true once the round has made a third of its moves, which few fleets need unless the goals undo each other.
---@type fun(plan: engine.Plan): boolean
function rounds.is_long(plan)
  return plan.round.memory.left < 2 / 3 * plan.round.memory.replicas
end

---Returns the period that the averages should cover until the next pass.
---@type fun(plan: engine.Plan): number
function rounds.find_period(plan)
  local memory = plan.round.memory
  local age_s = 0.0
  if memory.is_open == 1 and memory.covers_load > 0 then
    age_s = clock.stamp(plan) - memory.began_at
  elseif memory.since > 0 and memory.doubtful == 0 then -- A real change must not be seen late for a whole hour.
    age_s = clock.stamp(plan) - memory.since
  end
  return math.max(plan.options.average_s, math.min(age_s, imbalances.CLEAR * plan.options.average_s))
end

-- ---- the steps ----

---Returns true if a reported number limits the moves for the counts, or will once a new Raft leader has the reports.
---@type fun(plan: engine.Plan): boolean
local function depends_on_load(plan)
  return plan.survey.mean > 0 or balances_rate(plan) and (plan.has_load or fleet.is_of_workers(plan))
end

---@type fun(plan: engine.Plan, goal: engine.Goal): boolean
local function must_wait(plan, goal)
  local memory = plan.round.memory
  local is_closed = memory.is_open == 0 or plan.round.is_suspended == true
  if goal.find_gap then
    local has_waited = memory.is_lasting == 1 or plan.options.balance_after_s == 0
    return is_closed or memory.covers_load == 0 or not has_waited and sums.is_young(plan, assert(goal.metric))
  elseif goal.balances and (depends_on_load(plan) or memory.tenants > 0) then
    return is_closed
  end
  return memory.left == 0
end

---Transfers that even out the numbers of leaderships copy nothing and read no load, so they never wait.
---@type fun(plan: engine.Plan)
function rounds.begin_step(plan)
  local round = plan.round
  local goal = plan.goal
  local is_preference = goal.is_own and not goal.problem and plan.position > 1
  if plan.plans_transfers then
    round.is_counted = goal.find_gap ~= nil
  else
    round.is_counted = plan.cause.kind == "balance" or is_preference and plan.cause.kind == "goal"
  end
  if round.is_counted then
    round.step = {}
    round.has_run = true
    round.is_waiting = must_wait(plan, goal)
    round.holds = plan.outcome.held_count
  end
end

---Notes changes that the current step proposes. Returns true if they have to wait, and then they only take their slots.
---The first move for a rate decides whether an event's round has found a gap that noise cannot explain.
---@type fun(plan: engine.Plan, moves: engine.Move[]): boolean?
function rounds.holds(plan, moves)
  local round = plan.round
  local is_unproven = round.memory.is_proven == 0 and not round.is_waiting
  if is_unproven and moves[1].to and is_empty(moves[1].to) and not fleet.is_of_workers(plan) then
    round.memory.is_proven = 1 -- Filling a new broker with bytes leaves only a slight gap in its rates.
  elseif is_unproven and round.is_counted and not round.step[1] and imbalances.is_rate(plan.goal) then
    round.is_waiting = imbalances.is_slight(plan, plan.goal, moves[1])
    round.memory.is_proven = round.is_waiting and 0 or 1
  end
  table.move(moves, 1, #moves, #round.step + 1, round.step)
  return round.is_waiting
end

---@type fun(plan: engine.Plan, move: engine.Move)
local function undo(plan, move)
  if plan.plans_transfers then
    model.shift_leader(plan, move.p, assert(move.from))
    plan.slots.transfers = plan.slots.transfers + 1
  else
    model.take_back(move)
    slots.occupy(plan, move.p, -1)
  end
  move.p.busy = false
  outcome.postpone(plan, move.p, plan.cause.kind, obstacles.ROUND)
end

---@type fun(plan: engine.Plan)
function rounds.end_step(plan)
  local round = plan.round
  if not round.is_counted then
    return
  end
  local moves = round.step
  local has_wish = moves[1] ~= nil or plan.outcome.held_count > round.holds
  if not round.is_waiting then
    round.is_busy = round.is_busy or has_wish
    round.memory.planned = round.memory.planned + #moves
  elseif has_wish then
    local move = moves[1]
    local is_whole = move and slots.free(plan) >= 2 and plan.options.max_bytes == 0 -- An exchange needs two slots.
    local after = is_whole and imbalances.find_gap(plan, plan.goal, move.from, move.to)
    for i = #moves, 1, -1 do
      undo(plan, moves[i])
    end
    local gain = after and imbalances.find_gap(plan, plan.goal, move.from, move.to) - after or nil
    local first = round.wishes[1]
    if plan.goal.find_gap or not (first and first.goal.find_gap) then -- An uneven load also lets the counts move.
      table.insert(round.wishes, { goal = plan.goal, move = move, gain = gain })
    end
  end
  round.is_waiting = nil
end

-- ---- the end of a pass ----

---Call this after the last step.
---@type fun(plan: engine.Plan)
function rounds.finish(plan)
  local round = plan.round
  local memory = round.memory
  -- A round for a rate becomes idle before its last copies end, or it would chase bursts for as long as they take.
  local has_searched = plan.slots.moving == 0 or plan.slots.moves > 0 and plan.has_load and balances_rate(plan)
  local is_conclusive = round.has_run and has_searched and not plan.outcome.unfinished_goal
  imbalances.update(plan, is_conclusive)
  if round.wishes[1] then
    outcome.await_round(plan, plan.goals[memory.goal] or round.wishes[1].goal, find_start(plan))
  end
  if memory.is_open > 0 then -- It stays open until every member has reported after the last move.
    if round.is_busy or not is_conclusive then
      -- A hold may last for hours, in which the round would chase any burst. But a rule may only pace the moves.
      local recent = plan.cluster:engine_recent(plan.outcome.holds[1] and imbalances.HOUR_S / 2 or fleet.REPORT_S)
      local is_stuck = is_conclusive and memory.planned + plan.slots.moving + recent.moves + recent.transfers == 0
      memory.is_idle = is_stuck and 1 or 0
      memory.is_proven = is_stuck and 0 or memory.is_proven
      memory.active_at = math.max(memory.active_at, clock.now(plan))
      if memory.is_lasting == 1 then
        memory.ended_at = clock.now(plan)
      end
    elseif plan.slots.moving == 0
      and not (depends_on_load(plan) and clock.is_recent(plan, memory.active_at, fleet.REPORT_S)) then
      memory.is_open = 0
    else
      memory.is_idle = 1
    end
  end
end

return rounds
