-- `veena stats`: show the load that brokers and workers report.

local cells = require "veena.records.cells"
local client = require "veena.client"
local format_bytes = require "veena.spec.format_bytes"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local topic_kinds = require "veena.commands.topic_kinds"

local STORED_COLUMNS = { bytes = true, capacity = true, age_s = true }
local SHARD_COLUMNS = { cpu = true, memory = true, age_s = true }

---@param stats table<string, number>
---@param has_column table<string, boolean>
---@return string
local function other_numbers(stats, has_column)
  local words = {}
  for name, value in pairs(stats) do
    if not has_column[name] then
      words[#words + 1] = ("%s=%s"):format(name, value)
    end
  end
  table.sort(words)
  return table.concat(words, " ")
end

---@type fun(name: string, stat: string, show: function): records.Column
local function reported(name, stat, show)
  return { name = name, read = function(item) return item.stats and item.stats[stat] end, show = show }
end

---@type fun(has_column: table<string, boolean>): records.Column
local function others(has_column)
  return { name = "stats", title = "OTHER", placeholder = "",
    show = function(stats) return other_numbers(stats, has_column) end }
end

local BYTES = reported("bytes", "bytes", format_bytes)
local CPU = reported("cpu", "cpu", function(cores) return ("%.2f cores"):format(cores) end)
local MEMORY = reported("memory", "memory", format_bytes)
local AGE = reported("age", "age_s", output.age_s)

local BROKER = kinds.columns("member_load",
  { cells.renamed("member", "id"), BYTES, reported("capacity", "capacity", format_bytes), AGE, others(STORED_COLUMNS) })
local WORKER = kinds.columns("member_load", { cells.renamed("worker", "id"), CPU, MEMORY, AGE, others(SHARD_COLUMNS) })
local PARTITION = kinds.columns("partition_load",
  { { name = "partition" }, BYTES, { name = "preferred" }, AGE, others(STORED_COLUMNS) })
local SHARD = kinds.columns("partition_load",
  { cells.renamed("shard", "partition"), CPU, MEMORY, AGE, others(SHARD_COLUMNS) })

---@type fun(c: table, members: table[])
local function show_members(c, members)
  local is_worker = {}
  for _, m in ipairs((topic_kinds.peek(c, "/v1/cluster/members") or {}).members or {}) do
    is_worker[m.id] = topic_kinds.of(m).is_stateless
  end
  local brokers = {}
  local workers = {}
  for _, m in ipairs(members) do
    table.insert(is_worker[m.id] and workers or brokers, m)
  end
  output.table(cells.table(BROKER, brokers))
  if workers[1] then
    if not output.no_headers then
      print()
    end
    output.table(cells.table(WORKER, workers))
  end
end

return {
  name = "stats",
  args = { "[TOPIC]" },
  returns = "cluster_stats",
  about = "Show the reported load of members, or of a topic",
  example = "veena stats orders",
  run = function(c, call)
    local topic = call.args[1]
    local body, answer = c:call("GET", topic and client.topic_path(topic, "stats") or "/v1/cluster/stats")
    call.returns = topic and "topic_stats"
    output.answer(call, body, answer, function()
      if not topic then
        show_members(c, body.members)
      elseif topic_kinds.read(c, topic).is_stateless then
        output.table(cells.table(SHARD, body.partitions))
      else
        output.table(cells.table(PARTITION, body.partitions))
      end
    end)
  end,
}
