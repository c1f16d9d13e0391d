-- `veena stats`: show the load that brokers and workers report.

local client = require "veena.client"
local format_bytes = require "veena.format_bytes"
local output = require "veena.output"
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

local function show_stored(body)
  local rows = {}
  for i, item in ipairs(body.members or body.partitions) do
    local s = item.stats or {}
    rows[i] = { item.id or item.partition, s.bytes and format_bytes(s.bytes),
      body.members and s.capacity and format_bytes(s.capacity) or item.preferred,
      s.age_s and output.age_s(s.age_s), other_numbers(s, STORED_COLUMNS) }
  end
  output.table(body.members and { "MEMBER", "BYTES", "CAPACITY", "AGE", "OTHER" }
    or { "PARTITION", "BYTES", "PREFERRED", "AGE", "OTHER" }, rows)
end

---@param title string of the first column
---@param items table[] workers or shards
local function show_running(title, items)
  local rows = {}
  for i, item in ipairs(items) do
    local s = item.stats or {}
    rows[i] = { item.id or item.partition, s.cpu and ("%.2f cores"):format(s.cpu), s.memory and format_bytes(s.memory),
      s.age_s and output.age_s(s.age_s), other_numbers(s, SHARD_COLUMNS) }
  end
  output.table({ title, "CPU", "MEMORY", "AGE", "OTHER" }, rows)
end

---@type fun(c: table, members: table[])
local function show_members(c, members)
  local is_worker = {}
  for _, m in ipairs((topic_kinds.peek(c, "/v1/cluster/members") or {}).members or {}) do
    is_worker[m.id] = topic_kinds.of(m).is_stateless
  end
  local others = {}
  local workers = {}
  for _, m in ipairs(members) do
    table.insert(is_worker[m.id] and workers or others, m)
  end
  show_stored{ members = others }
  if workers[1] then
    if not output.no_headers then
      print()
    end
    show_running("WORKER", workers)
  end
end

return {
  name = "stats",
  args = { "[TOPIC]" },
  about = "Show the reported load of members, or of a topic",
  example = "veena stats orders",
  run = function(c, call)
    local topic = call.args[1]
    local body, answer = c:call("GET", topic and client.topic_path(topic, "stats") or "/v1/cluster/stats")
    output.answer(call, body, answer, function()
      if not topic then
        show_members(c, body.members)
      elseif topic_kinds.read(c, topic).is_stateless then
        show_running("SHARD", body.partitions)
      else
        show_stored(body)
      end
    end)
  end,
}
