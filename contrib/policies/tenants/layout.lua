--!veena 2
-- A tenant with the label region=eu runs only on workers with the tag region=eu.
-- A worker with the tag dedicated=acme runs only the tenants with that label, and they run nowhere else.

local region = {
  name = "tenant_region",
  problem = "is in another region",
  applies = function(_, topic) return topic.stateless and topic.labels.region ~= nil end,
  forbids = function(_, p, m) return m.tags.region ~= p.labels.region end,
}

local dedicated = {
  name = "tenant_dedicated",
  problem = "is dedicated to other tenants",
  applies = function(_, topic) return topic.stateless end,
  forbids = function(_, p, m) return m.tags.dedicated ~= p.labels.dedicated end,
}

return require("shipped.layout").with(region, dedicated)
