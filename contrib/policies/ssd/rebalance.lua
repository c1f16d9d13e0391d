--!veena 2
-- Balances under the goals of lib/ssd.lua.

return {
  check = { strict = true, tags = { disk = { "ssd", "hdd" } }, labels = { tier = { "fast", "slow" } } },
  plan = function(cluster)
    return require("lib.balance").plan(cluster, require "lib.ssd")
  end,
}
