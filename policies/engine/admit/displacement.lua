--!veena 2
-- Aborts the moves in flight that keep a repair from starting, because they have the slots, a member's share of them,
-- or what a rule of the policy permits.

local budget = require "engine.budget"
local changes = require "engine.admit.changes"
local slots = require "engine.admit.slots"

local displacement = {}

---@type fun(a: engine.OptionalMove, b: engine.OptionalMove): boolean
local function is_less_advanced(a, b)
  return a.done < b.done
end

---Lists the moves that may be aborted, in the order in which they should be.
---@type fun(plan: engine.Plan, is_critical: boolean?): engine.OptionalMove[]
local function list_candidates(plan, is_critical)
  local list = {}
  for _, kind in ipairs{ plan.slots.optional, is_critical and plan.slots.needed or nil } do
    local sorted = table.move(kind, 1, #kind, 1, {})
    table.sort(sorted, is_less_advanced)
    table.move(sorted, 1, #sorted, #list + 1, list)
  end
  budget.charge(plan.budget, 60 * #list)
  return list
end

---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause, aborted: engine.Move[]): boolean
local function can_start(plan, move, cause, aborted)
  budget.charge(plan.budget, 70 * #aborted)
  if not slots.would_fit(plan, move, aborted) then
    return false
  end
  return not plan.held or require("engine.admit.held").permits_without(plan, move, cause, aborted)
end

---Returns the `chosen` moves, and the first `count` of the list.
---@type fun(chosen: engine.Move[], list: engine.Move[], count: integer): engine.Move[]
local function join(chosen, list, count)
  return table.move(list, 1, count, #chosen + 1, table.move(chosen, 1, #chosen, 1, {}))
end

---Returns the copies to or from one of the move's two members.
---@type fun(move: engine.Move, list: engine.Move[]): engine.Move[]
local function list_related(move, list)
  local is_member = { [move.to] = true, [move.p.leader] = true }
  local related = {}
  for _, other in ipairs(list) do
    if is_member[other.to] or is_member[other.p.leader] then
      table.insert(related, other)
    end
  end
  return related
end

---Returns the moves to abort, or nil if none need be or none would help. It bisects for the shortest start of the list
---that is enough, whose last move is then needed, and repeats that among the moves before it. If the work runs out,
---it takes those of them that share a member with the move, or else all.
---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause, is_critical: boolean?): engine.Move[]?
local function choose(plan, move, cause, is_critical)
  if can_start(plan, move, cause, {}) then
    return nil
  end
  local list = list_candidates(plan, is_critical)
  if not can_start(plan, move, cause, list) then
    return nil
  end
  local chosen = {}
  local enough = #list
  repeat
    local too_few = 0
    while enough - too_few > 1 do
      local middle = (too_few + enough) // 2
      if can_start(plan, move, cause, join(chosen, list, middle)) then
        enough = middle
      else
        too_few = middle
      end
    end
    table.insert(chosen, list[enough])
    enough = enough - 1
    if can_start(plan, move, cause, chosen) then
      return chosen
    end
  until enough == 0 or plan.budget.work <= 0
  local related = list_related(move, join({}, list, enough))
  related = join(chosen, related, #related)
  if can_start(plan, move, cause, related) then
    return related
  end
  return join(chosen, list, enough)
end

---Aborts what is in the move's way. With `is_critical`, that may also be the move of a drain or of a safer repair.
---Returns true if the move must now wait for the next pass.
---
---Under rules it starts at once instead. The next pass might choose another target, which a rule refuses, and the
---aborted move would then start again.
---@type fun(plan: engine.Plan, move: engine.Move, cause: engine.Cause, is_critical: boolean?): boolean
function displacement.make_way(plan, move, cause, is_critical)
  local aborted = not budget.is_half_spent(plan.budget) and choose(plan, move, cause, is_critical)
  if not aborted then
    return false
  end
  local had_slot = slots.free(plan) > 0
  slots.give_up(plan, aborted)
  for _, other in ipairs(aborted) do
    changes.abort(plan, other, ("the repair of %s/%d needs the slot"):format(move.p.topic, move.p.partition))
  end
  if plan.held then
    return false
  end
  slots.earmark(plan, move, had_slot)
  return true
end

return displacement
