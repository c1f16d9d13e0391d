-- Find what a plan for Kafka leaves undone, or makes worse.

local command_line = require "veena.text.command_line"
local doubts = require "veena.kafka.doubts"
local shortfall = require "veena.kafka.shortfall"
local text = require "veena.kafka.text"

local name_of, set_of = text.name_of, text.set_of

local gaps = {}

---Adds a gap. The first argument has all its fields except the message.
---@alias veena.AddGap fun(gap: table, format: string, ...: any)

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
      add({ code = "drain", subject = m.id }, "broker %s keeps %s", m.id, text.count(m.replicas, "replica"))
    elseif is_filled[m.id] and m.replicas == 0 then
      add({ code = "fill", subject = m.id }, "broker %s stays empty", m.id)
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
      add({ code = "replicas", subject = topic.name }, "%s of %s would not have %s", partitions(wrong), topic.name,
        text.count(wanted, "replica"))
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
      add({ code = "goal", subject = obstacle.goal }, "%s", obstacle.reason)
    end
  end
end

local function select_known(plan, ids)
  local known = {}
  for _, id in ipairs(ids) do
    if plan.rack_of[id] then
      table.insert(known, id)
    end
  end
  return known
end

-- Kafka may not list a dead broker, so its rack is unknown. If a topic's replicas share a rack already, the broker was
-- presumably in one of the racks that are listed. Otherwise it may have been the last of its own. Returns the most
-- racks that a partition can have had, by topic.
local function count_possible_racks(plan)
  local listed = {}
  for _, broker in ipairs(plan.brokers) do
    if broker.tags.rack or not broker.is_down then
      table.insert(listed, broker.id)
    end
  end
  local listed_racks = plan:count_racks(listed)
  local possible = {}
  for _, p in ipairs(#listed < #plan.brokers and plan.fleet.partitions or {}) do
    local known = select_known(plan, p.replicas)
    if plan:count_racks(known) < #known then
      possible[p.topic] = listed_racks
    end
  end
  return possible
end

local function count_former_racks(plan, ids, possible_racks)
  return math.max(plan:count_racks(select_known(plan, ids)), math.min(plan:count_racks(ids), possible_racks))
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
  local possible = count_possible_racks(plan)
  local found = select_changes(plan, function(change)
    local ids = change.replicas
    local p = change.partition
    return plan:count_racks(ids) < math.min(#ids, count_former_racks(plan, p.replicas, possible[p.topic] or math.huge))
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
  for _, id in ipairs(found[1].removed) do
    if not (plan.rack_of[id] or plan.was_up[id]) then
      hint = ("%s; the rack of broker %s is unknown, so add its row to --members, with the state down"):format(hint, id)
    end
  end
  add({ code = "lost-rack" }, "%s would lose a rack, such as %s%s", partitions(#found),
    name_of(found[1].partition), hint)
end

-- A minimal plan need not correct other violations, but it must not add to them.
local function find_broken_rules(report, plan, worsened, add)
  local minimal, before = plan.request.minimal, {}
  local is_named = set_of(minimal and minimal.goals or {})
  local function is_requested(name)
    return not minimal or minimal.meets_rules or is_named[name]
  end
  for _, violation in ipairs(report.before.violations) do
    before[violation.goal] = violation.partitions
  end
  find_lost_racks(report, plan, is_requested("sites"), add)
  if is_requested("sites") and report.after.site_violations > 0 then
    add({ code = "goal", subject = "sites", is_tolerable = not is_named.sites },
      "%s would be in fewer racks than possible", partitions(report.after.site_violations))
  end
  for _, violation in ipairs(report.after.violations) do
    local name = violation.goal
    local is_spread = name == "sites" or name:find("^sites:") -- A fleet with few racks always breaks these.
    local has_grown = worsened[name] or violation.partitions > (before[name] or 0)
    if not is_spread and (is_requested(name) or has_grown) then
      local hint = ""
      if not is_requested(name) then
        hint = "; try adding --goal " .. command_line.quote(name)
      end
      add({ code = "rule", subject = name, is_tolerable = not (is_named[name] or has_grown and plan.changes[1]) },
        "%s would break the rule %s, such as %s%s", partitions(violation.partitions), name,
        worsened[name] or violation.example, hint)
    end
  end
end

local function find_refusals(plan, add)
  local waiting = select_changes(plan, function(change) return change.awaits end)
  if waiting[1] then
    add({ code = "down-broker" }, "%s would keep a replica on a broker that is down, such as %s, and Kafka refuses " ..
      "a file with such a partition; start broker %s first, or replace it too with --drain %s", partitions(#waiting),
      name_of(waiting[1].partition), waiting[1].awaits, waiting[1].awaits)
  end
  if plan.withheld[1] then
    add({ code = "unchangeable", is_tolerable = true }, "%s cannot change, such as %s: %s", partitions(#plan.withheld),
      name_of(plan.withheld[1].partition), plan.withheld[1].reason)
  end
  for _, p in ipairs((plan.changes[1] or plan.request.drained[1]) and plan.fleet.partitions or {}) do
    if p.is_reassigning then
      return add({ code = "reassigning" }, "Kafka is still reassigning %s, and starts no other plan meanwhile; " ..
        "wait, or end that with kafka-reassign-partitions.sh --cancel, and then plan again", name_of(p))
    end
  end
end

---@param report table with Kafka's scores
---@param plan veena.KafkaPlan
---@param max_disk number
---@param worsened table<string, string> by rule, a violation that the plan adds
---@return veena.KafkaGap[]
function gaps.list(report, plan, max_disk, worsened)
  local list = {}
  ---@type veena.AddGap
  local function add(gap, format, ...)
    gap.message = format:format(...)
    table.insert(list, gap)
  end
  find_brokers(report, plan, add)
  find_wrong_counts(plan, add)
  if plan.request.minimal then
    find_postponed_goals(report, plan.request.minimal, add)
  end
  find_broken_rules(report, plan, worsened, add)
  shortfall.find(plan, max_disk, add)
  find_refusals(plan, add)
  doubts.find(plan, add)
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
