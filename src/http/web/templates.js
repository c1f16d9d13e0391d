// What the editor opens in place of a built-in policy that is extended with `with`, or of a policy that is not set. As
// they stand, the templates change no decision.

/** @type {Record<string, string | undefined>} by policy kind */
export const TEMPLATES = {
  layout: `--!veena 2
-- The built-in layout, with one more goal.
return require("shipped.layout").with{
  name = "my_goal",
  problem = "is forbidden by my goal",
  -- Return true to keep partition p off member m.
  forbids = function(plan, p, m)
    return false -- such as m.tags.disk == "hdd"
  end,
}
`,
  rebalance: `--!veena 2
-- The built-in rebalance, with one rule.
return require("shipped.rebalance").with{
  name = "my_rule",
  -- The moves that it is asked about. Add "drain" or "repair" to see those too.
  causes = { "goal", "balance" },
  -- Return false, and a reason, to make the move wait.
  may_start = function(plan, move)
    return true -- such as os.date("!*t", plan.now).hour < 6
  end,
}
`,
  admission: `--!veena 2
return {
  -- Return false, and a reason, to refuse the request.
  admit = function(cluster, request)
    return true -- such as request.op ~= "topic.delete", "topics may not be deleted"
  end,
}
`,
  liveness: `--!veena 2
-- The built-in liveness rules, with one more.
return require("shipped.liveness").with{
  name = "my_rule",
  -- Return true for the members that it concerns.
  applies = function(cluster, member)
    return false -- such as member.tags.disk == "hdd"
  end,
  -- Other limits for those members.
  overrides = { slow_after_s = 60 },
}
`,
};
