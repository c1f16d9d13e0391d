-- Reads the reason of a rebalance policy that reports no outcome, because it does not call the engine.
-- The engine reports its outcome as codes, so nothing else should look at the words of a reason.

local own_reasons = {}

local IS_BALANCE = { load = true, replicas = true, topics = true, leader_load = true, leaders = true }

---Returns "waiting" or "searching" if the reason starts with that word, and otherwise nil.
---@param reason string
---@return string?
function own_reasons.read_state(reason)
  return reason:match("^waiting") or reason:match("^searching")
end

---Returns the reason in words for people if it is only the balance that is blocked, and only by goals or parameters.
---@param reason string
---@return string?
function own_reasons.summarize(reason)
  local notes = reason:match("^blocked: (.+)")
  if not notes then
    return nil
  end
  local limits = {}
  for note in notes:gmatch("[^; ][^;]*") do
    local subject, goal, obstacle = note:match("^(.*) %(goal ([^:,]+)[^,]*, blocked by (%S+)%)$")
    if not IS_BALANCE[goal] then
      return nil
    end
    table.insert(limits, ("as %s allows (%s)"):format(obstacle, subject))
  end
  return "as even " .. table.concat(limits, ", and ")
end

return own_reasons
