--!veena 2
-- Marks no member dead during a mass failure. See lib/brake.lua.

local brake = require "lib.brake"

return require("shipped.liveness").with{
  name = "brake",
  params = brake.params,
  decide = function(cluster, member, _, params)
    local reason = brake.check(cluster, member, params)
    if reason then
      return { dead = false, reason = reason }
    end
  end,
}
