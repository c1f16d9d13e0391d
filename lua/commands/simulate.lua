-- `veena simulate`: preview a policy or a change of the fleet on a local copy of the cluster's state.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local files = require "veena.files"
local format_bytes = require "veena.format_bytes"
local json = require "veena.json"
local live_state = require "veena.live_state"
local output = require "veena.output"
local progress = require "veena.progress"
local spec = require "veena.spec"
local term = require "veena.term"

local KINDS = { "rebalance", "placement", "liveness", "failover" }
local BOUNDS = { add = { 0, 1000 }, passes = { 1, 1000000 }, wait = { 0, 1000000000 }, ["max-moves"] = { 0, 1000 },
  ["for"] = { 0, 31536000 } }
local LARGE = 2000 -- partitions; above this, max_moves is raised to save passes
local BAR_WIDTH, MEMBERS_SHOWN, ITEMS_SHOWN = 16, 24, 10

-- ---- arguments ----

local function usage(format, ...)
  client.fail(EXIT.USAGE, "simulate: " .. format:format(...))
end

---Reports a policy's fault or a wrong scenario as a failure of the command.
local function try(f, ...)
  local ok, result = pcall(f, ...)
  progress.finish()
  if not ok then
    client.fail(EXIT.FAILED, type(result) == "table" and result.message .. output.fault_details(result)
      or tostring(result))
  end
  return result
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
  for _, known in ipairs(KINDS) do
    if kind == known then
      return
    end
  end
  usage("cannot simulate a '%s' policy; expected one of %s", kind, table.concat(KINDS, ", "))
end

---@param words string[]
---@return table<string, table|string> candidates by kind, as veena.policy takes them
local function read_candidates(words)
  local sources, lib, alone = files.policies(words)
  local candidates = {}
  for kind, source in pairs(sources) do
    check_kind(kind)
    candidates[kind] = { source = source, name = kind .. ".lua", lib = lib }
  end
  for _, name in ipairs(alone) do -- A path brings the modules in lib/ beside it.
    local text = next(lib) and { source = files.read_policy(name), name = name:match("[^/]*$"), lib = lib } or name
    local functions, found = try(spec.fields, try(spec.policy, text)), false
    for _, kind in ipairs(KINDS) do
      if functions[spec.kinds[kind].fn] then
        candidates[kind], found = text, true
      end
    end
    if not found then
      usage("%s defines none of plan, place, judge and elect", name)
    end
  end
  if next(lib) and not next(candidates) then
    usage("a module needs the policy that requires it, as KIND=FILE")
  end
  return candidates
end

---@param words? string[]
---@return table<string, table<string, string>> values by kind and name
local function read_overrides(words)
  local overrides = {}
  for key, text in pairs(read_pairs(words, "set")) do
    local kind, name = key:match("^(%l+)%.(.+)$")
    kind = kind or "rebalance"
    check_kind(kind)
    overrides[kind] = overrides[kind] or {}
    overrides[kind][name or key] = text
  end
  return overrides
end

---As in a push, a candidate keeps the active overrides that it declares.
local function load_policy(active, candidate, overrides)
  local text = candidate or { source = active.source, name = active.name, lib = active.lib }
  local declared, params = spec.params(spec.policy(text)), {}
  for name, value in pairs(active.params or {}) do
    if declared[name] ~= nil then
      params[name] = value
    end
  end
  for name, value in pairs(overrides or {}) do
    if value == "" and declared[name] ~= nil then
      params[name] = nil
    elseif type(declared[name]) ~= "string" and json.decode(value) ~= nil then
      params[name] = spec.json(value)
    else
      params[name] = type(declared[name]) == "number" and term.quantity(name, value) or value
    end
  end
  local policy = spec.policy(text, next(params) and params or nil)
  spec.params(policy) -- validates them, even if the scenario never calls this policy
  return policy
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

local function show_summary(r)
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
    if field == "offline" or r.before[field] + r.after[field] > 0 then
      add(field:gsub("_", " "), "%d -> %d of %d partitions", r.before[field], r.after[field], r.after.partitions)
    end
  end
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
      r.max_moves, r.reason)
  else
    add("result", "the servers would lose their quorum, so no partition would fail over or move")
  end
  output.facts(facts)
end

local function show(report, all)
  for _, chart in ipairs(CHARTS) do
    show_chart(report, chart[1], chart[2], all)
  end
  show_list({ "MOVE", "FROM", "TO", "SIZE", "REASON" }, report.moves, all, function(m)
    return { m.topic .. "/" .. m.partition, m.from or "-", m.to, m.bytes and format_bytes(m.bytes) or "-", m.reason }
  end)
  show_list({ "OFFLINE" }, report.after.offline_partitions, all, function(name) return { name } end)
  show_summary(report)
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
  end
end

---@return userdata cluster, table policies
local function download(c, max_moves, is_timed)
  local state, active = live_state(c)
  local settings = state.settings
  local is_raised = #state.assignments > LARGE and settings.max_moves > 0 and not is_timed
  settings.max_moves = max_moves or is_raised and BOUNDS["max-moves"][2] or settings.max_moves
  if not active then
    client.fail(EXIT.FAILED, "simulate: the leader runs 0.1.0; upgrade the servers first")
  end
  progress.begin("loading", "partitions")
  progress.show(#state.assignments, 0)
  return try(spec.cluster, state), assert(active)
end

---@param c table
---@param call table
---@return integer status
local function simulate(c, call)
  local o, policies = call.options, {}
  check_options(o)
  local candidates, overrides, tags = read_candidates(call.args), read_overrides(o.set), read_pairs(o.tag, "tag")
  local brokers = read_brokers(o)
  local cluster, active = download(c, o["max-moves"], brokers ~= nil)
  for _, kind in ipairs(KINDS) do
    policies[kind] = try(load_policy, active[kind], candidates[kind], overrides[kind])
  end
  progress.begin("simulating", "changes")
  progress.show(0, 0)
  local r = try(spec.simulate, policies, cluster, { add = o.add, tags = tags, drain = o.drain, fail = o.fail,
    wait_s = o.wait, passes = o.passes, brokers = brokers, mute = o.mute, run_s = o["for"],
    progress = function(changes) progress.show(changes, 0) end })
  for _, list in ipairs{ r.moves, r.added, r.drained, r.failed, r.before.members, r.after.members,
    r.before.offline_partitions, r.after.offline_partitions, r.overfills } do
    json.array(list)
  end
  output.answer(call, r, { method = "GET", body = call.global.json and json.encode(r) .. "\n" }, function()
    show(r, o.all)
    output.warnings(spec.inspect(policies.rebalance).warnings)
  end)
  return r.converged and 0 or EXIT.FAILED
end

return {
  name = "simulate",
  args = { "[FILE...]" },
  options = {
    { name = "add", kind = "integer", help = "Add this many empty members" },
    { name = "tag", kind = "list", help = "Give the new members this tag, as KEY=VALUE" },
    { name = "drain", kind = "list", help = "Drain members, by ID or TAG=VALUE; repeatable" },
    { name = "fail", kind = "list", help = "Fail members, by ID or TAG=VALUE; repeatable" },
    { name = "set", kind = "list", help = "Override a parameter, as [KIND.]NAME=VALUE" },
    { name = "wait", kind = "integer", help = "Let this many seconds pass before rebalancing" },
    { name = "realistic", kind = "flag", help = "Let copies take time, keep departed data, and report periodically" },
    { name = "brokers", kind = "list", help = "Tune --realistic, as NAME=VALUE, such as noise=0.1 or growth=0.01" },
    { name = "mute", kind = "list", help = "Members that send no load report, by ID or TAG=VALUE; repeatable" },
    { name = "for", kind = "integer", help = "Run realistic brokers for this many seconds" },
    { name = "max-moves", kind = "integer", help = "Moves per pass" },
    { name = "passes", kind = "integer", help = "Stop after this many passes; default 2000, or 100000 if realistic" },
    { name = "all", kind = "flag", help = "Show every member, move and offline partition" },
  },
  about = "Preview a policy, new members, a drain or a failure",
  example = "veena simulate --fail rack=r2",
  run = simulate,
}
