--!veena 2
-- Marks no member dead during a mass failure. See lib/brake.lua.

return require "lib.brake"("judge", require "shipped.liveness", function(_, member)
  return member
end)
