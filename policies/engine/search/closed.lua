--!veena 2
-- Finds the members that a rule keeps every replica off.
--
-- Such a member stays the emptiest one, so each search for balance would begin with it and use up its work there. A
-- sample of the rule's answers therefore decides who is searched last. The sample calls the hook as any search does, so
-- the moves do not depend on how the rule is spelt. A proof from shortcuts.lua only saves the time of that last search.

local model = require "engine.read.model"
local obstacles = require "engine.report.obstacles"
local search = require "engine.search.search"

local closed = {}

local TOPICS = 32 -- to ask about, of those that the donor holds and of those that the receiver does

---Returns the rule that keeps the topic's replicas off the member, false if none does, or nil if it holds them all.
---@type fun(plan: engine.Plan, entry: engine.Holding, from: engine.Member, to: engine.Member): engine.Goal|false|nil
local function ask_about_topic(plan, entry, from, to)
  for _, number in ipairs(entry) do
    local p = model.partition(plan, entry.topic, number)
    if not model.holds(p, to) then
      for _, goal in ipairs(plan.rules) do
        if goal.own_forbids and goal.forbids(plan, p, to, from) then
          return goal
        end
      end
      return false
    end
  end
  return nil
end

---Asks about topics that `holder` has. Returns as ask_about_topic does, for all of them together.
---@type fun(plan: engine.Plan, holder: engine.Member, from: engine.Member, to: engine.Member): engine.Goal|false|nil
local function ask_about_topics(plan, holder, from, to)
  local offered = model.holdings(plan, from)
  local closed_by
  local left = TOPICS
  for listed in search.rotate(plan, model.holdings(plan, holder).entries) do
    local entry = offered.by_topic[listed.topic]
    local answer = entry and ask_about_topic(plan, entry, from, to)
    if answer == false then
      return false
    end
    closed_by = answer or closed_by
    left = left - 1
    if left == 0 then
      break
    end
  end
  return closed_by
end

---A member that is open to only a few topics usually holds those. They are asked about last, because reading what
---every receiver holds would use up the search's work.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): engine.Goal|false
local function sample(plan, from, to)
  local closed_by = ask_about_topics(plan, from, from, to)
  if closed_by == false then
    return false
  end
  local closed_to_own = ask_about_topics(plan, to, from, to)
  if closed_to_own == nil then
    return closed_by or false
  end
  return closed_to_own
end

---Returns the rule that seems to keep every replica off `to`, or nil. The first `from` of a pass supplies the sample.
---@type fun(plan: engine.Plan, from: engine.Member, to: engine.Member): engine.Obstacle?
function closed.guess(plan, from, to)
  local closed_by = plan.closed_by
  if not closed_by then
    return nil
  elseif closed_by[to] == nil then
    closed_by[to] = sample(plan, from, to)
  end
  local goal = closed_by[to]
  return goal and obstacles.of_goal(goal.name) or nil
end

---Returns true if a rule is known to keep every replica off the member.
---@type fun(plan: engine.Plan, to: engine.Member): boolean
function closed.is_proven(plan, to)
  local goal = plan.shortcuts and plan.closed_by[to]
  return goal and require("engine.search.shortcuts").forbids_all(plan, goal, to) or false
end

return closed
