--!veena 2
-- Leaders are in the first site of a list that has a replica to lead: veena policy set layout order=b,a

local goal = {
  name = "leader_order",
  leader_cost = function(plan, _, m)
    local rank = 0
    for site in plan.params.order:gmatch("[^,%s]+") do
      if site == m.site then
        break
      end
      rank = rank + 1
    end
    return rank
  end,
}

local layout = require("shipped.layout").with(goal)
layout.params.order = "r1,r2"
return layout
