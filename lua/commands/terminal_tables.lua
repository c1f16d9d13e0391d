-- Topics, partitions and members as a terminal shows them: in the dashboard's words, with one state column.
--
-- Piped output has fixed columns, which are defined beside their commands.

local cells = require "veena.records.cells"
local columns = require "veena.commands.columns"
local output = require "veena.text.output"
local term = require "veena.term"
local topic_kinds = require "veena.commands.topic_kinds"

local tables = {}

-- Prints the facts that have a value.
local function print_facts(facts)
  local present = {}
  for _, fact in ipairs(facts) do
    if fact[2] and fact[2] ~= "" then
      table.insert(present, fact)
    end
  end
  output.facts(present)
end

-- Prints rows that are keyed by title. `layout` may name the columns that are `optional`, and so omitted if they are
-- empty, and those that are `spare` on a narrow terminal. `widths` and the result are as in output.table.
local function print_rows(titles, rows, layout, widths)
  local shown, values, spare = {}, {}, {}
  for _, title in ipairs(titles) do
    local is_needed = not (layout.optional or {})[title]
    for _, row in ipairs(rows) do
      is_needed = is_needed or row[title] ~= nil
    end
    if is_needed then
      table.insert(shown, title)
      if (layout.spare or {})[title] then
        table.insert(spare, #shown)
      end
    end
  end
  for r, row in ipairs(rows) do
    values[r] = {}
    for i, title in ipairs(shown) do
      values[r][i] = row[title]
    end
  end
  return output.table(shown, values, spare, widths)
end

-- ---- partitions ----

local NAMED_MAX = 3 -- partitions for each cause

local function partition_rows(assignments)
  local rows = {}
  for i, a in ipairs(assignments) do
    rows[i] = columns.partition_row(a)
  end
  return rows
end

-- Groups the partitions by the cause of their state. `causes` is a list, which is also keyed by text.
local function collect_causes(causes, assignments)
  for _, a in ipairs(assignments) do
    local text = columns.cause_of(a)
    if text and not causes[text] then
      causes[text] = { text = text, count = 0 }
      table.insert(causes, causes[text])
    end
    local cause = text and causes[text]
    if cause then
      cause.count = cause.count + 1
      cause[cause.count] = cause.count <= NAMED_MAX and ("%s/%d"):format(a.topic, a.partition) or nil
    end
  end
  return causes
end

local function print_causes(causes)
  for _, cause in ipairs(causes) do
    local more = cause.count > #cause and (" and %d more"):format(cause.count - #cause) or ""
    local line = ("%s%s: %s"):format(table.concat(cause, ", "), more, cause.text)
    output.beside("", output.clean(line), term.width() or math.huge)
  end
end

-- Prints the partitions, and then the shards. To continue with another page, pass the result of the previous call.
---@param assignments table[]
---@param continued? table
---@param has_more? boolean whether another call follows
---@return table continued
function tables.assignments(assignments, continued, has_more)
  local state, partitions = continued or { shards = {}, causes = {} }, {}
  for _, a in ipairs(assignments) do
    table.insert(a.stateless and state.shards or partitions, a)
  end
  collect_causes(state.causes, assignments)
  if partitions[1] or not (state.widths or state.shards[1] or has_more) then
    local titles = { "TOPIC", "PARTITION", "STATE", "LEADER", "REPLICAS" }
    state.widths = print_rows(titles, partition_rows(partitions), {}, state.widths)
  end
  if has_more then
    return state
  elseif state.shards[1] then
    if state.widths and not output.no_headers then
      print()
    end
    print_rows({ "TOPIC", "SHARD", "STATE", "WORKER" }, partition_rows(state.shards), {})
  end
  print_causes(state.causes)
  return state
end

---@param a table an assignment
function tables.leader(a)
  local kind = topic_kinds.of(a)
  local row = columns.partition_row(a)
  print_facts{
    { kind.partition, ("%s/%d"):format(a.topic, a.partition) }, { "state", row.STATE },
    { kind.leader, row.LEADER or "none" }, { "epoch", row.EPOCH }, { "replicas", not a.stateless and row.REPLICAS },
    { "cause", row.CAUSE },
  }
end

-- ---- topics ----

---@param t table a topic
---@param assignments table[]
---@param routes? table[] of a stateless topic
function tables.topic(t, assignments, routes)
  print_facts(cells.facts(columns.TOPIC, t))
  local rows = partition_rows(assignments)
  if not rows[1] then
    return
  end
  print()
  if t.stateless then
    for _, row in ipairs(rows) do
      local route = routes and routes[row.SHARD + 1]
      row.ADDRESS = route and route.addr ~= "" and route.addr or nil
    end
    print_rows({ "SHARD", "STATE", "WORKER", "ADDRESS" }, rows, { optional = { ADDRESS = true } })
  else
    print_rows({ "PARTITION", "STATE", "LEADER", "REPLICAS" }, rows, {})
  end
  print_causes(collect_causes({}, assignments))
end

-- ---- members ----

local MEMBER_TITLES = { "ID", "KIND", "SITE", "STATE", "LEADERS", "REPLICAS", "SHARDS", "RAFT", "HEARTBEAT", "ADDRESS" }

---@param members table[]
function tables.members(members)
  local rows = {}
  for i, m in ipairs(members) do
    rows[i] = cells.row(columns.MEMBER, m)
  end
  print_rows(MEMBER_TITLES, rows,
    { optional = { SITE = true, SHARDS = true }, spare = { HEARTBEAT = true, ADDRESS = true } })
end

---@param m table
function tables.member(m)
  print_facts(cells.facts(columns.MEMBER, m))
end

return tables
