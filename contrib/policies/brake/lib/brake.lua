--!veena 2
-- Mass-failure brake. When many members fall silent together, the fault is probably in the network to the servers, and
-- moving their leaderships would overload the few that remain.

---Wraps one function of a built-in policy, so that it does nothing about silent members while the brake is on.
---@param name string the function's name
---@param shipped table
---@param member_of fun(cluster: table, subject: table): table?
---@return table policy
return function(name, shipped, member_of)
  ---@type table<string, any>
  local policy = {
    params = {
      max_silent = 0.5, -- the brake is on above this fraction of the members that are not yet dead
      release_s = 600,  -- after this much silence, the failure is taken to be real
    },
  }
  policy[name] = function(cluster, subject)
    local verdict, reason = shipped[name](cluster, subject)
    local member, limit = member_of(cluster, subject), cluster:setting("failover_after_s")
    if not verdict or not member or member.silent_s < limit or member.silent_s >= policy.params.release_s then
      return verdict, reason
    end
    local members, silent = cluster:members{ status = "alive", placeable = true }, 0
    for _, m in ipairs(members) do
      -- Half the limit, because members that failed together sent their last heartbeats at different times.
      silent = silent + (m.silent_s > limit / 2 and 1 or 0)
    end
    if silent > policy.params.max_silent * #members then
      return nil, ("brake: %d of %d members are silent"):format(silent, #members)
    end
    return verdict, reason
  end
  return policy
end
