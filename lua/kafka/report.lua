-- Rewrite a simulation's report so that it describes what Kafka would do with the plan.

local availability = require "veena.kafka.availability"
local layout = require "veena.kafka.layout"
local spec = require "veena.spec"
local text = require "veena.kafka.text"

local name_of = text.name_of

-- The counts are those of `kafka-topics --describe` with --unavailable-partitions, --under-replicated-partitions and
-- --under-min-isr-partitions.
local function add_availability(score, plan, change_of, state_of)
  score.offline_partitions, score.below_min_in_sync_partitions = {}, {}
  score.under_replicated, score.unclean_elections = 0, 0
  local size_of = setmetatable({}, { __index = function(sizes, set) -- Many partitions share their sets.
    sizes[set] = availability.count(set)
    return sizes[set]
  end })
  for _, topic in ipairs(plan.fleet.topics) do
    for _, p in ipairs(topic.partitions) do
      local state, shape = state_of(p), change_of[p] or p
      local in_sync = size_of[state.in_sync]
      if not state.leader then
        table.insert(score.offline_partitions, name_of(p))
      end
      if in_sync < plan:minimum(p) then
        table.insert(score.below_min_in_sync_partitions, name_of(p))
      end
      if in_sync < #shape.replicas - size_of[shape.observers] then
        score.under_replicated = score.under_replicated + 1
      end
      if state.is_unclean then
        score.unclean_elections = score.unclean_elections + 1
      end
    end
  end
  score.offline, score.below_min_in_sync = #score.offline_partitions, #score.below_min_in_sync_partitions
end

---Also returns the audit's lines, one for each replica that breaks a rule.
local function score_layout(plan, run, view)
  local cluster, restore = run.model:show(view), layout.name_restorer(plan.fleet)
  local score = spec.score(cluster)
  local with_list = true
  local lines
  score.violations, lines = spec.audit(run.policies, cluster, with_list)
  for _, violation in ipairs(score.violations) do
    violation.example = restore(violation.example)
  end
  return score, lines
end

---Totals would hide a new violation behind one that the plan corrects. They must do only for a rule of which the first
---audit has listed a sample.
---@param before table score
---@param lines_before string
---@param lines_after string
---@return table<string, string> by rule, a partition in which more replicas break it after the plan
local function find_worsened(before, lines_before, lines_after)
  local unlisted = {}
  for _, violation in ipairs(before.violations) do
    unlisted[violation.goal] = violation.partitions
  end
  local replicas = {}
  for key, rule in lines_before:gmatch("\n([^\t]*\t([^\t]*))") do
    if not replicas[key] then
      unlisted[rule] = unlisted[rule] - 1
    end
    replicas[key] = (replicas[key] or 0) + 1
  end
  local worsened = {}
  for name, rule, problem in lines_after:gmatch("\n([^\t]*)\t([^\t]*)\t([^\n]*)") do
    local key = name .. "\t" .. rule
    replicas[key] = (replicas[key] or 0) - 1
    if replicas[key] < 0 and (unlisted[rule] or 0) <= 0 and not worsened[rule] then
      worsened[rule] = name .. ": " .. problem
    end
  end
  return worsened
end

local function score_without_changes(plan, run, is_up)
  local score, lines = score_layout(plan, run, plan:layout_with({}, is_up))
  add_availability(score, plan, {}, function(p) return availability.with_brokers(p, is_up) end)
  return score, lines
end

local function score_restart(plan, run)
  local is_up = {}
  for id in pairs(plan.is_up) do
    is_up[id] = true
  end
  for _, id in ipairs(plan.request.restarted) do
    is_up[id] = nil
  end
  return score_without_changes(plan, run, is_up)
end

local function final_state(plan, p)
  return plan.change_of[p] and availability.after_change(plan.change_of[p], plan.states[p]) or plan.states[p]
end

local function count_changes(report, plan)
  report.moves, report.bytes, report.unsized_moves, report.removed_replicas, report.leader_changes = {}, 0, 0, 0, 0
  for _, change in ipairs(plan.changes) do
    for _, move in ipairs(change.moves) do
      table.insert(report.moves, move)
      report.bytes = report.bytes + (move.bytes or 0)
      report.unsized_moves = report.unsized_moves + (move.bytes and 0 or 1)
    end
    report.removed_replicas = report.removed_replicas + math.max(0, #change.removed - #change.added)
  end
  for _, p in ipairs(plan.fleet.partitions) do
    local leader, change = final_state(plan, p).leader, plan.change_of[p]
    if leader and leader ~= p.leader or change and change.replicas[1] ~= p.replicas[1] then
      report.leader_changes = report.leader_changes + 1
    end
  end
end

---Gives the policy's sentences Kafka's partition numbers. To the policy, a partition that is out of sync is pinned.
---@param report table
---@param plan veena.KafkaPlan
local function translate_outcome(report, plan)
  local restore_names = layout.name_restorer(plan.fleet)
  for _, part in ipairs{ report, table.unpack(report.obstacles or {}) } do
    for _, field in ipairs{ "reason", "summary" } do
      if part[field] then
        part[field] = restore_names(part[field]):gsub("pinned partitions", "partitions out of sync")
      end
    end
  end
end

---@class veena.KafkaRun
---@field policies table<string, userdata> by kind
---@field model veena.KafkaModel

---@param report table it is changed in place
---@param plan veena.KafkaPlan
---@param run veena.KafkaRun
---@return table<string, string> worsened by rule, a violation that the plan adds
return function(report, plan, run)
  local request = plan.request
  report.failed, report.stopped, report.restarted = request.failed, request.stopped, request.restarted
  translate_outcome(report, plan)
  local lines_before, lines_after
  report.before, lines_before = score_without_changes(plan, run, plan.was_up)
  report.during = request.restarted[1] and score_restart(plan, run)
  report.after, lines_after = score_layout(plan, run, plan:layout_with(plan.changes, plan.is_up, true))
  add_availability(report.after, plan, plan.change_of, function(p) return final_state(plan, p) end)
  count_changes(report, plan)
  local worsened = find_worsened(report.before, lines_before, lines_after)
  for rule, example in pairs(worsened) do
    worsened[rule] = layout.name_restorer(plan.fleet)(example)
  end
  return worsened
end
