--!veena 2
-- What all searches share: when to stop, and where to start.
--
-- A policy keeps no state, and one pass can read only a part of a large cluster. So each pass takes another slice of
-- the topics, and starts elsewhere in every long list.

local budget = require "engine.budget"
local clock = require "engine.clock"
local model = require "engine.read.model"
local outcome = require "engine.report.outcome"
local slots = require "engine.admit.slots"

local search = {}

local FRUITFUL <const> = 10 -- changes from one slice

---Returns true while the current step has a free slot and work left.
---@type fun(plan: engine.Plan): boolean
function search.is_open(plan)
  return plan.budget.work > 0 and slots.free(plan) > 0
end

---Starts a new allowance of work.
---@type fun(plan: engine.Plan)
function search.renew(plan)
  local account = plan.budget
  if account.work <= 0 then
    outcome.interrupt(plan, plan.goal)
  end
  if budget.is_quarter_spent(account) then
    model.forget(plan)
  end
  budget.renew(account)
end

---Iterates over a list while there is work left. If the list is long, each pass starts elsewhere, so that no item can
---starve the others.
---@generic T
---@param plan engine.Plan
---@param list T[]
---@return fun(): T
function search.rotate(plan, list)
  local account = plan.budget
  local count = #list
  local at = 0
  if count > 16 or plan.is_large and count > 1 then
    at = clock.seed(plan)
  end
  local stop = at + count
  return function()
    if at < stop and account.work > 0 then
      at = at + 1
      return list[(at - 1) % count + 1]
    end
  end
end

---Calls `run` on one slice of the topics after another while there is work left, until it plans something or returns
---true.
---@type fun(plan: engine.Plan, run: fun(): any)
function search.each_slice(plan, run)
  local planned = #plan.intents
  for _ = 1, plan.slices do
    if plan.budget.work <= 0 or run() or #plan.intents > planned then
      return
    end
    plan.slice = plan.slice % plan.slices + 1
  end
end

---The same for a search that needs a free slot.
---@type fun(plan: engine.Plan, run: fun(): any)
function search.each_slice_while_open(plan, run)
  search.each_slice(plan, function() return slots.free(plan) <= 0 or run() end)
end

---The same for a search that can exhaust a slice of a large cluster long before the slots are full. A slice that has
---yielded many changes gets its work back, and the search goes on with the next one.
---@type fun(plan: engine.Plan, run: fun(): any)
function search.fill_slots(plan, run)
  local start = #plan.intents
  for _ = 1, plan.slices do
    local planned = #plan.intents
    local work = plan.budget.work
    if work <= 0 or slots.free(plan) <= 0 or run() then
      return
    elseif #plan.intents > start then
      if #plan.intents < planned + FRUITFUL or plan.slices == 1 or slots.free(plan) <= 0 then
        return
      end
      budget.refund(plan.budget, work)
      if budget.is_half_spent(plan.budget) then
        return
      end
    end
    plan.slice = plan.slice % plan.slices + 1
  end
end

return search
