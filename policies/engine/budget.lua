--!veena 2
-- Counts the work of a decision, so that it fits the sandbox's budget on any cluster.
--
-- Work is an estimate of instructions, which each search charges for what it does. Every step gets an allowance of its
-- own, so a blocked goal cannot starve the next one. The charges decide where a search stops, and with that which
-- moves a large cluster gets.

local budget = {}

---@class engine.Budget
---@field work number what is left of the current allowance. Any module may read it.
---@field spent number the work of the earlier allowances
---@field refunded number the work of successful searches, which was given back
---@field beside_repairs? number in a step that has a repair, the instructions left for the preferences of other moves
---@field is_too_slow table<table, boolean> the goals and rules whose preference has run out of work for a repair

---By goal or rule, the instructions that its preference has taken for one repair.
---@alias engine.RepairWork table<table, number>

local ALLOWANCE <const> = 3000000   -- for one step of a rebalance, or for one placement
local PASS_LIMIT <const> = 32000000 -- After this, the remaining goals wait for the next pass.
local REFUND_LIMIT <const> = 8e6

budget.ALLOWANCE = ALLOWANCE
budget.MOVES_MAX = 500 -- One allowance is not enough to plan more, so no step lists more candidates at once.
budget.CALL_WORK = 200 -- for a call of a rule, besides the instructions that the sandbox counts
-- An ordered search stops here, and leaves the second half of its allowance to a random one.
budget.RESERVE = ALLOWANCE / 2

---@return engine.Budget
function budget.new()
  return { work = ALLOWANCE, spent = 0, refunded = 0, is_too_slow = {} }
end

---@param account engine.Budget
---@param work number
function budget.charge(account, work)
  account.work = account.work - work
end

---@type fun(account: engine.Budget): boolean
function budget.is_half_spent(account)
  return account.work <= ALLOWANCE / 2
end

---@type fun(account: engine.Budget): boolean
function budget.is_quarter_spent(account)
  return account.work < ALLOWANCE * 0.75
end

---@type fun(account: engine.Budget): boolean
function budget.is_pass_spent(account)
  return account.spent > PASS_LIMIT
end

---@type fun(account: engine.Budget): boolean
function budget.is_pass_half_spent(account)
  return account.spent > PASS_LIMIT / 2
end

---Notes that the step has a repair. A preference that never returns for another of its moves would exhaust the
---sandbox's budget, and take the repair with it. So those calls share a limit, which is well within that budget.
---@type fun(account: engine.Budget)
function budget.protect_repairs(account)
  account.beside_repairs = account.beside_repairs or PASS_LIMIT / 2
end

---@type fun(account: engine.Budget)
function budget.end_step(account)
  account.beside_repairs = nil
end

---Calls a `cost` or an `urgency` in a step that has a repair, and charges its instructions. A preference must not hold
---a repair back, so it fails once it has taken a whole allowance for one, and the later repairs do not call it.
---@param account engine.Budget
---@param owner table the goal or the rule
---@param repair engine.RepairWork? nil if the call is for another move
---@param cluster table
---@param try function the view's private method that calls a hook within a limit
---@param ... any the hook and its arguments
---@return any result the hook's, or else the message of its error
---@return boolean has_failed
function budget.try_preference(account, owner, repair, cluster, try, ...)
  local before = repair and repair[owner] or 0
  local limit = repair and ALLOWANCE - before or account.beside_repairs
  if limit < 1 or repair and account.is_too_slow[owner] then
    return "it takes too long, so repairs go on without it", true
  end
  local spent, result, has_failed = try(cluster, limit, ...)
  if not repair then
    account.beside_repairs = limit - spent
  elseif spent < limit then
    repair[owner] = before + spent
  else
    account.is_too_slow[owner] = true
    budget.extend(account, before) -- The other needs get that work back.
    repair[owner] = nil
    return result, has_failed
  end
  account.work = account.work - spent
  return result, has_failed
end

---Starts a new allowance.
---@type fun(account: engine.Budget)
function budget.renew(account)
  account.spent = account.spent + ALLOWANCE - account.work
  account.work = ALLOWANCE
end

---Sets what is left of the current allowance.
---@type fun(account: engine.Budget, work: number)
function budget.set_left(account, work)
  account.work = work
end

---Adds to the current allowance.
---@type fun(account: engine.Budget, work: number)
function budget.extend(account, work)
  account.work = account.work + work
  account.spent = account.spent + work
end

---Gives back the work of a search that has found a move, so that a pass can fill many slots. `work` is what was left
---before that search.
---@type fun(account: engine.Budget, work: number)
function budget.refund(account, work)
  if account.refunded < REFUND_LIMIT then
    account.refunded = account.refunded + work - account.work
    account.work = work
  end
end

---Gives back what the preferences have taken for a repair that has found its target. A slow `cost` would otherwise use
---up the allowance after a few repairs, and leave the other slots empty.
---@type fun(account: engine.Budget, repair: engine.RepairWork)
function budget.refund_preferences(account, repair)
  local work = account.work
  for _, spent in pairs(repair) do
    work = work + spent
  end
  budget.refund(account, work)
end

---Returns true once the pass has planned so many moves that it cannot afford the best choice for each.
---@type fun(account: engine.Budget): boolean
function budget.has_refunded_much(account)
  return account.refunded > REFUND_LIMIT / 4
end

---Calls `run` with an allowance of its own, and then continues the current one.
---@type fun(account: engine.Budget, allowance: number, run: function)
function budget.run_apart(account, allowance, run)
  local work = account.work
  account.work = allowance
  run()
  account.spent = account.spent + allowance - account.work
  account.work = work
end

return budget
