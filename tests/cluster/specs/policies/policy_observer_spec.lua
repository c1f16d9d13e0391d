-- The check of a proposal needs only the grant `observe`, and gives that user nothing that it may not read.

local Fleet = require "cluster.fleet"
local folder = require "cluster.policy_folder"
local harness = require "cluster.harness"

local AS_OBSERVER = "VEENA_USER= VEENA_PASSWORD= VEENA_TOKEN_FILE=token "

local function add_observer(sh)
	sh:ok("echo a-long-password | veena users create review --grant observe --user-password-stdin")
	sh:ok("veena tokens create review >token")
end

local function layout(goal)
	return ('--!veena 2\nreturn require("shipped.layout").with{ %s }\n'):format(goal)
end

describe("a user with the grant observe", function()
	harness.case("gets the review that an admin gets, and cannot push", folder.options(), function(c)
		local node, sh = folder.setup(c)
		add_observer(sh)
		local function compare(code, options, text)
			local line = "veena policy push p --strict --dry-run --no-check " .. options
			assert.equal(sh:exits(code, line, text), sh:exits(code, AS_OBSERVER .. line, text))
		end
		local function compare_json(code)
			local line = "veena policy push p --dry-run --no-check --json 2>/dev/null"
			local decode = require("dkjson").decode
			local admins, observers = sh:exits(code, line), sh:exits(code, AS_OBSERVER .. line)
			assert.same(assert(decode(admins)), decode(observers), admins .. observers)
		end
		sh:ok("rm p/liveness.lua && veena policy push p --no-check --commit 1")
		compare(0, "--commit 2", "it equals what is active")
		sh:write("p/layout.lua", layout('name = "none", forbids = function(_, _, m) return m.id == "b1" or typo end'))
		compare(1, "--commit 2", "drops the goals: off_spot")
		compare(1, "--over 7", "the policy is now at version 1")
		sh:write("p/placement.lua", '--!veena 2\nlocal shipped = require "shipped.placement"\n' ..
			'return { params = { site_tag = "zone" }, place = function() return { [0] = "absent" } end }\n')
		compare(1, "", "no member has the tag 'zone'")
		compare_json(0)
		sh:write("p/layout.lua", layout('name = "off_spot", forbids = function(_, _, m) return m.tags.a.b end'))
		compare(1, "", "attempt to index")
		compare_json(1)

		sh:ok("rm p/placement.lua && veena policy init p --no-examples && sed -i 's/--strict/& --no-check/' p/ci.sh")
		sh:write("p/layout.lua", folder.LAYOUT .. "-- a proposal\n")
		sh:write("p/proposal_spec.lua", ('it("deletes", function() os.execute("veena --yes --url %s topics delete t") end)')
			:format("$N1"))
		sh:ok("export N1; " .. AS_OBSERVER .. "sh p/ci.sh", "the push would succeed")
		sh:ok("export N1; sh p/ci.sh && veena topics get t", "the push would succeed")
		sh:exits(1, AS_OBSERVER .. "veena policy push p", "admin privileges required")
		sh:exits(1, AS_OBSERVER .. "veena policy try layout p", "admin privileges required")
		assert.same({ layout = 1 }, folder.versions(node))
	end)

	harness.case("cannot read the modules in --policy-dir, and is told so", folder.options { start = false }, function(c)
		local sh = folder.write(c)
		sh:ok("rm p/liveness.lua && cp -r p files && echo '-- private' >>files/lib/fleet.lua")
		c.nodes[1]:start { "--policy-dir", c.dir .. "/files" }
		local node = c:leader()
		add_observer(sh)
		assert.matches("-- private", node:post("/v1/policies/layout/try", { page_token = "" }, 200).body, 1, true)
		local page = node:post("/v1/view", nil, 200, { ["X-Veena-Client"] = "test" })
		assert.not_matches("-- private", page.body, 1, true)
		assert.is_true(page.json.policies.layout.lacks_modules)
		assert.is_nil(page.json.policies.rebalance.lacks_modules)
		local out = sh:ok(AS_OBSERVER .. "veena policy push p --strict --dry-run --no-check", "the push would succeed")
		assert.equal(1, select(2, out:gsub("the active layout policy needs modules in %-%-policy%-dir", "")))

		sh:ok("echo a-long-password | veena users create team --grant 'create:t*' --user-password-stdin")
		sh:exits(1, "VEENA_USER=team VEENA_PASSWORD=a-long-password veena policy push p --dry-run", "requires the observe")
	end)

	local THREE_SERVERS = { nodes = 3, auth = "secret-password", flags = { "--own-partitions", "off" } }
	Fleet.case("gets the findings about workers, also from a follower", Fleet.jobs(4, THREE_SERVERS), function(fleet)
		local sh = fleet.sh
		fleet:add_worker { "jobs" }
		fleet:wait("even", 4)
		add_observer(sh)
		sh:write("layout.lua", layout('name = "ssd", forbids = function(_, _, m) return m.tags.disk ~= "ssd" end'))
		local line = "veena policy push layout.lua --strict --dry-run --no-check"
		local admins = sh:exits(1, line, "also binds workers, and 4 of their shards")
		for i = 1, 3 do
			fleet:wait("a heartbeat", function() return true end)
			assert.equal(admins, sh:exits(1, ("%s%s --url $N%d"):format(AS_OBSERVER, line, i)))
		end
	end)
end)
