--!veena 2
-- The hook `together`: partitions of the same number in several topics are on the same members, and move as one.

local model = require "engine.read.model"

local groups = {}

---Returns the placed partitions that the goal joins with `p`.
---@type fun(plan: engine.Plan, goal: engine.Goal, p: engine.Partition): engine.Partition[]
local function list_joined(plan, goal, p)
  local joined = {}
  for _, name in ipairs(goal.together(plan, p) or {}) do
    local q = name ~= p.topic and model.find(plan, name, p.partition)
    if q and q.members[1] then
      joined[#joined + 1] = q
    end
  end
  return joined
end

---Returns true if every replica of `q` shares its member with a replica of `p` other than that on `except`.
---@type fun(q: engine.Partition, p: engine.Partition, except: engine.Member?): boolean
local function is_within(q, p, except)
  for _, m in ipairs(q.members) do
    if m == except or not model.holds(p, m) then
      return false
    end
  end
  return true
end

---Lists the partitions that must move along with `p`.
---@type fun(plan: engine.Plan, p: engine.Partition, from: engine.Member, to: engine.Member): engine.Partition[]
function groups.list_partners(plan, p, from, to)
  local partners = {}
  local is_listed = {}
  for _, goal in ipairs(plan.groups) do
    for _, q in ipairs(list_joined(plan, goal, p)) do
      if model.holds(q, from) and not model.holds(q, to) and not is_listed[q] then
        is_listed[q] = true
        partners[#partners + 1] = q
      end
    end
  end
  return partners
end

---Completes a goal that has `together`. Its cost is the number of partitions from which a replica would be apart. One
---that is on `from` comes along, and one whose replicas all have company asks for no more.
---@type fun(plan: engine.Plan, goal: engine.Goal)
function groups.compile(plan, goal)
  function goal.cost(_, p, m, from)
    local apart = 0
    for _, q in ipairs(list_joined(plan, goal, p)) do
      if not (model.holds(q, m) or model.holds(q, from) or is_within(q, p, from)) then
        apart = apart + 1
      end
    end
    return apart
  end
  plan.groups = plan.groups or {}
  table.insert(plan.groups, goal)
end

return groups
