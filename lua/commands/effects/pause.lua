-- Name what stops while a policy is paused. That is the purpose of the command, so only a dry run shows it.

local STOPS = {
  placement = "new partitions get no owner",
  rebalance = "no move starts, not even to repair a replica or drain a member",
  failover = "a partition whose leader fails stays offline",
  liveness = "no member is marked dead",
  drain = "a drained member is not removed",
  admission = "every authorised request is admitted",
}

---@type veena.Reviewer
return {
  subject = "the moves in flight",
  find = function(c, call, request)
    local kind = call.args[1]
    if not (call.options["dry-run"] and STOPS[kind]) then
      return {}
    end
    local effects = { { code = "pause", message = ("while %s is paused, %s"):format(kind, STOPS[kind]) } }
    if request.body.abort_moves then
      local aborts = c:call("POST", "/v1/cluster/moves/abort?dry_run=true")
      table.insert(effects, { code = "aborts", message = ("this change aborts %d moves"):format(#aborts.intents) })
    end
    return effects
  end,
}
