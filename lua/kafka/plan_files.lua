-- Write a plan's files: one reassignment, or a folder with batches, their former replicas and the script.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local directory = require "veena.directory"
local files = require "veena.client.files"
local reassignment = require "veena.kafka.reassignment"
local replace = require "veena.replace"
local script = require "veena.kafka.script"

local plan_files = {}

---A file to execute, as in the report.
---@class veena.KafkaFile
---@field file string
---@field undo_file? string the same partitions with their former replicas
---@field partitions integer
---@field moves integer
---@field bytes number
---@field commands string[]
---@field save_command? string saves the standing throttles before those
---@field restore_command? string
---@field excess? string
---@field overfill? string
---@field awaits? string

---@class veena.FileChange
---@field path string
---@field text string

-- The former replicas have a folder of their own, so that a user's loop over DIR/*.json does not execute them.
local UNDO_FOLDER = "undo"
local SCRIPT = "run.sh"
local PLAN_FILES = { "^run%.sh$", "^batch%-%d+%.json$", "^before%-%d+%.json$" }
-- The script and the printed commands leave these behind.
local TRACES = { "^started$", "^saved%-throttles%.txt$", "^batch%-%d+%.json%.throttles$" }

---@param plan veena.KafkaPlan
---@param changes veena.KafkaBatch
---@param path string
---@return veena.KafkaFile
local function summarize(plan, changes, path)
  local summary = { file = path, partitions = #changes, moves = 0, bytes = 0, excess = changes.excess,
    overfill = changes.overfill, commands = script.list_commands(plan, changes, path) }
  summary.save_command, summary.restore_command = script.preserve_throttles(plan, changes, path)
  for _, change in ipairs(changes) do
    summary.moves = summary.moves + #change.added
    summary.bytes = summary.bytes + #change.added * (change.partition.bytes or 0)
    summary.awaits = summary.awaits or change.awaits
  end
  return summary
end

---Kafka refuses a file that names a broker that is down, even for a partition that does not change.
---@param plan veena.KafkaPlan
---@return string
local function encode_all(plan)
  local partitions = {}
  for _, p in ipairs(plan.fleet.partitions) do
    local is_accepted = true
    for _, id in ipairs(p.replicas) do
      is_accepted = is_accepted and plan.was_up[id]
    end
    if is_accepted or plan.change_of[p] then
      table.insert(partitions, p)
    end
  end
  return reassignment.encode(plan, partitions, plan.change_of)
end

---@param dir string
---@param patterns string[]
---@return string[] paths of the files whose names match one
local function list_files(dir, patterns)
  if not directory.exists(dir) then
    return {}
  end
  local names, problem = directory.list(dir)
  if not names then
    client.fail(EXIT.FAILED, problem)
  end
  local paths = {}
  for _, name in ipairs(names) do
    for _, pattern in ipairs(patterns) do
      if name:find(pattern) then
        table.insert(paths, dir .. "/" .. name)
      end
    end
  end
  return paths
end

---The files of an earlier plan are the way to finish it, to roll it back, and to restore the throttles. So a folder may
---hold only those that the new plan would write again, and none that shows that they have been used.
---@param dir string
---@param writes veena.FileChange[]
local function refuse_other_plan(dir, writes)
  local advice = "name a new folder with --batches, or remove this one if you will not run it or roll it back"
  local traces = list_files(dir, TRACES)
  if traces[1] then
    if files.exists(dir .. "/saved-throttles.txt") then
      advice = ("first restore its throttles with `sh %s --restore-throttles`, and then name a new folder with " ..
        "--batches"):format(command_line.quote(command_line.path(dir .. "/" .. SCRIPT)))
    end
    client.fail(EXIT.FAILED, ("%s holds a plan that has been started, as %s shows; %s"):format(dir, traces[1], advice))
  end
  local text_of = {}
  for _, write in ipairs(writes) do
    text_of[write.path] = write.text
  end
  for _, folder in ipairs{ dir, dir .. "/" .. UNDO_FOLDER } do
    for _, path in ipairs(list_files(folder, PLAN_FILES)) do
      if text_of[path] ~= files.read(path) then
        client.fail(EXIT.FAILED, ("%s holds another plan, in which %s differs; %s"):format(dir, path, advice))
      end
    end
  end
end

---The script appears last, so that it never lacks a batch. It names the batches without their folder, so that the
---folder can be copied to another machine.
---@param writes veena.FileChange[]
---@param plan veena.KafkaPlan
---@param dir string
---@param batches veena.KafkaBatch[]
---@return veena.KafkaFile[]
local function add_batches(writes, plan, dir, batches)
  local number_format = ("%%0%dd"):format(math.max(3, #tostring(#batches)))
  local for_report = {}
  local for_script = {}
  for i, changes in ipairs(batches) do
    local name = ("batch-%s.json"):format(number_format:format(i))
    local undo_name = ("%s/before-%s.json"):format(UNDO_FOLDER, number_format:format(i))
    local partitions = {}
    for k, change in ipairs(changes) do
      partitions[k] = change.partition
    end
    local summary = summarize(plan, changes, dir .. "/" .. name)
    summary.undo_file = dir .. "/" .. undo_name
    table.insert(writes, { path = summary.file, text = reassignment.encode(plan, partitions, plan.change_of) })
    table.insert(writes, { path = summary.undo_file, text = reassignment.encode(plan, partitions, {}) })
    for_report[i] = summary
    for_script[i] = { partitions = summary.partitions, moves = summary.moves, bytes = summary.bytes,
      awaits = summary.awaits, is_throttled = summary.save_command ~= nil,
      commands = script.list_steps(plan, changes, name) }
  end
  table.insert(writes, { path = dir .. "/" .. SCRIPT, text = script.build(plan, for_script) })
  return for_report
end

---@param dir string
---@return string[] created the folders that are new, the inner one first
local function make_folders(dir)
  local undo_dir = dir .. "/" .. UNDO_FOLDER
  local created = {}
  for _, path in ipairs{ undo_dir, dir } do
    if not directory.exists(path) and not files.exists(path) then
      table.insert(created, path)
    end
  end
  files.make_directory(undo_dir)
  return created
end

---Writes all files or none, and returns those to execute. With batches, the single file is only a record.
---@param plan veena.KafkaPlan
---@param out? string the path of the single file
---@param dir? string the folder for the batches
---@param batches? veena.KafkaBatch[]
---@return veena.KafkaFile[]
function plan_files.write(plan, out, dir, batches)
  local writes = {}
  local summaries = {}
  local created = {}
  if out then
    table.insert(writes, { path = out, text = encode_all(plan) })
    if plan.changes[1] then
      summaries[1] = summarize(plan, plan.changes, out)
    end
  end
  if dir then
    dir = dir:gsub("(.)/+$", "%1")
    summaries = add_batches(writes, plan, dir, assert(batches))
    refuse_other_plan(dir, writes)
    created = make_folders(dir)
  end
  local is_written, problem = replace(writes)
  if not is_written then
    for _, path in ipairs(created) do
      os.remove(path)
    end
    client.fail(EXIT.FAILED, problem)
  end
  return summaries
end

return plan_files
