-- The scenarios, one per rule of docs/reference/protocol.md and in its order.

---@class conformance.Scenario
---@field name string
---@field title string the rule's heading
---@field number integer? the rule's number
---@field brokers integer? 3 by default
---@field short boolean? it waits for a lease to run out, so leases are short; otherwise they outlast its faults
---@field run fun(w: conformance.World) injects the faults; the runner then heals them and checks the logs

---@type conformance.Scenario[]
local scenarios = {}

for _, group in ipairs{ "session", "replication", "data" } do
  for _, scenario in ipairs((require("veena.conformance.scenarios." .. group))) do
    scenario.number = #scenarios + 1
    scenarios[scenario.number] = scenario
  end
end

return scenarios
