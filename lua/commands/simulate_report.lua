-- Print the report of a simulation.

local format_bytes = require "veena.spec.format_bytes"
local json = require "veena.json"
local output = require "veena.text.output"
local plural = require "veena.spec.plural"
local verdicts = require "veena.commands.verdicts"

local simulate_report = {}

local BAR_WIDTH, MEMBERS_SHOWN, ITEMS_SHOWN = 16, 24, 10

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
  print(hidden > 0 and ("and %s; --all shows them\n"):format(plural(hidden, "more member")) or "")
end

-- `all` is the option --all, or false for a command that lacks it.
local function show_list(titles, items, all, row_of)
  local rows = {}
  for i = 1, all and #items or math.min(#items, ITEMS_SHOWN) do
    rows[i] = row_of(items[i])
  end
  if #rows > 0 then
    output.table(titles, rows)
    local advice = all == nil and "; --all shows them" or ""
    print(#items > #rows and ("and %d more%s\n"):format(#items - #rows, advice) or "")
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
    add("violations", "%s: %d -> %s%s", goal, n.before, plural(n.after, "partition"),
      n.example and ", such as " .. n.example or "")
  end
  if not goals[1] then
    add("violations", "none")
  end
end

---@param held veena.HeldMoves
---@return string
local function describe_held(held)
  local text = ("moves: %d, leader changes: %d"):format(#held.moves, held.leader_changes)
  if held.bytes > 0 and held.unsized_moves == 0 then
    text = ("%s, bytes to copy: %s"):format(text, format_bytes(held.bytes))
  elseif held.bytes > 0 then
    text = ("%s, bytes to copy: at least %s"):format(text, format_bytes(held.bytes))
  end
  if not held.converged then
    text = text .. ", and more, since the simulation stopped early"
  end
  return text
end

---@type fun(r: table): string
local function name_result(r)
  if r.held then
    return "held"
  end
  return r.converged and "converged" or "NOT converged"
end

---@type fun(r: table, add: fun(name: string, format: string, ...: any))
local function add_round(r, add)
  if r.round and #r.moves > r.round.after_moves then
    add("moves that wait", "the last %d; %s", #r.moves - r.round.after_moves, r.round.reason)
  end
end

local function show_summary(r, is_for_person)
  local facts = {}
  local function add(name, format, ...)
    facts[#facts + 1] = { name, format:format(...) }
  end
  add("moves", "%d", #r.moves)
  add_round(r, add)
  if r.unsized_moves > 0 then
    add("bytes to copy", "%s; moves without a reported size: %d",
      r.bytes > 0 and "at least " .. format_bytes(r.bytes) or "unknown", r.unsized_moves)
  else
    add("bytes to copy", "%s", format_bytes(r.bytes))
  end
  add("leader changes", "%d", r.leader_changes)
  if r.held then
    add("when the rules allow", "%s", describe_held(r.held))
  end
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
      add("not drained", "%s keeps %s", m.id, plural(m.replicas, "replica"))
    end
  end
  if next(r.refused) then
    add("refused intents", "%s", json.encode(r.refused))
  end
  if r.quorum then
    add("result", "%s in pass %d with max_moves %d: %s", name_result(r), r.passes,
      r.max_moves, is_for_person and r.summary or r.reason)
  else
    add("result", "the servers would lose their quorum, so no partition would fail over or move")
  end
  output.facts(facts)
end

local function shard_move_row(m)
  return { m.topic .. "/" .. m.partition, m.from or "-", m.to, m.reason }
end

local function move_row(m)
  return { m.topic .. "/" .. m.partition, m.from or "-", m.to, m.bytes and format_bytes(m.bytes) or "-", m.reason }
end

local function show_workers(r, all, is_for_person)
  local facts = {}
  local function add(name, format, ...)
    table.insert(facts, { name, format:format(...) })
  end
  print(("workers of %s:"):format(table.concat(r.topics, ", ")))
  show_list({ "MOVE", "FROM", "TO", "REASON" }, r.moves, all, shard_move_row)
  if r.held then
    show_list({ "HELD MOVE", "FROM", "TO", "REASON" }, r.held.moves, all, shard_move_row)
  end
  add("moves", "%d", #r.moves)
  add_round(r, add)
  if r.held then
    add("when the rules allow", "moves: %d", #r.held.moves)
  end
  if r.busy_s and r.moves[1] then
    add("time", "about %d s, with the warm-ups", math.ceil(r.busy_s))
  end
  add("unplaced", "%d -> %d of %d shards", r.before.unplaced, r.after.unplaced, r.after.partitions)
  if r.during and r.during.offline > 0 then
    add("no successor", "%s, while their workers are down", plural(r.during.offline, "shard"))
  end
  add_violations(r, add)
  add("shards per worker", "%d..%d -> %d..%d", r.before.replicas.min, r.before.replicas.max, r.after.replicas.min,
    r.after.replicas.max)
  for _, m in ipairs(r.after.members) do
    if m.state == "draining" and m.replicas > 0 then
      add("no successor", "%s of %s", plural(m.replicas, "shard"), m.id)
    end
  end
  local reason = is_for_person and r.summary or r.reason
  if r.held and r.state == "held" then -- The reason begins with that word.
    add("result", "%s", reason)
  else
    add("result", "%s: %s", name_result(r), reason)
  end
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
function simulate_report.show_moves(report, all, is_review)
  local is_for_person = is_review or output.is_for_terminal()
  show_verdicts(report, all)
  show_list({ "MOVE", "FROM", "TO", "SIZE", "REASON" }, report.moves, all, move_row)
  if report.held then
    show_list({ "HELD MOVE", "FROM", "TO", "SIZE", "REASON" }, report.held.moves, all, move_row)
  end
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

local function mark_arrays(r)
  for _, list in ipairs{ r.moves, r.added, r.drained, r.failed, r.stopped, r.restarted, r.verdicts, r.overfills } do
    json.array(list)
  end
  local scores = { r.before, r.after, r.during }
  if r.held then
    json.array(r.held.moves)
    table.insert(scores, r.held.after)
  end
  for _, score in ipairs(scores) do
    json.array(score.members)
    json.array(score.offline_partitions)
    json.array(score.violations)
  end
  for _, part in ipairs(r.workers or {}) do
    mark_arrays(part)
  end
end

---@param call table
---@param r table the report
---@param show_more? function prints further text after the report, unless the output is JSON
function simulate_report.show(call, r, show_more)
  mark_arrays(r)
  output.answer(call, r, { method = "GET", body = call.global.json and json.encode(r) .. "\n" }, function()
    for _, chart in ipairs(CHARTS) do
      show_chart(r, chart[1], chart[2], call.options.all)
    end
    simulate_report.show_moves(r, call.options.all)
    if show_more then
      show_more()
    end
  end)
end

return simulate_report
