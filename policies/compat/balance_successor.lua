--!veena 2
-- lib.balance_successor of 0.3.0. Its obstacles are texts.

local model = require "engine.model"
local report = require "engine.report"
local successor = require "engine.successor"

local PLAN_KEY = require("engine.exposure").PLAN_KEY

---@type fun(obstacle: engine.Obstacle?): string?
local function name(obstacle)
  return obstacle and report.name_obstacle(obstacle)
end

return {
  why_fixed = function(p) return name(successor.why_fixed(p)) end,
  objection = function(plan, p, to) return name(successor.objection(plan[PLAN_KEY], p, to)) end,
  choose = function(plan, p, accept) return successor.choose(plan[PLAN_KEY], p, accept) end,
  compare = function(plan, ...) return model.compare(plan[PLAN_KEY], ...) end,
}
