-- Check the layouts between the batches of a plan against the rules.
--
-- A rule may concern several partitions, as a limit on the replicas of one broker does. A part of a plan can then break
-- it, although the whole plan does not.

local maps = require "veena.spec.maps"
local progress = require "veena.progress"
local spec = require "veena.spec"

local rule_guard = {}

---The partitions that break one rule.
---@class veena.KafkaViolation
---@field count integer
---@field listed integer how many of them are known by name
---@field partitions table<string, boolean> those names, with the simulation's numbers

---@type veena.KafkaViolation
local UNBROKEN = { count = 0, listed = 0, partitions = {} }

---@param run veena.KafkaRun
---@param changes veena.KafkaChange[] those that have been made
---@param topics? veena.KafkaTopic[] only these are examined
---@return table<string, veena.KafkaViolation> by rule
local function audit(run, changes, topics)
  local plan = run.model.plan
  local view = plan:layout_with(changes, plan.is_up, true)
  local cluster
  if topics then
    cluster = run.model:build(view, topics)
  else
    cluster = run.model:show(view)
  end
  local violations, lines = spec.audit(run.policies, cluster, true)
  local by_rule = {}
  for _, violation in ipairs(violations) do
    by_rule[violation.goal] = { count = violation.partitions, listed = 0, partitions = {} }
  end
  for name, rule in lines:gmatch("\n([^\t]*)\t([^\t]*)") do
    local found = by_rule[rule]
    if not found.partitions[name] then
      found.partitions[name] = true
      found.listed = found.listed + 1
    end
  end
  by_rule.sites = nil
  return by_rule
end

-- A violation is not a batch's fault if the cluster has it before the plan, or after it. The audit may list only a
-- sample of those, and then only their number can be compared.
local function find_new_partitions(found, first, last)
  local is_new = {}
  if first.listed < first.count or last.listed < last.count then
    return found.count > math.max(first.count, last.count) and is_new or nil
  end
  for name in pairs(found.partitions) do
    is_new[name] = not (first.partitions[name] or last.partitions[name]) or nil
  end
  return next(is_new) and is_new
end

---Returns the first rule by name that is newly broken, and the batch's partitions that are known to break it.
---@param batch veena.KafkaChange[]
---@param found table<string, veena.KafkaViolation> after the batch
---@param first table<string, veena.KafkaViolation> before the plan
---@param last table<string, veena.KafkaViolation> after the plan
---@return string?, table<veena.KafkaPartition, boolean>?
local function find_new_violation(batch, found, first, last)
  for _, rule in ipairs(maps.sorted_keys(found)) do
    local is_new = find_new_partitions(found[rule], first[rule] or UNBROKEN, last[rule] or UNBROKEN)
    if is_new then
      local breaks_rule = {}
      for _, change in ipairs(batch) do
        local p = change.partition
        breaks_rule[p] = is_new[p.topic .. "/" .. p.index]
      end
      return rule, breaks_rule
    end
  end
  return nil
end

---Returns the topics that the batch leaves partly changed. Under rules within a topic, only these can have a new
---violation: any other is as it was after the last batch, which was accepted, or as it is after the whole plan.
---@param model veena.KafkaModel
---@param batch veena.KafkaChange[]
---@param remaining table<string, integer> by topic, the changes that no accepted batch has
---@return veena.KafkaTopic[]
local function list_unfinished_topics(model, batch, remaining)
  local taken = {}
  for _, change in ipairs(batch) do
    local name = change.partition.topic
    taken[name] = (taken[name] or 0) + 1
  end
  local topics = {}
  for _, name in ipairs(maps.sorted_keys(taken)) do
    if taken[name] < remaining[name] then
      table.insert(topics, model.topic_of[name])
    end
  end
  return topics
end

---@param run veena.KafkaRun
---@param scope veena.RuleScope
---@return veena.RuleGuard
function rule_guard.new(run, scope)
  if scope == "partition" then -- Each partition changes once, so no batch can break such a rule.
    return { find = function() end, accept = function() end }
  end
  local all = run.model.plan.changes
  local done = {}
  local remaining = {}
  local accepted = 0
  local first, last
  for _, change in ipairs(all) do
    local name = change.partition.topic
    remaining[name] = (remaining[name] or 0) + 1
  end
  progress.begin("checking", "batches")

  local function find(batch)
    local topics
    if scope == "topic" then
      topics = list_unfinished_topics(run.model, batch, remaining)
    end
    if #done + #batch == #all or topics and not topics[1] then
      return nil
    end
    local changes = table.move(batch, 1, #batch, #done + 1, table.move(done, 1, #done, 1, {}))
    local found = audit(run, changes, topics)
    if not next(found) then
      return nil
    elseif topics or not first then
      first = audit(run, {}, topics)
      last = audit(run, all, topics)
    end
    return find_new_violation(batch, found, first, last)
  end

  local function accept(batch)
    for _, change in ipairs(batch) do
      local name = change.partition.topic
      remaining[name] = remaining[name] - 1
      table.insert(done, change)
    end
    accepted = accepted + 1
    progress.show(accepted, 0)
  end

  return { find = find, accept = accept }
end

return rule_guard
