--!veena 2
-- Mass-failure brake. When many members fall silent together, the fault is probably in the network to the servers, and
-- moving their leaderships would overload the few that remain.

local brake = {}

---@class brake.Params
---@field max_silent number the brake is on above this fraction of the members that are not yet dead
---@field release_s integer after this much silence, the failure is taken to be real

---@type brake.Params
brake.params = { max_silent = 0.5, release_s = 600 }

---Returns why nothing should be done about this member's silence, or nil if the brake is off.
---@param cluster table
---@param member table?
---@param params brake.Params
---@return string?
function brake.check(cluster, member, params)
  local limit = cluster:setting("failover_after_s")
  if not member or member.silent_s < limit or member.silent_s >= params.release_s then
    return nil
  end
  local members = cluster:members{ status = "alive", placeable = true }
  local silent = 0
  for _, m in ipairs(members) do
    -- Half the limit, because members that failed together sent their last heartbeats at different times.
    if m.silent_s > limit / 2 then
      silent = silent + 1
    end
  end
  if silent > params.max_silent * #members then
    return ("brake: %d of %d members are silent"):format(silent, #members)
  end
  return nil
end

return brake
