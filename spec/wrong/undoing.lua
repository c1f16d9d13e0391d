--!veena 2
-- goals: its last goal moves a partition to a member that its earlier goal then empties again.

local enforce, model = require "lib.balance_enforce", require "lib.balance_model"

local avoid = { name = "avoid", plan = enforce.moves, cost = function(_, _, m) return m.id == "m01" and 1 or 0 end }
local refill = { name = "refill", plan = function(plan)
  local p, to = model.partition(plan, "t001", 0), plan.by_id.m01
  if not (model.holds(p, to) or model.immovable(plan, p, p.leader)) then
    model.move(plan, p, p.leader, to, "refill")
  end
end }

return { plan = function(cluster)
  return require("lib.balance").plan(cluster, { goals = { "constraints", avoid, refill } })
end }
