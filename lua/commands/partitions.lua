-- The commands that show where partitions are, and change their leaders.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local desired = require "veena.commands.desired_state"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.text.output"
local terminal = require "veena.text.terminal"

local topic_path = client.topic_path

local ASSIGNMENT_FILTERS = { "leader", "owner", "target", "replica", "member", "state", "health", "prefix" }
local IS_MEMBER_FILTER = { leader = true, owner = true, target = true, replica = true, member = true }
-- The words of the column STATE that the API's field `state` does not have.
local IS_CONDITION = { online = true, starting = true, degraded = true, under_replicated = true,
  below_min_in_sync = true, records_lost = true, offline = true }

local FILTER_HELP = {
  health = "Only partitions that are offline, under_replicated or below_min_in_sync",
  leader = "Filter by leader, or by the worker of a shard", owner = "Same as --leader",
  target = "Filter by move target", replica = "Filter by replica member",
  member = "Filter by member in any role: leader, target or replica",
  prefix = "Filter by topic name prefix",
  state = "Filter by the column STATE, such as offline, or by placed, owner_dead or leaderless",
}

local function filter_options()
  local out = {}
  for i, name in ipairs(ASSIGNMENT_FILTERS) do
    out[i] = { name = name, kind = "text", is_member = IS_MEMBER_FILTER[name], help = FILTER_HELP[name] }
  end
  return out
end

local change_of = changes.asker(changes.show_would)

local function show_leader(a)
  local tables = output.terminal_tables()
  if tables then
    return tables.leader(a)
  end
  output.facts{ { "partition", ("%s/%d"):format(a.topic, a.partition) }, { "state", a.state },
    { "leader", a.owner_id ~= "" and a.owner_id or "none" }, { "epoch", a.leader_epoch },
    { "copies", output.replicas(a.replicas) } }
end

local leader = {
  name = "leader",
  args = { "TOPIC/P", "[ID]" },
  returns = "assignment",
  options = {
    { name = "unclean", kind = "flag", help = "Allow an out-of-sync replica, losing the records it lacks" },
    changes.DRY_RUN,
  },
  about = "Show a partition's leader, or transfer leadership to ID",
  example = "veena leader orders/3 b7",
  already = desired.leader,
  run = function(c, call)
    local topic, partition = changes.split_partition(call.args[1])
    if not partition then
      client.fail(EXIT.USAGE, "leader: specify a partition, such as orders/3")
    end
    local path = topic_path(topic, "partitions", partition)
    local row, answer = c:call("GET", path)
    local id = call.args[2]
    if not id and call.options.unclean then
      client.fail(EXIT.USAGE, "leader: --unclean needs the ID of the new leader")
    elseif not id then
      output.answer(call, row, answer, show_leader)
      return
    end
    if call.options.unclean then
      changes.confirm(call, ("make %s the leader of %s and lose the records it lacks?"):format(id, call.args[1]))
    end
    change_of(c, call, "POST", path .. "/leader", {
      leader = id, topic_id = row.topic_id, expected_epoch = row.leader_epoch or 0, unclean = call.options.unclean,
    }, ("transferring leadership of %s to %s"):format(call.args[1], id), show_leader)
  end,
}

local function show_election(body, what)
  changes.show_would(body, what)
  for _, intent in ipairs(body.intents) do
    for _, r in ipairs(intent.replicas) do
      local log = r.leo and ("epoch %s, log end %d"):format(r.last_epoch or "unknown", r.leo) or "has not reported"
      print(("  %s: %s%s"):format(r.id, log, r.id == intent.to and " (would lead)" or ""))
    end
  end
end

local elect = {
  name = "elect",
  args = { "[TOPIC/P]" },
  returns = "assignment",
  options = {
    { name = "all", kind = "flag", help = "Preview and elect every partition that waits for a leader" },
    { name = "accept-data-loss", kind = "flag", help = "With --all, elect even where a missing replica may be ahead" },
    changes.DRY_RUN,
  },
  about = "Elect the best live replica of an offline partition",
  example = "veena elect orders/3 --dry-run",
  already = desired.elected,
  run = function(c, call)
    if call.options.all and not call.args[1] then
      return require "veena.commands.elect_all"(c, call)
    end
    local topic, partition = changes.split_partition(call.args[1] or "")
    if not partition or call.options.all then
      client.fail(EXIT.USAGE, "elect: name a partition, such as orders/3, or use --all in its place")
    end
    local path = topic_path(topic, "partitions", partition)
    local row = c:call("GET", path)
    if not call.options["dry-run"] then
      changes.confirm(call, ("Elect a leader for %s, and lose any records that only offline replicas have?")
        :format(call.args[1]))
    end
    changes.asker(show_election)(c, call, "POST", path .. "/elect",
      { topic_id = row.topic_id, accept_data_loss = true }, "electing a leader for " .. call.args[1], show_leader)
  end,
}

local confirm = {
  name = "confirm",
  args = { "TOPIC[/P]" },
  returns = "partition_confirmation",
  options = {
    { name = "id", kind = "text", help = "Topic id to check" },
    { name = "member", kind = "text", help = "Check whether this member must keep the partition" },
    { name = "attach-epoch", kind = "text", help = "Attach epoch of the child link to check" },
  },
  about = "Ask the leader whether data must be kept",
  example = "veena confirm orders/3 --member b7",
  run = function(c, call)
    local topic, partition = changes.split_partition(call.args[1])
    local target = "/v1/confirm/topics/" .. http.escape(topic) .. (partition and "/partitions/" .. partition or "")
    local query = client.fields(call.options, { "id", "member", "attach-epoch" })
    local body, answer = c:call("GET", client.path(target, query))
    output.answer(call, body, answer, function()
      local what = partition and ("partition %s of %s"):format(partition, topic) or topic
      print(("%s %s"):format(what, body.exists and "exists" or "does not exist"))
      if partition and call.options.member then
        local as = body.as ~= json.null and (" (%s)"):format(body.as) or ""
        print(("%s %s%s"):format(call.options.member, body.holds and "must keep its data" or "may delete its data", as))
      end
      print("confirmed by the leader at index " .. body.index)
    end)
  end,
}

local function target_of(a)
  for _, r in ipairs(a.replicas or {}) do
    if r.coming or r.replaces then
      return r.id
    end
  end
  return a.target_id
end

---Returns a function that passes a page on with only the partitions in that condition.
---@param state string
---@param take fun(page: table, body: string)
---@return fun(page: table, body: string)
local function keep_condition(state, take)
  return function(page)
    local kept = json.array{}
    for _, a in ipairs(page.assignments) do
      if a.condition.state == state then
        table.insert(kept, a)
      end
    end
    page.assignments = kept
    take(page, json.encode(page) .. "\n")
  end
end

-- The API shows a replicated partition as placed while it moves, because brokers stop writing to a moving one.
local function each_assignment_page(c, query, take, is_undecoded)
  if query.leader and query.owner and query.leader ~= query.owner then
    client.fail(EXIT.USAGE, "assignments: --leader and --owner are the same filter; use one of them")
  end
  query.owner, query.leader = query.leader or query.owner, nil
  if IS_CONDITION[query.state] then
    take = keep_condition(query.state, take)
    query.state = nil
    is_undecoded = false
  end
  local moving, target = query.state == "moving", query.target
  c:each_page("/v1/assignments", query, take, is_undecoded)
  if (moving or target and not query.state) and not query.replica then
    query.state, query.target, query.replica, query.copying = nil, nil, target, "true"
    c:each_page("/v1/assignments", query, function(page, body)
      local kept = json.array{}
      for _, a in ipairs(page.assignments) do
        kept[#kept + 1] = (not target or target_of(a) == target) and a or nil
      end
      body, page.assignments = #kept == #page.assignments and body, kept
      if kept[1] then
        take(page, body or json.encode(page) .. "\n")
      end
    end)
  end
end

local function show_assignments(assignments, widths, has_more)
  local tables = output.terminal_tables()
  if tables then
    return tables.assignments(assignments, widths, has_more)
  end
  local rows, has_problems = {}, false
  for i, a in ipairs(assignments) do
    rows[i] = { a.topic, a.partition, a.state, a.owner_id, target_of(a), output.replicas(a.replicas), a.version,
      a.pinned and "pinned", a.fault, a.condition and a.condition.state }
    local level = a.condition and a.condition.level
    has_problems = has_problems or a.fault or level == "warning" or level == "error"
  end
  local titles = { "TOPIC", "PARTITION", "STATE", "OWNER", "TARGET", "COPIES", "VERSION", "PIN" }
  if has_problems then
    titles[9], titles[10] = "FAULT", "CONDITION"
  end
  return output.table(titles, rows, has_problems and { 9, 8, 7 } or nil, widths)
end

-- A mistyped id matches nothing. That is only a warning, because scripts wait for a removed member's empty list.
local function warn_of_unknown_members(c, call)
  for _, name in ipairs{ "leader", "owner", "target", "replica", "member" } do
    local id = call.options[name]
    if id and c:send("GET", "/v1/cluster/members/" .. http.escape(id)).status == 404 then
      terminal.complain(("veena: warning: member %q not found; see `veena members`"):format(id))
    end
  end
end

-- Prints each page as it arrives, because a large cluster has many.
local function print_assignment_pages(c, call)
  local widths, is_open = nil, false
  each_assignment_page(c, client.fields(call.options, ASSIGNMENT_FILTERS), function(page, body)
    local is_last = page.next_page_token == ""
    if is_last and #page.assignments == 0 and not widths then
      warn_of_unknown_members(c, call)
    end
    if call.global.json then
      io.write(body)
    elseif #page.assignments > 0 or not widths and is_last then
      -- The moves of replicas come from a second list.
      is_open = output.is_for_terminal() and (not is_last or call.options.state == "moving" or call.options.target)
      widths = show_assignments(page.assignments, widths, is_open)
    end
  end, call.global.json)
  if is_open then
    show_assignments({}, widths, false)
  end
end

local list = {
  name = "assignments",
  returns = "assignment[]",
  names = "many",
  show = show_assignments,
  args = { "[TOPIC[/P]]" },
  options = filter_options(),
  about = "List the leader and replicas of each partition",
  example = "veena assignments --leader b7",
  run = function(c, call)
    local records, raw
    if call.args[1] then
      if next(call.options) then
        client.fail(EXIT.USAGE, "assignments: specify a topic or filters, not both")
      end
      local topic, partition = changes.split_partition(call.args[1])
      local body, answer = c:call("GET", topic_path(topic, partition and "partitions/" .. partition or "assignments"))
      records = partition and json.array{ body } or body.assignments
      raw = { partition and json.encode{ assignments = records } .. "\n" or answer.body }
    elseif not call.is_function then
      return print_assignment_pages(c, call)
    else
      records, raw = {}, {}
      each_assignment_page(c, client.fields(call.options, ASSIGNMENT_FILTERS), function(page, body)
        raw[#raw + 1] = body
        table.move(page.assignments, 1, #page.assignments, #records + 1, records)
      end)
    end
    output.pages(call, records, raw, show_assignments)
  end,
}

return { leader, elect, confirm, list }
