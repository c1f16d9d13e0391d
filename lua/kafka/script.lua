-- Kafka's commands for a plan: as a list to read, and as a script that runs them.

local FRAME = require "veena.kafka.script_frame"
local FUNCTIONS = require "veena.kafka.script_functions"
local THROTTLES = require "veena.kafka.script_throttles"
local command_line = require "veena.text.command_line"
local format_bytes = require "veena.spec.format_bytes"
local reassignment = require "veena.kafka.reassignment"
local text = require "veena.kafka.text"

local script = {}

local SERVER = '--bootstrap-server "$BOOTSTRAP"'
local KNOWN_TOPICS = 50 -- by which the script recognizes its cluster

---@class veena.KafkaCommand
---@field line string
---@field runner "start"|"await"|"elect" the script's function for it
---@field names? string the command is repeated for each of these words, as $name

local function join_sorted(set)
  local keys = {}
  for key in pairs(set) do
    table.insert(keys, key)
  end
  table.sort(keys)
  return table.concat(keys, " ")
end

---The brokers and topics whose throttles a batch overwrites, each as a list of words.
---@class veena.KafkaThrottled
---@field brokers string
---@field topics string
---@field is_by_hand boolean

-- The option --throttle configures every broker of the changed partitions, and times out if one is down. In that case,
-- the commands set the same throttle by hand, on the brokers that copy.
---@param plan veena.KafkaPlan
---@param changes veena.KafkaChange[]
---@return veena.KafkaThrottled? nil if nothing is copied
local function find_throttled(plan, changes)
  local copies = false
  local is_by_hand = false
  for _, change in ipairs(changes) do
    copies = copies or change.added[1] ~= nil
    for _, id in ipairs(change.removed) do
      is_by_hand = is_by_hand or not plan.is_up[id]
    end
  end
  if not copies then
    return nil
  end
  local numbers = reassignment.number_brokers(plan.brokers)
  local brokers = {}
  local topics = {}
  for _, change in ipairs(changes) do
    if change.added[1] or not is_by_hand then
      topics[change.partition.topic] = true
      local holders = is_by_hand and { change.source } or change.partition.replicas
      for _, ids in ipairs{ holders, change.added } do
        for _, id in ipairs(ids) do
          brokers[numbers[id]] = true
        end
      end
    end
  end
  return { brokers = join_sorted(brokers), topics = join_sorted(topics), is_by_hand = is_by_hand }
end

---@return veena.KafkaCommand
local function throttle_by_hand(entity_type, names, setting)
  return { runner = "start", names = names, line = ('kafka-configs.sh %s --alter --entity-type %s ' ..
    '--entity-name "$name" --add-config "leader.replication.throttled.%s,follower.replication.throttled.%s"')
    :format(SERVER, entity_type, setting, setting) }
end

local function quote_path(path)
  return command_line.quote(command_line.path(path))
end

---@param throttled? veena.KafkaThrottled
---@param path string
---@return veena.KafkaCommand[]
local function build_commands(throttled, path)
  local file = quote_path(path)
  local reassign = ("kafka-reassign-partitions.sh %s --reassignment-json-file %s"):format(SERVER, file)
  local commands = {}
  local execute = reassign .. " --execute"
  if throttled and throttled.is_by_hand then
    table.insert(commands, throttle_by_hand("brokers", throttled.brokers, "rate=$THROTTLE"))
    table.insert(commands, throttle_by_hand("topics", throttled.topics, "replicas=*"))
  elseif throttled then
    execute = execute .. ' --throttle "$THROTTLE"'
  end
  table.insert(commands, { runner = "start", line = execute })
  table.insert(commands, { runner = "await", line = reassign .. " --verify" })
  table.insert(commands, { runner = "elect",
    line = ("kafka-leader-election.sh %s --election-type preferred --path-to-json-file %s"):format(SERVER, file) })
  return commands
end

---@param command veena.KafkaCommand
---@param prefix string
---@return string
local function format_command(command, prefix)
  if command.names then
    return ("for name in %s; do %s%s; done"):format(command.names, prefix, command.line)
  end
  return prefix .. command.line
end

-- Turns the output of `kafka-configs --describe` into a line `TYPE NAME SETTING` for each throttle. The cluster's
-- default is left out, because --verify does not remove it.
local LIST_THROTTLES = [[awk '/configs for/ { entity = /^Dynamic/ ? $4 "s " $5 : "" } ]] ..
  [[entity && $1 ~ /throttled|log.dirs.io/ { sub(/=/, "=[", $1); print entity, $1 "]" }']]

---Returns the shell commands that execute a file with a throttle, verify it, and elect the preferred leaders. Programs
---rely on their positions, and append options to them.
---@param plan veena.KafkaPlan
---@param changes veena.KafkaChange[] those in the file
---@param path string
---@return string[]
function script.list_commands(plan, changes, path)
  local throttled = find_throttled(plan, changes)
  local lines = {}
  for i, command in ipairs(build_commands(throttled, path)) do
    lines[i] = format_command(command, "")
    if command.runner == "await" and not throttled then
      lines[i] = lines[i] .. " --preserve-throttles"
    end
  end
  return lines
end

---Returns the commands to run before and after those, or nothing if they leave the throttles alone.
---
---Typed commands cannot rely on the script, which --out does not write. They let --verify remove all throttles, and
---then add the standing ones again. An existing file is kept, since a second attempt would find the batch's throttle.
---@param plan veena.KafkaPlan
---@param changes veena.KafkaChange[]
---@param path string
---@return string? save
---@return string? restore
function script.preserve_throttles(plan, changes, path)
  local throttled = find_throttled(plan, changes)
  if not throttled then
    return nil, nil
  end
  local file = quote_path(path .. ".throttles")
  local describe = ("kafka-configs.sh %s --describe --entity-type"):format(SERVER)
  -- While any reassignment runs, its throttle would be saved as a standing one, and Kafka removes no throttle.
  local reassign = "kafka-reassign-partitions.sh " .. SERVER
  local is_idle = reassign .. [[ --list | awk '{ print } /^No partition/ { is_idle = 1 } END { exit !is_idle }']]
  local save = ('[ -e %s ] || { %s && standing=$(%s brokers && for name in %s; do %s topics --entity-name "$name" ' ..
    '|| exit; done) && echo "$standing" >%s; }'):format(file, is_idle, describe, throttled.topics, describe, file)
  -- After a failure, or before the batch has started, the rest is still restored, and the file stays.
  local verify = ('failed=; reply=$(%s --reassignment-json-file %s --verify) || failed=1; echo "$reply"; ' ..
    'case $reply in *"rather than"*) failed=1 ;; esac'):format(reassign, quote_path(path))
  local add_each = ('while read -r type name setting; do kafka-configs.sh %s --alter --entity-type "$type" ' ..
    '--entity-name "$name" --add-config "$setting" </dev/null || failed=1; done; [ -z "$failed" ]'):format(SERVER)
  return save, ("[ -e %s ] && %s && (%s; %s %s | { %s; }) && rm %s")
    :format(file, is_idle, verify, LIST_THROTTLES, file, add_each, file)
end

---Returns a topic's line in the format of the script's variable $topics.
---@param p veena.KafkaPartition
---@return string
local function format_topic(p)
  local throttles = p.settings.throttles or {}
  local function bracket(list)
    return list and "[" .. list .. "]" or "-"
  end
  return ("\ttopics %s %s %s %s"):format(p.topic, p.settings.id or "-", bracket(throttles.leader),
    bracket(throttles.follower))
end

---Returns the commands for the script, which first checks how far the batch has come. The script has its own list of
---the former replicas, so it also runs in a copy without subfolders, such as a Kubernetes ConfigMap.
---@param plan veena.KafkaPlan
---@param changes veena.KafkaChange[]
---@param path string
---@return string[]
function script.list_steps(plan, changes, path)
  local lines = { ("check %s '"):format(path) }
  local topic_lines = {}
  local is_listed = {}
  for _, change in ipairs(changes) do
    local p = change.partition
    table.insert(lines, ("\t%s %s"):format(text.log_name_of(p), table.concat(p.replicas, ",")))
    if not is_listed[p.topic] then
      is_listed[p.topic] = true
      table.insert(topic_lines, format_topic(p))
    end
  end
  table.insert(lines, ("' '\n%s\n'"):format(table.concat(topic_lines, "\n")))
  local throttled = find_throttled(plan, changes)
  if throttled then
    table.insert(lines, ("save_throttles '%s' '%s' '%s'"):format(throttled.brokers, throttled.topics,
      throttled.is_by_hand and "[*]" or ""))
  end
  for _, command in ipairs(build_commands(throttled, path)) do
    table.insert(lines, format_command(command, command.runner .. " "))
  end
  return lines
end

---Returns the commands of all batches, with comments.
---@param plan veena.KafkaPlan
---@param batches table[] as in the report
---@return string
function script.format(plan, batches)
  local numbers, lines = reassignment.number_brokers(plan.brokers), {}
  for i = #plan.fleet.brokers + 1, #plan.brokers do
    local broker = plan.brokers[i]
    table.insert(lines, ("# Start %s first, with the id %d%s."):format(broker.id, numbers[broker.id],
      broker.tags.rack and " and the rack " .. broker.tags.rack:gsub("%c", " ") or ""))
  end
  for i, batch in ipairs(batches) do
    table.insert(lines, ("\n# Batch %d of %d: %s, %s%s.%s"):format(i, #batches,
      text.count(batch.partitions, "partition"), text.count(batch.moves, "move"),
      plan.fleet.has_sizes and ", " .. format_bytes(batch.bytes) or "",
      batch.awaits and (" Kafka refuses it while broker %s is down."):format(batch.awaits) or ""))
    lines[#lines + 1] = batch.save_command
    table.move(batch.commands, 1, #batch.commands, #lines + 1, lines)
    lines[#lines + 1] = batch.restore_command
  end
  return table.concat(lines, "\n") .. "\n"
end

---Without ids, Kafka's internal topics look the same in every cluster.
---@param plan veena.KafkaPlan
---@return string
local function format_known_topics(plan)
  local all = {}
  local is_listed = {}
  for _, p in ipairs(plan.fleet.partitions) do
    if not is_listed[p.topic] and (p.settings.id or not p.topic:find("^_")) then
      is_listed[p.topic] = true
      table.insert(all, ("\t%s %s\n"):format(p.topic, p.settings.id or "-"))
    end
  end
  local sample = {}
  for i = 1, #all, math.max(1, #all // KNOWN_TOPICS) do
    table.insert(sample, all[i])
  end
  return ("# Some of the topics that the plan has seen, with their ids.\nknown_topics='\n%s'\n\n")
    :format(table.concat(sample))
end

---@param plan veena.KafkaPlan
---@param batches table[] as in the report, but with the commands for the script
---@return string
function script.build(plan, batches)
  local finish = ("\nfinish '%s'\n"):format(table.concat(plan.request.drained, " "))
  local checks = ""
  for _, batch in ipairs(batches) do
    if batch.is_throttled then
      checks = "\nrequire_configs_tool\n"
    end
  end
  return FRAME .. format_known_topics(plan) .. THROTTLES .. FUNCTIONS .. checks ..
    script.format(plan, batches) .. finish
end

return script
