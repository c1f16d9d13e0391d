--!veena 2
-- Builds the table that a goal's hooks get as `plan`. It is not the engine's own, so whatever a hook writes there, it
-- reads back, and the engine never sees it. All goals of a decision share one such table.
--
-- Only the names in this file can be read through it. A stored goal may keep its own notes under any other name, and
-- often begins them with `plan.name = plan.name or {}`. So adding a name here can change what a stored rule does.

local fleet = require "engine.read.fleet"
local model = require "engine.read.model"
local tables = require "engine.tables"

local exposure = {}

---A member that a spec describes without a kind has the kind "server" too, but it stands for a broker. So a server must
---be in the Raft configuration, or have left it.
---@type fun(cluster: table, id: string): boolean
local function is_server(cluster, id)
  local servers = cluster:servers()
  if tables.find(servers, "id", id) then
    return true
  end
  local record = cluster:member(id)
  return servers[1] ~= nil and record.kind == "server" and not (record.alive or record.placeable)
end

---Leaves out the servers that own nothing and can receive nothing, which no spec describes.
---@type fun(plan: engine.Plan): engine.Member[]
local function list_brokers(plan)
  local brokers = {}
  for _, m in ipairs(plan.members) do
    if m.eligible or m.singles + m.replicas > 0 or not is_server(plan.cluster, m.id) then
      brokers[#brokers + 1] = m
    end
  end
  return brokers
end

-- These are made on first use. They are copies, because hooks sort such lists and add to them.
---@type table<string, fun(plan: engine.Plan): table>
local COPIED = {
  options = function(plan) return tables.merge(plan.options) end,
  members = function(plan) return table.move(plan.members, 1, #plan.members, 1, {}) end,
  eligible = function(plan) return table.move(plan.eligible, 1, #plan.eligible, 1, {}) end,
  by_id = function(plan) return tables.merge(plan.by_id) end,
}

---Reports wrong arguments at the line of the layout, instead of failing inside the engine. A tail call leaves no line,
---so the message also names the goal.
---@type fun(plan: engine.Plan, name: string, count: function): function
local function new_counter(plan, name, count)
  return function(_, m, topic)
    if plan.is_pushed and (type(m) ~= "table" or not m.change or type(topic) ~= "string") then
      local place = plan.called and ", in the goal " .. plan.called.name or ""
      error(("expected plan:%s(member, topic name), as in plan:%s(m, p.topic)%s"):format(name, name, place), 2)
    end
    return count(plan, m, topic)
  end
end

---@type fun(plan: engine.Plan, name: string, m: engine.Member): boolean
local function permits(plan, name, m)
  local topic = model.topic(plan, name)
  if not topic then
    return true
  end
  local p = { topic = name, partition = 0, pool = plan.has_pools and fleet.find_pool(plan, topic) or nil }
  return not plan.goals[1].forbids(plan, p, m)
end

---@type fun(plan: engine.Plan): table
function exposure.new(plan)
  local exposed = {
    cluster = plan.cluster,
    now = plan.now,
    brokers = plan.is_pushed and list_brokers(plan) or nil,
    topic = function(_, name) return model.topic(plan, name) end,
    partition = function(_, name, number) return model.find(plan, name, number) end,
    count = new_counter(plan, "count", model.count),
    leads = new_counter(plan, "leads", model.leads),
    holds = function(_, p, m) return model.holds(p, m) end,
    permits = function(_, name, m) return permits(plan, name, m) end,
  }
  plan.cluster:expose(exposed, function(_, name)
    if name == "goal" then
      return plan.goal
    elseif name == "params" then
      exposed.params = exposed.options
      return exposed.params
    elseif COPIED[name] then
      exposed[name] = COPIED[name](plan)
      return exposed[name]
    end
    return nil
  end)
  return exposed
end

return exposure
