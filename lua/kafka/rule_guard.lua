-- Check the layouts between the batches of a plan against the rules.
--
-- A rule may concern several partitions, as a limit on the replicas of one broker does. A part of a plan can then break
-- it, although the whole plan does not. While the rules read only a partition's own topic, just the topics that a batch
-- changes are audited again.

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
local RANGE_PARTITIONS = 250 -- The engine examines a range in one call, which has a limit on its work.

---@param run veena.KafkaRun
---@param outdated veena.KafkaPartition[]
---@param batch veena.KafkaChange[]
---@return string ranges all partitions of their topics, for spec.audit
local function format_ranges(run, outdated, batch)
  local is_touched = {}
  for _, p in ipairs(outdated) do
    is_touched[p.topic] = true
  end
  for _, change in ipairs(batch) do
    is_touched[change.partition.topic] = true
  end
  local lines = {}
  for _, name in ipairs(maps.sorted_keys(is_touched)) do
    local count = #run.model.topic_of[name].partitions
    for first = 0, count - 1, RANGE_PARTITIONS do
      table.insert(lines, ("%s %d %d"):format(name, first, math.min(RANGE_PARTITIONS, count - first)))
    end
  end
  return table.concat(lines, "\n")
end

---@param run veena.KafkaRun
---@param cluster table
---@param ranges? string the only partitions to audit
---@return table<string, veena.KafkaViolation> by rule
---@return boolean is_within_topics what was found for a topic holds until that topic changes
local function audit(run, cluster, ranges)
  local with_list = true
  local is_brief = true
  local violations, lines, _, is_within_topics = spec.audit(run.policies, cluster, with_list, is_brief, ranges)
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
  return by_rule, is_within_topics
end

-- A violation is not a batch's fault if the cluster has it before the plan, or after it. The audit may list only a
-- sample of those, and then only the numbers for the whole cluster can be compared.
local function find_new_partitions(found, first, last, is_whole)
  local is_new = {}
  if is_whole and (first.listed < first.count or last.listed < last.count) then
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
---@param is_whole boolean `found` covers all topics
---@return string?, table<veena.KafkaPartition, boolean>?
local function find_new_violation(batch, found, first, last, is_whole)
  for _, rule in ipairs(maps.sorted_keys(found)) do
    local is_new = find_new_partitions(found[rule], first[rule] or UNBROKEN, last[rule] or UNBROKEN, is_whole)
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

---The built-in rules concern one partition each. A partition changes only once, so no batch can break them.
---@type veena.RuleGuard
rule_guard.NO_RULES = { find = function() end, accept = function() end }

---@param run veena.KafkaRun
---@return veena.RuleGuard
function rule_guard.new(run)
  local plan = run.model.plan
  local view = plan:layout_with({}, plan.is_up, true) -- with the accepted batches, and the one that was tried last
  local tried = {}
  local is_shown = false -- The model has that layout.
  local remaining = #plan.changes
  local accepted = 0
  local first, last
  local is_within_topics = false -- That holds for the last audit of every topic, and none has changed since.
  progress.begin("checking", "batches")

  ---A plan can have thousands of batches, so this touches only the partitions of two of them.
  ---@param batch veena.KafkaChange[]
  ---@return veena.KafkaPartition[] outdated
  local function replace_tried(batch)
    local outdated = {}
    local was_tried = {}
    for _, change in ipairs(tried) do
      was_tried[change] = true
      view.replicas[change.partition] = nil
    end
    for _, change in ipairs(batch) do
      view.replicas[change.partition] = change.replicas
      if not was_tried[change] then
        table.insert(outdated, change.partition)
      end
    end
    for _, change in ipairs(tried) do
      if not view.replicas[change.partition] then
        table.insert(outdated, change.partition)
      end
    end
    tried = batch
    return outdated
  end

  local function find(batch)
    if #batch == remaining then
      return nil
    end
    if not last then -- The report has left the model in that layout, and a return to it would repeat every change.
      last = audit(run, run.model:show(plan:layout_with(plan.changes, plan.is_up, true)))
    end
    local outdated = replace_tried(batch)
    local cluster = run.model:show(view, is_shown and outdated or nil)
    is_shown = true
    local found
    if is_within_topics then
      found, is_within_topics = audit(run, cluster, format_ranges(run, outdated, batch))
    end
    local is_whole = not is_within_topics
    if is_whole then
      found, is_within_topics = audit(run, cluster)
    end
    if not next(found) then
      return nil
    elseif not first then
      first = audit(run, run.model:show(plan:layout_with({}, plan.is_up, true)))
      is_shown = false
    end
    return find_new_violation(batch, found, first, last, is_whole)
  end

  local function accept(batch)
    if replace_tried(batch)[1] then
      is_shown = false
      is_within_topics = false
    end
    tried = {}
    remaining = remaining - #batch
    accepted = accepted + 1
    progress.show(accepted, 0)
  end

  return { find = find, accept = accept }
end

return rule_guard
