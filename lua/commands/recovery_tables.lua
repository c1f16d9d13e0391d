-- The tables of a recovery report: the differences, the logs that become deletable, the guessed settings, and the
-- stateless topics.

local command_line = require "veena.text.command_line"
local output = require "veena.text.output"

local tables = {}

local function show_table(titles, items, total, row_of)
  if #items == 0 then
    return
  end
  local rows = {}
  for i, item in ipairs(items) do
    rows[i] = { ("%s/%d"):format(item.topic, item.partition), item.topic_id, item.kind, row_of(item) }
  end
  output.table({ "PARTITION", "TOPIC ID", "KIND", table.unpack(titles) }, rows)
  if total > #items then
    print(("and %d more; `veena recovery status TOPIC` shows one topic"):format(total - #items))
  end
end

---@param report table
function tables.show_differences(report)
  show_table({ "WAS", "LEADER", "LOGS (EPOCH:END)" }, report.differences, report.difference_count, function(d)
    local logs = {}
    for i, log in ipairs(d.logs) do
      logs[i] = ("%s %d:%d%s%s")
        :format(log.member, log.epoch, log.leo, log.at_risk and " at risk" or "", d.missing and " (missing)" or "")
    end
    local leader = d.would_start_empty and "(could start empty)" or d.leader
    if d.outdated then
      leader = "(only outdated logs)"
    end
    return d.restored_leader or "", leader or "", table.concat(logs, ", ")
  end)
end

local function describe_risk(log)
  if log.at_risk and log.at_risk_from < log.leo then
    return ("yes, from offset %d"):format(log.at_risk_from)
  end
  return output.yes_no(log.at_risk)
end

---@param report table
function tables.show_deletable(report)
  print(("%d reported log(s) become deletable when the hold is lifted"):format(report.deletable_count))
  show_table({ "MEMBER", "EPOCH", "END", "AT RISK" }, report.deletable, report.deletable_count, function(log)
    return log.member, log.epoch, log.leo, describe_risk(log)
  end)
end

-- Each returns the setting's value, why it is listed, and the options or the command that set it.
---@type table<string, fun(item: table): string|integer, string, string>
local DESCRIBE = {
  partitions = function(item)
    return item.value, "a broker that has not reported may store more", "veena recovery adopt"
  end,
  -- A log that a move has left behind looks like that of an added replica, so the count is not a recommendation.
  replicas = function(item)
    if item.reported then
      return item.value, ("brokers store %d logs, but moves also leave logs"):format(item.reported), "--replicas N"
    end
    return item.value, "guessed", "--replicas N"
  end,
  min_in_sync = function(item)
    if not item.is_adopted then
      return item.value, "may have been higher, if replicas was", "--min-in-sync N"
    end
    -- With two replicas, a minimum of 2 stops writes at the first failure, so it is not the obvious choice.
    return item.value, "guessed", "--min-in-sync " .. (item.replicas > 2 and 2 or "N")
  end,
  retention_ms = function() return "forever", "guessed", "--retention-ms DURATION" end,
  labels = function() return "-", "guessed", "--labels K=V" end,
}

---@param report table the response of a recovery route
function tables.show_settings(report)
  local rows, has_new_topic = {}, false
  local has_recorded_topic = false
  for _, item in ipairs(report.settings) do
    if DESCRIBE[item.setting] then
      local value, why, remedy = DESCRIBE[item.setting](item)
      local command = remedy
      if remedy:find("^%-%-") then
        command = command_line.format{ "veena", "topics", "alter", item.topic, { remedy:match("(%S+) (%S+)") } }
      end
      table.insert(rows, { item.topic, item.setting, value, why, command })
      if item.from_record then
        has_recorded_topic = true
      elseif item.is_adopted then
        has_new_topic = true
      end
    end
  end
  if #rows == 0 then
    return
  end
  print("check these settings, which may have had other values:")
  output.table({ "TOPIC", "SETTING", "VALUE", "WHY", "SET IT WITH" }, rows)
  if report.setting_count > #report.settings then
    print(("and %d more; `veena recovery status TOPIC` shows one topic"):format(report.setting_count - #rows))
  end
  if has_new_topic then
    print("an adopted topic also has no schema or owner, and defaults for all else; see `veena help topics alter`")
  end
  if has_recorded_topic then
    print("an undeleted topic has its former numeric settings, but no schema or owner; see `veena help topics alter`")
  end
end

-- Workers report no logs, so veena cannot adopt what a restore has lost of their topics.
---@param report table the response of a recovery route
function tables.show_stateless(report)
  local listed = report.stateless_topics or {}
  local rows = {}
  for _, item in ipairs(listed) do
    local command = command_line.format{ "veena", "topics", "alter", item.topic, { "--partitions", "N" } }
    table.insert(rows, { item.topic, item.partitions, "may have grown since", command })
  end
  for _, item in ipairs(report.missing_topics or {}) do
    local command = command_line.format{ "veena", "topics", "create", item.topic, { "--stateless" },
      { "--partitions", "N" } }
    table.insert(rows, { item.topic, "-", ("missing, but %s asks for it"):format(item.worker), command })
  end
  if #rows == 0 then
    return
  end
  print("check these stateless topics, because shards that were added after the restored state do not run:")
  output.table({ "TOPIC", "SHARDS", "WHY", "SET IT WITH" }, rows)
  local omitted = (report.stateless_topic_count or 0) - #listed
  if omitted > 0 then
    print(("and %d more; `veena recovery status TOPIC` shows one topic"):format(omitted))
  end
end

return tables
