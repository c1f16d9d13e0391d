-- What the leader is asked about policies from outside: do they work, and what would one say?
--
-- Both get `texts`, what veena.policy{} takes by kind, and `c`, the cluster of now. Nothing here has an effect: what is
-- to be different is changed in a copy.

local ask = {}

-- A fault says whose it is, since several policies may run.
local function run(kind, f, ...)
  local result = table.pack(pcall(f, ...))
  if result[1] then
    return table.unpack(result, 2, result.n)
  end
  local e = result[2]
  if type(e) == "table" then
    e.policy = e.policy or kind
  end
  error(e, 0)
end

local SAMPLE = "veena-sample"
local sample_topic = require("veena.spec.requests").new_topic

local PARTITIONS_MAX = 4096
local MODULES_MAX = 32
local SCENARIO_MEMBERS_MAX = 1000

local function indexes(count)
  local list = {}
  if type(count) ~= "number" or count < 1 or count > PARTITIONS_MAX or count % 1 ~= 0 then
    error(("partitions: must be 1 to %d"):format(PARTITIONS_MAX), 0)
  end
  for p = 0, count - 1 do
    list[#list + 1] = p
  end
  return list
end

-- Those that a placement is asked about, when the topic is or becomes as `record` says.
local function without_owner(c, record)
  local list = {}
  for _, p in ipairs(indexes(record.partitions)) do
    local a = c:assignment(record.name, p)
    if not a or a.state == "unplaced" then
      list[#list + 1] = p
    end
  end
  return list
end

local function first_replicated(c)
  for topic in c:topics() do
    if (topic.replicas or 1) > 1 then
      return c:assignment(topic.name, 0)
    end
  end
end

-- Arguments for a smoke test, by the kind's subject. With nil the cluster has no such subject, and loading must do.
local samples = {}

function samples.topic(c)
  local topic = sample_topic(c)
  return { topic = topic, partitions = indexes(topic.partitions) }
end

function samples.cluster()
  return {}
end

function samples.member(c)
  local m = c:members()[1]
  return m and { member = m }
end

function samples.assignment(c)
  local a = first_replicated(c)
  return a and { assignment = a }
end

function samples.new(c)
  return { new = { type = "object" }, topic = sample_topic(c) }
end

function samples.request()
  return { request = { op = "topic.create", user = "nobody", topic = SAMPLE, body = { name = SAMPLE },
    dry_run = true } }
end

-- Loads a policy with those of its overrides that it still declares, and with `changes` (null resets one).
local function load(veena, kind, text, warnings, changes)
  local plain, overrides = { source = text.source, name = text.name, lib = text.lib }, {}
  local declared = (text.params or changes) and run(kind, veena.params, veena.policy(plain)) or {}
  for name, value in pairs(text.params or {}) do
    if declared[name] ~= nil then
      overrides[name] = value
    else
      warnings[#warnings + 1] = ("%s: parameter '%s' is no longer declared; its value is dropped"):format(kind, name)
    end
  end
  for name, value in pairs(changes or {}) do
    overrides[name] = value
    if value == veena.null and (declared[name] ~= nil or (text.params or {})[name] ~= nil) then
      overrides[name] = nil
    end
  end
  local policy = veena.policy(plain, next(overrides) and overrides or nil)
  run(kind, veena.functions, policy, veena.kinds[kind].fn)
  return policy
end

local function add_all(list, items)
  table.move(items, 1, #items, #list + 1, list)
end

-- Runs the policies named in `kinds` once, and raises the first fault. Returns struct smoke of policy_write.c.
local function smoke(veena, texts, c, kinds, changes)
  local out, policy = { warnings = veena.list(), overrides = {} }, nil
  for _, kind in ipairs(kinds) do
    policy = load(veena, kind, texts[kind], out.warnings, changes)
    local args = samples[veena.kinds[kind].subject](c)
    if kind == "rebalance" then -- A broken placement policy must not block this push.
      local loads, placement = pcall(load, veena, "placement", texts.placement, {})
      args.placement = loads and placement or nil
    end
    if args then
      args.kind = kind
      run(kind, veena.try, policy, c, args)
    end
    local info = veena.inspect(policy)
    add_all(out.warnings, info.warnings)
    out.overrides[kind] = info.overrides
    out.gated = out.gated or info.api > 1 or info.overrides ~= nil or texts[kind].source:find("[\"']shipped%.") ~= nil
  end
  return out, policy
end

function ask.smoke(veena, texts, c, kinds)
  return (smoke(veena, texts, c, kinds))
end

-- Tests the active policy with changed parameters. Without changes, it only reports the current values.
function ask.set(veena, texts, c, kind, changes)
  local text = texts[kind] or error(("no %s policy is active; push one first"):format(kind), 0)
  if next(changes) == nil then
    return { params = run(kind, veena.params, veena.policy(text)) }
  end
  local out, policy = smoke(veena, texts, c, { kind }, changes)
  out.kinds, out.lib, out.params = { [kind] = text.source }, text.lib, veena.params(policy)
  return out
end

-- ---- try ----

local FIELDS = {
  source = "string", lib = "table", topic = "any", partitions = "table", member = "any", assignment = "any",
  old = "any", new = "any", request = "table", passes = "number", view = "boolean", params = "table",
  page_token = "string", simulate = "table", show_params = "boolean",
}

local function check_size(name, list, max)
  local count = 0
  for _ in pairs(type(list) == "table" and list or {}) do
    count = count + 1
  end
  if count > max then
    error(("%s: at most %d items are allowed"):format(name, max), 0)
  end
end

local function check(args)
  for name, value in pairs(args) do
    local want = FIELDS[name]
    if not want then
      error(("unknown field '%s'; expected source, lib, topic, partitions, member, assignment, old, new, request, " ..
        "params, passes, view, page_token, simulate or show_params"):format(name), 0)
    elseif want ~= "any" and type(value) ~= want then
      error(("%s: expected a %s, got a %s"):format(name, want, type(value)), 0)
    end
  end
  check_size("lib", args.lib, MODULES_MAX)
  check_size("partitions", args.partitions, PARTITIONS_MAX)
  check_size("simulate.drain", args.simulate and args.simulate.drain, SCENARIO_MEMBERS_MAX)
  check_size("simulate.fail", args.simulate and args.simulate.fail, SCENARIO_MEMBERS_MAX)
end

-- `record` over what stands there, as veena.cluster{} takes it.
local function over(stands, record, drop)
  local merged = {}
  for key, value in pairs(stands or {}) do
    merged[key] = value
  end
  for _, key in ipairs(drop) do
    merged[key] = nil
  end
  for key, value in pairs(record) do
    merged[key] = value
  end
  return merged
end

-- The cluster as the question describes it: a member that is different, a topic that is not there yet.
local function given(c, subject, args)
  if type(args.member) == "table" and subject ~= "member" then
    local id = args.member.id or error("member: the record needs an id", 0)
    if not c:member(id) and (args.member.draining or args.member.status == "dead") then
      error("there is no member " .. tostring(id), 0)
    end
    if args.member.status and args.member.status ~= (c:member(id) or {}).status then
      args.member.status_since = args.member.status_since or c.now // 1
    end
    c = c:with{ members = { over(c:member(id), args.member, { "silent_s" }) } }
  end
  local topic = args.topic
  if type(topic) == "string" and not c:topic(topic) then
    topic = { name = topic }
  end
  if type(topic) ~= "table" then
    return c, topic
  end
  local stands = topic.name and c:topic(topic.name)
  local record = stands and over(stands, topic, {}) or sample_topic(c, topic)
  if subject == "cluster" or (args.passes or 1) > 1 then
    if stands and record.partitions ~= stands.partitions then
      error("partitions: growing an existing topic can be tried only in a single placement pass; name a new topic", 0)
    elseif not stands then
      c = c:with{ topics = { over(record, {}, { "schema_version", "role" }) } }
    end
  end
  return c, record
end

local function arguments(c, kind, args, topic)
  local call, subject = { kind = kind.name }, kind.subject
  if subject == "topic" then
    call.topic = topic or sample_topic(c)
    call.partitions = args.partitions or without_owner(c, type(call.topic) == "table" and call.topic
      or c:topic(call.topic))
  elseif subject == "member" then
    local m = args.member or error("member: required for this policy kind", 0)
    local id = type(m) == "table" and m.id or m
    local stands = type(id) == "string" and c:member(id)
    call.member = type(m) == "table" and over(stands, m, {}) or stands or error("there is no member " .. tostring(m), 0)
  elseif subject == "assignment" then
    call.assignment = args.assignment or error("assignment: required, as TOPIC/PARTITION", 0)
  elseif subject == "new" then
    call.old, call.new, call.topic = args.old, args.new, topic or sample_topic(c)
    if call.new == nil then
      error("new: a schema document is required", 0)
    end
  elseif subject == "request" then
    call.request = args.request or samples.request().request
  end
  return call
end

-- What policies give becomes a part of an answer: lists that are empty stay lists.
local function append(list, items, pass)
  for _, item in ipairs(items) do
    item.pass = pass
    list[#list + 1] = item
  end
end

-- The response to a request that makes no single policy call.
local function without_intents(veena, c, fields)
  return over({ intents = veena.list(), refused = veena.list(), logs = veena.list(), instructions = 0, ms = 0,
    index = c.index }, fields, {})
end

local function simulate(veena, texts, c, kind, policy, scenario)
  local policies = {}
  for _, name in ipairs{ "placement", "rebalance", "liveness", "failover" } do
    policies[name] = name == kind and policy or texts[name] and load(veena, name, texts[name], {})
  end
  if not policies[kind] then
    error("simulate: only placement, rebalance, liveness and failover can be simulated", 0)
  end
  return run(kind, (require "veena.spec.preview"), policies, c, scenario)
end

local TOKEN_MAX = 255 -- a page token is a topic name

-- One page of the view, without running a policy. The first page also has the active policies.
local function view_page(veena, texts, c, token)
  if #token > TOKEN_MAX then
    error("page_token: expected \"\" or the next_page_token of the previous page", 0)
  end
  local page, next_token = veena.describe(c, token)
  return without_intents(veena, c,
    { view = veena.json(page), next_page_token = next_token, policies = token == "" and texts or nil })
end

function ask.try(veena, texts, c, kind, args)
  check(args)
  if args.page_token then
    return view_page(veena, texts, c, args.page_token)
  end
  if args.source then
    local active = texts[kind] or {}
    texts[kind] = { source = args.source, name = kind .. ".lua", lib = args.lib or active.lib, params = active.params }
  end
  local text = texts[kind] or error(("no %s policy is active; provide its source"):format(kind), 0)
  local passes = args.passes or 1
  if passes < 1 or passes > 100 or passes % 1 ~= 0 then
    error("passes: must be 1 to 100", 0)
  elseif passes > 1 and kind ~= "placement" and kind ~= "rebalance" then
    error("passes: only placement and rebalance support several passes", 0)
  end
  local began = veena.now_ms()
  local warnings = veena.list()
  local policy = load(veena, kind, text, warnings, args.params)
  if args.show_params then
    local defaults = run(kind, veena.params, veena.policy(over(text, {}, { "params" })))
    return without_intents(veena, c, { params = veena.params(policy), defaults = defaults })
  elseif args.simulate then
    local report = simulate(veena, texts, c, kind, policy, args.simulate)
    return without_intents(veena, c, { simulation = report, warnings = warnings, ms = veena.now_ms() - began })
  end
  local placement = kind == "rebalance" and texts.placement and veena.policy(texts.placement) or nil
  local topic
  c, topic = given(c, veena.kinds[kind].subject, args)
  local out = {
    intents = veena.list(), refused = veena.list(), logs = veena.list(), instructions = 0, index = c.index,
    view = args.view and veena.json(veena.describe(c)) or nil,
  }
  for pass = 1, passes do
    local call = arguments(c, veena.kinds[kind], args, topic)
    call.placement = placement
    local r = run(kind, veena.try, policy, c, call)
    append(out.intents, r.intents, passes > 1 and pass or nil)
    append(out.refused, r.refused, passes > 1 and pass or nil)
    for _, line in ipairs(r.logs) do
      out.logs[#out.logs + 1] = line
    end
    out.reason = type(r.reason) == "string" and r.reason or out.reason
    out.offline = r.offline and true
    out.instructions = out.instructions + r.instructions
    if #r.intents == 0 or pass == passes then
      out.passes = passes > 1 and pass or nil
      break
    end
    c = c:apply(r.intents):after{ complete = true }
  end
  add_all(warnings, veena.inspect(policy).warnings)
  out.ms, out.warnings = veena.now_ms() - began, warnings
  return out
end

return ask
