-- Fleet settings and the layout's parameters have one place to set them, and every view shows where a value comes from.

local folder = require "cluster.policy_folder"
local harness = require "cluster.harness"

local REFERENCE = '--!veena 2\nreturn (require "shipped.placement")\n'

-- Stores overrides as `policy set placement` of 0.8.0 did.
local function store(node, params)
	node:put("/v1/policies/placement", { source = REFERENCE, params = params }, 200)
end

-- Returns the value in effect and its origin, on which the two routes must agree.
local function trace(node, kind, name)
	local shown = node:patch("/v1/policies/" .. kind, '{"params":{}}', 200).json
	local tried = node:post("/v1/policies/" .. kind .. "/try", { show_params = true }, 200).json
	assert.same({ shown.params, shown.origins, shown.belongs_to }, { tried.params, tried.origins, tried.belongs_to })
	return { shown.params[name], shown.origins[name] }
end

-- The four brokers can hold the 12 replicas of a new topic only if max_per_broker allows three on each.
local function is_limited(node)
	local topic = { name = "new", partitions = 4, replicas = 3 }
	local placed = 0
	for _, intent in ipairs(node:post("/v1/policies/placement/try", { topic = topic }, 200).json.intents) do
		placed = placed + #intent.replicas
	end
	return placed < 12
end

describe("a value that the placement policy only reads", function()
	harness.case("is refused there, with the command that sets it", folder.options(), function(c)
		local node, sh = folder.setup(c)
		for word, command in pairs { ["site_tag=zone"] = "settings set site_tag", ["max_disk=0.5"] = "settings set max_disk",
			["pool_tag="] = "settings set pool_tag", ["max_per_broker=7"] = "policy set layout max_per_broker",
			["leader_site="] = "policy set layout leader_site" } do
			for _, prefix in ipairs { "policy set placement start=first ", "policy set placement --dry-run ",
				"simulate --set placement." } do
				sh:ok(("! veena %s%s"):format(prefix, word), "`veena " .. command .. "=VALUE`")
			end
		end
		local change = { params = { site_tag = "zone" } }
		assert.matches("veena settings set site_tag", node:patch("/v1/policies/placement", change, 400).json.error)
		node:post("/v1/policies/placement/try", change, 400)
		assert.same({}, folder.versions(node))
		assert.same({ "rack", "setting" }, trace(node, "placement", "site_tag"))
		assert.same({ 0, "layout" }, trace(node, "placement", "max_per_broker"))
	end)

	harness.case("can be set if the policy has declared that name itself", folder.options(), function(c)
		local node, sh = folder.setup(c)
		node:put("/v1/policies/placement",
			{ source = 'return { params = { max_per_broker = 9 }, place = require("shipped.placement").place }' }, 200)
		sh:ok("veena policy set placement max_per_broker=8 && ! veena policy set placement leader_site=a")
		assert.same({ 8, "override" }, trace(node, "placement", "max_per_broker"))
		assert.same({ 8, "placement_override" }, trace(node, "layout", "max_per_broker"))
	end)

	harness.case("keeps its effect as a stored override, until the layout sets or resets it", folder.options(), function(c)
		local node, sh = folder.setup(c)
		store(node, { max_per_broker = 1 })
		sh:ok("veena policy set placement start=first && veena policy set layout leader_site=a")
		assert.is_true(is_limited(node))
		assert.same({ 1, "placement_override" }, trace(node, "layout", "max_per_broker"))
		assert.same({ 1, "placement_override" }, trace(node, "placement", "max_per_broker"))
		assert.matches("max_per_broker%s+1%s+override of placement", sh:ok("veena policy set layout"))
		sh:ok("veena dump --all >old.jsonl")

		for _, value in ipairs { "", "0" } do
			sh:ok("veena policy set layout max_per_broker=" .. value)
			assert.is_false(is_limited(node))
			assert.same({ 0, "override" }, trace(node, "layout", "max_per_broker"))
			assert.same({ 0, "layout" }, trace(node, "placement", "max_per_broker"))
			sh:ok("veena policy set placement max_per_broker=")
			sh:ok("veena --yes load --all old.jsonl && veena load --all --exit-code old.jsonl")
			assert.is_true(is_limited(node))
		end

		sh:ok("veena policy show layout 0 | sed 's/max_per_broker = 0/max_per_broker = 5/' >layout.lua")
		sh:ok("veena policy push --no-check layout layout.lua", "max_per_broker comes from the placement policy")
		sh:ok("veena policy set placement max_per_broker=")
		assert.same({ 5, "default" }, trace(node, "layout", "max_per_broker"))
	end)

	harness.case("is a setting once it is stored, and loads from a dump", folder.options(), function(c)
		local node, sh = folder.setup(c)
		store(node, { max_disk = 0.5 })
		sh:ok("veena dump --all | grep '\"policy\"' >old.jsonl && veena settings set max_disk=0.6")
		assert.same({ 0.6, "setting" }, trace(node, "placement", "max_disk"))
		sh:ok("veena policy set placement max_disk=", "max_disk stays 0.6")
		assert.equal(0.6, node:get("/v1/settings", 200).json.max_disk)
		sh:ok("veena --yes load --all old.jsonl")
		assert.equal(0.5, node:get("/v1/settings", 200).json.max_disk)
	end)

	harness.case("is traced to the source of a policy file", folder.options { start = false }, function(c)
		local sh = folder.write(c)
		sh:ok("mkdir files")
		sh:write("files/placement.lua", [[
			local placement = require "shipped.placement"
			placement.params.site_tag = "zone"
			placement.params.max_per_broker = 4
			return require("engine").with_shared_params(placement)]])
		c.nodes[1].flags = { "--policy-dir", c.dir .. "/files" }
		c:start()
		local node = c:leader()
		local settings = harness.eventually(10000, "the file's value", function()
			local read = node:get("/v1/settings", 200).json
			return read.site_tag == "zone" and read
		end)
		assert.same({ "site_tag" }, settings.from_placement)
		sh:ok("veena settings", "site_tag comes from the placement policy")
		assert.same({ 4, "placement_source" }, trace(node, "layout", "max_per_broker"))
		settings.site_tag = "rack"
		assert.is_nil(node:patch("/v1/settings", settings, 200).json.from_placement)
		assert.same({ "rack", "setting" }, trace(node, "placement", "site_tag"))
	end)
end)
