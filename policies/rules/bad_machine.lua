--!veena 2
-- A proven worker that fails shards which run elsewhere is tried with one shard, after a pause that doubles.

local causes = require "rules.causes"
local probation = require "rules.probation"

local TERMS = { blame = "machine", first_pause_s = 60, alone_s = 60 }

local rule = { name = "bad_machine" }

---@type fun(cluster: table, worker: rules.Worker, group: rules.Group): liveness.Blame?
function rule.decide_worker(cluster, worker, group)
  local found = causes.of(cluster, group)
  if not worker.proven or found.is_new[worker.id] or found.has_bad_fleet then
    return nil
  end
  return probation.decide(cluster, worker, group, TERMS)
end

return rule
