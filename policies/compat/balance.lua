--!veena 2
-- lib.balance of 0.3.0: plan(cluster, { params=, weight=, site=, pool=, strays=, calm=, goals= }).

local planner = require "engine.planner"

local balance = { check_options = require("engine.options").check }

local OWN = { "weight", "pool", "strays", "calm", "metric", "extra_metrics", "tolerance", "max_bytes", "cooldown_s",
  "replace_dead_after_s", "leaders" }

---@type fun(cluster: table, options: table?): table[], string
function balance.plan(cluster, options)
  return planner.run(cluster, require("compat.options").translate("balance.plan", options, OWN))
end

return balance
