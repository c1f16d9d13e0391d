--!veena 2
-- Moves leaderships off cordoned members, which are the last choice as leaders.

local model = require "lib.balance_model"

local cordon = {}

-- Returns the eligible member with an in-sync replica that leads the fewest partitions, or nil.
local function find_successor(plan, p)
  local best
  for _, r in ipairs(p.record.replicas) do
    local m = plan.by_id[r.id]
    if r.in_sync and not r.lagging and not r.fault and m and m.eligible and m.responsive
      and (not best or (m.leads + 1) / m.weight < (best.leads + 1) / best.weight) then
      best = m
    end
  end
  return best
end

local function relieve_slice(plan, m)
  for entry in model.rotate(plan, model.holdings(plan, m)) do
    for i = 1, entry.replicated and #entry or 0 do
      local p = entry.owners[i] == m.id and model.is_open(plan) and model.partition(plan, entry.topic, entry[i])
      local to = p and not (p.busy or p.degraded or p.record.pinned) and find_successor(plan, p)
      if to then
        model.transfer(plan, p, to, m.id .. " is cordoned")
      end
    end
  end
end

---Plans a transfer for each partition that a cordoned member leads and an eligible one could.
---@param plan table
function cordon.relieve(plan)
  for _, m in ipairs(plan.members) do
    if m.cordoned and m.responsive and m.leads > 0 then
      model.each_slice(plan, function() relieve_slice(plan, m) end)
    end
  end
end

return cordon
