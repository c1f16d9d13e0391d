--!veena 2
-- A dead spot instance will not return, so its replicas are rebuilt at once. Any other dead broker keeps its replicas
-- until the rebalance's replace_dead_after_s, which is 30 minutes by default.

return require("shipped.layout").with{
  name = "reclaimed",
  problem = "is a spot instance that was reclaimed",
  forbids = function(_, _, m) return m.tags.spot == "yes" and not m.alive end,
}
