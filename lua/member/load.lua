-- Load reports: the driver's figures for the broker and for the partitions that it leads.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local session = require "veena.member.session"

local FIRST_S = 5
local INTERVAL_MIN_S, INTERVAL_MAX_S = 10, 60
local INTERVAL_S_PER_PARTITION = 0.01
local ITEMS_MAX = 1000 -- per request

local load = {}

-- Returns the seconds that the number of partitions, here or in the cluster, asks for before the next report.
local function report(node)
  local stats, warning = node.driver.load()
  local items = {}
  for _, p in pairs(node.partitions) do
    items[#items + 1] = p.role == "lead" and p.stats and p or nil
  end
  for i, p in ipairs(items) do
    items[i] = { topic = p.topic, topic_id = p.topic_id, partition = p.partition, stats = p.stats }
    loop.pause()
  end
  local result
  for from = 1, math.max(#items, 1), ITEMS_MAX do
    local is_last = from + ITEMS_MAX > #items -- A new leader starts to balance once it has the broker's own figures.
    local body = { partitions = items[1] and table.move(items, from, from + ITEMS_MAX - 1, 1, {}) }
    if is_last and stats then
      body.stats, body.warning = stats, type(warning) == "string" and warning or nil
    end
    result = api.request("report the load", "POST", ("/v1/cluster/members/%s/stats"):format(node.id), { body = body })
  end
  return math.max(#items * INTERVAL_S_PER_PARTITION, result and result.min_interval_s or 0)
end

---@param node member.Node
function load.run(node)
  local interval_s = FIRST_S
  while node.driver.load do
    loop.sleep(interval_s)
    if session.is_serving(node) then
      local ok, wait_s = api.try("measure the load", report, node)
      interval_s = math.min(INTERVAL_MAX_S, math.max(INTERVAL_MIN_S, ok and wait_s or 0))
    end
  end
end

return load
