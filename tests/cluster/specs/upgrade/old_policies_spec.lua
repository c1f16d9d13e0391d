-- A policy may bring any one library module of a release up to 0.3.0.

local release = require "cluster.release"

local MAX_MOVES = 3
local OLD_TREE = release.pre_layout_tree

package.cpath = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "lib/?.so;", 1) .. package.cpath
local veena = require "veena.spec"

local function read(tree, name)
	local file <close> = assert(io.open(("%s/policies/%s.lua"):format(tree, name)))
	return file:read("a")
end

local function load_policies(tree, lib)
	local policies = {}
	for _, kind in ipairs { "placement", "rebalance", "failover", "schema" } do
		policies[kind] = veena.policy { source = read(tree, kind), lib = lib }
	end
	return policies
end

local function place(policies)
	return (veena.settle({ placement = policies.placement }, veena.cluster {
		members = { "a", "b", "c", "d" }, settings = { max_moves = MAX_MOVES },
		topics = { { name = "single", partitions = 20 }, { name = "double", partitions = 20, replicas = 2 } },
	}))
end

local function settle(policies, c)
	for _ = 1, 100 do
		local r = veena.try(policies.rebalance, c)
		assert.same({}, r.refused)
		if #r.intents == 0 then return c end
		c = c:apply(r.intents)
		assert(#c:moves() + #c:copying() <= MAX_MOVES)
		assert.same({}, veena.try(policies.rebalance, c).refused)
		c = c:after { complete = true }
	end
	error("the rebalance does not converge")
end

-- Returns the member's numbers of unreplicated partitions and of replicas.
local function held(c, id)
	local n = c:counts(id)
	return { n.owned - n.leads, n.replicas }
end

local function check_drain_and_growth(policies)
	local c = place(policies)
	assert.same({ 5, 10 }, held(c, "a"))
	c = c:after { draining = { "a" } }
	for _, a in ipairs(c:assignments("double")) do
		if a.owner_id == "a" then -- The failover controller moves a draining member's leaderships.
			c = c:apply(veena.try(policies.failover, c, { assignment = "double/" .. a.partition }).intents)
		end
	end
	c = settle(policies, c)
	assert.same({ 0, 0 }, held(c, "a"))
	assert.same({ 5, 10 }, held(settle(policies, c:with { members = { "e" } }), "e"))
end

local function check_schemas(policy)
	local function document(field)
		return veena.json(([[{"type": "object", "$defs": {"id": {"type": "string", "pattern": "^[a-z]+$"}},
			"properties": {"id": {"$ref": "#/$defs/id"}, "x": %s}}]]):format(field))
	end
	for _, case in ipairs {
		{ true, '{"maximum": 5}', '{"maximum": 6}' },
		{ false, '{"maximum": 5}', '{"maximum": 4}' },
		{ true, '{"enum": [1]}', '{"enum": [1, 2]}' },
		{ false, '{"type": "string"}', '{"type": "integer"}' },
		{ true, '{"oneOf": [{"const": 1}]}', '{"oneOf": [{"const": 1}], "title": "x"}' },
		{ false, '{"oneOf": [{"const": 1}]}', '{"oneOf": [{"const": 2}]}' },
		{ false, "{}", '{"pattern": "("}' },
		{ false, "{}", '{"$ref": "#/missing"}' },
	} do
		assert.is_true(policy.compatible(nil, document(case[2]), { name = "t" }))
		assert.equal(case[1], policy.compatible(document(case[2]), document(case[3]), { name = "t" }), case[3])
	end
end

describe("an earlier release's module", function()
	if not OLD_TREE then return pending(release.missing) end
	for name in release.run("ls '%s/policies/lib'", OLD_TREE):gmatch("([%w_]+)%.lua") do
		for _, tree in ipairs { OLD_TREE, "." } do
			it(("lib.%s works under the %s policies"):format(name, tree == "." and "current" or "previous"), function()
				local policies = load_policies(tree, { [name] = read(OLD_TREE, "lib/" .. name) })
				if name:find("^schema") then check_schemas(policies.schema) else check_drain_and_growth(policies) end
			end)
		end
	end

	it("lib.copies alone plans the replicated topics when it is edited", function()
		local edited = read(OLD_TREE, "lib/copies"):gsub("return copies%s*$",
			"return { begin = copies.begin, mend = copies.mend, spread = function() end }")
		local policies = load_policies(OLD_TREE, { copies = edited })
		local wrapper = veena.policy { source = 'return (require "shipped.rebalance")', lib = { copies = edited } }
		for _, rebalance in ipairs { policies.rebalance, wrapper } do
			assert.same({ 4, 0 }, held(settle({ rebalance = rebalance }, place(policies):with { members = { "e" } }), "e"))
		end
	end)
end)
