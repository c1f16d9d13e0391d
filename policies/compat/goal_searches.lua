--!veena 2
-- The `plan` functions of lib.balance_enforce. They have a module of their own, because goals.lua must recognise them,
-- and a file is loaded once for each name under which it is required.

local PLAN_KEY = require("engine.exposure").PLAN_KEY

return {
  moves = function(plan) require("engine.enforce").moves(plan[PLAN_KEY]) end,
  transfers = function(plan) require("engine.enforce").transfers(plan[PLAN_KEY]) end,
}
