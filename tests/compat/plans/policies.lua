-- The sets of policies under which the results of two releases are compared. Both releases get the same texts: those of
-- the examples come from the tree of the older one.

local veena = require "veena.spec"

local API = "--!veena 2\n"

local function layout_with(goals)
	return veena.policy{ source = API .. ('return require("shipped.layout").with(%s)'):format(goals),
		tolerates_errors = true }
end

local ALLOWED = API .. [[
local placement = require "shipped.placement"
function placement.allowed(_, topic, partition, member)
  return (partition + #topic.name) % 4 ~= 0 or member.tags.disk == "ssd", "it needs an SSD"
end
return placement]]

local FAILING_HOOKS = [[{ name = "failing",
  applies = function(_, topic) return assert(topic.name ~= "t0004") end,
  forbids = function(_, p, m) return p.partition == 2 and m.tags.spot and m.tags.nothing.more end,
  leader_cost = function(_, p) return p.partition == 1 and -1 or 0 end }]]

-- Returns a list of { name =, make = function() returning the policies by kind }.
return function(tree)
	local sets = {}
	local function add(name, make)
		table.insert(sets, { name = name, make = make })
	end
	local function add_params(name, rebalance, layout)
		add(name, function()
			return { rebalance = veena.shipped("rebalance", rebalance), layout = layout and veena.shipped("layout", layout) }
		end)
	end
	local function add_files(folder, ...)
		local kinds = { ... }
		add(folder, function()
			local policies = {}
			for _, kind in ipairs(kinds) do
				policies[kind] = veena.policy(("%s/%s/%s.lua"):format(tree, folder, kind))
			end
			return policies
		end)
	end

	add_params("built-in", nil)
	add_params("tolerant", { tolerance = 0.3 })
	add_params("limited", { max_bytes = 30000000000, cooldown_s = 300 })
	add_params("rate", { metric = "rate", leaders = "preferred" })
	add_params("two metrics", { extra_metrics = "rate,cpu" }, { leader_metric = "rate" })
	add_params("reordered", { goals = { "constraints", "replicas", "sites", "leaders" }, metric = "missing" })
	add_params("max_per_broker", nil, { max_per_broker = 3 })
	add_params("keep_apart", nil, { keep_apart = { { "orders", "t*" } } })
	add_params("leader_site", nil, { leader_site = "r1" })
	for _, name in ipairs{ "exempt", "leader_order", "local_moves", "slow_brokers", "spot", "ssd", "strict_sites",
		"together", "topic_leaders" } do
		add_files("contrib/policies/" .. name, "layout")
	end
	for _, name in ipairs{ "incoming", "quiet", "window" } do
		add_files("contrib/policies/" .. name, "rebalance")
	end
	add_files("policies", "placement", "rebalance", "layout", "failover")
	add("allowed", function() return { placement = veena.policy{ source = ALLOWED } } end)
	add("forbids", function()
		return { layout = layout_with[[{ name = "retire", forbids = function(_, _, m) return m.id == "b001" end }]] }
	end)
	add("failing hooks", function() return { layout = layout_with(FAILING_HOOKS) } end)
	add("minimal", function()
		local request = '{ goals = { "sites" }, meets_rules = true, fill = { "b002" } }'
		return { rebalance = veena.policy{ source = API .. ('return require("engine.minimal")(%s)'):format(request) } }
	end)
	return sets
end
