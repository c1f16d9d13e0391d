-- Kafka's commands for a plan: as a list to read, and as a script that runs them.

local FUNCTIONS = require "veena.kafka.script_functions"
local files = require "veena.files"
local format_bytes = require "veena.format_bytes"
local reassignment = require "veena.kafka.reassignment"
local text = require "veena.kafka.text"

local script = {}

local SERVER = '--bootstrap-server "$BOOTSTRAP"'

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

-- The option --throttle configures every broker of the changed partitions, and times out if one is down. These commands
-- set the same throttle on the others, and --verify removes it likewise.
local function throttle_by_hand(plan, changes)
  local numbers, ids, topics = reassignment.number_brokers(plan.brokers), {}, {}
  for _, change in ipairs(changes) do
    for _, id in ipairs(change.added) do
      ids[numbers[id]], ids[numbers[change.source]], topics[change.partition.topic] = true, true, true
    end
  end
  local function alter(entity_type, names, setting)
    return { runner = "start", names = join_sorted(names), line = ('kafka-configs.sh %s --alter --entity-type %s ' ..
      '--entity-name "$name" --add-config "leader.replication.throttled.%s,follower.replication.throttled.%s"')
      :format(SERVER, entity_type, setting, setting) }
  end
  return { alter("brokers", ids, "rate=$THROTTLE"), alter("topics", topics, "replicas=*") }
end

local function examine(plan, changes)
  local copies, leaves_down_broker = false, false
  for _, change in ipairs(changes) do
    copies = copies or change.added[1] ~= nil
    for _, id in ipairs(change.removed) do
      leaves_down_broker = leaves_down_broker or not plan.is_up[id]
    end
  end
  return copies, leaves_down_broker
end

---@return veena.KafkaCommand[]
local function build_commands(plan, changes, path)
  local file = path:find("^[%w_./-]+$") and path or files.quoted(path)
  local reassign = ("kafka-reassign-partitions.sh %s --reassignment-json-file %s"):format(SERVER, file)
  local copies, leaves_down_broker = examine(plan, changes)
  local commands = copies and leaves_down_broker and throttle_by_hand(plan, changes) or {}
  local throttle = copies and not leaves_down_broker and ' --throttle "$THROTTLE"' or ""
  table.insert(commands, { runner = "start", line = reassign .. " --execute" .. throttle })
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

---Returns the shell commands that execute a file with a throttle, verify it, and elect the preferred leaders.
---@param plan veena.KafkaPlan
---@param changes veena.KafkaChange[] those in the file
---@param path string
---@return string[]
function script.list_commands(plan, changes, path)
  local lines = {}
  for i, command in ipairs(build_commands(plan, changes, path)) do
    lines[i] = format_command(command, "")
  end
  return lines
end

---Returns the same commands for the script, which first checks how far the batch has come. The script has its own
---list of the former replicas, so it also runs in a copy without subfolders, such as a Kubernetes ConfigMap.
---@param plan veena.KafkaPlan
---@param changes veena.KafkaChange[]
---@param path string
---@return string[]
function script.list_steps(plan, changes, path)
  local lines = { ("check %s '"):format(path) }
  for _, change in ipairs(changes) do
    local p = change.partition
    table.insert(lines, ("\t%s %s"):format(text.log_name_of(p), table.concat(p.replicas, ",")))
  end
  table.insert(lines, "'")
  for _, command in ipairs(build_commands(plan, changes, path)) do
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
    table.move(batch.commands, 1, #batch.commands, #lines + 1, lines)
  end
  return table.concat(lines, "\n") .. "\n"
end

---@param plan veena.KafkaPlan
---@param batches table[] as in the report, but with the commands for the script
---@return string
function script.build(plan, batches)
  return FUNCTIONS .. script.format(plan, batches)
end

return script
