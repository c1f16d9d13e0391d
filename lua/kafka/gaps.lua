-- Find what a plan for Kafka leaves undone.

local doubts = require "veena.kafka.doubts"
local shortfall = require "veena.kafka.shortfall"
local text = require "veena.kafka.text"

local name_of, set_of = text.name_of, text.set_of

local gaps = {}

local function partitions(count)
  return text.count(count, "partition")
end

local function select_changes(plan, is_selected)
  local selected = {}
  for _, change in ipairs(plan.changes) do
    if is_selected(change) then
      table.insert(selected, change)
    end
  end
  return selected
end

-- Returns what keeps these goals from being met.
local function list_obstacles(report, is_wanted)
  local list = {}
  for _, obstacle in ipairs(report.obstacles or {}) do
    if is_wanted[obstacle.goal] then
      table.insert(list, obstacle)
    end
  end
  return list
end

local function find_brokers(report, plan, add)
  local is_filled = set_of(plan.request.minimal and plan.request.minimal.fill or {})
  for _, m in ipairs(report.after.members) do
    if plan.request.is_drained[m.id] and m.replicas > 0 then
      add("broker %s keeps %s", m.id, text.count(m.replicas, "replica"))
    elseif is_filled[m.id] and m.replicas == 0 then
      add("broker %s stays empty", m.id)
    end
  end
end

local function find_wrong_counts(plan, add)
  for _, topic in ipairs(plan.fleet.topics) do
    local wanted, wrong = plan.request.counts[topic.name], 0
    for _, p in ipairs(wanted and topic.partitions or {}) do
      if #(plan.change_of[p] or p).replicas ~= wanted then
        wrong = wrong + 1
      end
    end
    if wrong > 0 then
      add("%s of %s would not have %s", partitions(wrong), topic.name, text.count(wanted, "replica"))
    end
  end
end

-- Sizes and racks limit every balance, but partitions that are out of sync only postpone it.
local function find_postponed_goals(report, minimal, add)
  local is_wanted = set_of(minimal.goals)
  if minimal.fill[1] then
    is_wanted.load, is_wanted.replicas = true, true
  end
  for _, obstacle in ipairs(list_obstacles(report, is_wanted)) do
    if obstacle.code == "pinned" then -- The planner pins the partitions that are out of sync.
      add("%s", obstacle.reason)
    end
  end
end

-- Kafka may not list a dead broker, so its rack is unknown. Assume that it was in one of the remaining racks.
local function count_former_racks(plan, ids, remaining_racks)
  local known = {}
  for _, id in ipairs(ids) do
    if plan.rack_of[id] then
      table.insert(known, id)
    end
  end
  return math.max(plan:count_racks(known), math.min(plan:count_racks(ids), remaining_racks))
end

-- A loss counts even if no plan could avoid it, because the failure of one rack then takes more of the replicas.
local function find_lost_racks(report, plan, repairs_racks, add)
  local usable = {}
  for _, m in ipairs(report.after.members) do
    if m.state == "up" then
      table.insert(usable, m.id)
    end
  end
  local most = plan:count_racks(usable)
  local found = select_changes(plan, function(change)
    local ids = change.replicas
    return plan:count_racks(ids) < math.min(#ids, count_former_racks(plan, change.partition.replicas, most))
  end)
  if not found[1] then
    return
  end
  local hint = ""
  if plan:count_racks(found[1].replicas) >= most then
    hint = ("; the remaining brokers are in only %s"):format(text.count(most, "rack"))
  elseif not repairs_racks then
    hint = "; try adding --goal sites"
  end
  add("%s would lose a rack, such as %s%s", partitions(#found), name_of(found[1].partition), hint)
end

-- A minimal plan need not correct other violations, but it must not add to them.
local function find_broken_rules(report, plan, add)
  local minimal, before = plan.request.minimal, {}
  local function is_requested(name)
    return not minimal or minimal.meets_rules or set_of(minimal.goals)[name]
  end
  for _, violation in ipairs(report.before.violations) do
    before[violation.goal] = violation.partitions
  end
  find_lost_racks(report, plan, is_requested("sites"), add)
  if is_requested("sites") and report.after.site_violations > 0 then
    add("%s would be in fewer racks than possible", partitions(report.after.site_violations))
  end
  for _, violation in ipairs(report.after.violations) do
    local name = violation.goal
    local is_spread = name == "sites" or name:find("^sites:") -- A fleet with few racks always breaks these.
    if not is_spread and (is_requested(name) or violation.partitions > (before[name] or 0)) then
      add("%s would break the rule %s, such as %s", partitions(violation.partitions), name, violation.example)
    end
  end
end

local function find_refusals(plan, add)
  local waiting = select_changes(plan, function(change) return change.awaits end)
  if waiting[1] then
    add("%s would keep a replica on a broker that is down, such as %s, and Kafka refuses a file with such a " ..
      "partition; start broker %s first, or replace it too with --drain %s", partitions(#waiting),
      name_of(waiting[1].partition), waiting[1].awaits, waiting[1].awaits)
  end
  if plan.withheld[1] then
    add("%s cannot change, such as %s: %s", partitions(#plan.withheld), name_of(plan.withheld[1].partition),
      plan.withheld[1].reason)
  end
  for _, p in ipairs((plan.changes[1] or plan.request.drained[1]) and plan.fleet.partitions or {}) do
    if p.is_reassigning then
      return add("Kafka is still reassigning %s, and starts no other plan meanwhile; wait, or end that with " ..
        "kafka-reassign-partitions.sh --cancel, and then plan again", name_of(p))
    end
  end
end

---@param report table with Kafka's scores
---@param plan veena.KafkaPlan
---@param max_disk number
---@return string[]
function gaps.list(report, plan, max_disk)
  local list = {}
  local function add(format, ...)
    table.insert(list, format:format(...))
  end
  find_brokers(report, plan, add)
  find_wrong_counts(plan, add)
  if plan.request.minimal then
    find_postponed_goals(report, plan.request.minimal, add)
  end
  find_broken_rules(report, plan, add)
  for _, gap in ipairs(shortfall.list(plan, max_disk)) do
    table.insert(list, gap)
  end
  find_refusals(plan, add)
  for _, doubt in ipairs(doubts.list(plan)) do
    table.insert(list, doubt)
  end
  return list
end

---Narrows the outcome of a minimal plan to its request. The policy's own is also about balance that was not requested.
---@param report table with its list `incomplete`; it is changed in place
---@param minimal engine.MinimalRequest
function gaps.explain_minimal(report, minimal)
  local obstacles = list_obstacles(report, set_of(minimal.goals))
  report.state = nil
  report.summary = nil
  report.obstacles = nil
  if not obstacles[1] then
    report.reason = report.incomplete[1] and "the plan is incomplete" or "the request is met"
    return
  end
  local reasons = {}
  local summaries = {}
  for i, obstacle in ipairs(obstacles) do
    reasons[i] = obstacle.reason
    summaries[i] = obstacle.summary
  end
  report.reason = "blocked: " .. table.concat(reasons, "; ")
  report.summary = table.concat(summaries, "; ")
  report.obstacles = obstacles
end

return gaps
