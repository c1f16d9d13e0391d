--!veena 2
-- lib.spread of 0.3.0: place(cluster, topic, partitions, { params=, weight=, site=, fits=, goals= }).

local spread = {}

---@type fun(cluster: table, topic: table, partitions: integer[], options: table?): table, string
function spread.place(cluster, topic, partitions, options)
  return require("engine.place").run(cluster, topic, partitions,
    require("compat.options").translate("spread.place", options, { "start", "weight", "fits" }))
end

return spread
