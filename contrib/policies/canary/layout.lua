--!veena 2
-- Workers with the tag canary=yes run only the first N shards of each topic that has the label canary=N. While there
-- is no such worker, those shards run anywhere.

---@type fun(p: table): boolean
local function is_canary_shard(p)
  return p.partition < (tonumber(p.labels.canary) or 0)
end

return require("shipped.layout").with{
  name = "canary",
  applies = function(_, topic) return topic.stateless end,
  forbids = function(_, p, m) return m.tags.canary == "yes" and not is_canary_shard(p) end,
  cost = function(_, p, m) return is_canary_shard(p) and m.tags.canary ~= "yes" and 1 or 0 end,
}
