--!veena 2
-- The fleet settings that a policy may also have as parameters, each followed by its default. It is a list, because
-- `pairs` is slow in the sandbox.

return { "site_tag", "rack", "subsite_tags", "", "pool_tag", "", "weight_tag", "", "max_disk", 0.85 }
