-- `veena route`: show the shard of a key, with its owner and address.

local client = require "veena.client"
local conditions = require "veena.conditions"
local json = require "veena.json"
local output = require "veena.output"
local topic_kinds = require "veena.commands.topic_kinds"

local POLYNOMIAL = 0xedb88320 -- of zlib's CRC-32, which the Go and Python clients use too

---@param bytes string
---@return integer
local function crc32(bytes)
  local crc = 0xffffffff
  for i = 1, #bytes do
    crc = crc ~ bytes:byte(i)
    for _ = 1, 8 do
      crc = (crc >> 1) ~ (crc & 1) * POLYNOMIAL
    end
  end
  return crc ~ 0xffffffff
end

local function state_of(route)
  if route.alive then
    return "running"
  elseif route.leader == "" then
    return "unassigned"
  end
  return route.fault or "offline"
end

local function show(c, route)
  local titles = { "SHARD", "OWNER", "ADDRESS", "STATE" }
  local row = { route.topic .. "/" .. route.partition, route.leader, route.addr, state_of(route) }
  local assignment = topic_kinds.peek(c, client.topic_path(route.topic, "partitions/" .. route.partition))
  if assignment then
    local kind = topic_kinds.of(assignment)
    titles[1] = kind.partition:upper()
    titles[2] = kind.leader:upper()
    row[4] = conditions.of_partition(assignment).state
  end
  if route.client_addr then
    table.insert(titles, "CLIENT ADDRESS")
    table.insert(row, route.client_addr)
  end
  output.table(titles, { row })
end

return {
  name = "route",
  args = { "TOPIC", "KEY" },
  about = "Show the shard of a key, with its worker and address",
  example = "veena route orders alice",
  run = function(c, call)
    local topic, key = call.args[1], call.args[2]
    local routes = c:call("GET", client.topic_path(topic, "routes")).routes
    local route = routes[crc32(key) % #routes + 1]
    route.topic = topic
    output.answer(call, route, { method = "GET", body = json.encode(route) .. "\n" }, function() show(c, route) end)
  end,
}
