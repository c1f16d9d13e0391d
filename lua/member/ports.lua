-- Reports the ports on which the driver's replicas serve clients, so that routes and service discovery can name them.

local api = require "veena.member.api"
local loop = require "veena.member.loop"

local CHECK_S = 0.25
local RETRY_S = 1

local ports = {}

-- Returns the `items` of a report, and a `signature` that changes when they do.
local function collect(node)
  local items, names = {}, {}
  for key, port in pairs(node.driver.ports()) do
    local p = node.partitions[key]
    if p and port then
      table.insert(items, { topic = p.topic, topic_id = p.topic_id, partition = p.partition, port = port })
      table.insert(names, ("%s %d"):format(key, port))
    end
  end
  table.sort(names)
  return { items = items, signature = table.concat(names, "\n") }
end

---@param node member.Node
function ports.run(node)
  local path, sequence = ("/v1/cluster/members/%s/ports"):format(node.id), 0
  local sent, sent_in_session
  while node.driver.ports do
    local s, wait_s = node.session, CHECK_S
    local ok, report = api.try("list the ports", collect, node)
    if ok and s and not node.stopping and (report.signature ~= sent or s ~= sent_in_session) then
      sequence = sequence + 1
      local result = api.request("report the ports", "POST", path,
        { body = { sequence = sequence, replicas = report.items[1] and report.items } })
      sent, sent_in_session = result and report.signature, s -- A request that has failed may still be applied.
      if not result then
        wait_s = RETRY_S
      end
    end
    loop.sleep(wait_s)
  end
end

return ports
