--!veena 2
-- Runs the rules of a liveness policy on the failures of shards in one group of workers. See src/control/calls/blame.c.

local causes = require "rules.causes"
local rule_list = require "engine.liveness.rule_list"
local tables = require "engine.tables"

local blame = {}

---@class liveness.Blame
---@field blame? string
---@field pause_s? number
---@field unready? boolean
---@field reason? string
---@field rule? string

local FIELD_TYPES = { blame = "string", pause_s = "number", unready = "boolean", reason = "string" }
local BLAMES = {
  decide_shard = { shard = true, outage = true },
  decide_worker = { machine = true, release = true },
}

---@type fun(verdict: any, hook: string)
local function validate(verdict, hook)
  if type(verdict) ~= "table" then
    error(("the verdict is a %s; expected nil or a table, such as { pause_s = 10 }"):format(type(verdict)), 0)
  end
  for field, value in pairs(verdict) do
    if not FIELD_TYPES[field] then
      error(("the verdict has the unknown field '%s'; expected blame, pause_s, unready or reason")
        :format(tostring(field)), 0)
    elseif type(value) ~= FIELD_TYPES[field] then
      error(("the verdict's `%s` is a %s; expected a %s"):format(field, type(value), FIELD_TYPES[field]), 0)
    end
  end
  if verdict.blame and not BLAMES[hook][verdict.blame] then
    local choices = table.concat(tables.sorted_keys(BLAMES[hook]), " or ")
    error(("%s cannot blame '%s'; expected %s"):format(hook, verdict.blame, choices), 0)
  end
  if verdict.unready and hook == "decide_shard" then
    error("`unready` is a field of a verdict on a worker, not on a shard", 0)
  end
  local pause_s = verdict.pause_s or 0
  if pause_s < 0 or pause_s ~= pause_s then
    error("`pause_s` must be a number of seconds that is not negative", 0)
  end
end

---Returns the policy's rules, and then the built-in rules for shards that it does not replace by name.
---@type fun(policy: liveness.Policy): table[]
local function list_rules(policy)
  local rules = table.move(policy.rules, 1, #policy.rules, 1, {})
  for _, name in ipairs(rule_list.SHARD_RULES) do
    if not tables.find(policy.rules, "name", name) then
      table.insert(rules, (require("rules." .. name)))
    end
  end
  return rules
end

---Sets `own` in each failure, and returns a bit for each that has just been excused. The core stores those, because
---the evidence of an outage or of a bad worker is gone long before the failure is.
---@type fun(shard: rules.Shard, found: rules.Causes): integer
local function mark_own_failures(shard, found)
  local is_fatal = found.findings[shard] ~= nil and found.findings[shard].cause == "crashes"
  local excused = 0
  for i, failure in ipairs(shard.failures) do
    if failure.kind == "expiry" then
      failure.own = is_fatal and i > #shard.failures - found.findings[shard].count
    elseif failure.own == nil then
      failure.own = not found.is_excused[failure]
      if not failure.own then
        excused = excused | 1 << (i - 1)
      end
    end
  end
  return excused
end

---Returns the verdicts on the shards and on the workers, and the excused failures of the shards, each by position in
---the group. The first rule that returns a verdict wins.
---@param policy liveness.Policy
---@param cluster table
---@param group rules.Group
---@param enter fun(rule: string) is told which rule runs, for the message of an error
---@return table<integer, liveness.Blame>, table<integer, liveness.Blame>, integer[]
function blame.decide(policy, cluster, group, enter)
  local rules = list_rules(policy)

  local function ask(hook, subject, name)
    for _, rule in ipairs(rules) do
      if rule[hook] then
        enter(rule.name .. " on " .. name)
        local verdict = rule[hook](cluster, subject, group, policy.params)
        if verdict then
          validate(verdict, hook)
          return { blame = verdict.blame, pause_s = verdict.pause_s, unready = verdict.unready,
            reason = verdict.reason, rule = rule.name }
        end
      end
    end
    return nil
  end

  local excused = {}
  for i, shard in ipairs(group.shards) do
    excused[i] = mark_own_failures(shard, causes.of(cluster, group))
  end

  local on_shards, on_workers = {}, {}
  local has_crashed = {} -- by machine
  for i, shard in ipairs(group.shards) do
    for _, failure in ipairs(shard.failures) do
      if failure.kind == "expiry" then
        has_crashed[failure.machine] = true
      end
    end
    if not shard.paused then
      on_shards[i] = ask("decide_shard", shard, shard.topic .. "/" .. shard.partition)
    end
  end
  for i, worker in ipairs(group.workers) do
    if worker.failure_age_s or has_crashed[worker.machine] or not worker.proven then
      on_workers[i] = ask("decide_worker", worker, worker.id)
    end
  end
  return on_shards, on_workers, excused
end

return blame
