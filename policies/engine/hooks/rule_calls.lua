--!veena 2
-- The boundary between the engine and the rules of a rebalance policy: builds what they see, calls them, and contains
-- their errors. A rule gets copies, so nothing that it writes can affect a repair.

local budget = require "engine.budget"
local model = require "engine.read.model"
local tables = require "engine.tables"

local rule_calls = {}

---@class engine.RulePlan
---@field cluster table
---@field now integer
---@field params table<string, any>
---@field moves engine.RuleMove[] those in flight, and those that this pass has started
---@field transfers engine.RuleMove[] those that this pass has started
---@field recent fun(seconds: number): engine.Recent

---What the rebalance has started in a period.
---@class engine.Recent
---@field moves integer
---@field bytes number
---@field transfers integer
---@field known_s integer how much of the period the Raft leader knows

---@class engine.RuleMove
---@field cause string
---@field goal? string
---@field topic string
---@field partition integer
---@field labels table<string, string>
---@field bytes number
---@field stats table<string, number>
---@field rejects_writes boolean
---@field from? table
---@field to? table
---@field source? table

---@class engine.RuleCalls
---@field set engine.RuleSet
---@field shown engine.RulePlan
---@field members table<engine.Member, table> the copies that have been made
---@field partition_of table<engine.RuleMove, engine.Partition> for those in `shown.moves`
---@field is_earlier table<engine.RuleMove, boolean> an earlier pass has started it

---A rule's answer that a move must wait.
---@class engine.Refusal
---@field rule string
---@field reason? string the rule's own words, or its error

local MEMBER_WORK = 600
local RECENT_S = 3600

---The core counts what the earlier passes have started, and this adds the running one.
---@type fun(cluster: table, calls: engine.RuleCalls, seconds: any): engine.Recent
local function sum_recent(cluster, calls, seconds)
  if type(seconds) ~= "number" or not (seconds > 0 and seconds <= RECENT_S) then
    error(("expected plan.recent(SECONDS), for a period of up to %d seconds"):format(RECENT_S), 2)
  end
  local sum = cluster:engine_recent(seconds)
  for _, move in ipairs(calls.shown.moves) do
    if not calls.is_earlier[move] then
      sum.moves = sum.moves + 1
      sum.bytes = sum.bytes + move.bytes
    end
  end
  sum.transfers = sum.transfers + #calls.shown.transfers
  return sum
end

---@type fun(plan: engine.Plan, set: engine.RuleSet): engine.RuleCalls
function rule_calls.new(plan, set)
  local shown = { cluster = plan.cluster, now = math.floor(plan.now), params = set.params, moves = {},
    transfers = {} }
  local calls = { set = set, shown = shown, members = {}, partition_of = {}, is_earlier = {} }
  function shown.recent(seconds)
    return sum_recent(plan.cluster, calls, seconds)
  end
  return calls
end

---As in a goal, a label stands in for a missing tag, `stats` is never nil, and the counts include the moves so far.
---@type fun(plan: engine.Plan, m: engine.Member?): table?
local function show_member(plan, m)
  if not m then
    return nil
  end
  local members = plan.rule_calls.members
  if not members[m] then
    local record = plan.cluster:member(m.id)
    record.labels = rawget(record, "labels") or {}
    record.stats = rawget(record, "stats") or {}
    record.tags = tables.merge(record.labels, m.tags)
    record.site = m.site
    members[m] = record
    budget.charge(plan.budget, MEMBER_WORK)
  end
  local shown = members[m]
  shown.singles = m.singles
  shown.replicas = m.replicas
  shown.leads = m.leads
  return shown
end

rule_calls.show_member = show_member

---@type fun(plan: engine.Plan, move: engine.Move|engine.Need, cause: string, goal: string?): engine.RuleMove
local function show_move(plan, move, cause, goal)
  local p = move.p
  return { cause = cause, goal = goal, topic = p.topic, partition = p.partition, labels = tables.merge(p.labels),
    bytes = p.bytes, stats = tables.merge(p.stats), rejects_writes = model.rejects_writes(plan, p),
    from = show_member(plan, move.from), to = show_member(plan, move.to), source = show_member(plan, p.leader) }
end

---@type fun(plan: engine.Plan, cause: string): engine.RuleMove[]
local function list_shown(plan, cause)
  if cause == "transfer" then
    return plan.rule_calls.shown.transfers
  end
  return plan.rule_calls.shown.moves
end

---Shows the rules a move that starts.
---@type fun(plan: engine.Plan, move: engine.Move, cause: string, goal: string?): engine.RuleMove
function rule_calls.add_move(plan, move, cause, goal)
  local shown = show_move(plan, move, cause, goal)
  plan.rule_calls.partition_of[shown] = move.p
  table.insert(list_shown(plan, cause), shown)
  return shown
end

---@type fun(plan: engine.Plan, move: engine.Move, cause: string)
function rule_calls.add_move_in_flight(plan, move, cause)
  plan.rule_calls.is_earlier[rule_calls.add_move(plan, move, cause)] = true
end

---Hides these moves in flight from the rules. Returns the former list, for `restore_moves`.
---@type fun(plan: engine.Plan, hidden: engine.Move[]): engine.RuleMove[]
function rule_calls.hide_moves(plan, hidden)
  local is_hidden = {}
  for _, move in ipairs(hidden) do
    is_hidden[move.p] = true
  end
  local calls = assert(plan.rule_calls)
  local before = calls.shown.moves
  calls.shown.moves = {}
  for _, shown in ipairs(before) do
    if not is_hidden[calls.partition_of[shown]] then
      table.insert(calls.shown.moves, shown)
    end
  end
  budget.charge(plan.budget, 15 * #before)
  return before
end

---@type fun(plan: engine.Plan, moves: engine.RuleMove[])
function rule_calls.restore_moves(plan, moves)
  plan.rule_calls.shown.moves = moves
end

---Raises the alarm, and returns the message.
---@type fun(plan: engine.Plan, rule: engine.Rule, hook: string, subject: string, problem: string): string
function rule_calls.report_error(plan, rule, hook, subject, problem)
  local message = ("%s failed for %s: %s"):format(hook, subject, problem)
  if not plan.first_error then
    plan.first_error = ("the rule %s: %s"):format(rule.name, message)
    plan.cluster:rule_failed(plan.first_error, rule.name, hook)
  end
  return message
end

---@type fun(value: any): string
function rule_calls.describe_result(value)
  if type(value) == "table" or type(value) == "string" or type(value) == "function" then
    return "a " .. type(value)
  end
  return tostring(value)
end

---Returns the hook's two results. If it fails, this returns nil and the message.
---@type fun(plan: engine.Plan, rule: engine.Rule, hook: string, move: engine.RuleMove, expected: string): any, any
local function call(plan, rule, hook, move, expected)
  local calls = plan.rule_calls --[[@as engine.RuleCalls]]
  local cluster = plan.cluster
  local is_repair = move.cause == "repair"
  local result, has_failed, reason
  if hook == "urgency" and (is_repair or plan.budget.beside_repairs) then
    result, has_failed = budget.try_preference(plan.budget, rule, is_repair and {} or nil, cluster,
      cluster.engine_try_rule, rule[hook], calls.shown, move)
  else
    local spent
    spent, result, has_failed, reason = cluster:try_rule(rule[hook], calls.shown, move)
    budget.charge(plan.budget, spent)
  end
  budget.charge(plan.budget, budget.CALL_WORK)
  if has_failed then
    return nil, rule_calls.report_error(plan, rule, hook, model.name(move), tostring(result))
  elseif type(result) ~= expected or result ~= result then
    local words = { boolean = "true or false", number = "a number" }
    local problem = ("it returned %s; expected %s"):format(rule_calls.describe_result(result), words[expected])
    return nil, rule_calls.report_error(plan, rule, hook, model.name(move), problem)
  end
  return result, reason
end

---@type fun(plan: engine.Plan, rules: engine.Rule[], move: engine.RuleMove, cause: string): engine.Refusal?
local function ask_rules(plan, rules, move, cause)
  for _, rule in ipairs(rules) do
    local may_start, reason = call(plan, rule, "may_start", move, "boolean")
    if may_start == false then
      return { rule = rule.name, reason = type(reason) == "string" and reason or nil }
    elseif may_start == nil and cause ~= "repair" then
      return { rule = rule.name, reason = reason }
    end
  end
  return nil
end

---The shards of a worker that stops or enters maintenance must leave it at once.
---@type fun(plan: engine.Plan, m: engine.Member?): boolean?
local function is_handing_over(plan, m)
  local record = show_member(plan, m)
  return record and record.kind == "worker" and (record.stopping or record.maintenance ~= nil)
end

---Asks whether the moves may start together. A rule sees the earlier ones among the moves already chosen.
---@type fun(plan: engine.Plan, moves: engine.Move[], cause: string, goal: string?): engine.Refusal?
function rule_calls.refuse(plan, moves, cause, goal)
  local rules = plan.rule_calls.set.may_start[cause]
  if not rules or is_handing_over(plan, moves[1].from) then
    return nil
  end
  local chosen = list_shown(plan, cause)
  local count = #chosen
  local refusal
  for _, move in ipairs(moves) do
    local shown = show_move(plan, move, cause, goal)
    refusal = ask_rules(plan, rules, shown, cause)
    if refusal then
      break
    end
    table.insert(chosen, shown)
  end
  for i = #chosen, count + 1, -1 do
    chosen[i] = nil
  end
  return refusal
end

---Returns each rule's urgency for the need. A rule that fails counts as the lowest, and is returned as a refusal unless
---the need is a repair.
---@type fun(plan: engine.Plan, need: engine.Need, goal: string?): number[], engine.Refusal?
function rule_calls.rank(plan, need, goal)
  local cause = need.cause.kind
  local move = show_move(plan, need, cause, goal)
  local urgencies = {}
  local refusal
  for i, rule in ipairs(plan.rule_calls.set.urgency[cause] or {}) do
    local urgency, message = call(plan, rule, "urgency", move, "number")
    urgencies[i] = urgency or -math.huge
    if not urgency and cause ~= "repair" and not is_handing_over(plan, need.from) then
      refusal = { rule = rule.name, reason = message }
    end
  end
  return urgencies, refusal
end

return rule_calls
