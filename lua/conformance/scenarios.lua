-- The scenarios, in the order of the rules of docs/reference/protocol.md. Each rule has one with its title, and may
-- have further ones for its other demands.

---@class conformance.Scenario
---@field name string
---@field title string? the rule's heading
---@field rule string? the name of the rule's first scenario
---@field about string? what a further scenario tests
---@field number integer? the rule's number
---@field brokers integer? 3 by default
---@field short boolean? it waits for a lease to run out, so leases are short; otherwise they outlast its faults
---@field run fun(w: conformance.World) injects the faults; the runner then heals them and checks the logs

---@type conformance.Scenario[]
local scenarios = {}

local all, number = {}, 0
for _, group in ipairs{ "session", "leases", "replication", "followers", "data", "copies", "reads", "rates",
  "members", "reports", "holds", "disks", "hangs", "errors", "damage", "moves", "rejoins", "lists", "mixed" } do
  local list = require("veena.conformance.scenarios." .. group)
  table.move(list, 1, #list, #all + 1, all)
end

for _, first in ipairs(all) do
  if not first.rule then
    number, scenarios[#scenarios + 1] = number + 1, first
    for _, further in ipairs(all) do
      if further.rule == first.name then
        further.number, further.title, scenarios[#scenarios + 1] = number, first.title, further
      end
    end
    first.number, first.rule = number, first.name
  end
end

return scenarios
