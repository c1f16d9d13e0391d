--!veena 2
-- Replaces no silent leader during a mass failure. Failover acts on silence, not on status, so it needs its own brake.

return require "lib.brake"("elect", require "shipped.failover", function(cluster, assignment)
  return cluster:member(assignment.owner_id)
end)
