--!veena 2
-- Limits the copies that one broker receives at a time, whatever their cause.

local policy = require("shipped.rebalance").with{
  name = "incoming",
  params = { max_incoming = 2 },
  causes = { "repair", "replica_count", "pool", "drain", "full_disk", "goal", "balance" },
  may_start = function(plan, move)
    local count = 0
    for _, other in ipairs(plan.moves) do
      if other.to.id == move.to.id then
        count = count + 1
      end
    end
    return count < plan.params.max_incoming, ("%s receives %d copies already"):format(move.to.id, count)
  end,
}

-- The limit stretches a drain, which would otherwise be followed at once by second moves to spread its topics.
policy.params.cooldown_s = 3600

return policy
