-- The engine remembers and skips the results of a pushed `forbids`. That must never change an answer, whatever the hook
-- reads or writes. SCALE=full draws more cases.

local veena = require "veena.spec" -- It provides the next one.

local dice = require "veena.spec.dice"

local SEEDS = os.getenv("SCALE") == "full" and 2000 or 40
local PASSES = 3

-- ---- random layouts ----

-- A hook is made of these conditions. The stand-ins can answer the first ones, as long as the variables do not change.
local PLAIN = {
  'm.id == "b1"', 'm.tags.disk == "hdd"', 'm.site == "r1"', 'm.labels.old', 'not m.alive', 'm.weight > 1',
  'p.labels.tier == "gold"', 'p.labels.tier == m.tags.disk', 'p.topic == "t2"', 'p.topic:match("[13]$")',
  'veena.glob("t[12]", p.topic)', 'tonumber(m.id:sub(2)) % 3 == 0', 'm ~= from', 'm == from', 'from == nil',
  'plan.now % 20 < 10', 'm.id == plan.options.avoided', 'm.id == layout.params.avoided', 'm.id == victim',
  'by_id[m.id]', 'calls % 7 == 0', 'goal.problem == m.id', 'is_listed(m.id)', '("x"):is_victim(m.id)',
  'm.id == chosen_id',
}
local SUBTLE = {
  'm.replicas + m.singles >= 9', 'm.leads > 3', 'p.bytes > 2e9', 'p.partition % 3 == 0', '#p.members < 2',
  'from and from.site ~= m.site', 'p.leader == m', 'plan:count(m, p.topic) > 1', 'plan.note == m.id',
  'm == special', 'from == special', 'by_member[m]', 'by_labels[p.labels]', 'special and special.replicas % 2 == 0',
  'saved and saved:count(saved.members[1], "t1") > 1', 'count_call() % 5 == 0', 'remember(m.id) > 3',
  'math.random(4) == 1', 'os.time() % 20 < 10', 'select(2, pcall(function() return p.partition == 1 end)) == true',
  'rawget(p, "partition") == 1', 'next(p) ~= "labels" and count_keys(p) > 4', 'print(m.id)', 'm.no_such_field',
  'm.id == "b2" and m.tags.missing.field', 'm.id == "b3" and 1', 'm.replicas >= 4', 'm.singles == 1',
  'from and from.replicas % 2 == 0', 'plan:count(m, p.topic) > (m.site == "r1" and 0 or 1)', 'plan:count(m, "t1") > 1',
  'from and plan:count(from, p.topic) == 1', 'p.members[1] and plan:count(p.members[1], p.topic) > 1',
  'p.stats.bytes == 1e9', 'p.leader and p.leader.site == "r1"',
}

-- Each of these changes or captures what a condition reads. It runs in `prepare`, in `applies` or in another hook.
local EFFECTS = {
  'calls = calls + 1', 'victim = "b" .. count_call() // 9 % 4 + 1', 'by_id.b2 = count_call() % 16 < 8',
  'list[1] = "b" .. count_call() // 5 % 4 + 1', 'chosen_id = "b" .. count_call() // 7 % 4 + 1',
  'goal.problem = "b" .. count_call() // 11 % 4 + 1', 'layout.params.avoided = "b" .. count_call() // 6 % 4 + 1',
  'plan.options.avoided = "b" .. count_call() // 8 % 4 + 1', 'plan.note = "b" .. count_call() // 4 % 4 + 1',
  'special = plan.by_id.b1', 'by_member[plan.by_id.b2] = true', 'by_labels[plan:topic("t1").labels] = true',
  'saved = plan',
}

local LAYOUT = [[--!veena 2
local layout, special, saved
local calls, victim, list, by_id, by_member, by_labels, seen = 0, "b1", { "b2" }, { b3 = true }, {}, {}, {}
local goal = { name = "mine" }
chosen_id = "b4"
local function count_call() calls = calls + 1 return calls end
local function remember(id) seen[id] = (seen[id] or 0) + 1 return seen[id] end
local function count_keys(t) local n = 0 for _ in pairs(t) do n = n + 1 end return n end
local function is_listed(id) for _, other in ipairs(list) do if other == id then return true end end end
function string.is_victim(_, id) return id == victim end
function goal.forbids(plan, p, m, from) %s return %s end
local other = { name = "other", accepts = function() return true end }
%s
layout = require("shipped.layout").with(goal, other)
layout.params.avoided = "b2"
return layout]]

local OTHER_HOOKS = {
  "function goal.prepare(plan) %s end",
  "function other.prepare(plan) %s end",
  "function goal.applies(plan, topic) %s return topic.name ~= 't3' end",
  "function goal.cost(plan) %s return 0 end",
  "function other.forbids(plan) %s return false end",
  "function other.leader_cost(plan) %s return 0 end",
}

local function draw_condition(d, depth)
  if depth > 0 and d:chance(60) then
    local operator = d:pick{ "and", "and", "or", "and not" }
    return ("(%s %s %s)"):format(draw_condition(d, depth - 1), operator, draw_condition(d, depth - 1))
  end
  return "(" .. d:pick(d:chance(70) and PLAIN or SUBTLE) .. ")"
end

local function format_layout(condition, hooks, statement)
  return LAYOUT:format(statement or "", condition, table.concat(hooks or {}, "\n"))
end

local function draw_layout(d)
  local hooks = {}
  for _ = 2, d:roll(4) do
    table.insert(hooks, d:pick(OTHER_HOOKS):format(d:pick(EFFECTS)))
  end
  return format_layout(draw_condition(d, 2), hooks, d:chance(10) and d:pick(EFFECTS) or "")
end

-- ---- random clusters ----

local function draw_assignment(d, topic, number, members)
  local first = d:roll(members)
  local function holder(k) return "b" .. (first + k) % members + 1 end
  local a = { topic = topic.name, partition = number, owner_id = holder(0), stats = { bytes = d:roll(4) * 1e9 } }
  local is_moving = d:chance(5)
  if not topic.replicas then
    a.target_id = is_moving and holder(1) or nil
    return a
  end
  a.replicas = { { id = holder(0) }, { id = holder(1) } }
  if is_moving then
    table.insert(a.replicas, { id = holder(2), in_sync = false, coming = true, replaces = holder(d:roll(2) - 1) })
  end
  return a
end

local function draw_cluster(d)
  local description = { members = {}, topics = {}, assignments = {}, settings = { max_moves = d:pick{ 4, 50 } } }
  local members = 3 + d:roll(3)
  for i = 1, members do
    description.members[i] = { id = "b" .. i, tags = { rack = "r" .. i % 3, disk = d:pick{ "hdd", "ssd", "ssd" } },
      labels = { old = d:chance(20) and "yes" or nil } }
  end
  for i = 1, 4 do
    local topic = { name = "t" .. i, partitions = d:roll(6), replicas = d:chance(75) and 2 or nil,
      labels = { tier = d:pick{ "gold", "gold", "ssd" } } }
    description.topics[i] = topic
    for number = 0, topic.partitions - 1 do
      table.insert(description.assignments, draw_assignment(d, topic, number, members))
    end
  end
  return description
end

-- ---- runs ----

local function rebalance(few_replicas)
  return veena.policy{ source = ([[--!veena 2
    require("engine.planner").FEW_REPLICAS = %s
    return require "shipped.rebalance"]]):format(few_replicas) }
end

-- Returns all that a user can see of an audit and a few passes.
local function observe(few_replicas, source, description)
  local policy = rebalance(few_replicas)
  local layout = veena.policy{ source = source, tolerates_errors = true }
  local c = veena.cluster(description)
  local seen = { audit = { veena.audit({ rebalance = policy, layout = layout }, c, true) } }
  for pass = 1, PASSES do
    local r = veena.try(policy, c, { layout = layout })
    seen[pass] = { intents = r.intents, reason = r.reason, logs = r.logs, warnings = r.warnings }
    c:apply(r.intents, true)
    c:after({ seconds = 10, complete = pass > 1 }, true)
  end
  return seen
end

-- Under a limit of 60, these clusters take the shortcuts only for a worklist that is settled.
local function compare(source, description)
  local expected = observe("math.huge", source, description)
  assert.same(expected, observe("0", source, description), source)
  assert.same(expected, observe("60", source, description), source)
end

-- Logs the members that the shortcuts call closed, and fails if the hook itself permits any move to one of them.
local CHECK_CLOSED = [[--!veena 2
local model = require "engine.read.model"
local shortcuts = require "engine.search.shortcuts"
return { plan = function(cluster)
  local plan = require("engine.planner").begin(cluster)
  local goal
  for _, rule in ipairs(plan.rules) do
    if rule.name == "mine" then goal = rule end
  end
  local forbids = goal.forbids
  shortcuts.start(plan)
  local closed = {}
  for _, m in ipairs(plan.members) do
    if shortcuts.forbids_all(plan, goal, m) then
      table.insert(closed, m.id)
      for topic in cluster:topics() do
        for number = 0, topic.partitions - 1 do
          local p = model.partition(plan, topic.name, number)
          for _, from in ipairs(p.members) do
            assert(from == m or forbids(plan, p, m, from), m.id .. " is not closed")
          end
        end
      end
    end
  end
  return {}, "closed: " .. table.concat(closed, " ")
end }]]

local function list_closed(source, description)
  local layout = veena.policy{ source = source, tolerates_errors = true }
  return veena.try(veena.policy{ source = CHECK_CLOSED }, veena.cluster(description), { layout = layout }).reason
end

describe("the shortcuts for a rule", function()
  it("change no audit and no plan under random hooks", function()
    for seed = 1, SEEDS do
      local d = dice.new(seed)
      local description = draw_cluster(d)
      local source = draw_layout(d)
      compare(source, description)
      list_closed(source, description)
    end
  end)

  it("change none under any single condition", function()
    local description = draw_cluster(dice.new(1))
    local capture = { ("function goal.prepare(plan) %s end"):format(table.concat(EFFECTS, "\n", #EFFECTS - 3)) }
    for _, condition in ipairs(SUBTLE) do
      compare(format_layout(condition, capture), description)
    end
    for _, condition in ipairs(PLAIN) do
      compare(format_layout(condition), description)
    end
  end)

  it("notice each kind of variable that another hook changes", function()
    local description = draw_cluster(dice.new(2))
    local readers = { 'calls % 7 == 0', '("x"):is_victim(m.id)', 'by_id[m.id]', 'is_listed(m.id)', 'm.id == chosen_id',
      'goal.problem == m.id', 'm.id == layout.params.avoided', 'm.id == plan.options.avoided', 'plan.note == m.id' }
    for i, condition in ipairs(readers) do
      local cost = ("function goal.cost(plan) %s return 0 end"):format(EFFECTS[i])
      compare(format_layout(condition, { cost }), description)
    end
  end)

  it("call a member closed only if it may receive nothing", function()
    local description = draw_cluster(dice.new(1))
    for condition, closed in pairs{
      ['m.id == "b1"'] = "b1",
      ['m.id == "b1" and m ~= from'] = "b1",
      ['m.id == "b1" and m == from'] = "",
      ['m.id == "b1" and from == nil'] = "",
      ['m.id == "b1" and p.labels.tier ~= nil'] = "b1",
      ['m.id == "b1" and p.topic ~= "t4"'] = "",
      ['m.id == "b1" and p.bytes > 0'] = "",
      ['by_id[m.id] or is_listed(m.id) or m.id == plan.options.avoided'] = "b2 b3",
    } do
      assert.equal("closed: " .. closed, list_closed(format_layout(condition), description), condition)
    end
  end)
end)

describe("a brief audit", function()
  -- Returns the count of each rule, and the partitions that break it, without their problems.
  local function list_violations(policies, cluster, is_brief)
    local violations, lines = veena.audit(policies, cluster, true, is_brief)
    local found = {}
    for _, violation in ipairs(violations) do
      found[violation.goal] = { count = violation.partitions }
    end
    for name, rule in lines:gmatch("\n([^\t]*)\t([^\t]*)") do
      found[rule][name] = true
    end
    return found, lines
  end

  local function holds(cluster, name, id)
    local topic, number = name:match("(.*)/(.*)")
    local a = cluster:assignment(topic, tonumber(number))
    for _, replica in ipairs(a.replicas or { { id = a.target_id or a.owner_id } }) do
      if replica.id == id then
        return true
      end
    end
    return false
  end

  -- Only a full audit asks about members that could take a replica, and lists a partition if a hook fails for one.
  local function assert_as_full(policies, cluster, found, context)
    local expected, lines = list_violations(policies, cluster, false)
    for name, rule, id in lines:gmatch("\n([^\t]*)\t([^\t]*)\t%S+ failed for %S+ on (%w+):") do
      if not holds(cluster, name, id) and not found[rule][name] then
        expected[rule][name] = nil
        expected[rule].count = expected[rule].count - 1
      end
    end
    assert.same(expected, found, context)
  end

  it("lists the same partitions as a full one, but does not ask which replica is forbidden", function()
    local cluster = veena.cluster(draw_cluster(dice.new(1)))
    local cost = 'function goal.cost(_, _, m) return m.id == "b4" and 1 or 0 end'
    local conditions = { 'm.id == "b1"', 'plan:count(m, p.topic) > 1', 'm.id == "b2" and m.tags.missing.field' }
    for _, condition in ipairs(conditions) do
      for _, hooks in ipairs{ {}, { cost }, { cost, 'goal.problem = "is costly"' } } do
        local layout = veena.policy{ source = format_layout(condition, hooks), tolerates_errors = true }
        for _, few_replicas in ipairs{ "0", "math.huge" } do
          local policies = { rebalance = rebalance(few_replicas), layout = layout }
          local found, lines = list_violations(policies, cluster, true)
          assert.truthy(found.mine, condition)
          assert_as_full(policies, cluster, found, condition)
          assert.is_nil(lines:find("is forbidden"), condition)
        end
      end
    end
  end)

  it("lists the same partitions under each condition, and in ranges if no answer needs another topic", function()
    local description = draw_cluster(dice.new(1))
    for _, a in ipairs(description.assignments) do -- The review of a move in flight makes real calls.
      a.target_id = nil
      if a.replicas then
        a.replicas[3] = nil
      end
    end
    local cluster = veena.cluster(description)
    local ranges = {}
    for i, topic in ipairs(description.topics) do
      ranges[i] = ("%s 0 %d"):format(topic.name, topic.partitions)
    end
    local costs = "goal.problem = 'is costly' function goal.%s(plan, p, m, from) return (%s) and 1 or 0 end"
    local is_within = {}
    for _, condition in ipairs(table.move(PLAIN, 1, #PLAIN, #SUBTLE + 1, table.move(SUBTLE, 1, #SUBTLE, 1, {}))) do
      -- A full audit asks again about each finding, so a hook that changes its mind would differ anyway.
      if not (condition:find("count_call") or condition:find("remember") or condition:find("random")) then
        for _, source in ipairs{ format_layout(condition), format_layout("false", { costs:format("cost", condition) }),
          format_layout("false", { costs:format("leader_cost", condition) }) } do
          local policies = { layout = veena.policy{ source = source, tolerates_errors = true } }
          assert_as_full(policies, cluster, list_violations(policies, cluster, true), source)
          local _, lines, _, is_within_topics = veena.audit(policies, cluster, true, true)
          is_within[condition] = is_within_topics
          if is_within_topics then
            local _, ranged_lines = veena.audit(policies, cluster, true, true, table.concat(ranges, "\n"))
            assert.equal(lines:gsub("\n[^\t]*\tsites\t[^\n]*", ""), ranged_lines, source)
          end
        end
      end
    end
    for condition, expected in pairs{ ['m.id == "b1"'] = true, ['plan:count(m, p.topic) > 1'] = true,
      ['p.bytes > 2e9'] = true, ['plan:count(m, "t1") > 1'] = false, ['m.replicas >= 4'] = false,
      ['m.weight > 1'] = false } do
      assert.equal(expected, is_within[condition], condition)
    end
  end)
end)

describe("a rule on a large cluster", function()
  local function build(max_moves)
    local description = { members = {}, topics = {}, assignments = {}, settings = { max_moves = max_moves } }
    for i = 1, 12 do
      description.members[i] = { id = "b" .. i, tags = { rack = "r" .. i % 3 } }
    end
    for t = 1, 150 do
      description.topics[t] = { name = "t" .. t, partitions = 12, replicas = 3, labels = { tier = "gold" } }
      for number = 0, 11 do
        local replicas = {}
        for k, step in ipairs{ 0, 1 + t % 4 * 3, 2 + t // 4 % 4 * 3 } do
          replicas[k] = { id = "b" .. (number + step) % 12 + 1 }
        end
        table.insert(description.assignments, { topic = "t" .. t, partition = number, owner_id = replicas[1].id,
          replicas = replicas, stats = { bytes = 1e9 } })
      end
    end
    return veena.cluster(description)
  end

  local function layout(condition)
    return veena.policy{ source = format_layout(condition) }
  end

  it("empties a broker in as many moves, passes and leader changes as a drain", function()
    for _, max_moves in ipairs{ 8, 1000 } do
      local c = build(max_moves)
      local drain = veena.simulate({}, c, { drain = { "b1" } })
      local rule, final = veena.simulate({ layout = layout 'm.id == "b1" and p.labels.tier == "gold"' }, c)
      assert.equal(0, final:counts("b1").replicas)
      assert(#rule.moves <= 1.01 * #drain.moves, #rule.moves)
      assert(rule.leader_changes <= 1.25 * drain.leader_changes, rule.leader_changes)
      assert(rule.passes <= 1.25 * drain.passes + 3, rule.passes) -- The last leaders leave after their copies.
      assert.matches("blocked by mine", rule.reason)
    end
  end)

  it("uses every pass, although the topics that the last one has corrected are examined first", function()
    local description = { members = {}, topics = {}, assignments = {}, settings = { max_moves = 1000 } }
    for i = 1, 48 do
      description.members[i] = { id = "b" .. i }
    end
    for t = 1, 600 do
      description.topics[t] = { name = "t" .. t, partitions = 24, replicas = 2 }
      for number = 0, 23 do
        local replicas = { { id = "b" .. number + 25 }, { id = "b" .. number + 1 } }
        table.insert(description.assignments, { topic = "t" .. t, partition = number, owner_id = replicas[1].id,
          replicas = replicas })
      end
    end
    local c = veena.cluster(description)
    local function count_corrections(passes)
      local _, final = veena.simulate({ layout = layout 'm.id == "b1"' }, c, { passes = passes, skips_scores = true })
      return 600 - final:counts("b1").replicas
    end
    assert(count_corrections(1) < 550, "one pass is enough, so the cluster is too small for this test")
    assert.equal(600, count_corrections(2))
  end)

  it("moves nothing if it forbids only new replicas", function()
    assert.same({}, veena.simulate({ layout = layout 'm.id == "b1" and m ~= from' }, build(8)).moves)
  end)

  it("is not named as the obstacle to a move that the loads rule out", function()
    local description = { members = {}, topics = {}, assignments = {} }
    for i, sizes in ipairs{ { 1400, 1e6 }, { 1400, 1e6 }, { 700, 2.1e6 } } do
      description.members[i] = { id = "b" .. i }
      description.topics[i] = { name = "t" .. i, partitions = sizes[1] }
      for number = 0, sizes[1] - 1 do
        table.insert(description.assignments, { topic = "t" .. i, partition = number, owner_id = "b" .. i,
          stats = { bytes = sizes[2] } })
      end
    end
    local c = veena.cluster(description)
    for _, few_replicas in ipairs{ "math.huge", "0" } do
      local r = veena.try(rebalance(few_replicas), c, { layout = layout 'm.id == "b3" and m ~= from' })
      assert.equal("balanced", r.reason, few_replicas)
    end
  end)

  it("is at fault, and not the rebalance, if it never returns", function()
    local endless = veena.policy{ source = format_layout("false", nil, 'while p.topic == "t2" do end') }
    local ok, fault = pcall(veena.try, rebalance("0"), build(8), { layout = endless })
    assert.is_false(ok)
    assert.matches("budget", fault.message)
    assert.equal("layout", fault.policy)
  end)

  it("stays within the budget if each call is costly", function()
    local statement = "local disk = m.tags.disk for _ = 1, 20000 do disk = disk or p.topic end"
    local costly = veena.policy{ source = format_layout("false", nil, statement) }
    assert.matches("searching", veena.try(rebalance("0"), build(8), { layout = costly }).reason)
  end)

  it("stays within the budget if it closes many members, topic by topic", function()
    local description = { members = {}, topics = {}, assignments = {} }
    for i = 1, 40 do
      description.members[i] = { id = "b" .. i, tags = { disk = i > 2 and "hdd" or "ssd" } }
    end
    for t = 1, 300 do
      description.topics[t] = { name = "t" .. t, partitions = 1 }
      description.assignments[t] = { topic = "t" .. t, partition = 0, owner_id = "b" .. t % 2 + 1 }
    end
    local statement = "if m.tags.disk == 'ssd' then return false end for _ = 1, 2000 do local _ = p.topic end"
    local costly = veena.policy{ source = format_layout("true", nil, statement) }
    assert.same({}, veena.try(rebalance("0"), veena.cluster(description), { layout = costly }).intents)
  end)

  it("costs a fraction of the instructions without the shortcuts", function()
    local c = build(8)
    for _, condition in ipairs{ 'p.labels.disk == "ssd" and m.tags.disk ~= "ssd"', "m.replicas >= 1000" } do
      local function count(few_replicas)
        return veena.try(rebalance(few_replicas), c, { layout = layout(condition) }).instructions
      end
      assert(count("2000") < count("math.huge") / 3, condition)
    end
  end)
end)
