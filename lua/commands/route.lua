-- `veena route`: show the shard of a key, with its owner and address.

local cells = require "veena.records.cells"
local client = require "veena.client"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local strings = require "veena.strings"
local topic_kinds = require "veena.commands.topic_kinds"

local function state_of(route)
  if route.alive then
    return "running"
  elseif route.leader == "" then
    return "unassigned"
  end
  return route.fault or "offline"
end

-- The first two columns have the titles of the topic's kind on a terminal.
kinds.declare("route", {
  fields = "topic",
  columns = { cells.renamed("worker", "leader"), cells.renamed("client_address", "client_addr") },
})

local ROUTE = kinds.columns("route", {
  cells.renamed("shard", "partition", function(partition, route) return route.topic .. "/" .. partition end),
  cells.renamed("owner", "leader"),
  cells.renamed("address", "addr"),
  { name = "state", read = state_of },
})

local function show(c, route)
  local titles, rows = cells.table(ROUTE, { route })
  local row = rows[1]
  local assignment = topic_kinds.peek(c, client.topic_path(route.topic, "partitions/" .. route.partition))
  if assignment then
    local kind = topic_kinds.of(assignment)
    titles[1] = kind.partition:upper()
    titles[2] = kind.leader:upper()
    row[4] = assignment.condition.state
  end
  if route.client_addr then
    table.insert(titles, "CLIENT ADDRESS")
    table.insert(row, route.client_addr)
  end
  output.table(titles, rows)
end

return {
  name = "route",
  args = { "TOPIC", "KEY" },
  returns = "route",
  about = "Show the shard of a key, with its worker and address",
  example = "veena route orders alice",
  run = function(c, call)
    local topic, key = call.args[1], call.args[2]
    local routes = c:call("GET", client.topic_path(topic, "routes")).routes
    local route = routes[strings.crc32(key) % #routes + 1]
    route.topic = topic
    output.answer(call, route, { method = "GET", body = json.encode(route) .. "\n" }, function() show(c, route) end)
  end,
}
