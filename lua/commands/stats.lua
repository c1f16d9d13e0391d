-- `veena stats`: show the load that brokers report.

local client = require "veena.client"
local format_bytes = require "veena.format_bytes"
local output = require "veena.output"

---@param stats table<string, number>
---@return string
local function other_numbers(stats)
  local words = {}
  for name, value in pairs(stats) do
    if name ~= "bytes" and name ~= "capacity" and name ~= "age_s" then
      words[#words + 1] = ("%s=%s"):format(name, value)
    end
  end
  table.sort(words)
  return table.concat(words, " ")
end

local function show(body)
  local rows = {}
  for i, item in ipairs(body.members or body.partitions) do
    local s = item.stats or {}
    rows[i] = { item.id or item.partition, s.bytes and format_bytes(s.bytes),
      body.members and s.capacity and format_bytes(s.capacity) or item.preferred,
      s.age_s and output.age_s(s.age_s), other_numbers(s) }
  end
  output.table(body.members and { "MEMBER", "BYTES", "CAPACITY", "AGE", "OTHER" }
    or { "PARTITION", "BYTES", "PREFERRED", "AGE", "OTHER" }, rows)
end

return {
  name = "stats",
  args = { "[TOPIC]" },
  about = "Show the reported load of members, or of a topic",
  example = "veena stats orders",
  run = function(c, call)
    local topic = call.args[1]
    local body, answer = c:call("GET", topic and client.topic_path(topic, "stats") or "/v1/cluster/stats")
    output.answer(call, body, answer, show)
  end,
}
