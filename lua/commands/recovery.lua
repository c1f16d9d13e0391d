-- `veena recovery`: reconcile a restored cluster with its brokers, and lift the recovery hold.

local cells = require "veena.records.cells"
local command_line = require "veena.text.command_line"
local dry_run = require "veena.commands.dry_run"
local client = require "veena.client"
local EXIT = require "veena.client.exit_codes"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local tables = require "veena.commands.recovery_tables"
local term = require "veena.term"

local POLL_S, REHOLD_WAIT_S = 0.25, 30
local RELEASE_WAIT_S = 10 -- The default of `failover_after_s`, after which a silent broker counts as down.
local READINESS_TIMEOUT_MS = 1000

-- A report does not show for certain whether a diverged log is a late broker's or a former leader's, so every step that
-- offers to serve one ends with this.
local FORMER_LEADER_WARNING = "Do not adopt the log of a former leader, which lacks what later leaders acknowledged. "
  .. "To tell it from a late broker's log, see docs/operations/recovery.md#the-diverged-log-of-a-former-leader"

local REASONS = {
  restore = "the state was restored, and no deletion is confirmed",
  load = "deletions of topic ids that this cluster never issued are not confirmed",
  rollback = "a broker has seen a later state, so no broker gets a lease",
  operator = "no deletion is confirmed",
}

-- The route reports an operator's hold as "load", with `all_deletions`.
local function reason_of(report)
  return report.reason == "load" and report.all_deletions and "operator" or report.reason
end

local function show_plan(report)
  tables.show_differences(report)
  print(("%d partition(s) would resume"):format(report.resumed))
  if (report.held_again or 0) > 0 then
    print(("%d partition(s) would stop until their brokers have reported again"):format(report.held_again))
  end
  tables.show_settings(report)
  tables.show_stateless(report)
  tables.show_deletable(report)
  if #report.members_at_risk > 0 then
    print("newer data may be truncated or deleted on members that have not reported: " ..
      table.concat(report.members_at_risk, " "))
  end
end

-- Returns the command that serves a diverged log, with its cost, or nil if no log can be chosen. The cost matters
-- because the log may be a deposed leader's, which lacks everything that was acknowledged since the election.
local function describe_choice(report)
  for _, d in ipairs(report.differences) do
    for _, log in ipairs(d.logs) do
      if d.can_choose and log.at_risk then
        local adopt = command_line.hint("recovery", "adopt", d.topic .. "/" .. d.partition, { "--leader", log.member })
        return ("%s, which stops serving the current records from offset %d on"):format(adopt, log.at_risk_from)
      end
    end
  end
end

-- Returns a note on the first log that cannot be saved because its broker no longer has it, or an empty string.
---@param report table
---@return string
local function describe_missing(report)
  for _, d in ipairs(report.differences) do
    if d.missing then
      return ("%s no longer reports its log of %s/%d, so put it back and restart that broker if you can; otherwise ")
        :format(d.logs[1].member, d.topic, d.partition)
    end
  end
  return ""
end

local function last_step(report)
  local first = ""
  if (report.setting_count or 0) > 0 then
    first = "check the settings below; then "
  elseif report.stateless_topics or report.missing_topics then
    first = "check the stateless topics below; then "
  end
  if report.at_risk == 0 then
    return first .. "run `veena recovery finish`"
  end
  local step = first .. describe_missing(report)
    .. "save the logs at risk, then give them up with `veena recovery finish --accept-data-loss`"
  local choice = describe_choice(report)
  if choice then
    return ("%s; or serve a late broker's log instead, as with %s. %s"):format(step, choice, FORMER_LEADER_WARNING)
  end
  return step
end

-- Returns the step for a diverged log that cannot be served while a broker is down, or nil if there is no such log.
local function absent_member_step(report)
  for _, d in ipairs(report.differences) do
    if d.absent_member then
      return ("start %s, so that `veena recovery adopt` can serve the diverged log of %s/%d; if it is gone for good, "
        .. "run %s. %s"):format(d.absent_member, d.topic, d.partition,
        command_line.hint("members", "lost", d.absent_member, { "--accept-data-loss" }), FORMER_LEADER_WARNING)
    end
  end
end

-- An operator's hold usually serves to undo a delete. The deleted topic's logs do not count as at risk, so `finish`
-- must not be the only step that is shown, even before the brokers have reported those logs.
---@param report table
---@return string
local function undo_step(report)
  local undo = "undo a delete with `veena topics undelete TOPIC`"
  if #report.members_at_risk == 0 then
    return ("%s, or %s"):format(undo, last_step(report))
  end
  return ("wait for those members; then %s, or run `veena recovery finish`; if a member cannot report, use "
    .. "`veena recovery release TOPIC --id ID`, and `finish --accept-data-loss`"):format(undo)
end

-- Would a release leave every remaining partition held?
---@param report table
---@return boolean
local function awaits_only_logs(report)
  local counts = report.counts
  local pending = report.held + (counts.new_topic or 0) + (counts.new_partition or 0) + (counts.recreated or 0)
  return report.would_start_empty >= pending
end

-- Returns the step for brokers that cannot report because they are refused, or nil. Starting them would not help, and
-- a release would go on without their logs.
---@param report table
---@return string?
local function refusal_step(report)
  local is_awaited, step = {}, nil
  for _, id in ipairs(report.waiting_for) do
    is_awaited[id] = true
  end
  for _, refusal in ipairs(report.refused or {}) do
    if refusal.cluster_id and (is_awaited[refusal.member] or report.reason ~= "restore") then
      return ("if this cluster replaces that of %s, run %s")
        :format(refusal.member, command_line.hint("recovery", "hold", { "--predecessor", refusal.cluster_id }))
    elseif is_awaited[refusal.member] and refusal.kind == "broker" then
      step = step or ("resolve the refusal of %s, which cannot report until it has registered"):format(refusal.member)
    end
  end
  return step
end

-- Returns the step for a partition of a deleted topic that has only outdated logs, or nil.
---@param report table
---@return string?
local function outdated_step(report)
  for _, d in ipairs(report.differences) do
    if d.outdated then
      local partition = ("%s/%d"):format(d.topic, d.partition)
      return ("%s has only logs that were out of sync; start a broker that was in sync and run %s, or serve them "
        .. "with %s"):format(partition, command_line.hint("topics", "undelete", d.topic),
        command_line.hint("recovery", "release", partition, { "--accept-data-loss" }))
    end
  end
end

local ROLLBACK_STEP = "stop the servers and run `veena recover`; if they were never reset, stop or correct the "
  .. "witnesses, and run `veena recovery finish --accept-data-loss`"

local function next_step(report)
  local counts, reason = report.counts, reason_of(report)
  local absent_step, refused_step = absent_member_step(report), refusal_step(report)
  if reason == "rollback" then
    return ROLLBACK_STEP
  elseif refused_step then
    return refused_step
  elseif reason == "load" and report.at_risk + report.difference_count == 0 then
    return "nothing: no broker has reported old data, and the hold can stay"
      .. (#report.waiting_for == 0 and "; `veena recovery finish` lifts it" or "")
  elseif report.outdated and outdated_step(report) then
    return outdated_step(report)
  elseif counts.adopting then
    return "wait for the brokers to report again; if one cannot, run `veena recovery release`"
  elseif #report.waiting_for > 0 and report.held > 0 and awaits_only_logs(report) then
    return "start those brokers, which may store the held partitions; if they are gone for good, resume these anyway "
      .. "with `veena recovery release --accept-data-loss`"
  elseif #report.waiting_for > 0 and report.held > 0 then
    return "start those brokers; if they cannot report, run `veena recovery release`"
  elseif report.difference_count > (counts.conflict or 0) + (counts.diverged or 0) or (report.adoptable or 0) > 0 then
    return "run `veena recovery adopt`"
  elseif counts.conflict then
    return "choose an id with `veena recovery adopt TOPIC --id ID`"
  elseif absent_step then
    return absent_step
  elseif reason == "operator" and (counts.stale or #report.waiting_for > 0) then
    return undo_step(report)
  elseif #report.members_at_risk > 0 then
    return "wait for those members; if they cannot report, run `veena recovery finish --accept-data-loss`"
  end
  return last_step(report)
end

local function show_witnesses(witnesses)
  local rows = {}
  for i, w in ipairs(witnesses) do
    rows[i] = { w.member, w.user or "", w.seen_index or "", w.log_index or "" }
  end
  if #rows > 0 then
    output.table({ "WITNESS", "USER", "SEEN INDEX", "LOG INDEX" }, rows)
  end
end

local function show_refusals(report)
  local members, messages = {}, {}
  for _, refusal in ipairs(report.refused or {}) do
    if not members[refusal.message] then
      members[refusal.message] = {}
      table.insert(messages, refusal.message)
    end
    table.insert(members[refusal.message], (refusal.kind == "worker" and "the worker " or "") .. refusal.member)
  end
  for _, message in ipairs(messages) do
    print(output.clean(("%s cannot register: %s"):format(table.concat(members[message], ", "), message)))
  end
  for _, notice in ipairs(report.refused_by_followers or {}) do
    print(output.clean(("%s: %s"):format(notice.server, notice.message)))
  end
end

-- A server checks a login before it forwards the request, so the leader knows of such a refusal only from its alarms.
---@return { server: string, message: string }[]
local function fetch_follower_refusals(c)
  local health, found = client.try(c.call, c, "GET", "/v1/health") or {}, {}
  for _, reason in ipairs(health.reasons or {}) do
    if reason.code == "registration_refused" and reason.server ~= health.leader then
      table.insert(found, { server = reason.server, message = reason.message })
    end
  end
  return found
end

-- A client skips a blocked server, so the report comes from the cluster that still runs. The operator who has just
-- restored that server needs to hear of it all the same.
---@param c table
---@return { url: string, message: string }[]
local function find_blocked_servers(c)
  local blocked = {}
  for _, url in ipairs(c.urls) do
    local options = setmetatable({ url = url, timeout = READINESS_TIMEOUT_MS, clock = false }, { __index = c.global })
    local server = client.new(options)
    local response = server:exchange("GET", "/readyz")
    local body = response and json.decode(response.body)
    if type(body) == "table" and body.blocked then
      table.insert(blocked, { url = url, message = body.reason or body.error })
    end
  end
  return blocked
end

-- A blocked server may be the reason why no other server is ready, so a failure names it too.
---@param c table
---@param topic string?
---@param blocked { url: string, message: string }[]
---@return table report
---@return table response
local function fetch_status(c, topic, blocked)
  local ok, result, response = pcall(c.call, c, "GET", client.path("/v1/recovery", { topic = topic }))
  if ok then
    return result, response
  end
  for _, server in ipairs(blocked) do
    io.stderr:write("veena: warning: ", output.clean(("%s: %s"):format(server.url, server.message)), "\n")
  end
  error(result, 0)
end

kinds.declare("server_problem", { fields = "server url message" })
kinds.declare("recovery", { fields = "refused_by_followers:server_problem[] blocked_servers:server_problem[]" })

local HOLD = kinds.columns("recovery", {
  { name = "hold", read = function(report) return report.active and REASONS[reason_of(report)] or nil end },
  { name = "held", show = function(count) return count .. " partition(s)" end },
  { name = "waiting_for", show = function(ids) return table.concat(ids, " ") end },
  { name = "next", read = function(report) return report.active and next_step(report) or nil end },
})

local function show_status(report)
  for _, server in ipairs(report.blocked_servers or {}) do
    print(output.clean(("%s: %s"):format(server.url, server.message)))
  end
  if not report.active then
    print("no recovery hold is active")
    if report.witnesses then
      print("these brokers report a rollback, and get no lease; " .. ROLLBACK_STEP)
      show_witnesses(report.witnesses)
    end
    return show_refusals(report)
  end
  output.facts(cells.facts(HOLD, report))
  show_refusals(report)
  show_witnesses(report.witnesses or {})
  tables.show_differences(report)
  tables.show_settings(report)
  tables.show_stateless(report)
  tables.show_deletable(report)
end

local function preview(c, action, body)
  return c:call("POST", "/v1/recovery/" .. action .. "?dry_run=true", body)
end

-- A partition that was held again resumes by itself after its brokers' next heartbeat. Waiting for that lets a script
-- run `finish` next.
local function await_adoption(c, call, still_held)
  local deadline = os.time() + REHOLD_WAIT_S
  local report
  repeat
    term.sleep(POLL_S)
    report = c:call("GET", "/v1/recovery")
  until report.held <= still_held or os.time() >= deadline
  if not call.global.json then
    print(("%d still held, %d log(s) at risk; see `veena recovery status`"):format(report.held, report.at_risk))
  end
end

---@param report table
---@param release table|false the body of the request, if it is a release
local function show_left_held(report, release)
  if report.outdated then
    io.stderr:write(("veena: warning: %d partition(s) stay held, because they have only logs that were out of sync; "
      .. "see `veena recovery status`\n"):format(report.outdated))
  end
  if release and not release.accept_data_loss and report.would_start_empty > 0 then
    print(("%d partition(s) stay held, because they could start empty and %s may store them; --accept-data-loss "
      .. "starts them anyway"):format(report.would_start_empty, table.concat(report.waiting_for, ", ")))
  end
end

-- Each request resumes a bounded number of partitions. With --json, each response is one line.
local function run(c, call, action, body)
  local resumed, held_again = 0, 0
  repeat
    dry_run.asker(function(result)
      if result.intents[1] and action ~= "finish" then
        show_plan(result.intents[1])
        show_left_held(result.intents[1], action == "release" and body)
      end
      dry_run.show_would(result, "recovery " .. action)
    end)(c, call, "POST", "/v1/recovery/" .. action, body, action, function(report)
      resumed = resumed + report.resumed
      local stopped = held_again + (report.held_again or 0)
      if not report.more and stopped > 0 then
        print(("resumed %d partition(s); holding %d again to adopt late logs"):format(resumed, stopped))
      elseif not report.more then
        print(("resumed %d partition(s); %s"):format(resumed, not report.active and "no recovery hold is active"
          or ("%d still held; see `veena recovery status`"):format(report.held)))
      end
      if action == "adopt" and not report.more then
        tables.show_settings(report)
        show_left_held(report, false)
      elseif action == "release" and not report.more then
        show_left_held(report, body)
      end
    end)
    held_again = held_again + (call.value.held_again or 0)
  until not call.value.more
  if held_again > 0 then
    await_adoption(c, call, math.max(call.value.held - held_again, 0))
  end
end

-- After an undelete, the servers skip a broker that had no recently deleted topic. It may still store an older one.
local function warn_of_skipped_members(c)
  local report = client.try(c.call, c, "GET", "/v1/recovery") -- The finish itself reports a failure.
  if report and reason_of(report) == "operator" and report.waiting_for[1] and not report.members_at_risk[1] then
    io.stdout:flush()
    io.stderr:write(("veena: warning: %s did not report; once the hold is lifted, any topic that was deleted earlier "
      .. "and is still stored there can no longer be brought back\n"):format(table.concat(report.waiting_for, ", ")))
  end
end

-- The usual hint for `data_loss` is to accept the loss, but another command can often still save the records.
local function finish(c, call, body)
  local ok, failure = pcall(run, c, call, "finish", body)
  if ok then
    return
  end
  if type(failure) == "table" and failure.code == "data_loss" then
    local has_report, report = pcall(c.call, c, "GET", "/v1/recovery")
    if has_report and report.active and not report.witnesses then
      failure.message = ("%d log(s) are at risk, and %d member(s) have not reported (data_loss); %s")
        :format(report.at_risk, #report.members_at_risk, next_step(report))
    end
  end
  error(failure, 0)
end

-- Without the report of a running broker, a release can choose an outdated log, or a leader that is down.
-- A restore ends all sessions, and only waiting tells a running broker from one that is down. The last member needs no
-- wait: it is the reason for the release.
---@param c table
---@param topic string?
---@param wait_s integer
local function await_running_brokers(c, topic, wait_s)
  local path = client.path("/v1/recovery", { topic = topic })
  local report = client.try(c.call, c, "GET", path) -- The release itself reports an invalid request.
  if not report or #report.waiting_for < 2 then
    return
  end
  io.stderr:write(("veena: waiting up to %d s for the reports of %s, in case they are running\n")
    :format(wait_s, table.concat(report.waiting_for, ", ")))
  local deadline = term.monotonic() + wait_s
  repeat
    term.sleep(POLL_S)
    report = c:call("GET", path)
  until #report.waiting_for < 2 or term.monotonic() > deadline
  if #report.waiting_for >= 2 then
    io.stderr:write(("veena: warning: %s did not report; a partition that resumes on one of them can stay offline "
      .. "until that broker returns\n"):format(table.concat(report.waiting_for, ", ")))
  end
end

local function hold(c, call)
  local body = { predecessor = call.options.predecessor }
  if not body.predecessor then
    body.all_deletions = true
  end
  dry_run.asker(dry_run.show_would)(c, call, "POST", "/v1/recovery/hold", body, "recovery hold", function()
    print("the recovery hold is active; see `veena recovery status`")
  end)
end

-- Without an id, `adopt` skips a deleted topic, and `finish` would then let the brokers delete it.
local function warn_of_stale_logs(c, topic)
  local report = c:call("GET", client.path("/v1/recovery", { topic = topic }))
  local log = report.all_deletions and report.difference_count == 0 and report.deletable[1]
  if log then
    io.stderr:write(("veena: warning: skipping the stale logs of %s with id %s; to undo a delete, add --id\n")
      :format(output.clean(topic), log.topic_id))
  end
end

-- The request body for the argument TOPIC[/P] and the options that `adopt` and `release` share.
local function selection_of(call)
  local body = { leader = call.options.leader, topic_id = call.options.id }
  if call.args[1] then
    local topic, partition = dry_run.split_partition(call.args[1])
    body.topic, body.partition = topic, partition and tonumber(partition)
  end
  return body
end

---@param verb fun(definition: table)
---@param kit { confirm: fun(call: table, question: string) }
return function(verb, kit)
  local ID = { name = "id", kind = "text", help = "The id of a deleted topic, or one of several that brokers store" }

  verb{
    name = "recovery status",
    alias = "recovery",
    args = { "[TOPIC]" },
    returns = "recovery",
    about = "Compare the metadata with what brokers store",
    example = "veena recovery status",
    run = function(c, call)
      c:password() -- Prompt once for all servers.
      local blocked = find_blocked_servers(c)
      if #blocked == #c.urls then
        client.fail(EXIT.FAILED, output.clean(blocked[1].message))
      end
      local report, response = fetch_status(c, call.args[1], blocked)
      local by_followers = fetch_follower_refusals(c)
      if #by_followers > 0 then
        report.refused_by_followers = by_followers
      end
      if #blocked > 0 then
        report.blocked_servers = blocked
      end
      if #by_followers + #blocked > 0 then
        response.body = json.encode(report) .. "\n"
      end
      output.answer(call, report, response, show_status)
    end,
  }

  verb{
    name = "recovery adopt",
    args = { "[TOPIC[/P]]" },
    returns = "recovery",
    options = {
      ID, { name = "replace", kind = "flag", help = "In a conflict, use the brokers' id and drop the current one" },
      { name = "leader", kind = "text", help = "Serve this member's diverged log, and keep the current one" },
      dry_run.DRY_RUN,
    },
    about = "Adopt the topics, moves, leaders and logs that brokers report",
    example = "veena recovery adopt --dry-run",
    run = function(c, call)
      local o, body = call.options, selection_of(call)
      body.replace = o.replace
      if (o.id or o.replace) and not o["dry-run"] then
        kit.confirm(call, "Records under a replaced topic id become deletable. Continue?")
      end
      if o.leader and not o["dry-run"] then
        kit.confirm(call, "The partition stops serving the records that this member's log lacks. Continue?")
      end
      if body.topic and not o.id then
        warn_of_stale_logs(c, body.topic)
      end
      run(c, call, "adopt", body)
    end,
  }

  verb{
    name = "recovery release",
    args = { "[TOPIC[/P]]" },
    returns = "recovery",
    options = {
      { name = "leader", kind = "text", help = "The member that has the newest log" }, ID,
      { name = "accept-data-loss", kind = "flag", help = "Also resume partitions that could start empty" },
      { name = "wait-s", kind = "integer", help = "How long to wait for brokers that may be running; 10 by default" },
      dry_run.DRY_RUN,
    },
    about = "Resume partitions whose brokers cannot report",
    example = "veena recovery release orders/3 --leader b2",
    run = function(c, call)
      local body = selection_of(call)
      if call.options["accept-data-loss"] then
        body.accept_data_loss = true
      end
      local wait_s = call.options["wait-s"] or RELEASE_WAIT_S
      if wait_s < 0 then
        client.fail(EXIT.USAGE, "recovery release: --wait-s must not be negative")
      elseif wait_s > 0 and not body.leader then
        await_running_brokers(c, body.topic, wait_s)
      end
      if not call.options["dry-run"] then
        local plan = not call.global.json and preview(c, "release", body).intents[1]
        if plan then
          show_plan(plan)
        end
        kit.confirm(call, "Resume these partitions without waiting for reports?")
      end
      run(c, call, "release", body)
    end,
  }

  verb{
    name = "recovery finish",
    returns = "recovery",
    options = {
      { name = "accept-data-loss", kind = "flag", help = "Give up data that was not adopted or not reported" },
      dry_run.DRY_RUN,
    },
    about = "Show what becomes deletable, and lift the hold",
    example = "veena recovery finish",
    run = function(c, call)
      local body = { accept_data_loss = call.options["accept-data-loss"] }
      local plan = not call.global.json and preview(c, "finish", { accept_data_loss = true }).intents[1]
      if plan and plan.active then
        show_plan(plan)
      end
      warn_of_skipped_members(c)
      if not call.options["dry-run"] then
        kit.confirm(call, "Lift the hold, so that brokers may delete data again?")
      end
      finish(c, call, body)
    end,
  }

  verb{
    name = "recovery hold",
    returns = "recovery",
    options = {
      { name = "predecessor", kind = "text", help = "Admit the brokers of this cluster id, and hold only their data" },
      dry_run.DRY_RUN,
    },
    about = "Stop brokers from deleting data, as after a mistaken delete",
    example = "veena recovery hold",
    run = hold,
  }
end
