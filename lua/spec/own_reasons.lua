-- The words with which a user's own rebalance policy can ask a simulation for more passes. The engine reports its state
-- as a code, but a policy that does not use it has only its reason.

local own_reasons = {}

---Returns "waiting" or "searching" if the reason starts with that word, and otherwise nil.
---@param reason string
---@return string?
function own_reasons.read_state(reason)
  return reason:match("^waiting") or reason:match("^searching")
end

return own_reasons
