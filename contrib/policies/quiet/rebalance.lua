--!veena 2
-- Quiet hours: copy no data for balance or for the layout's goals during the day.

local FROM, TO = 7, 19 -- hours of the day, UTC

return require("shipped.rebalance").with{
  name = "quiet",
  may_start = function(plan)
    local hour = plan.now // 3600 % 24
    return hour < FROM or hour >= TO, ("it is quiet until %d:00 UTC"):format(TO)
  end,
}
