-- `veena simulate`: preview a policy or a change of the fleet on a local copy of the cluster's state, or on a file.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local folder = require "veena.policy.folder"
local json = require "veena.json"
local kafka = require "veena.commands.simulate_kafka"
local layout_files = require "veena.fleets.layout_files"
local live_state = require "veena.fleets.live_state"
local output = require "veena.text.output"
local period = require "veena.replay.period"
local progress = require "veena.progress"
local replace = require "veena.replace"
local simulate_report = require "veena.commands.simulate_report"
local spec = require "veena.spec"
local term = require "veena.term"
local warning_records = require "veena.spec.warnings"

local advice = require "veena.spec.advice"
local controller = require "veena.spec.controller"
local overrides = require "veena.spec.overrides"
local workers = require "veena.spec.workers"

local KINDS = { "layout", "rebalance", "placement", "liveness", "failover",
  layout = true, rebalance = true, placement = true, liveness = true, failover = true }
local BOUNDS = { add = { 0, 1000 }, passes = { 1, 1000000 }, wait = { 0, 1000000000 }, ["max-moves"] = { 0, 1000 },
  ["for"] = { 0, 31536000 }, downtime = { 0, 86400 }, warm = { 1, 86400 } }
local LARGE = 2000 -- partitions; above this, max_moves is raised to save passes
local KAFKA_TRANSFERS = 1000 -- So is max_transfers for Kafka, where it stands for no real limit.

-- ---- arguments ----

local function usage(format, ...)
  client.fail(EXIT.USAGE, "simulate: " .. format:format(...))
end

---Reports a policy's fault or a wrong scenario as a failure of the command.
---@type fun(f: function, ...: any): any, any, any
local function try(f, ...)
  local ok, result, second, third = pcall(f, ...)
  progress.finish()
  if not ok and type(result) == "table" and (result.exit or result.interrupted) then
    error(result, 0)
  elseif not ok then
    client.fail(EXIT.FAILED, type(result) == "table" and result.message .. output.fault_details(result)
      or tostring(result))
  end
  return result, second, third
end

---Like `try`, for long work that has nothing to count. A terminal shows its name.
---@type fun(what: string, f: function, ...: any): any, any, any
local function try_with_progress(what, f, ...)
  progress.begin(what)
  progress.show(0, 0)
  return try(f, ...)
end

---@param words? string[]
---@param option string
---@return table<string, string>
local function read_pairs(words, option)
  local values = {}
  for _, word in ipairs(words or {}) do
    local name, value = word:match("^([^=]+)=(.*)$")
    values[name or usage("invalid --%s '%s'; expected NAME=VALUE", option, word)] = value
  end
  return values
end

---A name may contain colons, as a tag's value may. A key has none, so the name ends at the first one before a key.
---@param word string
---@return string? name, string? list
local function split_label_word(word)
  for colon, key_end in word:gmatch("():[^:=,]*()") do
    if colon > 1 and colon < #word and word:sub(key_end, key_end) ~= ":" then
      return word:sub(1, colon - 1), word:sub(colon + 1)
    end
  end
  return nil, nil
end

---Each word is NAME:KEY=VALUE[,KEY=VALUE...]. A key without a value removes that label, as in `veena members label`.
---@param words? string[]
---@param option string
---@return table<string, veena.LabelChange>?
local function read_labels(words, option)
  if not words then
    return nil
  end
  local changes = {}
  for _, word in ipairs(words) do
    local name, list = split_label_word(word)
    if not name then
      return usage("invalid --%s '%s'; expected NAME:KEY=VALUE", option, word)
    end
    changes[name] = changes[name] or {}
    for item in (list .. ","):gmatch("([^,]*),") do
      local key, equals, value = item:match("^([^=]+)(=?)(.*)$")
      if not key then
        usage("invalid --%s '%s'; a label has no key", option, word)
      end
      changes[name][key] = equals ~= "" and value
    end
  end
  return changes
end

---@param kind string
local function check_kind(kind)
  if not KINDS[kind] then
    usage("cannot simulate a '%s' policy; expected one of %s", kind, table.concat(KINDS, ", "))
  end
end

-- A file may need an active module to load, which is not known yet. Its name then tells its kind.
local function list_functions(text)
  local policy, kind = try(spec.policy, text), folder.kind_of(text.name)
  if KINDS[kind] and not pcall(spec.fields, policy) then
    return { [spec.kinds[kind].fn] = true }
  end
  return (try(spec.fields, policy))
end

---@param words string[]
---@return table<string, veena.PolicyText> candidates by kind, as veena.policy takes them
---@return table<string, veena.PolicyText> single_files those that keep their active modules, as in a push
local function read_candidates(words)
  local read, candidates, single_files = folder.require_policies(folder.read_arguments(words)), {}, {}
  for kind, text in pairs(read.texts) do
    if not read.dir then
      check_kind(kind)
    end
    candidates[kind] = KINDS[kind] and text or nil
  end
  for _, text in ipairs(read.unnamed) do
    local functions, found = list_functions(text), false
    for _, kind in ipairs(KINDS) do
      if functions[spec.kinds[kind].fn] then
        candidates[kind], found = text, true
        single_files[kind] = not read.lib and text or nil
      end
    end
    if not found then
      usage("%s defines none of goals, plan, place, rules and elect", text.name)
    end
  end
  if read.dir and not next(candidates) then
    usage("%s has no policy that can be simulated; expected one of %s", read.dir, table.concat(KINDS, ", "))
  elseif read.lib and not next(candidates) then
    usage("a module needs the policy that requires it, as KIND=FILE")
  end
  for _, text in ipairs(read.warnings) do
    io.stderr:write("warning: ", output.clean(text), "\n")
  end
  return candidates, single_files
end

---A name without a kind is a cluster setting, a rule of the layout, or else a parameter of the rebalance.
---@param words? string[]
---@return table<string, table<string, string>> values by kind, or "settings", and name
local function read_overrides(words)
  local by_kind, is_setting = {}, {}
  for _, name in ipairs(spec.settings) do
    is_setting[name] = true
  end
  for key, text in pairs(read_pairs(words, "set")) do
    local kind, name = key:match("^(%l+)%.(.+)$")
    if kind then
      check_kind(kind)
    end
    kind = kind or (is_setting[key] or spec.fleet_defaults[key]) and "settings" or spec.rule_params[key] and "layout"
      or "rebalance"
    by_kind[kind] = by_kind[kind] or {}
    by_kind[kind][name or key] = text
  end
  return by_kind
end

---The setting max_copy_rate is newer than --set, so the name goes to a rebalance policy that has such a parameter.
---@param by_kind table<string, table<string, string>> as read_overrides returns it; changed in place
---@param rebalance? veena.PolicyText
local function prefer_own_copy_rate(by_kind, rebalance)
  local rate = by_kind.settings and by_kind.settings.max_copy_rate
  if not (rate and rebalance and rebalance.source) then
    return
  end
  local text = { source = rebalance.source, name = rebalance.name, lib = rebalance.lib }
  if spec.params(try(spec.policy, text)).max_copy_rate ~= nil then
    by_kind.settings.max_copy_rate = nil
    by_kind.rebalance = by_kind.rebalance or {}
    by_kind.rebalance.max_copy_rate = rate
  end
end

local function read_value(name, text, default)
  if type(default) ~= "string" and json.decode(text) ~= nil then
    return spec.json(text)
  end
  return type(default) ~= "string" and term.quantity(name, text) or text
end

local function read_setting(name, text)
  return text == "" and spec.fleet_defaults[name] or read_value(name, text, spec.fleet_defaults[name])
end

---As in a push, a candidate keeps the active overrides that it declares. Returns the settings that it changes too.
local function load_policy(cluster, kind, active, candidate, texts)
  active = active or spec.kinds[kind].name ~= "admission" and { source = spec.inspect(spec.shipped(kind)).source,
    name = kind .. ".lua" } or {}
  local text = candidate
    or { source = active.source, name = active.name, lib = active.lib, tolerates_errors = true }
  local params = {}
  local declared = spec.params(spec.policy(text))
  for name, value in pairs(texts or {}) do
    params[name] = value == "" and spec.null or read_value(name, value, declared[name] or spec.fleet_defaults[name])
  end
  local change = { kind = kind, text = text, active = active, params = params, keeps_text = not candidate }
  return overrides.apply(cluster, change, {})
end

---@return table? options of veena.brokers, or nil for ideal brokers
local function read_brokers(o)
  local options = read_pairs(o.brokers, "brokers") --[[@as table]]
  for name, text in pairs(options) do
    options[name] = tonumber(text) or term.quantity(name, text)
      or usage("invalid --brokers '%s=%s'; expected a number", name, text)
  end
  return (o.realistic or o.brokers or o.mute or o["for"]) and options or nil
end

-- ---- the command ----

-- Warnings go to standard error, so that they do not corrupt the output of --json.
local function warn(warnings)
  io.stdout:flush()
  for _, text in ipairs(warnings) do
    io.stderr:write("warning: ", output.clean(text), "\n")
  end
end

local function check_options(o)
  for name, bounds in pairs(BOUNDS) do
    if o[name] and (o[name] < bounds[1] or o[name] > bounds[2]) then
      usage("--%s must be %d to %d", name, bounds[1], bounds[2])
    end
  end
  if o.tag and not o.add then
    usage("--tag describes new members; use it with --add")
  elseif o.downtime and not o.restart then
    usage("--downtime is the length of a restart; use it with --restart")
  elseif o.members and not o.from then
    usage("--members lists the brokers of a Kafka cluster; use it with --from")
  elseif o.sizes and not o.members then
    usage("--sizes gives the sizes of a Kafka cluster; use it with --from and --members")
  end
  kafka.check_options(o)
end

---A simulation runs every policy, which the live cluster may not do at present.
local function warn_about_pauses(c)
  local status = c:call("GET", "/v1/status")
  for _, pause in ipairs(status.paused or {}) do
    if pause.kind == "liveness" or pause.kind == "failover" then
      output.warnings{ ("the %s policy is paused, but the simulation runs it"):format(pause.kind) }
    end
  end
end

---A policy cannot run without its modules, so the built-in one stands in. A review downloads twice, and warns once.
---@param c table gets the set of those kinds as `incomplete_kinds`
---@param active table<string, table> texts by kind, changed in place
local function replace_incomplete(c, active)
  local has_warned = c.incomplete_kinds or {}
  c.incomplete_kinds = {}
  for _, kind in ipairs(spec.kinds) do
    local name = kind.name
    if active[name] and active[name].lacks_modules then
      active[name] = nil
      if name ~= "admission" then
        active[name] = { source = spec.inspect(spec.shipped(name)).source, name = name .. ".lua", lib = {} }
      end
      if not has_warned[name] then
        warn{ ("the active %s policy needs modules in --policy-dir, which only an admin can read; the built-in " ..
          "policy stands in for it, so an admin can get other findings"):format(name) }
      end
      c.incomplete_kinds[name] = true
    end
  end
end

---@param c table
---@param wants_dump? any
---@param is_sample? boolean
---@return veena.Fleet
local function download(c, wants_dump, is_sample)
  local state, active, groups = live_state(c, not is_sample, is_sample)
  replace_incomplete(c, active)
  -- The view omits the format if it is the newest that the leader knows.
  state.format = state.format or c:call("GET", "/v1/status").database.format
  return { state = state, policies = active, worker_groups = groups,
    write = wants_dump and layout_files.dump_writer((require("veena.dump.cluster").read(c, true))) }
end

-- The workers follow the brokers' settings, except that max_transfers limits their moves.
local function load_groups(fleet, cluster)
  local groups, settings, max_moves = {}, nil, nil
  for i, description in ipairs(fleet.worker_groups or {}) do
    settings = settings or spec.json((spec.describe(cluster, ""))).settings
    max_moves = max_moves or settings.max_moves
    settings.max_moves = description.settings.max_moves
    if max_moves == 0 or settings.max_moves == 0 then -- That value switches the rebalance off for them too.
      settings.max_moves = max_moves
    end
    description.settings = settings
    groups[i] = try(spec.cluster, description)
  end
  return groups
end

---Takes the fleet's `state`.
---@return table cluster, table<string, userdata> policies, table[] groups of workers
local function prepare(fleet, candidates, texts, max_moves, is_timed)
  local settings, policies = fleet.state.settings, {}
  local is_raised = #fleet.state.assignments > LARGE and settings.max_moves ~= 0 and not is_timed
  settings.max_moves = max_moves or is_raised and BOUNDS["max-moves"][2] or settings.max_moves
  if is_raised and fleet.kafka then
    settings.max_transfers = KAFKA_TRANSFERS
  end
  for name, text in pairs(texts.settings or {}) do
    settings[name] = read_setting(name, text)
  end
  progress.begin("loading", "partitions")
  progress.show(#fleet.state.assignments, 0)
  collectgarbage() -- The cluster can then use the memory that reading has left behind.
  local cluster = try(spec.cluster, fleet.state)
  fleet.state = nil -- The description takes more memory than the cluster.
  collectgarbage()
  for _, kind in ipairs(spec.kinds) do
    if KINDS[kind.name] or candidates[kind.name] then
      local policy, changed = try(load_policy, cluster, kind.name, fleet.policies[kind.name], candidates[kind.name],
        texts[kind.name])
      policies[kind.name] = policy
      try(cluster.with, cluster, { settings = changed }, true)
    end
  end
  return cluster, policies, load_groups(fleet, cluster)
end

---As in a push, a candidate without modules keeps the active ones. A restored text without a source keeps that too.
---@type fun(c: table, change: veena.PolicyChange, is_sample?: boolean): any, table<string, userdata>, table[]
local function prepare_change(c, change, is_sample)
  local fleet = download(c, false, is_sample)
  for kind, text in pairs(change.candidates or {}) do
    text.lib = text.lib or (fleet.policies[kind] or {}).lib
  end
  for kind, text in pairs(change.restored or {} --[[@as table<string, table>]]) do
    fleet.policies[kind] = text.source and text or fleet.policies[kind] or {}
    fleet.policies[kind].params = text.params and next(text.params) and spec.json(json.encode(text.params))
  end
  for name, value in pairs(change.settings or {}) do
    if value == json.null then
      value = spec.fleet_defaults[name]
    end
    fleet.state.settings[name] = value
  end
  return prepare(fleet, change.candidates or {}, change.params or {})
end

---@class veena.CandidateRequest
---@field candidates table<string, veena.PolicyText> by kind
---@field single_files table<string, veena.PolicyText> those of them that keep the active modules
---@field overrides table<string, table<string, string>> the values of --set, by kind or "settings"
---@field brokers? veena.BrokerOptions

---Loads what a push of the request would change today. Without a policy or --set, that is every active policy.
---@param fleet veena.Fleet
---@param request veena.CandidateRequest
---@return { policies: table<string, userdata>, settings: table<string, any> }
local function load_candidate(fleet, request)
  local is_empty = not (next(request.candidates) or next(request.overrides))
  local cluster = try(spec.cluster, { settings = fleet.state.settings, ignore_unknown = true })
  local loaded = { policies = {}, settings = {} }
  for kind, text in pairs(request.single_files) do
    folder.inherit_modules(text, fleet.policies[kind])
  end
  prefer_own_copy_rate(request.overrides, request.candidates.rebalance or fleet.policies.rebalance)
  for _, kind in ipairs(KINDS) do
    if is_empty or request.candidates[kind] or request.overrides[kind] then
      local policy, settings = try(load_policy, cluster, kind, fleet.policies[kind], request.candidates[kind],
        request.overrides[kind])
      loaded.policies[kind] = policy
      for name, value in pairs(settings) do
        loaded.settings[name] = value
      end
    end
  end
  for name, text in pairs(request.overrides.settings or {}) do
    loaded.settings[name] = read_setting(name, text)
  end
  try(cluster.with, cluster, { settings = loaded.settings }) -- It validates them.
  return loaded
end

---@type fun(policies: table, cluster: table, scenario: table, groups: table[]): table, userdata, userdata?
local function run(policies, cluster, scenario, groups)
  warn{ advice.missing_reports(cluster) }
  progress.begin("simulating", "changes")
  progress.show(0, 0)
  function scenario.progress(changes) progress.show(changes, 0) end
  return try(workers.simulate, policies, cluster, groups, scenario)
end

local function plan_for_kafka(call, fleet, scenario, candidates, texts)
  local o = call.options
  local plan, rest = try_with_progress("preparing", kafka.begin, fleet.kafka, o, scenario, candidates, texts)
  fleet.state = plan:describe()
  local cluster, policies = prepare(fleet, candidates, texts, o["max-moves"], scenario.brokers ~= nil)
  controller.keep_counts(cluster)
  local result = { first = cluster, policies = policies, candidates = candidates, overrides = texts }
  result.report, result.final = run(policies, cluster, rest, {})
  local failure = try_with_progress("checking the plan", kafka.finish, plan, o, result)
  local r = result.report
  simulate_report.show(call, r, function() kafka.show_commands(plan, o, r) end)
  warn(warning_records.messages(advice.of_policies(policies)))
  kafka.show_warnings(r)
  if failure then
    kafka.show_failure(o, failure)
    return EXIT.FAILED
  end
  return 0
end

---@param c table
---@param call table
---@return integer status
local function simulate(c, call)
  local o = call.options
  check_options(o)
  local candidates, single_files = read_candidates(call.args)
  local texts, tags = read_overrides(o.set), read_pairs(o.tag, "tag")
  local brokers = read_brokers(o)
  if o.since or o["until"] then
    return require("veena.commands.replay").simulate(c, call,
      { candidates = candidates, single_files = single_files, overrides = texts, brokers = brokers })
  end
  local labels = read_labels(o.label, "label")
  local topic_labels = read_labels(o["topic-label"], "topic-label")
  local fleet
  if o.from then
    fleet = try_with_progress("reading", layout_files.read, o.from, o.members, o.sizes)
  else
    fleet = download(c, o.out)
  end
  for kind, text in pairs(single_files) do
    folder.inherit_modules(text, fleet.policies[kind])
  end
  prefer_own_copy_rate(texts, candidates.rebalance or fleet.policies.rebalance)
  local scenario = { add = o.add, tags = tags, drain = o.drain, fail = o.fail, wait_s = o.wait, passes = o.passes,
    brokers = brokers, mute = o.mute, run_s = o["for"], slow = o.slow, crash = o.crash, stop = o.stop,
    restart = o.restart, down_s = o.downtime, warm_s = o.warm, labels = labels, topic_labels = topic_labels }
  if fleet.kafka then
    return plan_for_kafka(call, fleet, scenario, candidates, texts)
  end
  if not o.from and (o.fail or o.slow or o.crash or o.stop or o.restart) then
    warn_about_pauses(c)
  end
  local cluster, policies, groups = prepare(fleet, candidates, texts, o["max-moves"], brokers ~= nil)
  local r, final = run(policies, cluster, scenario, groups)
  call.returns = require("veena.commands.simulate_kinds").REPORT
  simulate_report.show(call, r)
  warn(warning_records.messages(advice.after_simulation(policies, r)))
  local has_ended = r.converged or r.held ~= nil
  if o.out and has_ended then
    local changed = {}
    for kind, policy in pairs(policies) do
      changed[kind] = (candidates[kind] or texts[kind]) and policy
    end
    local text = try_with_progress("writing", fleet.write, final, changed, topic_labels)
    local is_written, problem = replace{ { path = o.out, text = text } }
    if not is_written then
      client.fail(EXIT.FAILED, problem)
    end
  elseif o.out then
    io.stderr:write(("%s was not written, because the simulation did not converge\n"):format(o.out))
  end
  return has_ended and 0 or EXIT.FAILED
end

return {
  -- For the review of a change of policies, and for a replay.
  KINDS = KINDS,
  try = try,
  try_with_progress = try_with_progress,
  download = download,
  prepare = prepare_change,
  run_policies = run,
  load_candidate = load_candidate,

  name = "simulate",
  rows = "moves",
  args = { "[DIR|FILE...]" },
  options = {
    { name = "from", kind = "text", help = "Read the fleet from a dump, or from Kafka's list of partitions" },
    { name = "members", kind = "text", help = "Kafka's brokers, as a table with a header or one `ID RACK` per line" },
    { name = "sizes", kind = "text", help = "Kafka's partition sizes, from `kafka-log-dirs --describe`" },
    { name = "out", kind = "text", help = "Write the resulting layout to this file, as a dump or reassignment JSON" },
    { name = "add", kind = "integer", help = "Add this many empty members" },
    { name = "tag", kind = "list", help = "Give the new members this tag, as KEY=VALUE" },
    { name = "drain", kind = "list", help = "Drain members, by ID or TAG=VALUE; repeatable" },
    { name = "fail", kind = "list", help = "Fail members, by ID or TAG=VALUE; repeatable" },
    { name = "slow", kind = "list", help = "Let members hold up writes, by ID or TAG=VALUE; repeatable" },
    { name = "crash", kind = "list", help = "Crash and restart members, by ID or TAG=VALUE; repeatable" },
    { name = "stop", kind = "list", help = "Shut members down cleanly, by ID or TAG=VALUE; repeatable" },
    { name = "restart", kind = "list", help = "Shut members down cleanly and start them again; repeatable" },
    { name = "downtime", kind = "integer", unit = "s", help = "How long --restart keeps them down; default 10s" },
    { name = "set", kind = "list", help = "Override a parameter or setting, as [KIND.]NAME=VALUE" },
    { name = "label", kind = "list", help = "Change members' labels, as ID:K=V or TAG=VALUE:K=V; K alone removes one" },
    { name = "topic-label", kind = "list", help = "Change a topic's labels, as TOPIC:K=V; K alone removes one" },
    { name = "wait", kind = "integer", unit = "s", help = "Let this time pass before rebalancing, such as 10m" },
    { name = "warm", kind = "integer", unit = "s", help = "Let workers take this long to warm a shard up" },
    { name = "realistic", kind = "flag", help = "Let copies take time, keep departed data, and report periodically" },
    { name = "brokers", kind = "list", help = "Tune --realistic, as NAME=VALUE, such as noise=0.1 or growth=0.01" },
    { name = "mute", kind = "list", help = "Members that send no load report, by ID or TAG=VALUE; repeatable" },
    { name = "for", kind = "integer", unit = "s", help = "Run realistic brokers for this long, such as 2h" },
    { name = "max-moves", kind = "integer", help = "Moves per pass" },
    { name = "passes", kind = "integer", help = "Stop after this many passes; default 2000, or 100000 if realistic" },
    { name = "all", kind = "flag", help = "Show every member, move and offline partition" },
    period.SINCE,
    period.UNTIL,
    table.unpack(kafka.OPTIONS),
  },
  about = "Preview a policy, new members, a drain or a failure, or replay an incident",
  example = "veena simulate --fail rack=r2",
  run = simulate,
}
