--!veena 2
-- Finds out what a pushed `forbids` answers for many partitions at once.
--
-- Most rules read only a member's tags and a topic's labels or name. So the hook is called with *stand-ins*, which have
-- those fields and raise an error for any other. If it returns, then every real call that agrees in those fields takes
-- the same path, and has the same answer. Three conditions keep that true:
--
--   * The call is read-only. The sandbox refuses it before it could write or log anything, or draw a random number.
--   * The hook's variables hold none of the engine's objects, which it could tell from a stand-in or see changing.
--   * The answers are dropped once anything that the hook can reach has changed, and they never outlive the decision.
--
-- Wherever a condition fails, the answer is unknown, and the caller asks the hook about each replica as usual.

local budget = require "engine.budget"
local model = require "engine.read.model"
local stand_ins = require "engine.search.stand_ins"

local shortcuts = {}

---@class engine.Shortcuts
---@field memos table<engine.Goal, engine.Memo>
---@field members table<engine.Member, table> their stand-ins
---@field someone_else table the stand-in for a `from` that is not the member
---@field closing_work number what the decision may still spend on finding closed members
---@field reads_other_topics? boolean some answer has needed more than its own topic and the members' fixed fields

---What is known about one hook, for one state of its variables.
---@class engine.Memo
---@field hook function
---@field plan table the stand-in for the hooks' `plan`
---@field reached table<any, boolean>? the tables that the hook can reach
---@field is_current boolean no code of the layout has run since `reached` was checked
---@field is_useless boolean its variables are too large, or hold the engine's objects
---@field reads_count? boolean it has needed `plan:count` for the replica's own member and topic
---@field reads_partitions? boolean it has read more about a replica than the stand-ins have
---@field refused? string in a trial, the library function for which a call was refused, or "" for an assignment
---@field refused_at? string
---@field all engine.Scope
---@field by_labels table<string, engine.Scope>
---@field of_labels table<table, engine.Scope> the same by the topics' own tables, of which the hook can reach none
---@field by_topic table<string, engine.Scope>
---@field forbids_all table<engine.Member, boolean>

---The partitions that one stand-in represents: all, those with certain labels, or those of a topic.
---@class engine.Scope
---@field p table the stand-in
---@field holders table<table, engine.Answer> by the member that has the replica
---@field targets table<table, engine.Answer> by the member that would receive it from another one
---@field additions table<table, engine.Answer> by the member that would receive a new one
---@field permitted table<string, boolean> the ids of the members that may keep their replicas
---@field permits_all? boolean every member may keep its replicas; nil until a brief audit has asked
---@field counted table<table, engine.Answer> like `holders`, for the counters that the worklist's examination sees
---@field by_count? table<integer, engine.Answer> for a topic, by the other replicas of it that any holder has
---@field counting_plan? table for a topic, the stand-in for a `plan` with `count`
---@field counts? table<table, integer> what that `count` returns, by the member's stand-in

---@alias engine.Answer boolean|"unknown"
---@alias engine.Question "holders"|"targets"|"additions"

local UNKNOWN = stand_ins.UNKNOWN
local COUNTERS = { "replicas", "singles" }
local ANYONE = {} -- the member in a question about all members
local TOPIC_WORK = 200
local LOOKUP_WORK = 80
local CREDIT = 100000 -- the work that the answers for single replicas may cost beyond what they save

local charge = budget.charge

---@type fun(plan: engine.Plan, kind: engine.StandInKind, fields: table): engine.Scope
local function new_scope(plan, kind, fields)
  charge(plan.budget, 150)
  return { p = stand_ins.new(plan, kind, fields), holders = {}, targets = {}, additions = {}, permitted = {},
    counted = {} }
end

-- ---- how long the answers hold ----

---@type fun(plan: engine.Plan, reached: table<any, boolean>): boolean
local function reaches_engine(plan, reached)
  charge(plan.budget, 10 * #plan.members)
  for _, m in ipairs(plan.members) do
    if reached[m] then
      return true
    end
  end
  return reached[plan.exposed] ~= nil
end

---Returns what is known about the goal's hook as its variables are now, or nil if nothing can be.
---@type fun(plan: engine.Plan, goal: engine.Goal): engine.Memo?
local function read_memo(plan, goal)
  local state = plan.shortcuts --[[@as engine.Shortcuts]]
  if plan.called then
    plan.called = nil
    state.reads_other_topics = true
    for _, other in ipairs(plan.rules) do
      if state.memos[other] then
        state.memos[other].is_current = false
      end
    end
  end
  local memo = state.memos[goal]
  if memo and memo.is_useless then
    return nil
  elseif memo and memo.is_current then
    return memo
  end
  local exposed = plan.exposed
  local spent, reached = plan.cluster:reachable(memo and memo.reached, goal.own_forbids, exposed.options,
    exposed.params, exposed.now)
  charge(plan.budget, LOOKUP_WORK + spent)
  if not (memo and reached == memo.reached) then
    memo = { hook = goal.own_forbids, reached = reached, is_current = true, all = new_scope(plan, stand_ins.SEALED, {}),
      by_labels = {}, of_labels = {}, by_topic = {}, forbids_all = {},
      is_useless = not reached or reaches_engine(plan, reached), plan = stand_ins.new(plan, stand_ins.PLAN, exposed) }
    state.memos[goal] = memo
  end
  memo.is_current = true
  if memo.is_useless then
    return nil
  end
  return memo
end

-- ---- answers ----

---@type fun(plan: engine.Plan, memo: engine.Memo, ...: table?): engine.Answer
local function call_with_stand_ins(plan, memo, ...)
  local has_returned, result = stand_ins.call(plan, memo.hook, ...)
  if has_returned and type(result) ~= "number" then -- A number is an error, which a real call must report.
    return not not result
  elseif plan.is_trial and not (has_returned or memo.refused_at) then
    memo.refused, memo.refused_at = plan.cluster:engine_refusal()
  end
  return UNKNOWN
end

---@param plan engine.Plan
---@param memo engine.Memo
---@param scope engine.Scope
---@param question engine.Question
---@param m engine.Member
---@return engine.Answer
local function ask(plan, memo, scope, question, m)
  local answer = scope[question][m]
  if answer ~= nil then
    return answer
  end
  local stand_in = stand_ins.of_member(plan, m)
  local from
  if question == "holders" then
    from = stand_in
  elseif question == "targets" then
    from = plan.shortcuts.someone_else
  end
  answer = call_with_stand_ins(plan, memo, memo.plan, scope.p, stand_in, from)
  scope[question][m] = answer
  return answer
end

---Asks about a holder whose counters the hook may read, as a limit on `m.replicas` does. A real call sees one of two
---counters without the replica, so a member with replicas of both kinds needs the same answer for each.
---@type fun(plan: engine.Plan, memo: engine.Memo, scope: engine.Scope, m: engine.Member): engine.Answer
local function ask_with_counters(plan, memo, scope, m)
  if scope.counted[m] ~= nil then
    return scope.counted[m]
  end
  local answer = UNKNOWN ---@type engine.Answer
  local is_first = true
  for _, counter in ipairs(COUNTERS) do
    if m[counter] > 0 then
      m[counter] = m[counter] - 1
      local stand_in = stand_ins.new(plan, stand_ins.COUNTED_MEMBER, m)
      m[counter] = m[counter] + 1
      local result = call_with_stand_ins(plan, memo, memo.plan, scope.p, stand_in, stand_in)
      if is_first then
        answer = result
      elseif result ~= answer then
        answer = UNKNOWN
      end
      is_first = false
    end
  end
  scope.counted[m] = answer
  return answer
end

---@type fun(plan: engine.Plan, memo: engine.Memo, topic: engine.Topic): engine.Scope
local function scope_of_labels(plan, memo, topic)
  local labels = topic.labels
  if not memo.of_labels[labels] then
    local key = ""
    for name, value in pairs(labels) do
      key = ("%s%d %s%d %s"):format(key, #name, name, #value, value)
    end
    memo.by_labels[key] = memo.by_labels[key] or new_scope(plan, stand_ins.LABELS, topic)
    memo.of_labels[labels] = memo.by_labels[key]
  end
  return memo.of_labels[labels]
end

---@type fun(plan: engine.Plan, memo: engine.Memo, topic: engine.Topic): engine.Scope
local function scope_of_topic(plan, memo, topic)
  local name = topic.name
  if not memo.by_topic[name] then
    memo.by_topic[name] = new_scope(plan, stand_ins.TOPIC, { topic = name, labels = topic.labels })
  end
  return memo.by_topic[name]
end

---Returns the answer for all partitions of the topic, and true if it also holds for other topics with these labels.
---The hook must not be able to reach the topic's table of labels, because another topic's may stand in for it.
---@param plan engine.Plan
---@param memo engine.Memo
---@param topic engine.Topic
---@param question engine.Question
---@param m engine.Member
---@return engine.Answer, boolean
local function ask_about_topic(plan, memo, topic, question, m)
  local scope = scope_of_labels(plan, memo, topic)
  local answer = ask(plan, memo, memo.all, question, m)
  if answer == UNKNOWN then
    answer = ask(plan, memo, scope, question, m)
  end
  if answer == UNKNOWN then
    return ask(plan, memo, scope_of_topic(plan, memo, topic), question, m), false
  end
  scope[question][m] = answer
  return answer, true
end

---@type fun(plan: engine.Plan, memo: engine.Memo, scope: engine.Scope, m: table, count: integer): engine.Answer
local function call_with_count(plan, memo, scope, m, count)
  local stand_in = stand_ins.of_member(plan, m)
  scope.counts[stand_in] = count
  return call_with_stand_ins(plan, memo, scope.counting_plan, scope.p, stand_in, stand_in)
end

---Asks about a holder for which the hook may count the topic's replicas, as a limit on `plan:count(m, p.topic)` does.
---@type fun(plan: engine.Plan, memo: engine.Memo, topic: engine.Topic, m: engine.Member): engine.Answer
local function ask_with_count(plan, memo, topic, m)
  local scope = scope_of_topic(plan, memo, topic)
  if scope.counted[m] ~= nil then
    return scope.counted[m]
  elseif not scope.counts then
    scope.counts = {}
    scope.by_count = {}
    scope.counting_plan = stand_ins.of_counting_plan(plan, topic.name, scope.counts)
  end
  local count = model.count(plan, m, topic.name) - 1
  local answer = scope.by_count[count]
  if answer == nil then
    answer = call_with_count(plan, memo, scope, ANYONE, count)
    scope.by_count[count] = answer
  end
  if answer == UNKNOWN then
    answer = call_with_count(plan, memo, scope, m, count)
  end
  scope.counted[m] = answer
  return answer
end

---Returns the same as ask_about_topic, from whichever stand-ins have what the hook reads.
---@type fun(plan: engine.Plan, memo: engine.Memo, topic: engine.Topic, m: engine.Member): engine.Answer, boolean
local function ask_about_holder(plan, memo, topic, m)
  if not memo.reads_count then
    local answer, is_by_labels = ask_about_topic(plan, memo, topic, "holders", m)
    if answer ~= UNKNOWN then
      return answer, is_by_labels
    end
  end
  local answer = ask_with_count(plan, memo, topic, m)
  if answer ~= UNKNOWN then
    memo.reads_count = true
    return answer, false
  end
  answer = ask_with_counters(plan, memo, scope_of_labels(plan, memo, topic), m)
  if answer ~= UNKNOWN then
    plan.shortcuts.reads_other_topics = true
  end
  return answer, true
end

-- ---- the replicas that a rule forbids ----

---Returns the replicas of the item that are not on a `permitted` member, as a flat list of numbers and ids, and whether
---a partition is moving. For such a partition only the model knows which members count.
---@type fun(plan: engine.Plan, item: engine.Item, permitted: table<string, any>): any[], boolean
local function list_replicas(plan, item, permitted)
  local stored = plan.cluster:other_holders(item.topic, item.first, item.count, permitted)
  local read = plan.partitions[item.topic]
  for i = 1, #stored, 2 do
    if not stored[i + 1] then
      model.partition(plan, item.topic, stored[i])
    end
  end
  charge(plan.budget, 100 + 10 * item.count + 20 * #stored)
  if not next(read) then
    return stored, false
  end
  local list = {}
  local is_moving = false
  local at = 1
  for number = item.first, item.first + item.count - 1 do
    local p = read[number]
    while stored[at] == number do
      if not p then
        list[#list + 1] = number
        list[#list + 1] = stored[at + 1]
      end
      at = at + 2
    end
    if p then
      is_moving = is_moving or p.busy == true
      for _, m in ipairs(p.members) do
        list[#list + 1] = number
        list[#list + 1] = m.id
      end
    end
  end
  return list, is_moving
end

---@type fun(plan: engine.Plan, memo: engine.Memo, topic: engine.Topic): boolean
local function permits_all_holders(plan, memo, topic)
  for _, m in ipairs(plan.members) do
    if m.replicas + m.singles > 0 then
      local answer, is_by_labels = ask_about_topic(plan, memo, topic, "holders", m)
      if answer or not is_by_labels then
        return false
      end
    end
  end
  return true
end

---Returns the numbers of the item's partitions with a replica that the goal forbids, and whether any partition of the
---item is moving. Returns nil if the hook has to be asked about each replica. The goal must apply to the topic.
---@type fun(plan: engine.Plan, goal: engine.Goal, item: engine.Item): integer[]?, boolean?
function shortcuts.list_forbidden(plan, goal, item)
  local last = plan.shortcuts.memos[goal]
  local memo = not (last and last.reads_partitions) and read_memo(plan, goal)
  local topic = model.topic(plan, item.topic)
  if not memo or memo.reached[topic.labels] or plan.first_error then
    return nil
  end
  local scope = scope_of_labels(plan, memo, topic)
  -- A brief audit keeps no worklist, so it need not read the partitions to find those that are moving.
  if plan.is_brief and scope.permits_all == nil then
    scope.permits_all = permits_all_holders(plan, memo, topic)
  end
  if scope.permits_all then
    return {}, false
  end
  local permitted = scope.permitted ---@type table<string, any>
  local for_anyone = ask_about_topic(plan, memo, topic, "holders", ANYONE)
  if for_anyone == false then
    permitted = plan.by_id
  end
  local replicas, is_moving = list_replicas(plan, item, permitted)
  local numbers = {}
  for i = 1, #replicas, 2 do
    local m = plan.by_id[replicas[i + 1]]
    if m and not permitted[m.id] and numbers[#numbers] ~= replicas[i] then
      local answer = scope.holders[m]
      local is_by_labels = true
      if answer == nil or answer == UNKNOWN then
        answer, is_by_labels = ask_about_holder(plan, memo, topic, m)
      end
      if answer == UNKNOWN then
        memo.reads_partitions = true
        if memo.refused_at and not plan.shortcuts_settled then
          require("engine.hooks.misuse").warn_of_spelling(goal, memo.refused, memo.refused_at)
        end
        return nil
      elseif answer then
        numbers[#numbers + 1] = replicas[i]
      elseif is_by_labels then
        permitted[m.id] = true
      end
    end
  end
  return numbers, is_moving
end

-- ---- the members that a rule closes ----

---@type fun(plan: engine.Plan, goal: engine.Goal, memo: engine.Memo, m: engine.Member): boolean
local function forbids_every_topic(plan, goal, memo, m)
  local answer = ask(plan, memo, memo.all, "targets", m)
  if answer == false or answer == true and not goal.applies then
    return answer
  end
  for listed in plan.cluster:topics() do
    charge(plan.budget, TOPIC_WORK)
    local applies = not goal.applies or goal.applies(plan, listed.name)
    if not applies or plan.budget.work <= 0 or read_memo(plan, goal) ~= memo then
      return false
    end
    local topic = model.topic(plan, listed.name)
    if memo.reached[topic.labels] or ask_about_topic(plan, memo, topic, "targets", m) ~= true then
      return false
    end
  end
  return true
end

---Returns true if the goal is known to forbid every move of a replica to the member.
---@type fun(plan: engine.Plan, goal: engine.Goal, m: engine.Member): boolean
function shortcuts.forbids_all(plan, goal, m)
  local last = plan.shortcuts.memos[goal]
  if last and last.forbids_all[m] == false then
    return false -- That claims nothing, so it need not be current.
  end
  local memo = read_memo(plan, goal)
  if not memo then
    return false
  elseif memo.forbids_all[m] == nil then
    budget.run_apart(plan.budget, plan.shortcuts.closing_work, function()
      memo.forbids_all[m] = forbids_every_topic(plan, goal, memo, m)
      plan.shortcuts.closing_work = plan.budget.work
    end)
  end
  return memo.forbids_all[m]
end

-- ---- single replicas ----

---Makes the goal's `forbids` use the known answers, for as long as that saves work. It does not if the hook reads more,
---or if other hooks keep running in between.
---@type fun(plan: engine.Plan, goal: engine.Goal)
local function wrap_forbids(plan, goal)
  local call_hook = assert(goal.forbids)
  local account = plan.budget
  local memos = plan.shortcuts.memos
  local credit = CREDIT + 0.0

  ---@type fun(p: engine.Partition, question: engine.Question, m: engine.Member): engine.Answer
  local function find_answer(p, question, m)
    local work = account.work
    local memo = read_memo(plan, goal)
    local topic = model.topic(plan, p.topic)
    ---@type engine.Answer
    local answer = UNKNOWN
    if memo and not (memo.reached[p.labels] or memo.reached[topic.labels]) then
      answer = ask_about_topic(plan, memo, topic, question, m)
    end
    charge(account, LOOKUP_WORK)
    credit = credit - (work - account.work)
    if credit < 0 then
      goal.forbids = call_hook
    end
    return answer
  end

  function goal.forbids(_, p, m, from)
    if goal.applies and not goal.applies(plan, p.topic) then
      return false
    end
    local question = "targets"
    if from == m then
      question = "holders"
    elseif not from then
      question = "additions"
    end
    local memo = memos[goal]
    local scope = memo and memo.is_current and not plan.called and memo.of_labels[p.labels]
    local answer = UNKNOWN ---@type engine.Answer?
    if scope then
      answer = scope[question][m]
    end
    if answer == nil or answer == UNKNOWN then
      answer = find_answer(p, question, m)
    end
    if answer == UNKNOWN then
      return call_hook(plan, p, m, from)
    end
    credit = credit + budget.CALL_WORK -- A known answer saves a call.
    return answer
  end
end

---Switches the shortcuts on, but leaves the calls for single replicas as they are.
---@type fun(plan: engine.Plan)
function shortcuts.start_for_lists(plan)
  plan.shortcuts = { memos = {}, members = {}, someone_else = stand_ins.new(plan, stand_ins.SEALED, {}),
    closing_work = 2 * budget.ALLOWANCE }
  plan.shortcuts.members[ANYONE] = stand_ins.new(plan, stand_ins.SEALED, {})
end

---Switches all shortcuts on for this decision.
---@type fun(plan: engine.Plan)
function shortcuts.start(plan)
  shortcuts.start_for_lists(plan)
  for _, goal in ipairs(plan.rules) do
    if goal.own_forbids then
      wrap_forbids(plan, goal)
    end
  end
end

return shortcuts
