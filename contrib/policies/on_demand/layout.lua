--!veena 2
-- A topic with the label spot=no, such as a singleton that is slow to start, avoids the workers with the tag spot=yes.
-- It runs on one only while no other worker can take it.

return require("shipped.layout").with{
  name = "on_demand",
  problem = "is a spot machine",
  applies = function(_, topic) return topic.stateless and topic.labels.spot == "no" end,
  cost = function(_, _, m) return m.tags.spot == "yes" and 1 or 0 end,
}
