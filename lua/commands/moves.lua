-- Commands that list, start and abort moves, of replicated and unreplicated partitions alike.

local cells = require "veena.records.cells"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local desired = require "veena.commands.desired_state"
local format_bytes = require "veena.spec.format_bytes"
local http = require "veena.http"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local plural = require "veena.spec.plural"

local MOVES = "/v1/cluster/moves"

local function parse_partition(call, text)
  local topic, partition = changes.split_partition(text)
  if not partition then
    client.fail(2, ("%s: invalid partition %q; expected TOPIC/P, such as orders/3"):format(call.name or "moves", text))
  end
  return topic, partition
end

---@class veena.MoveProgress
---@field phase string
---@field copied_bytes integer
---@field total_bytes integer
---@field remaining_bytes? integer absent if it is unknown
---@field copied_records? integer
---@field total_records? integer

---Returns nil if the size is unknown. A target that knows no total reports what it has copied as the total.
---@param p veena.MoveProgress?
---@return integer?
local function find_size(p)
  if p and p.total_bytes > 0 and (p.remaining_bytes or p.total_records or p.total_bytes > p.copied_bytes) then
    return p.total_bytes
  end
  return nil
end

---@param p veena.MoveProgress?
---@return string?
local function format_progress(p)
  if not p then
    return nil
  elseif find_size(p) then
    return ("%s %d%%"):format(p.phase, p.copied_bytes * 100 // p.total_bytes)
  elseif (p.total_records or 0) > 0 then
    return ("%s %d%%"):format(p.phase, p.copied_records * 100 // p.total_records)
  elseif p.copied_bytes > 0 then
    return p.phase .. " ?%"
  end
  return p.phase
end

---@param count integer
---@param noun string
---@param bytes integer 0 if brokers report no sizes
---@return string
local function format_backlog(count, noun, bytes)
  local text = plural(count, noun)
  if bytes > 0 then
    text = ("%s (%s)"):format(text, format_bytes(bytes))
  end
  return text
end

---@class veena.MoveQueue
---@field unknown? string a code; if it is set, the only other field is `message`
---@field message? string
---@field repairs integer
---@field repair_bytes integer
---@field drains integer
---@field drain_bytes integer
---@field time_left_s? integer
---@field rules { message: string }[]

---@param queue veena.MoveQueue
local function show_queue(queue)
  if queue.unknown then
    output.facts{ { "waiting", "unknown: " .. queue.message } }
    return
  end
  local repairs = format_backlog(queue.repairs, "repair", queue.repair_bytes)
  local drains = format_backlog(queue.drains, "drain move", queue.drain_bytes)
  local facts = { { "waiting", ("%s, %s"):format(repairs, drains) } }
  if not queue.time_left_s then
    table.insert(facts, { "time left", "unknown: no recent progress to estimate from" })
  elseif queue.time_left_s > 0 then
    table.insert(facts, { "time left", ("about %s, at the recent pace"):format(output.age_s(queue.time_left_s)) })
  end
  for _, rule in ipairs(queue.rules) do
    table.insert(facts, { "held", rule.message })
  end
  output.facts(facts)
end

---A forgotten limit would otherwise look like a slow broker.
---@param moves { to: string, max_copy_rate: integer? }[]
local function show_limits(moves)
  local is_shown = {}
  for _, m in ipairs(moves) do
    if m.max_copy_rate and not is_shown[m.to] then
      is_shown[m.to] = true
      print(("copies to %s are limited to %s/s, by max_copy_rate or a rule"):format(m.to,
        format_bytes(m.max_copy_rate)))
    end
  end
end

---A shard's move copies nothing, so its warm-up stands for its progress.
---@param m table a move
---@return veena.MoveProgress?
local function read_progress(m)
  if rawget(m, "warming_s") then
    return { phase = "warming", copied_bytes = 0, total_bytes = 0 }
  end
  return rawget(m, "progress")
end

local PIPED = kinds.columns("move", {
  { name = "partition", show = function(partition, m) return m.topic .. "/" .. partition end },
  { name = "from" },
  { name = "from_status", title = "" },
  { name = "to" },
  { name = "to_status", title = "" },
  { name = "progress", read = read_progress, show = format_progress },
  { name = "blocked" },
  { name = "kind", read = function(m) return rawget(m, "kind") or "owner" end },
  { name = "size", read = function(m) return find_size(m.progress) end, show = format_bytes },
  cells.renamed("idle", "idle_s", output.age_s),
})

-- Scripts read the piped table, so only a terminal gets the causes and the queue.
local ON_TERMINAL = { table.unpack(PIPED) }
table.insert(ON_TERMINAL, { name = "cause", placeholder = "unknown" })

local function show_moves(body)
  local columns = PIPED
  local spare = { 9, 10 }
  if output.is_for_terminal() then
    columns = ON_TERMINAL
    spare = { 8, 9, 10 }
  end
  local titles, rows = cells.table(columns, body.moves)
  output.table(titles, rows, spare)
  for _, m in ipairs(body.moves) do
    if m.way_out then
      print(("%s/%d: %s"):format(m.topic, m.partition, m.way_out))
    end
  end
  if output.is_for_terminal() then
    show_limits(body.moves)
  end
  if body.more then
    print("showing the first " .. plural(#body.moves, "move"))
  end
  if body.queue and output.is_for_terminal() then
    print()
    show_queue(body.queue)
  end
end

local function show_preview(body, what)
  if body.would and #body.intents == 0 then
    print("nothing would change")
    return
  end
  changes.show_would(body, what)
  for _, intent in ipairs(body.intents) do
    print(("  %s/%d from %s to %s"):format(intent.topic, intent.partition, intent.from, intent.to))
  end
end

local ask = changes.asker(show_preview)

local function describe_assignment(a)
  local holders = {}
  for i, r in ipairs(a.replicas or {}) do
    if r.replaces then
      return ("is moving from %s to %s"):format(r.replaces, r.id)
    elseif r.coming then
      return "is getting a replica on " .. r.id
    end
    holders[i] = r.id
  end
  if a.target_id then
    return ("is moving from %s to %s"):format(a.owner_id, a.target_id)
  end
  return "is on " .. (holders[1] and table.concat(holders, ", ") or a.owner_id)
end

local function run_set(c, call)
  local topic, partition = parse_partition(call, call.args[1])
  local target = call.args[2]
  local body = { target = target, from = call.options.from, expected_target = call.options["instead-of"] }
  if call.options.pin or call.options.unpin then
    body.pin = call.options.pin or false
  end
  local path = client.topic_path(topic, "partitions", partition, "move")
  ask(c, call, "POST", path, body, ("moving %s to %s"):format(call.args[1], target), function(a)
    print(("%s %s%s"):format(call.args[1], describe_assignment(a), a.pinned and ", pinned" or ""))
  end)
end

local function abort_all(c, call, confirm)
  if not call.options["dry-run"] then
    confirm(call, "abort all moves in flight?")
  end
  ask(c, call, "POST", MOVES .. "/abort", {}, "aborting all moves", function(body)
    print(("aborted %s%s"):format(plural(#body.moves, "move"),
      body.more and "; more remain, so run the command again" or ""))
  end)
end

local function abort_one(c, call)
  local topic, partition = parse_partition(call, call.args[1])
  ask(c, call, "POST", ("%s/%s/%s/abort"):format(MOVES, http.escape(topic), partition), {}, "aborting", function(body)
    local m = body.move
    print(("aborted: %s/%d %s"):format(m.topic, m.partition,
      m.kind == "add" and "gets no replica on " .. m.to or "stays on " .. m.from))
  end)
end

---@param verb fun(definition: table)
---@param kit { confirm: fun(call: table, question: string) }
return function(verb, kit)
  verb{
    name = "moves list",
    alias = "moves",
    returns = "move_list",
    rows = "moves",
    about = "List moves in flight",
    example = "veena moves",
    run = function(c, call)
      local body, answer = c:from_leader(client.path(MOVES, { detail = "true" }))
      output.answer(call, body, answer, show_moves)
    end,
  }

  verb{
    name = "moves set",
    args = { "TOPIC/P", "ID" },
    returns = "assignment",
    members_from = 2,
    options = {
      { name = "from", kind = "text", is_member = true,
        help = "The member that gives up its replica; default: the leader" },
      { name = "instead-of", kind = "text", is_member = true, help = "Redirect a move that currently has this target" },
      { name = "pin", kind = "flag", help = "Pin the partition so that the rebalance skips it" },
      { name = "unpin", kind = "flag", help = "Remove the pin" }, changes.DRY_RUN,
    },
    conflicts = { { "pin", "unpin" } },
    about = "Move a partition, or one of its replicas, to another member",
    example = "veena moves set orders/3 n2",
    already = desired.moved,
    run = run_set,
  }

  verb{
    name = "moves abort",
    args = { "[TOPIC/P]" },
    returns = "aborted_move|move_list",
    options = { { name = "all", kind = "flag", help = "Abort all moves" }, changes.DRY_RUN },
    about = "Abort a move; the source keeps the partition",
    example = "veena moves abort orders/3",
    already = desired.not_moving,
    run = function(c, call)
      if (call.args[1] == nil) == (call.options.all == nil) then
        client.fail(2, "moves abort: specify TOPIC/P or --all")
      elseif call.options.all then
        abort_all(c, call, kit.confirm)
      else
        abort_one(c, call)
      end
    end,
  }
end
