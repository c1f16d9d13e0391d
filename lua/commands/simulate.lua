-- `veena simulate`: preview a policy or a change of the fleet on a local copy of the cluster's state, or on a file.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local files = require "veena.files"
local folder = require "veena.policy.folder"
local format_bytes = require "veena.format_bytes"
local json = require "veena.json"
local kafka = require "veena.commands.simulate_kafka"
local layout_files = require "veena.layout_files"
local live_state = require "veena.live_state"
local output = require "veena.output"
local progress = require "veena.progress"
local spec = require "veena.spec"
local term = require "veena.term"
local verdicts = require "veena.commands.verdicts"

local advice = require "veena.spec.advice"
local overrides = require "veena.spec.overrides"
local workers = require "veena.spec.workers"

local KINDS = { "layout", "rebalance", "placement", "liveness", "failover",
  layout = true, rebalance = true, placement = true, liveness = true, failover = true }
local BOUNDS = { add = { 0, 1000 }, passes = { 1, 1000000 }, wait = { 0, 1000000000 }, ["max-moves"] = { 0, 1000 },
  ["for"] = { 0, 31536000 }, downtime = { 0, 86400 } }
local LARGE = 2000 -- partitions; above this, max_moves is raised to save passes
local SET_ASIDE_FORMAT = 5
local BALANCE_GOALS = { load = true, replicas = true, topics = true, leader_load = true, leaders = true }
local BAR_WIDTH, MEMBERS_SHOWN, ITEMS_SHOWN = 16, 24, 10

-- ---- arguments ----

local function usage(format, ...)
  client.fail(EXIT.USAGE, "simulate: " .. format:format(...))
end

---Reports a policy's fault or a wrong scenario as a failure of the command.
---@type fun(f: function, ...: any): any, any
local function try(f, ...)
  local ok, result, second = pcall(f, ...)
  progress.finish()
  if not ok and type(result) == "table" and (result.exit or result.interrupted) then
    error(result, 0)
  elseif not ok then
    client.fail(EXIT.FAILED, type(result) == "table" and result.message .. output.fault_details(result)
      or tostring(result))
  end
  return result, second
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
      usage("%s defines none of goals, plan, place, review, judge and elect", text.name)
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

local function read_value(name, text, default)
  if type(default) ~= "string" and json.decode(text) ~= nil then
    return spec.json(text)
  end
  return type(default) ~= "string" and term.quantity(name, text) or text
end

---As in a push, a candidate keeps the active overrides that it declares. Returns the settings that it changes too.
local function load_policy(cluster, kind, active, candidate, texts)
  active = active or spec.kinds[kind].name ~= "admission" and { source = spec.inspect(spec.shipped(kind)).source,
    name = kind .. ".lua" } or {}
  local text = candidate
    or { source = active.source, name = active.name, lib = active.lib, engine = active.engine, tolerates_errors = true }
  local params = {}
  local declared = spec.params(spec.policy(text))
  for name, value in pairs(texts or {}) do
    params[name] = value == "" and spec.null or read_value(name, value, declared[name] or spec.fleet_defaults[name])
  end
  return overrides.apply(cluster, { kind = kind, text = text, active = active, params = params }, {})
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

-- ---- output ----

-- Warnings go to standard error, so that they do not corrupt the output of --json.
local function warn(warnings)
  io.stdout:flush()
  for _, text in ipairs(warnings) do
    io.stderr:write("warning: ", output.clean(text), "\n")
  end
end

local function percent(fraction)
  return ("%.0f%%"):format(100 * fraction)
end

local CHARTS = { { "replicas", tostring }, { "leaders", tostring }, { "bytes", format_bytes }, { "disk", percent } }

---Of a large fleet, the chart shows the members that gain most and lose most.
local function show_chart(report, field, format, all)
  local before, rows, peak = {}, {}, 0
  for _, m in ipairs(report.before.members) do
    before[m.id] = m[field]
  end
  for _, m in ipairs(report.after.members) do
    local from, to = before[m.id] or 0, m[field]
    if to and (m.state ~= "cordoned" or from + to > 0) then
      rows[#rows + 1], peak = { member = m, from = from, to = to }, math.max(peak, from, to)
    end
  end
  if peak == 0 then
    return
  end
  local hidden, lines = all and 0 or math.max(#rows - MEMBERS_SHOWN, 0), {}
  if hidden > 0 then
    table.sort(rows, function(x, y)
      local difference = (x.to - x.from) - (y.to - y.from)
      return difference > 0 or difference == 0 and x.member.id < y.member.id
    end)
  end
  local function bar(value)
    local filled = math.ceil(BAR_WIDTH * value / (field == "disk" and math.max(peak, 1) or peak))
    return ("#"):rep(filled) .. ("."):rep(BAR_WIDTH - filled) .. " " .. format(value)
  end
  for i, row in ipairs(rows) do
    if i <= MEMBERS_SHOWN // 2 or i > MEMBERS_SHOWN // 2 + hidden then
      lines[#lines + 1] = { row.member.id, row.member.site or "-", row.member.state, bar(row.from), bar(row.to) }
    end
  end
  output.table({ "MEMBER", "SITE", "STATE", field:upper() .. " BEFORE", "AFTER" }, lines, { 2 })
  print(hidden > 0 and ("and %d more members; --all shows them\n"):format(hidden) or "")
end

local function show_list(titles, items, all, row_of)
  local rows = {}
  for i = 1, all and #items or math.min(#items, ITEMS_SHOWN) do
    rows[i] = row_of(items[i])
  end
  if #rows > 0 then
    output.table(titles, rows)
    print(#items > #rows and ("and %d more; --all shows them\n"):format(#items - #rows) or "")
  end
end

-- Calls add(name, format, ...) for each rule that is broken before or after.
local function add_violations(r, add)
  local goals, counts = {}, {}
  for _, side in ipairs{ "after", "before" } do
    for _, v in ipairs(r[side].violations) do
      goals[#goals + 1] = not counts[v.goal] and v.goal or nil
      counts[v.goal] = counts[v.goal] or { before = 0, after = 0, example = side == "after" and v.example }
      counts[v.goal][side] = v.partitions
    end
  end
  for _, goal in ipairs(goals) do
    local n = counts[goal]
    add("violations", "%s: %d -> %d partitions%s", goal, n.before, n.after,
      n.example and ", such as " .. n.example or "")
  end
  if not goals[1] then
    add("violations", "none")
  end
end

---A rule that keeps the members uneven works as intended, but the policy calls that "blocked", as it does a drain that
---cannot finish. Rewords the reason if only balance is blocked, and only by goals or parameters.
---@param r table the report of the brokers, or of a group of workers
---@return string
local function reword_reason(r)
  local notes = r.converged and r.reason:match("^blocked: (.+)")
  if not notes then
    return r.reason
  end
  local limits = {}
  for note in notes:gmatch("[^; ][^;]*") do
    local gap, goal, obstacle = note:match("^(.*) %(goal ([^:,]+)[^,]*, blocked by (%S+)%)$")
    if not BALANCE_GOALS[goal] then
      return r.reason
    end
    table.insert(limits, ("as %s allows (%s)"):format(obstacle, gap))
  end
  return "as even " .. table.concat(limits, ", and ")
end

local function show_summary(r, is_for_person)
  local facts = {}
  local function add(name, format, ...)
    facts[#facts + 1] = { name, format:format(...) }
  end
  add("moves", "%d", #r.moves)
  if r.unsized_moves > 0 then
    add("bytes to copy", "%s; moves without a reported size: %d",
      r.bytes > 0 and "at least " .. format_bytes(r.bytes) or "unknown", r.unsized_moves)
  else
    add("bytes to copy", "%s", format_bytes(r.bytes))
  end
  add("leader changes", "%d", r.leader_changes)
  if r.overfills then
    local fullest = {}
    for _, m in ipairs(r.after.members) do
      fullest = (m.peak_disk or 0) > (fullest.peak_disk or 0) and m or fullest
    end
    add("last change", "after %d:%02d hours", r.busy_s // 3600, r.busy_s % 3600 // 60)
    add("aborted moves", "%d", r.aborts)
    if fullest.id then
      add("fullest disk", "%s, at %s; moves past the limit: %d", fullest.id, percent(fullest.peak_disk), #r.overfills)
    end
  end
  if r.removed_replicas > 0 then
    add("replicas removed", "%d", r.removed_replicas)
  end
  for _, field in ipairs{ "offline", "under_replicated", "below_min_in_sync", "site_violations", "unplaced",
    "moving" } do
    local during = r.during and r.during[field] or 0
    local is_always_shown = field == "offline" or field == "below_min_in_sync" and r.after.below_min_in_sync_partitions
    if is_always_shown or r.before[field] + during + r.after[field] > 0 then
      add(field:gsub("_", " "), "%d -> %s%d of %d partitions", r.before[field],
        r.during and during .. " while down -> " or "", r.after[field], r.after.partitions)
    end
  end
  add_violations(r, add)
  for _, field in ipairs{ "replicas", "leaders" } do
    local before, after = r.before[field], r.after[field]
    add(field .. " per member", "%d..%d -> %d..%d", before.min, before.max, after.min, after.max)
  end
  for _, m in ipairs(r.after.members) do
    if m.state == "draining" and m.replicas > 0 then
      add("not drained", "%s keeps %d replicas", m.id, m.replicas)
    end
  end
  if next(r.refused) then
    add("refused intents", "%s", json.encode(r.refused))
  end
  if r.quorum then
    add("result", "%s in pass %d with max_moves %d: %s", r.converged and "converged" or "NOT converged", r.passes,
      r.max_moves, is_for_person and reword_reason(r) or r.reason)
  else
    add("result", "the servers would lose their quorum, so no partition would fail over or move")
  end
  output.facts(facts)
end

local function show_workers(r, all, is_for_person)
  local facts = {}
  local function add(name, format, ...)
    table.insert(facts, { name, format:format(...) })
  end
  print(("workers of %s:"):format(table.concat(r.topics, ", ")))
  show_list({ "MOVE", "FROM", "TO", "REASON" }, r.moves, all, function(m)
    return { m.topic .. "/" .. m.partition, m.from or "-", m.to, m.reason }
  end)
  add("moves", "%d", #r.moves)
  add("unplaced", "%d -> %d of %d shards", r.before.unplaced, r.after.unplaced, r.after.partitions)
  if r.during and r.during.offline > 0 then
    add("no successor", "%d shards, while their workers are down", r.during.offline)
  end
  add_violations(r, add)
  add("shards per worker", "%d..%d -> %d..%d", r.before.replicas.min, r.before.replicas.max, r.after.replicas.min,
    r.after.replicas.max)
  for _, m in ipairs(r.after.members) do
    if m.state == "draining" and m.replicas > 0 then
      add("no successor", "%d shards of %s", m.replicas, m.id)
    end
  end
  add("result", "%s: %s", r.converged and "converged" or "NOT converged",
    is_for_person and reword_reason(r) or r.reason)
  output.facts(facts)
end

local function show_verdicts(report, all)
  show_list({ "AFTER", "MEMBER", "VERDICT", "REASON" }, verdicts.rows(report), all, function(row) return row end)
  for code, rule in pairs(report.refused_verdicts) do
    output.warnings{ ("the core refused a verdict: %s (%s)"):format(rule, code) }
  end
end

---Scripts read a piped report, so it keeps its form. A review goes to standard error, and is always for a person.
---@type fun(report: table, all: boolean?, is_review: boolean?)
local function show_moves(report, all, is_review)
  local is_for_person = is_review or output.is_for_terminal()
  show_verdicts(report, all)
  show_list({ "MOVE", "FROM", "TO", "SIZE", "REASON" }, report.moves, all, function(m)
    return { m.topic .. "/" .. m.partition, m.from or "-", m.to, m.bytes and format_bytes(m.bytes) or "-", m.reason }
  end)
  show_list({ "OFFLINE" }, report.after.offline_partitions, all, function(name) return { name } end)
  show_list({ "OFFLINE WHILE DOWN" }, report.during and report.during.offline_partitions or {}, all,
    function(name) return { name } end)
  show_list({ "BELOW MIN IN SYNC" }, (report.during or report.after).below_min_in_sync_partitions or {}, all,
    function(name) return { name } end)
  -- The brokers' summary is only zeros if the cluster has nothing but shards.
  local has_only_shards = report.after.partitions == 0 and report.quorum and (report.workers or {})[1]
  local shows_summary = not (has_only_shards and is_for_person)
  if shows_summary then
    show_summary(report, is_for_person)
  end
  for i, part in ipairs(report.workers or {}) do
    if shows_summary or i > 1 then
      print()
    end
    show_workers(part, all, is_for_person)
  end
end

local function show(report, all)
  for _, chart in ipairs(CHARTS) do
    show_chart(report, chart[1], chart[2], all)
  end
  show_moves(report, all)
end

-- ---- the command ----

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

---@return veena.Fleet
local function download(c, wants_dump, is_sample)
  local state, active, groups = live_state(c, not is_sample, is_sample)
  if not active then
    client.fail(EXIT.FAILED, "simulate: the leader runs 0.1.0; upgrade the servers first")
  end
  -- A leader before 0.6.0 does not state its format in the view.
  state.format = state.format or c:call("GET", "/v1/status").database.format
  return { state = state, policies = assert(active), worker_groups = groups,
    write = wants_dump and layout_files.dump_writer((require("veena.dump.cluster").read(c, true))) }
end

-- The workers follow the brokers' settings, except that max_transfers limits their moves.
local function load_groups(fleet, cluster)
  local groups, settings = {}, nil
  for i, description in ipairs(fleet.worker_groups or {}) do
    settings = settings or spec.json((spec.describe(cluster, ""))).settings
    settings.max_moves = description.settings.max_moves
    description.settings = settings
    groups[i] = try(spec.cluster, description)
  end
  return groups
end

---@return table cluster, table<string, userdata> policies, table[] groups of workers
local function prepare(fleet, candidates, texts, max_moves, is_timed)
  local settings, policies = fleet.state.settings, {}
  local is_raised = #fleet.state.assignments > LARGE and settings.max_moves ~= 0 and not is_timed
  settings.max_moves = max_moves or is_raised and BOUNDS["max-moves"][2] or settings.max_moves
  for name, text in pairs(texts.settings or {}) do
    settings[name] = text == "" and spec.fleet_defaults[name] or read_value(name, text, spec.fleet_defaults[name])
  end
  progress.begin("loading", "partitions")
  progress.show(#fleet.state.assignments, 0)
  local cluster = try(spec.cluster, fleet.state)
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

---@type fun(policies: table, cluster: table, scenario: table, groups: table[]): table, userdata
local function run(policies, cluster, scenario, groups)
  warn{ advice.missing_reports(cluster) }
  progress.begin("simulating", "changes")
  progress.show(0, 0)
  function scenario.progress(changes) progress.show(changes, 0) end
  return try(workers.simulate, policies, cluster, groups, scenario)
end

local function mark_arrays(r)
  for _, list in ipairs{ r.moves, r.added, r.drained, r.failed, r.stopped, r.restarted, r.verdicts, r.overfills } do
    json.array(list)
  end
  for _, score in ipairs{ r.before, r.after, r.during } do
    json.array(score.members)
    json.array(score.offline_partitions)
    json.array(score.violations)
  end
  for _, part in ipairs(r.workers or {}) do
    mark_arrays(part)
  end
end

local function show_report(call, r, show_more)
  mark_arrays(r)
  output.answer(call, r, { method = "GET", body = call.global.json and json.encode(r) .. "\n" }, function()
    show(r, call.options.all)
    if show_more then
      show_more()
    end
  end)
end

local function plan_for_kafka(call, fleet, scenario, candidates, texts)
  local o = call.options
  local plan, rest = try(kafka.begin, fleet.kafka, o, scenario, candidates, texts)
  fleet.state = plan:describe()
  local cluster, policies = prepare(fleet, candidates, texts, o["max-moves"], scenario.brokers ~= nil)
  local r, final = run(policies, cluster, rest, {})
  local failure = try(kafka.finish, plan, o, { report = r, final = final, candidates = candidates, overrides = texts },
    { policies = policies, settings = spec.json((spec.describe(cluster, ""))).settings })
  show_report(call, r, function() kafka.show_commands(plan, o, r) end)
  warn(advice.of_policies(policies))
  kafka.show_warnings(r)
  if failure and (o.out or o.batches) then
    io.stderr:write(("%s was not written, because %s\n"):format(o.out or o.batches, failure))
  end
  return failure and EXIT.FAILED or 0
end

---@param c table
---@param call table
---@return integer status
local function simulate(c, call)
  local o = call.options
  check_options(o)
  kafka.remove_script(o)
  local candidates, single_files = read_candidates(call.args)
  local texts, tags = read_overrides(o.set), read_pairs(o.tag, "tag")
  local brokers = read_brokers(o)
  local fleet = o.from and layout_files.read(o.from, o.members, o.sizes) or download(c, o.out)
  for kind, text in pairs(single_files) do
    folder.inherit_modules(text, fleet.policies[kind])
  end
  local scenario = { add = o.add, tags = tags, drain = o.drain, fail = o.fail, wait_s = o.wait, passes = o.passes,
    brokers = brokers, mute = o.mute, run_s = o["for"], slow = o.slow, crash = o.crash, stop = o.stop,
    restart = o.restart, down_s = o.downtime }
  if fleet.kafka then
    return plan_for_kafka(call, fleet, scenario, candidates, texts)
  end
  if not o.from and (o.fail or o.slow or o.crash or o.stop or o.restart) then
    warn_about_pauses(c)
  end
  if o.slow and (fleet.state.format or SET_ASIDE_FORMAT) < SET_ASIDE_FORMAT then
    output.warnings{ "the cluster sets no broker aside until every server is upgraded" }
  end
  local cluster, policies, groups = prepare(fleet, candidates, texts, o["max-moves"], brokers ~= nil)
  local r, final = run(policies, cluster, scenario, groups)
  show_report(call, r)
  warn(advice.after_simulation(policies, r))
  if o.out and r.converged then
    local changed = {}
    for kind, policy in pairs(policies) do
      changed[kind] = (candidates[kind] or texts[kind]) and policy
    end
    files.write(o.out, fleet.write(final, changed))
  elseif o.out then
    io.stderr:write(("%s was not written, because the simulation did not converge\n"):format(o.out))
  end
  return r.converged and 0 or EXIT.FAILED
end

return {
  -- For the review of a change of policies.
  KINDS = KINDS,
  try = try,
  prepare = prepare_change,
  run_policies = run,
  show_moves = show_moves,

  name = "simulate",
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
    { name = "downtime", kind = "integer", help = "Seconds for which --restart keeps them down; default 10" },
    { name = "set", kind = "list", help = "Override a parameter or setting, as [KIND.]NAME=VALUE" },
    { name = "wait", kind = "integer", help = "Let this many seconds pass before rebalancing" },
    { name = "realistic", kind = "flag", help = "Let copies take time, keep departed data, and report periodically" },
    { name = "brokers", kind = "list", help = "Tune --realistic, as NAME=VALUE, such as noise=0.1 or growth=0.01" },
    { name = "mute", kind = "list", help = "Members that send no load report, by ID or TAG=VALUE; repeatable" },
    { name = "for", kind = "integer", help = "Run realistic brokers for this many seconds" },
    { name = "max-moves", kind = "integer", help = "Moves per pass" },
    { name = "passes", kind = "integer", help = "Stop after this many passes; default 2000, or 100000 if realistic" },
    { name = "all", kind = "flag", help = "Show every member, move and offline partition" },
    table.unpack(kafka.OPTIONS),
  },
  about = "Preview a policy, new members, a drain or a failure",
  example = "veena simulate --fail rack=r2",
  run = simulate,
}
