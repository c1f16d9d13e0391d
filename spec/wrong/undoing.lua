--!veena 2
-- goals: it evens out the load and the counts in separate plans, so each of those goals undoes the other.

local engine = require "engine"

return { plan = function(cluster)
  local intents, reason = engine.plan(cluster, { goals = { "constraints", "load" } })
  if intents[1] then
    return intents, reason
  end
  return engine.plan(cluster, { goals = { "constraints", "replicas" } })
end }
