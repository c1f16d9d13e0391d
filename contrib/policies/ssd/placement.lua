--!veena 2
-- Places partitions under the goals of lib/ssd.lua.

return { place = function(cluster, topic, partitions)
  return require("lib.spread").place(cluster, topic, partitions, require "lib.ssd")
end }
