--!veena 2
-- Lets a brief audit tell whether each of its answers has needed only its own topic. If so, the answers for a topic
-- hold until that topic changes, and the Kafka planner need not audit the others again after a batch.
--
-- Each hook is first called with stand-ins that have only what belongs to the topic. One real call ends that for the
-- run, because it may have left anything in the layout's variables.

local model = require "engine.read.model"
local shortcuts = require "engine.search.shortcuts"
local stand_ins = require "engine.search.stand_ins"

local brief = {}

local REPLICA_HOOKS = { "forbids", "cost", "leader_cost" }

---@type fun(plan: engine.Plan): boolean
function brief.is_within_topics(plan)
  return plan.shortcuts ~= nil and not (plan.called or plan.shortcuts.reads_other_topics)
end

---Returns the stand-ins for the plan and the partition. As in a real call, the replica on `left_out` is not there.
---@type fun(plan: engine.Plan, p: engine.Partition, left_out: engine.Member?): table, table
local function new_stand_ins(plan, p, left_out)
  local counts = {}
  local partition = stand_ins.new(plan, stand_ins.PARTITION, p)
  local members = {}
  for _, m in ipairs(p.members) do
    local member = stand_ins.of_member(plan, m)
    counts[member] = model.count(plan, m, p.topic)
    if m == left_out then
      counts[member] = counts[member] - 1
    else
      members[#members + 1] = member
    end
  end
  partition.members = members
  partition.leader = p.leader and stand_ins.of_member(plan, p.leader)
  partition.bytes = p.stats.bytes -- A missing size is estimated from other topics.
  return stand_ins.of_counting_plan(plan, p.topic, counts), partition
end

---@type fun(plan: engine.Plan, goal: engine.Goal, name: string)
local function wrap_replica_hook(plan, goal, name)
  local call_hook = goal[name]
  local hook = goal.own_hooks[name]
  rawset(goal, name, function(_, p, m, from)
    if hook and brief.is_within_topics(plan) and (from == m or name == "leader_cost") then
      local plan_stand_in, partition = new_stand_ins(plan, p, from)
      local member = stand_ins.of_member(plan, m)
      local has_returned, result = stand_ins.call(plan, hook, plan_stand_in, partition, member, member)
      if has_returned and require("engine.hooks.hooks").is_valid_result(name, result) then
        return result
      end
    end
    plan.shortcuts.reads_other_topics = true
    return call_hook(plan, p, m, from)
  end)
end

---@type fun(plan: engine.Plan, goal: engine.Goal)
local function wrap_applies(plan, goal)
  local call_hook = assert(goal.applies)
  local by_topic = {}
  function goal.applies(_, name)
    if by_topic[name] == nil and brief.is_within_topics(plan) then
      local has_returned, result = stand_ins.call(plan, goal.own_hooks.applies,
        stand_ins.new(plan, stand_ins.PLAN, plan.exposed),
        stand_ins.new(plan, stand_ins.TOPIC_RECORD, model.topic(plan, name)))
      if has_returned then
        by_topic[name] = not not result
      end
    end
    if by_topic[name] == nil then
      return call_hook(plan, name)
    end
    return by_topic[name]
  end
end

---@type fun(plan: engine.Plan)
function brief.start(plan)
  shortcuts.start_for_lists(plan)
  for _, goal in ipairs(plan.goals) do
    for _, name in ipairs(REPLICA_HOOKS) do
      if goal.own_hooks and goal[name] then
        wrap_replica_hook(plan, goal, name)
      end
    end
    if goal.own_hooks and goal.applies then
      wrap_applies(plan, goal)
    end
  end
end

return brief
