-- A folder of policies for the tests of the policy commands: a layout and a liveness policy that share a module.

local Fleet = require "cluster.fleet"
local shell = require "cluster.shell"

local folder = {}

folder.LAYOUT = [[
--!veena 2
local fleet = require "lib.fleet"
return require("shipped.layout").with{
  name = "off_spot",
  leader_cost = function(_, _, m) return m.tags.spot == fleet.spot and 1 or 0 end,
}
]]

-- It has the form that every release since 0.5.0 runs.
folder.LIVENESS = [[
--!veena 2
local fleet = require "lib.fleet"
local shipped = require "shipped.liveness"
return shipped.with{ name = "spot", overrides = { dead_after_s = 7200 },
  applies = function(_, member) return member.tags.spot == fleet.spot end }
]]

folder.ADMISSION = "--!veena 2\nreturn { admit = function() return true end }\n"

function folder.module(value)
	return ('--!veena 2\nreturn { spot = "%s" }\n'):format(value)
end

function folder.options(overrides)
	local options = { nodes = 1, alone = true, auth = "secret-password", flags = { "--own-partitions", "off" } }
	for name, value in pairs(overrides or {}) do options[name] = value end
	return options
end

-- Writes the folder `p`, and returns an admin's shell.
function folder.write(c)
	local sh = shell(c)
	sh.variables = sh.variables .. " VEENA_USER=admin VEENA_PASSWORD=secret-password"
	sh:ok("mkdir -p p/lib")
	sh:write("p/layout.lua", folder.LAYOUT)
	sh:write("p/liveness.lua", folder.LIVENESS)
	sh:write("p/lib/fleet.lua", folder.module("old"))
	return sh
end

-- Also adds brokers and a topic.
function folder.setup(c)
	local sh = folder.write(c)
	local topic = { name = "t", partitions = 4, replicas = 3 }
	local settings = { dead_after_s = 120, failover_after_s = 120 }
	return Fleet.build(c, { settings = settings, brokers = 4, topics = { topic } }).node, sh
end

-- Returns the newest version of each kind that has one.
function folder.versions(node)
	local versions = {}
	for _, p in ipairs(node:get("/v1/policies", 200).json.policies) do
		versions[p.kind] = p.version > 0 and p.version or nil
	end
	return versions
end

-- Returns the value in the module that the active policy of this kind has.
function folder.active_value(node, kind)
	return node:get(("/v1/policies/%s?lib=fleet"):format(kind)).body:match('spot = "(.-)"')
end

return folder
