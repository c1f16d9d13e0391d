-- Load reports: the driver's figures for the broker and for the partitions that it leads.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local session = require "veena.member.session"

local INTERVAL_S = 5
local ITEMS_MAX = 1000 -- per request

local load = {}

local function report(node)
  local stats, items = node.driver.load(), {}
  for _, p in pairs(node.partitions) do
    if p.role == "lead" and p.stats then
      items[#items + 1] = { topic = p.topic, topic_id = p.topic_id, partition = p.partition, stats = p.stats }
    end
  end
  for from = 1, math.max(#items, 1), ITEMS_MAX do
    local is_last = from + ITEMS_MAX > #items -- A new leader starts to balance once it has the broker's own figures.
    api.request("report the load", "POST", ("/v1/cluster/members/%s/stats"):format(node.id),
      { body = { stats = is_last and stats or nil,
        partitions = items[1] and table.move(items, from, from + ITEMS_MAX - 1, 1, {}) } })
  end
end

---@param node member.Node
function load.run(node)
  while node.driver.load do
    loop.sleep(INTERVAL_S)
    if session.is_serving(node) then
      api.try("measure the load", report, node)
    end
  end
end

return load
