-- The verbs about members, servers and brokers alike. verbs.lua hands in how verbs are made.

local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local desired = require "veena.commands.desired_state"
local fanout = require "veena.commands.children_and_schemas"
local format_bytes = require "veena.spec.format_bytes"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.text.output"
local plural = require "veena.spec.plural"
local progress = require "veena.progress"
local selector = require "veena.client.selector"
local term = require "veena.term"
local topic_kinds = require "veena.commands.topic_kinds"

local MEMBERS = "/v1/cluster/members"
local DRY_RUN = changes.DRY_RUN

local function path_of(id, action)
  return MEMBERS .. "/" .. http.escape(id) .. (action and "/" .. action or "")
end

local function row(m)
  return {
    m.id, m.kind, m.status, output.yes_no(m.placeable), output.yes_no(m.draining), m.owned_partitions,
    m.leader and "leader" or m.voter and "voter" or nil,
    m.heartbeat_age_seconds and output.age_s(m.heartbeat_age_seconds), m.addr, m.replicas,
    m.condition and m.condition.state,
  }
end
local TITLES = {
  "ID", "KIND", "STATUS", "PLACEABLE", "DRAINING", "OWNED", "RAFT", "HEARD", "ADDR", "REPLICAS", "CONDITION",
}
local SPARE = { 5, 4, 3, 9 } -- columns that can be missed where there is little room

local function describe_drain(m)
  local d = m.drain
  local bytes = d.bytes_total and (", %s of %s"):format(format_bytes(d.bytes_left), format_bytes(d.bytes_total)) or ""
  return ("%s has %d of %s left%s; %s %s in flight"):format(m.id, d.replicas_left,
    plural(d.replicas_total, topic_kinds.of(m).replica), bytes, plural(m.outbound_moves, "move"),
    m.outbound_moves == 1 and "is" or "are")
end

local MEASURES = { delay = "delayed", avoid = "avoided", demote = "demoted", set_aside = "set aside" }

local function by_rule(name)
  return name and (" (liveness rule %s)"):format(output.clean(name)) or ""
end

-- Prints the cause of a member's condition, and when each measure of the liveness policy ends.
local function show_condition(m)
  local condition = m.condition
  local state = condition.state:gsub("_", " ")
  local is_shown = condition.level == "info" or condition.state == "draining"
  for _, measure in ipairs(m.withheld and m.withheld.measures or {}) do
    if measure["until"] then
      is_shown = is_shown or MEASURES[measure.name] == state
      print(("%s is %s until %s: %s%s"):format(m.id, MEASURES[measure.name] or measure.name,
        os.date("!%Y-%m-%d %H:%M:%S UTC", measure["until"]), output.clean(measure.reason), by_rule(measure.rule)))
    end
    if measure.floor == 1 then
      print(("%s also leaves partitions that then have one in-sync replica, if their min_in_sync is 1"):format(m.id))
    end
  end
  if condition.cause and not is_shown then
    print(("%s is %s: %s"):format(m.id, state, output.clean(condition.cause)))
  end
  if m.last_failure and (is_shown or not (condition.cause or ""):find(m.last_failure, 1, true)) then
    print(("%s has %d recent failure(s); the last: %s"):format(m.id, m.failures, output.clean(m.last_failure)))
  end
  if m.liveness_reason and not (condition.cause or ""):find(m.liveness_reason, 1, true) then
    print(("%s is suspect: %s%s"):format(m.id, output.clean(m.liveness_reason), by_rule(m.liveness_rule)))
  end
end

local function show_blocked(m)
  if m.maintenance then
    print(("%s is in maintenance until %s"):format(m.id, os.date("!%Y-%m-%d %H:%M:%S UTC", m.maintenance["until"])))
  end
  show_condition(m)
  if m.unready_reason then
    print(("%s is not ready: %s"):format(m.id, output.clean(m.unready_reason)))
  end
  if m.drain and m.drain.replicas_left > 0 then
    print(describe_drain(m))
  end
  for _, reason in ipairs(m.decommission_blocked or {}) do
    print(("%s cannot leave yet: %s (%s)"):format(m.id, output.clean(reason.message), reason.code))
  end
end

local function show_members(members, keeps_order)
  local ordered, rows, tables = table.move(members, 1, #members, 1, {}), {}, output.terminal_tables()
  if not keeps_order then
    table.sort(ordered, function(a, b) return output.natural_less(a.id, b.id) end)
  end
  if tables then
    tables.members(ordered)
  else
    for i, m in ipairs(ordered) do
      rows[i] = row(m)
    end
    output.table(TITLES, rows, SPARE)
  end
  for _, m in ipairs(members) do
    show_blocked(m)
  end
end

local function show_list(body)
  show_members(body.members)
end

local function show_one(m)
  local tables = output.terminal_tables()
  if tables then
    tables.member(m)
    return show_blocked(m)
  end
  local facts, cells = {}, row(m)
  for i, title in ipairs(TITLES) do
    facts[i] = { title:lower(), cells[i] }
  end
  facts[#facts + 1] = { "tags", fanout.show_labels(m.tags) }
  facts[#facts + 1] = { "labels", fanout.show_labels(m.labels) }
  facts[#facts + 1] = { "store", m.store_id }
  if m.topics then
    facts[#facts + 1] = { "topics", table.concat(m.topics, ", ") }
    facts[#facts + 1] = { "ready", m.ready ~= nil and output.yes_no(m.ready) or nil }
  end
  output.facts(facts)
  show_blocked(m)
end

local ask = changes.asker(function(body, what, c, call)
  changes.show_would(body, what)
  if body.would and (body.replicas or 0) > 0 then
    local kind = topic_kinds.of(topic_kinds.peek(c, path_of(call.args[1])))
    local size = body.bytes > 0 and ", " .. format_bytes(body.bytes) or ""
    print(("  %s to move%s"):format(plural(body.replicas, kind.replica), size))
  end
end)

local LOOK_EVERY_S = 0.5
local LOOKS_PER_LINE = 20 -- between two lines of progress

-- Only the leader knows the sizes. `since` is the index of the drain.
local function read_member(c, id, since)
  local m = c:call("GET", client.path(path_of(id), { min_index = since }))
  if m.drain and not m.drain.bytes_total then
    local ok, newer = pcall(c.call, c, "GET", client.path(path_of(id), { consistency = "leader" }))
    return ok and newer or m
  end
  return m
end

-- A drain outlasts elections and restarts of the servers, so only --timeout ends the wait for them.
local function poll_member(c, id, since)
  local is_reported = false
  while true do
    local ok, result = pcall(read_member, c, id, since)
    if ok or not client.is_transient(result) then
      return ok, result
    elseif not is_reported then
      is_reported = true
      io.stderr:write("waiting: ", result.message, "\n")
    end
    term.sleep(LOOK_EVERY_S)
    c:check_timeout()
  end
end

-- Until a draining member is gone, or somebody took the drain back. What holds it up is said once, when it is news.
-- `since` is the index of the drain: no node that is behind it is believed.
local function wait_gone(c, id, since, is_quiet)
  local first, said, shown
  progress.begin("draining " .. id, "replicas")
  for look = 0, math.maxinteger do
    local ok, m = poll_member(c, id, since)
    if not ok then
      progress.finish()
      if m.answer and m.answer.status == 404 then
        if not is_quiet then
          print(id .. " is drained and removed")
        end
        return
      end
      error(m, 0)
    elseif not m.draining then
      progress.finish()
      client.fail(1, ("the decommission of %s was cancelled"):format(id))
    elseif m.kind == "worker" and m.owned_partitions == 0 then -- Once removed, it would register again.
      progress.finish()
      return is_quiet or print(id .. " is drained, and will be forgotten when it stops")
    end
    local left, why = m.replicas or m.owned_partitions, m.decommission_blocked and m.decommission_blocked[1]
    local is_due = m.drain and left ~= shown and look % LOOKS_PER_LINE == 0
    first = math.max(first or 0, m.drain and m.drain.replicas_total or left)
    if not is_quiet and (why and why.message ~= said or is_due) then
      progress.finish()
      m.decommission_blocked = why and why.message ~= said and m.decommission_blocked or nil
      said, shown = why and why.message, left
      show_blocked(m)
      progress.begin("draining " .. id, "replicas")
    end
    progress.show(first - left, first)
    term.sleep(LOOK_EVERY_S)
  end
end

return function(verb, kit)
  local function patch(c, call, request, done)
    local body, answer = guard.send(c, request)
    output.answer(call, body, answer, function()
      print(done)
    end)
  end

  local function request_cordon(id, is_cordoned, action)
    return { method = "PATCH", path = path_of(id), body = { placeable = not is_cordoned }, what = action .. " " .. id,
      state = { cordoned = { [id] = is_cordoned } } }
  end

  verb{
    name = "members list",
    alias = "members",
    options = {
      { name = "tag", kind = "list", help = "Filter by tags, K=V,K=V; all must match" },
      { name = "site", kind = "text", help = "Filter by the column SITE" },
      { name = "state", kind = "text", help = "Filter by the column STATE, such as down" },
    },
    show = show_members,
    show_in_order = function(members) show_members(members, true) end,
    about = "List servers and brokers",
    example = "veena members",
    run = function(c, call)
      local query = { tag = call.options.tag, site = call.options.site, state = call.options.state }
      local terms = selector.extract(query, "tag")
      local body, answer = c:call("GET", client.path(MEMBERS, query))
      answer.body = selector.filter_page(body, answer.body, "members", terms)
      output.answer(call, body, answer, show_list)
    end,
  }

  verb{
    name = "members get",
    returns = "member",
    show = show_one,
    args = { "ID" },
    members_from = 1,
    about = "Show a member",
    example = "veena members get n1",
    run = function(c, call)
      local body, answer = c:call("GET", path_of(call.args[1]))
      if body.drain then -- Only the leader knows the sizes.
        body, answer = c:from_leader(path_of(call.args[1]))
      end
      output.answer(call, body, answer, show_one)
    end,
  }

  verb{
    name = "members label",
    args = { "ID", "K=V[,K=V...]" },
    returns = "member",
    members_from = 1,
    about = "Set labels; K without a value removes one",
    example = "veena members label b7 rack=r1,old",
    request = function(_, call)
      local id = call.args[1]
      local labels = fanout.read_labels(call.args[2])
      return { method = "PATCH", path = path_of(id), body = { labels = labels }, what = "labelling " .. id,
        state = { labels = { [id] = labels } } }
    end,
    effects = { "moves" },
    run = function(c, call, request)
      patch(c, call, request, "labelled " .. call.args[1])
    end,
  }

  verb{
    name = "members cordon",
    args = { "ID" },
    returns = "member",
    members_from = 1,
    about = "Stop giving a member partitions and leaderships",
    example = "veena members cordon b7",
    request = function(_, call) return request_cordon(call.args[1], true, "cordoning") end,
    effects = { "moves" },
    run = function(c, call, request)
      local undo = "`veena members uncordon`" -- Scripts may compare this line.
      if output.is_for_terminal() then
        undo = command_line.hint("members", "uncordon", call.args[1])
      end
      patch(c, call, request, ("cordoned %s; undo with %s"):format(call.args[1], undo))
    end,
  }

  verb{
    name = "members uncordon",
    args = { "ID" },
    returns = "member",
    members_from = 1,
    about = "Allow new partitions on a member again",
    example = "veena members uncordon b7",
    request = function(_, call) return request_cordon(call.args[1], false, "uncordoning") end,
    effects = { "moves" },
    run = function(c, call, request)
      patch(c, call, request, "uncordoned " .. call.args[1])
    end,
  }

  for _, name in ipairs{ "members decommission", "decommission" } do
    verb{
      name = name,
      args = { "ID" },
      returns = "dry_run",
      members_from = 1,
      options = {
        { name = "allow-fewer-replicas", kind = "flag", help = "Drop the replicas that no other member can take" },
        { name = "cancel", kind = "flag", help = "Cancel the decommission; completed moves are not undone" },
        { name = "wait", kind = "flag", help = "Show progress until the member is removed" }, DRY_RUN,
      },
      about = name == "decommission" and "Alias for members decommission"
        or "Drain a member's partitions, then remove it",
      example = ("veena %s b7"):format(name),
      already = desired.decommissioned,
      run = function(c, call)
        local id = call.args[1]
        local path = path_of(id, "decommission")
        if call.options.cancel then
          local request = { method = "DELETE", path = path, what = "cancelling the decommission of " .. id }
          if guard.admit(c, call, {}, request) then
            patch(c, call, request, call.args[1] .. " is no longer draining")
          end
          return
        elseif not call.options["dry-run"] then
          kit.confirm(call, ("move everything off %q and remove it?"):format(id))
        end
        path = client.path(path, { allow_fewer_replicas = call.options["allow-fewer-replicas"] and "true" or nil })
        local answer = ask(c, call, "POST", path, nil, "decommissioning " .. id, function(_, started)
          if not call.options.wait then
            print(("%s is draining; use --wait to follow it, or --cancel to stop"):format(id))
            local query = { min_index = started.headers["x-veena-index"] }
            local ok, m = pcall(c.call, c, "GET", client.path(path_of(id), query))
            show_blocked(ok and m or {}) -- it may be gone already
          end
        end)
        if call.options.wait and not call.options["dry-run"] then
          wait_gone(c, id, answer.headers["x-veena-index"], call.global.json)
        end
      end,
    }
  end

  verb{
    name = "members lost",
    args = { "ID" },
    returns = "lost_member",
    members_from = 1,
    options = {
      { name = "accept-data-loss", kind = "flag", help = "Give up records that no other replica has" },
      { name = "reason", kind = "text", help = "Reason to record in the log" }, DRY_RUN,
    },
    about = "Remove a dead member that will not return",
    example = "veena members lost b7 --accept-data-loss --reason 'disk burnt'",
    run = function(c, call)
      local id = call.args[1]
      local path, accepts = path_of(id, "lost"), call.options["accept-data-loss"]
      local body = { accept_data_loss = accepts, if_nothing_lost = not accepts, reason = call.options.reason }
      -- Scripts repeat this command after `servers remove`, which may have removed the member already.
      if not call.options["dry-run"] and desired.is_removed(c, id) then
        local nothing = { id = id, unplaced = 0, replicas_dropped = 0, moves_ended = 0, leaders_lost = 0 }
        return output.answer(call, nothing, { method = "POST", body = json.encode(nothing) .. "\n" }, function()
          print(id .. " has already been removed")
        end)
      end
      -- What would be refused is no question.
      if not call.options["dry-run"] and (accepts or c:call("POST", path .. "?dry_run=true", body).would) then
        kit.confirm(call, (accepts and "declare %q lost and discard every partition that has no other replica?"
          or "declare %q lost? No data will be discarded."):format(id))
      end
      ask(c, call, "POST", path, body, "removing lost member " .. id, function(lost)
        print(("declared %s lost: %s recreated empty, %s dropped, %s aborted"):format(id,
          plural(lost.unplaced, "partition"), plural(lost.replicas_dropped, "replica"),
          plural(lost.moves_ended, "move")))
      end)
    end,
  }

  verb{
    name = "members admit",
    args = { "ID" },
    returns = "dry_run",
    members_from = 1,
    options = {
      { name = "accept-data-loss", kind = "flag", help = "Give up records that no other replica has" },
      DRY_RUN,
    },
    about = "Let a broker register with another disk, or under a removed id",
    example = "veena members admit b7",
    run = function(c, call)
      local id, accepts = call.args[1], call.options["accept-data-loss"]
      if accepts and not call.options["dry-run"] then
        kit.confirm(call, ("give up the old disk of %q, and every partition that has no other replica?"):format(id))
      end
      ask(c, call, "POST", path_of(id, "admit"), { accept_data_loss = accepts or false }, "admitting " .. id, function()
        print(("%s may register with another disk, unless its old one is heard from first"):format(id))
      end)
    end,
  }

  for _, name in ipairs{ "members forget", "forget" } do
    verb{
      name = name,
      args = { "ID" },
      returns = "server_role",
      options = { DRY_RUN }, -- No `members_from`: such a server is not a member, and a worker may have its host's name.
      about = name == "forget" and "Alias for members forget" or "Remove a server that never registered",
      example = ("veena %s n4"):format(name),
      run = function(c, call)
        local id = call.args[1]
        if not call.options["dry-run"] then
          kit.confirm(call, ("forget server %q?"):format(id))
        end
        ask(c, call, "POST", path_of(id, "forget"), nil, "forgetting " .. id, function(gone)
          print(("forgot %s, a %s"):format(gone.id, gone.voter and "voter" or "learner"))
        end)
      end,
    }
  end
end
