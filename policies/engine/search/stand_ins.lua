--!veena 2
-- Builds the *stand-ins* with which a pushed hook is called read-only. A stand-in has some fields of the plan, a
-- member, a topic or a partition, and raises an error for any other. shortcuts.lua says what follows if a call returns.

local budget = require "engine.budget"

local UNKNOWN = "unknown"

local stand_ins = { UNKNOWN = UNKNOWN }

---@class engine.StandInKind
---@field names string[] the fields that can be read, even if they are nil
---@field read_missing? function

---@param ... string
---@return engine.StandInKind
local function new_kind(...)
  local kind = { names = { ... } }
  local is_named = {}
  for _, name in ipairs(kind.names) do
    is_named[name] = true
  end
  function kind.read_missing(_, name)
    if not is_named[name] then
      error(UNKNOWN)
    end
  end
  return kind
end

-- No move changes these.
local FIXED_MEMBER = new_kind("id", "tags", "labels", "site", "pool", "alive", "draining")
-- No step of a pass changes these, but they may follow the disks from one pass to the next.
local MEMBER = new_kind("weight", "eligible", table.unpack(FIXED_MEMBER.names))
-- These change with each move, but not while the worklist is examined, which happens once in a decision.
stand_ins.COUNTED_MEMBER = new_kind("replicas", "singles", "leads", table.unpack(MEMBER.names))
stand_ins.SEALED = new_kind()
stand_ins.PLAN = new_kind("params", "options", "now")
-- These stand for all partitions with certain labels, for those of a topic, and for one partition.
stand_ins.LABELS = new_kind("labels")
stand_ins.TOPIC = new_kind("topic", "labels")
stand_ins.PARTITION = new_kind("topic", "labels", "partition", "stats")
stand_ins.TOPIC_RECORD = new_kind("name", "labels", "partitions", "replicas", "min_in_sync", "stateless")

---@type fun(plan: engine.Plan, kind: engine.StandInKind, source: table): table
function stand_ins.new(plan, kind, source)
  local stand_in = {}
  local names = kind.names
  for i = 1, #names do
    stand_in[names[i]] = source[names[i]]
  end
  plan.cluster:expose(stand_in, kind.read_missing)
  return stand_in
end

---The caller of a brief audit relies on its answers after further moves.
---@type fun(plan: engine.Plan, m: engine.Member): table
function stand_ins.of_member(plan, m)
  local members = plan.shortcuts.members
  members[m] = members[m] or stand_ins.new(plan, plan.is_brief and FIXED_MEMBER or MEMBER, m)
  return members[m]
end

---Returns a plan whose `count` knows one topic. The caller fills `counts`, by the members' stand-ins, before each call.
---@type fun(plan: engine.Plan, topic: string, counts: table<table, integer>): table
function stand_ins.of_counting_plan(plan, topic, counts)
  local stand_in = stand_ins.new(plan, stand_ins.PLAN, plan.exposed)
  function stand_in.count(_, m, name)
    return name == topic and counts[m] or error(UNKNOWN)
  end
  return stand_in
end

---Returns true and the hook's result, or false if it has read more than the stand-ins have, or tried to have an effect.
---@type fun(plan: engine.Plan, hook: function, ...: table?): boolean, any
function stand_ins.call(plan, hook, ...)
  local spent, has_returned, result = plan.cluster:try_read_only(hook, ...)
  budget.charge(plan.budget, budget.CALL_WORK + spent)
  return has_returned, result
end

return stand_ins
