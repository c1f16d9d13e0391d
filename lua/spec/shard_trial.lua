-- Runs a liveness policy on workers whose shards fail, for veena.check. Its random clusters have only brokers, so they
-- never call `decide_shard` or `decide_worker`.

local veena = require "veena.spec"

local shard_trial = {}

local FAULT_S, RECOVERY_S = 70, 30

---@type { words: string, fault: veena.ShardFault }[]
local CASES = {
  { words = "jobs/2 fails on every worker", fault = { partition = 2 } },
  { words = "jobs/2 crashes every worker", fault = { partition = 2, how = "crash" } },
  { words = "every shard fails on w2", fault = { member = "w2" } },
  { words = "every shard hangs on the new worker w4", fault = { member = "w4", how = "hang" } },
  { words = "every shard fails on every worker", fault = {} },
}

---@type fun(policy: userdata, fault: veena.ShardFault)
local function run_case(policy, fault)
  local members = {}
  for i = 1, 3 do
    members[i] = { id = "w" .. i, kind = "worker" }
  end
  local cluster = veena.cluster{ members = members, topics = { { name = "jobs", partitions = 8 } } }
  local t = veena.timeline({ liveness = policy }, cluster):advance(5)
  t:with{ members = { { id = "w4", kind = "worker" } } }:fail(fault):advance(FAULT_S):fix():advance(RECOVERY_S)
end

---Returns a message about the first case in which the policy fails.
---@param policy userdata
---@return string?
function shard_trial.run(policy)
  for _, case in ipairs(veena.fields(policy).sees_shards and CASES or {}) do
    local ok, problem = pcall(run_case, policy, case.fault)
    if not ok then
      return ("%s\nThe workers w1 to w3 run the 8 shards of the topic jobs, and w4 joins. Then %s for %d s.")
        :format(type(problem) == "table" and problem.message or problem, case.words, FAULT_S)
    end
  end
  return nil
end

return shard_trial
