-- Declare the records of a simulation's report for the REPL, from the editor definitions that also document them.

local kinds = require "veena.records.kinds"

local KIND_OF_CLASS = { Report = "simulation", HeldMoves = "held_moves", Score = "score", MemberScore = "member_score",
  Range = "range", Move = "simulated_move", Verdict = "verdict" }

---@param body string the annotations of a class
---@return string fields
local function list_fields(body)
  local fields = {}
  for name, class, suffix in body:gmatch("@field ([%w_]+)%?? %l*%.?(%a*)(%[?%]?)") do
    if KIND_OF_CLASS[class] then
      table.insert(fields, ("%s:%s%s"):format(name, KIND_OF_CLASS[class], suffix))
    else
      table.insert(fields, name)
    end
  end
  return table.concat(fields, " ")
end

for _, definitions in pairs(require "veena.policy.types.kit") do
  for class, body in definitions:gmatch("@class spec%.(%a+)(.-\n)\n") do
    if KIND_OF_CLASS[class] then
      kinds.declare(KIND_OF_CLASS[class], { fields = list_fields(body) })
    end
  end
end

-- The command adds a report for each group of workers, which names its topics.
kinds.declare("simulation", { fields = "workers:simulation[] topics" })
kinds.declare("score", { fields = "below_min_in_sync_partitions" })

return { REPORT = KIND_OF_CLASS.Report }
