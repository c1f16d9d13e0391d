--!veena 2
-- A topic with the label tier=fast has a replica on a broker with the tag disk=ssd, and is led from there. The three
-- policies share these goals; push them together.

local enforce = require "lib.balance_enforce"
local model = require "lib.balance_model"

local function is_fast(plan, p)
  return model.topic(plan, p.topic).labels.tier == "fast"
end

---@type balance.Goal
local replica = { name = "ssd_replica", plan = enforce.moves, problem = "has no SSD" }

---@param plan table
---@param p balance.Partition
---@param m balance.Member
---@param from balance.Member?
---@return number
function replica.cost(plan, p, m, from)
  for _, other in ipairs(p.members) do
    if other ~= from and other.tags.disk == "ssd" then
      return 0
    end
  end
  return is_fast(plan, p) and m.tags.disk ~= "ssd" and 1 or 0
end

---@type balance.Goal
local leader = { name = "ssd_leader", plan = enforce.transfers, only_transfers = true, problem = "has no SSD" }

---@param plan table
---@param p balance.Partition
---@param m balance.Member
---@return number
function leader.leader_cost(plan, p, m)
  return is_fast(plan, p) and m.tags.disk ~= "ssd" and 1 or 0
end

return { goals = { "constraints", "capacity", "sites", replica, leader, "load", "replicas", "topics", "leaders" } }
