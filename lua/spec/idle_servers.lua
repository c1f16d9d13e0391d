-- Finds the goals of a layout that depend on servers which own nothing.
--
-- Such servers are in `plan.members` on a live cluster, and in no spec. A mean or a rule over all members therefore
-- gives another result in production. The probe asks each goal the same questions with and without them.

local advice = require "veena.spec.advice"
local veena = require "veena.spec"

local idle_servers = {}

-- One server hardly shifts the mean of a large fleet, so the last run has more copies of it than there are brokers.
local COPIES_MAX = 200
local SAMPLE = "veena-sample"

-- Logs a checksum of each goal's results. Each idle server is in the lists of members `copies` times.
local PROBE = [[--!veena 2
local model = require "engine.read.model"

local TOPICS, MEMBERS = 24, 6
local is_idle, copies = {}, 0

local function repeat_servers(members)
  local list = {}
  for _, m in ipairs(members) do
    for _ = 1, is_idle[m.id] and copies or 1 do
      list[#list + 1] = m
    end
  end
  return list
end

local function adjust(plan)
  local cluster = plan.cluster
  local function index(_, name)
    local value = cluster[name]
    return type(value) == "function" and function(_, ...) return value(cluster, ...) end or value
  end
  plan.members = repeat_servers(plan.members)
  plan.cluster = setmetatable({ members = function(_, ...) return repeat_servers(cluster:members(...)) end },
    { __index = index })
end

local function ask(plan, goal, p, note)
  for i = 1, math.min(#plan.eligible, MEMBERS) do
    local m = plan.eligible[i]
    local from = model.holds(p, m) and m or nil
    note(goal.forbids and goal.forbids(plan, p, m, from))
    note(goal.cost and goal.cost(plan, p, m, from))
    note(goal.leader_cost and p.leader and from and goal.leader_cost(plan, p, m))
    note(goal.accepts and (p.members[1] or m) ~= m and goal.accepts(plan, p, p.members[1], m))
  end
end

local function plan_nothing(cluster)
  copies = cluster.params.copies
  for id in cluster.params.servers:gmatch("%S+") do
    is_idle[id] = true
  end
  local plan, partitions = require("engine.read.goals").new_plan(cluster, "plan", {}, { adjust = adjust }), {}
  for topic in cluster:topics() do
    partitions[#partitions + 1] = model.find(plan, topic.name, 0)
    if #partitions == TOPICS then
      break
    end
  end
  for _, goal in ipairs(plan.goals) do
    local sum = 0
    local function note(result)
      for _, byte in ipairs{ tostring(result):byte(1, -1) } do
        sum = sum * 31 + byte
      end
    end
    plan.goal = goal
    for _, p in ipairs(goal.is_own and partitions or {}) do
      ask(plan, goal, p, note)
    end
    print(("result %d %s"):format(sum, goal.name))
  end
  return {}
end

return { params = { servers = "", copies = 0 }, plan = plan_nothing }]]

---@param c table cluster
---@return string[] ids
---@return integer brokers that may receive replicas
local function list_idle(c)
  local ids, brokers = {}, 0
  for _, m in ipairs(c:members()) do
    local counts = m.kind == "server" and not m.eligible and c:counts(m.id)
    if counts and counts.owned + counts.replicas + counts.coming == 0 then
      table.insert(ids, m.id)
    elseif m.eligible then
      brokers = brokers + 1
    end
  end
  return ids, brokers
end

---A cluster without topics has nothing to ask the goals about.
local function with_partitions(c, brokers)
  if c:topics()() then
    return c
  end
  c = c:with{ topics = { { name = SAMPLE, partitions = math.min(4 * brokers, 64), replicas = math.min(brokers, 2) } } }
  return c:apply(veena.try(veena.shipped("placement"), c, { topic = SAMPLE }).intents)
end

---@return table<string, string> checksums by goal
local function probe(c, rules, ids, copies)
  local policy, sums = veena.policy({ source = PROBE }, { servers = table.concat(ids, " "), copies = copies }), {}
  for _, line in ipairs(veena.try(policy, c, rules).logs) do
    local sum, goal = line:match("^result (%S+) (.*)")
    if sum then
      sums[goal] = sum
    end
  end
  return sums
end

---@param ids string[]
---@return string
local function describe(ids)
  local what = #ids == 1 and "a server that owns nothing but is" or "servers that own nothing but are"
  return ("%s, %s in plan.members, unlike in a spec; use plan.brokers"):format(table.concat(ids, ", "), what)
end

---@param c table cluster
---@param rules veena.Rules
---@return string[] warnings one for each such goal
---@return string? hint for the layout's fault, if it fails only because of the servers
function idle_servers.review(c, rules)
  local text, warnings = veena.inspect(rules.layout), {}
  local ids, brokers = list_idle(c)
  if not ids[1] or brokers == 0 or not (advice.mentions(text, "members") or advice.mentions(text, "by_id")) then
    return warnings
  end
  c = with_partitions(c, brokers)
  local works_without, without = pcall(probe, c, rules, ids, 0)
  if not works_without then
    return warnings -- The ordinary trial reports that fault.
  end
  local works, actual = pcall(probe, c, rules, ids, 1)
  if not works and type(actual) == "table" and actual.kind == "runtime" then
    local hint = (" (it works without %s)"):format(describe(ids))
    return { actual.message .. hint }, hint
  end
  local works_repeated, repeated = pcall(probe, c, rules, ids, math.min(brokers + 1, COPIES_MAX // #ids))
  for goal, sum in pairs(without) do
    if works and actual[goal] ~= sum or works_repeated and repeated[goal] ~= sum then
      table.insert(warnings, ("the result of the goal %s depends on %s"):format(goal, describe(ids)))
    end
  end
  table.sort(warnings)
  return warnings
end

return idle_servers
