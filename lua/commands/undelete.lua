-- `veena topics undelete`: bring a deleted topic back from the logs that the brokers still store.
--
-- Each step looks at the cluster first, so the command can be run again after a failure.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local dry_run = require "veena.commands.dry_run"
local dump = require "veena.commands.dump"
local guard = require "veena.commands.guard"
local json = require "veena.json"
local output = require "veena.text.output"
local reports = require "veena.commands.undelete_reports"
local settings = require "veena.commands.undelete_settings"

local PAUSE_S = 600
local PAUSE_REASON = "undeleting %s"
local COMMAND = "topics undelete"
local HOLD_LIFTED = "the hold is lifted, because no broker has reported logs of a deleted topic"
local HOLD_STAYS = "the hold stays active; once no other deleted topic is needed, lift it with `veena recovery finish`"

local function fail(format, ...)
  client.fail(EXIT.FAILED, COMMAND .. ": " .. format:format(...))
end

local function warn(format, ...)
  io.stderr:write("veena: warning: ", output.clean(format:format(...)), "\n")
end

local function say(call, text)
  if not call.global.json then
    print(output.clean(text))
  end
end

---@return table? topic
local function find_topic(c, name)
  local response = c:send("GET", client.topic_path(name) .. "?consistency=strong")
  if response.status == 200 then
    return (json.decode(response.body))
  elseif response.status ~= 404 then
    c:refuse(response)
  end
end

---@return string? id
local function find_current_id(c, name)
  local topic = find_topic(c, name)
  return topic and topic.id
end

-- Returns the topic's report, or fails if a broker that may store the topic has not reported in time.
---@param id string? nil if the id is not chosen yet
local function await_reports(c, call, name, id)
  local report = reports.await_topic(c, name, id, call.options["wait-s"])
  local awaited = reports.list_awaited(report, id)
  if #awaited == 0 and reports.find_gap(report, id) == "all" then
    awaited = reports.list_silent_replicas(report, id)
  end
  if awaited[1] and report.was_deleted == false and not report.retained[1] then
    fail("%s did not report, and the servers know of no deleted topic %s; %s", table.concat(awaited, ", "), name,
      HOLD_STAYS)
  elseif awaited[1] then
    fail("%s did not report; the hold keeps the data, so run this command again once every broker is running, or "
      .. "see docs/operations/recovery.md#undo-a-delete", table.concat(awaited, ", "))
  end
  return report
end

-- Returns the ids of the deleted topics that brokers store. The logs of an id that an earlier run has replaced are at
-- risk or empty, so they are not taken for a deleted topic's.
---@param report table
---@param current string?
---@return string[]
local function list_deleted_ids(report, current)
  local ids, is_listed = {}, {}
  for _, log in ipairs(report.deletable) do
    local is_deleted = log.topic_id ~= current and (not current or log.kind == "stale" and log.leo > 0)
    if is_deleted and not is_listed[log.topic_id] then
      is_listed[log.topic_id] = true
      table.insert(ids, log.topic_id)
    end
  end
  return ids
end

-- Returns the id to bring back. It is the current one if there is nothing left to do.
local function choose_id(report, name, current)
  local ids = list_deleted_ids(report, current)
  if #ids > 1 then
    fail("brokers store %s under the ids %s; choose one with --id, after %s", name,
      table.concat(ids, ", "), command_line.hint("recovery", "status", name))
  end
  return ids[1] or current or fail("no broker stores a deleted topic %s; %s", name, HOLD_STAYS)
end

-- Returns the adoption's plan. Fails unless the brokers store the id, and the topic that now has the name can be
-- replaced.
local function plan_adoption(c, call, body, current, report)
  local plan = c:call("POST", "/v1/recovery/adopt?dry_run=true", body).intents[1]
  if not plan then
    local ids = list_deleted_ids(report, current)
    fail("no broker stores %s under the id %s%s; %s", body.topic, body.topic_id,
      ids[1] and ", only under " .. table.concat(ids, ", ") or "", HOLD_STAYS)
  end
  for _, log in ipairs(plan.deletable) do
    if log.topic_id == current and log.leo > 0 and not call.options.replace then
      fail("%s exists and has records, which it would stop serving; pass --replace to bring back the id %s anyway",
        body.topic, body.topic_id)
    end
  end
  return plan
end

---@param report table of this topic alone
local function warn_of_outdated_logs(report, name)
  local shown = 0
  for _, difference in ipairs(report.differences) do
    local partition = ("%s/%d"):format(name, difference.partition)
    local release = command_line.hint("recovery", "release", partition, { "--accept-data-loss" })
    if difference.awaited_replica then
      warn("%s stays held: only %s, which was not in sync and has not reported, may still have a log of it; start "
        .. "that broker and run this command again, or start the partition empty with %s",
        partition, difference.awaited_replica, release)
    elseif difference.outdated then
      local log = difference.logs[1]
      shown = shown + 1
      warn("%s stays held: its best log, on %s up to offset %d, was not in sync and may lack acknowledged records; "
        .. "to serve it anyway, run %s", partition, log.member, log.leo, release)
    end
  end
  if (report.outdated or 0) > shown then
    warn("%d more partition(s) of %s stay held for the same reason", report.outdated - shown, name)
  end
end

-- Names the partitions that no broker stores. Without the servers' record, only the file shows those that follow the
-- last stored one.
---@param plan table
---@param body { topic: string, topic_id: string }
---@param entries table[]?
---@param former_count integer? the partitions that the topic had when it was deleted, if that is known
local function warn_of_missing_logs(plan, body, entries, former_count)
  local may_have_log, count, missing = {}, 0, {}
  for _, difference in ipairs(plan.differences) do
    if difference.topic_id == body.topic_id then
      may_have_log[difference.partition] = #difference.logs > 0 or difference.awaited_replica ~= nil
      count = math.max(count, difference.partition + 1)
    end
  end
  if plan.difference_count > #plan.differences then
    warn("only the first %d partitions of %s were checked for missing logs", count, body.topic)
  else
    for _, entry in ipairs(entries or {}) do
      count = math.max(count, entry.partitions or 0)
    end
  end
  -- A newer topic or the file may have more partitions, but those had no records to lose.
  count = math.min(count, former_count or count)
  for partition = 0, count - 1 do
    if not may_have_log[partition] then
      table.insert(missing, ("%s/%d"):format(body.topic, partition))
    end
  end
  if #missing > 0 then
    warn("no broker has a log of %s; these partitions start empty, and any records that they had are lost",
      table.concat(missing, ", "))
  end
end

---@return string? reason nil if placement is not paused
local function find_placement_pause(c)
  for _, control in ipairs(c:call("GET", "/v1/control?consistency=strong").control) do
    if control.kind == "placement" and control.paused then
      return control.reason or ""
    end
  end
end

local function end_pause(c, call, name)
  if find_placement_pause(c) == PAUSE_REASON:format(name) then
    c:call("POST", "/v1/control/placement/resume", {})
    say(call, "resumed placement")
  end
end

local function apply_file(c, call, steps)
  dump.apply_topic(c, COMMAND, call.options.from, steps, function(step) say(call, step) end)
end

---@return integer resumed the number of partitions
local function adopt(c, call, body)
  local resumed = 0
  while true do
    local report = c:call("POST", "/v1/recovery/adopt", body)
    resumed = resumed + report.resumed
    if not report.more then
      return resumed
    end
    say(call, "adopting further partitions")
  end
end

-- The topic is created under a new id. Placement is paused, so that no producer writes to it before the adoption.
-- After a failure, the pause is therefore needed only if the topic exists.
local function adopt_with_file(c, call, body, steps)
  local name = body.topic
  if not find_placement_pause(c) then
    c:call("POST", "/v1/control/placement/pause", { reason = PAUSE_REASON:format(name), for_s = PAUSE_S })
    say(call, ("paused placement, until %s is back or for %d s"):format(name, PAUSE_S))
  end
  local _, failure = client.try(function()
    apply_file(c, call, steps)
    adopt(c, call, body)
  end)
  if not failure then
    return
  end
  client.try(function()
    if not find_current_id(c, name) then
      end_pause(c, call, name)
    end
  end)
  if client.try(find_placement_pause, c) == PAUSE_REASON:format(name) then
    warn("placement stays paused for all topics, so that %s gets no new records; run this command again, or run "
      .. "`veena control resume placement`", name)
  end
  error(failure, 0)
end

---@param raised undelete.Shortfall[]?
local function describe_kept_settings(c, name, raised)
  local topic = c:call("GET", client.topic_path(name) .. "?consistency=strong")
  local retention = topic.retention_ms > 0 and ("%d ms"):format(topic.retention_ms) or "forever"
  local exception = ""
  if raised and raised[1] then
    exception = (", but the record of the deletion has raised %s"):format(settings.describe_raise(raised))
  end
  return ("%s keeps the settings of the topic that had its name%s; once the hold is lifted, its retention (%s) also "
    .. "applies to the old records"):format(name, exception, retention)
end

-- A file may be older than the deletion.
---@param recorded table<string, any>
local function warn_of_lowered_settings(c, name, recorded)
  local topic = c:call("GET", client.topic_path(name) .. "?consistency=strong")
  local shortfalls = settings.list_shortfalls(topic, recorded)
  if shortfalls[1] then
    warn("%s has lower settings than when it was deleted; to get those back, run %s before you lift the hold",
      name, command_line.hint("topics", "alter", name, settings.list_options(shortfalls)))
  end
end

-- Has an adoption created the topic during this hold?
local function has_guesses(report)
  local first = report.settings[1]
  return first ~= nil and first.is_adopted
end

-- Returns what there is to do: the adoption's `body`, whether the topic `is_back` already, and the `steps` that apply
-- the file. With a record of the deletion, it also has the `recorded` settings, and those of a newer topic that are
-- `raised` to them. The file replaces guessed settings, but never those of a topic that was not brought back.
local function plan_undelete(c, call, report, entries)
  local name, file = call.args[1], call.options.from
  local topic = find_topic(c, name)
  local current = topic and topic.id
  local body = { topic = name, topic_id = call.options.id or choose_id(report, name, current) }
  local plan = { body = body, current = current, is_back = body.topic_id == current }
  local adoption = not plan.is_back and plan_adoption(c, call, body, current, report)
  local record = reports.list_records(report, body.topic_id)[1]
  if entries and not current and record and record.settings then
    settings.fill_from_record(entries, record.settings)
  end
  plan.steps = entries and dump.plan_topic(c, COMMAND, file, entries)
  plan.adoption = adoption
  plan.recorded = record and record.settings
  if plan.recorded then
    body.keep_settings = json.array(settings.list_given(entries or {}))
  end
  if plan.recorded and topic and not entries then
    plan.raised = settings.list_shortfalls(topic, plan.recorded)
  end
  if adoption then
    local former_count
    -- A restored record may be outdated, because the topic may have come back and grown since the backup.
    if plan.recorded and report.reason == "load" then
      former_count = plan.recorded.partitions
    end
    warn_of_missing_logs(adoption, body, entries, former_count)
  elseif plan.steps and plan.steps[1] and not has_guesses(report) then
    warn("%s keeps its settings, which differ from those in %s; %s applies a dump, and "
      .. "`veena dump --backup` makes one from a backup", name, file,
      command_line.hint("load", "DUMP", { "--topic", name }))
    plan.steps = nil
  end
  return plan
end

-- The servers list a guess until its value changes, so they still list one that the file has confirmed. A replica count
-- that the brokers' logs contradict stays in the list.
---@param report table
---@param entries veena.DumpEntry[] after planning, which fills in what a complete line omits
---@return { settings: table[], setting_count: integer }
local function without_confirmed(report, entries)
  local lines, left = {}, {}
  for _, entry in ipairs(entries) do
    if entry.kind == "topic" then
      lines[entry.name] = entry
    end
  end
  local listed = report.settings or {}
  for _, item in ipairs(listed) do
    local line = lines[item.topic]
    if item.reported or not line or line[item.setting] == nil then
      table.insert(left, item)
    end
  end
  return { settings = left, setting_count = (report.setting_count or 0) - (#listed - #left) }
end

local function read_entries(call)
  return call.options.from and dump.read_topic(COMMAND, call.options.from, call.args[1])
end

-- Brokers report their logs only during a hold, and a dry run must not start one.
local function preview(c, call)
  local name, entries = call.args[1], read_entries(call)
  local report = reports.fetch(c, name)
  local has_reports = report.all_deletions and #reports.list_awaited(report, call.options.id) == 0
  if has_reports and reports.find_gap(report, call.options.id) == "all" then
    has_reports = #report.waiting_for == 0
  end
  local would = {}
  local steps
  if has_reports then
    local plan = plan_undelete(c, call, report, entries)
    steps = plan.steps
    warn_of_outdated_logs(plan.adoption or report, name)
    would[1] = plan.is_back and ("bring nothing back, because %s exists with the id %s"):format(name, plan.current)
      or ("bring back %s with the id %s"):format(name, plan.body.topic_id)
    if plan.raised and plan.raised[1] then
      table.insert(would, "raise " .. settings.describe_raise(plan.raised))
    end
  else
    steps = entries and dump.plan_topic(c, COMMAND, call.options.from, entries)
    would[1] = ("hold all deletions, wait for the brokers' reports, and bring back %s if they store it"):format(name)
  end
  for _, step in ipairs(steps or {}) do
    table.insert(would, step.what)
  end
  if not report.all_deletions then
    warn("brokers go on deleting; `veena recovery hold` stops that, and lets a dry run check their logs")
  end
  local result = { dry_run = true, would = would }
  output.answer(call, result, { method = "GET", body = json.encode(result) .. "\n" }, function()
    for _, step in ipairs(would) do
      print(output.clean("would " .. step))
    end
  end)
end

local function stores_deleted_topic(c, report)
  local current = {}
  for _, log in ipairs(report.deletable) do
    current[log.topic] = current[log.topic] or find_current_id(c, log.topic)
    if log.topic_id ~= current[log.topic] then
      return true
    end
  end
  return report.deletable_count > #report.deletable
end

-- The name or the file may be mistyped, so the hold is needed while brokers store any deleted topic. It is also needed
-- for a broker that has not reported, if that one may store this topic.
local function is_hold_needed(c, call, name)
  local own = reports.await_any_log(c, name, call.options["wait-s"])
  local may_be_unreported = own.was_deleted ~= false and #reports.list_silent_replicas(own, call.options.id) > 0
  local report = c:call("GET", "/v1/recovery")
  local has_other_work = report.reason ~= "load" or report.held + report.difference_count + report.at_risk > 0
  return has_other_work or may_be_unreported or stores_deleted_topic(c, report)
end

-- Returns true if it has lifted the hold. A finish waits for every member unless it accepts a loss, but those members
-- are then only as they were before this command.
local function lift_needless_hold(c, call, name)
  if is_hold_needed(c, call, name) then
    return false
  end
  return not c:call("POST", "/v1/recovery/finish", { accept_data_loss = true }).active
end

-- It changes nothing.
---@return { plan: table, entries: veena.DumpEntry[]? }
local function prepare(c, call, name)
  local entries, failure = client.try(read_entries, call)
  if failure then
    failure.message = ("%s; %s"):format(failure.message, HOLD_STAYS)
    error(failure, 0)
  end
  local report = await_reports(c, call, name, call.options.id)
  -- The brokers may have shown an id that is older than the records, and so may be on any member.
  local id = call.options.id or choose_id(report, name, find_current_id(c, name))
  if #reports.list_awaited(report, id) > 0 then
    report = await_reports(c, call, name, id)
  end
  return { plan = plan_undelete(c, call, report, entries), entries = entries }
end

-- The hold comes first, because brokers may be about to delete the logs.
local function hold_and_prepare(c, call, name)
  local was_held = reports.fetch(c, name).active
  c:call("POST", "/v1/recovery/hold", { all_deletions = true })
  say(call, "the recovery hold is active, so brokers delete nothing; waiting for their reports")
  local prepared, failure = client.try(prepare, c, call, name)
  if prepared then
    return prepared
  end
  ---@cast failure table
  if not was_held and client.try(lift_needless_hold, c, call, name) then
    local cause = failure.message:match("^(.-); the hold ") or failure.message
    failure.message = ("%s; %s"):format(cause, HOLD_LIFTED)
  end
  error(failure, 0)
end

---@param c table
---@param call table
local function undelete(c, call)
  local name = call.args[1]
  if call.options["dry-run"] then
    preview(c, call)
    return
  elseif call.options.replace then
    dry_run.confirm(call, ("A newer topic %s stops serving its own records. Continue?"):format(output.clean(name)))
  end
  local prepared = hold_and_prepare(c, call, name)
  local plan = prepared.plan
  local entries = prepared.entries
  if plan.steps and plan.is_back then -- The file would change a topic that is in use.
    guard.review(c, call, {}, { method = "PATCH", path = "/v1/topics", what = "undeleting", steps = plan.steps })
  end
  local resumed = 0
  if plan.steps and not plan.is_back then
    adopt_with_file(c, call, plan.body, plan.steps)
  else
    resumed = adopt(c, call, plan.body)
    apply_file(c, call, plan.steps or {})
  end
  local outcome = plan.is_back and "%s already exists with the id %s; nothing was brought back"
    or "%s is back, with the id %s"
  if plan.is_back and plan.steps and plan.steps[1] then
    outcome = "%s was already back, with the id %s; it now has the settings of the file"
  end
  say(call, outcome:format(name, plan.body.topic_id))
  if plan.is_back and resumed > 0 then
    io.stdout:flush()
    io.stderr:write(("resumed %d partition(s) of %s that were still held\n"):format(resumed, output.clean(name)))
  end
  if not plan.is_back and not entries then
    if plan.current then
      say(call, describe_kept_settings(c, name, plan.raised))
    elseif plan.recorded then
      io.stdout:flush()
      io.stderr:write(output.clean(name), " has its former partitions, replicas and numeric settings; its labels and ",
        "schemas come only from --from\n")
    else
      say(call, "check its partition count, which ends at the last partition that a broker still stores")
    end
  end
  end_pause(c, call, name)
  if plan.recorded then
    warn_of_lowered_settings(c, name, plan.recorded)
  end
  warn_of_outdated_logs(await_reports(c, call, name, plan.body.topic_id), name)
  reports.await_running_brokers(c, call.options["wait-s"])
  local result, response = c:call("GET", "/v1/recovery")
  output.answer(call, result, response, function()
    local tables = require "veena.commands.recovery_tables"
    tables.show_settings(plan.steps and entries and without_confirmed(result, entries) or result)
    tables.show_deletable(result)
    print(HOLD_STAYS)
  end)
end

return {
  name = COMMAND,
  returns = "recovery",
  args = { "NAME" },
  options = {
    { name = "from", kind = "text", value = "FILE", help = "Take its settings and schemas from this backup or dump" },
    { name = "id", kind = "text", help = "The topic's id, if brokers store several" },
    { name = "replace", kind = "flag", help = "Replace a newer topic of this name that has records" },
    { name = "wait-s", kind = "integer", help = "How long to wait for the brokers' reports; 60 by default" },
    dry_run.DRY_RUN,
  },
  about = "Bring back a topic that brokers have not deleted yet",
  example = "veena topics undelete orders --from monday.backup",
  run = undelete,
}
