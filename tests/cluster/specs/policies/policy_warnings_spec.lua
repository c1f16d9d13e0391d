-- An advisory warning is printed, and counts for --strict in no release of the command.

local folder = require "cluster.policy_folder"
local harness = require "cluster.harness"
local release = require "cluster.release"

local PRIVATE = '--!veena 2\nrequire "engine.budget"\nreturn (require "shipped.placement")\n'
local WARNING = ":2: engine.budget is private to the engine"

describe("a policy that requires a private module", function()
	harness.case("gets one warning from each command, and passes --strict", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:write("placement.lua", PRIVATE)
		local dry = node:put("/v1/policies/placement?dry_run=true", { source = PRIVATE }, 200).json.intents[1]
		assert.same({}, dry.warnings)
		local detail = dry.warning_details[1]
		assert.same({ "private_module", "engine.budget", true }, { detail.code, detail.module, detail.advisory })
		for _, command in ipairs {
			"check placement.lua --clusters 1 --strict",
			"try placement placement.lua --topic new",
			"push --strict placement.lua",
		} do
			local errors = sh:ok("veena policy " .. command .. " 2>&1 >out.txt")
			assert.equal(1, select(2, errors:gsub(WARNING, "")), errors)
			assert.not_matches("accepted", errors)
			assert.not_matches(WARNING, sh:ok("cat out.txt"))
		end
		assert.same({ placement = 1 }, folder.versions(node))

		sh:write("placement.lua", (PRIVATE:gsub("\nreturn", '\nveena.warn("mine")%0')))
		assert.matches("the review has 1 warning,", sh:exits(1, "veena policy push --strict --no-check placement.lua"))
	end)

	if not release.tree then return pending(release.missing) end

	harness.case("passes --strict of the last release's command #extended", folder.options(), function(c)
		local node, sh = folder.setup(c)
		sh:write("placement.lua", PRIVATE)
		local program = release.run("realpath %s", release.veena):match("%S+")
		sh:ok(program .. " policy push --strict --no-check placement.lua")
		assert.same({ placement = 1 }, folder.versions(node))
	end)
end)
