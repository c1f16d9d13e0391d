--!veena 2
-- Balances within each site, since traffic between sites costs money. Repairs and drains prefer the same site, and
-- cross to another one only if they must.

local balance = require "lib.balance"

---@type balance.Goal
local same_site = { name = "same_site" }

---@param m balance.Member
---@param from balance.Member?
---@return number
function same_site.cost(_, _, m, from)
  return from and from.site ~= m.site and 1 or 0
end

return { plan = function(cluster)
  return balance.plan(cluster,
    { goals = { "constraints", "capacity", "sites", same_site, "load", "replicas", "topics", "leaders" } })
end }
