--!veena 2
-- Elects leaders under the goals of lib/ssd.lua.

return { elect = function(cluster, assignment)
  return require("shipped.failover").elect(cluster, assignment, require "lib.ssd")
end }
