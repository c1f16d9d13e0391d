-- `veena policy init`, and `veena policy test` with files, busted's options and coverage. None of it needs a server.

local harness = require "cluster.harness"
local shell = require "cluster.shell"

local NO_SERVER = { nodes = 1, start = false }

local LAYOUT = [[
--!veena 2
local fleet = require "lib.fleet"

local function forbids(_, p, m)
  if p.labels.never then
    print("never")
    return true
  else
    return fleet.is_spot(m)
  end
end

return require("shipped.layout").with{ name = "off_spot", forbids = forbids }
]]

local FLEET = [[
--!veena 2
local fleet = {}

function fleet.is_spot(m)
  return m.tags.spot ~= nil
end

function fleet.double(n)
  return 2 * n
end

function fleet.unused()
  return 0
end

return fleet
]]

local SPEC = [[
local veena = require "veena.spec"
local cluster = veena.cluster{ members = { "a", { id = "b", tags = { spot = "yes" } } }, topics = { "t" } }

it("avoids spot instances #layout", function()
  local r = veena.try(veena.policy("layout.lua"), cluster, { topic = "t" })
  assert.equal("a", r.intents[1].to)
  io.stderr:write("instructions: ", r.instructions, "\n")
end)

it("runs the built-in layout, whose file has the same name", function()
  assert.equal(0, #veena.try(veena.shipped("layout"), cluster, { topic = "t" }).refused)
end)
]]

local function setup(c)
	local sh = shell(c)
	sh:ok("mkdir -p 'my p/lib' 'my p/spec'")
	sh:write("my p/layout.lua", LAYOUT)
	sh:write("my p/lib/fleet.lua", "\xef\xbb\xbf" .. FLEET:gsub("\n", "\r\n"))
	sh:write("my p/spec/layout_spec.lua", SPEC)
	sh:write("my p/lib/fleet_spec.lua", 'it("doubles", function() assert.equal(4, require("lib.fleet").double(2)) end)')
	return sh
end

local TYPOS = [[
--!veena 2
local shipped = require "shipped.liveness"
local _ = shipped.reveiw
return shipped.with{
  name = "typos",
  decide = function(cluster, member, evidence)
    ---@type liveness.Verdict
    local verdict = {}
    if evidence.silence_s or evidence.slow and evidence.slow.wait or member.withheld or cluster:setting("site_tag") then
      verdict.demotion = { for_s = 60 }
    end
    if evidence.accused then
      return { dead = "yes" }
    end
    return verdict
  end,
}
]]

local TYPOS_SPEC = [[
local veena = require "veena.spec"
it("has typos", function()
  local t = veena.timeline({}, veena.cluster{ members = { "a" } }):silense("a")
  assert.equal(0, #veena.timeline({}, t):advance(1).report.verdict)
end)
]]

describe("policy init", function()
	harness.case("sets up an existing folder, and keeps its files", NO_SERVER, function(c)
		local sh = setup(c)
		sh:exits(1, "veena policy init 'my p'", "--no-examples")
		sh:ok("cd 'my p' && mkdir types && echo mine >ci.sh && echo ---@meta >types/veena.lua")
		sh:ok("veena policy init 'my p' --no-examples && cd 'my p' && grep -x mine ci.sh && grep site_tag types/veena.lua")
		assert.not_matches("types", sh:ok("veena policy test 'my p' --coverage", "3 successes"))
		sh:ok("veena policy init new && luacheck new --config new/.luacheckrc --exclude-files 'new/types/*' -q")
		sh:ok("veena policy test new/optional", "2 successes")
		sh:ok("test ! -e new/rebalance.lua") -- A push of the folder would replace the cluster's own.
		sh:write("new/rebalance.lua", 'return require "shipped.rebalance"')
		sh:ok("veena policy test new", "6 successes")
		sh:ok("mv new/optional/* new && veena policy test new/rebalance_spec.lua", "2 successes")
	end)

	local language_server = require("cluster.browser").find_program(os.getenv("LUALS") or "lua-language-server")
	if not language_server then return pending("needs lua-language-server, named by LUALS #extended") end
	harness.case("writes definitions that accept the guide and find typos #extended", NO_SERVER, function(c)
		local sh = shell(c)
		sh:ok("veena policy init examples && veena policy init policies --no-examples && mkdir policies/lib")
		for _, step in ipairs(require("docs.page").steps("docs/policies/README.md")) do
			if step.command:find("^cat >") then sh:ok(step.command) end
		end
		local function check(dir, code)
			return sh:exits(code, ("%s --check=%s --checklevel=Warning --logpath=log --metapath=meta")
				:format(language_server, dir))
		end
		sh:ok("cp examples/placement* examples/layout_spec.lua policies/ && cp examples/layout.lua policies/region.lua")
		sh:ok("cp examples/optional/rebalance.lua policies/night.lua && cp examples/optional/*_spec.lua policies/")
		check("policies", 0)
		sh:write("examples/liveness.lua", TYPOS)
		sh:write("examples/typos_spec.lua", TYPOS_SPEC)
		local names, seen = {}, {} -- The language server sometimes reports the warnings of a file twice.
		for place, line in check("examples", 1):gsub("\27%[[%d;]*m", ""):gmatch("([%w_.]+:%d+:%d+) %[Warning%]([^\n]*)") do
			if not seen[place .. line] then
				table.insert(names, line:match("for `([%w_]+)`") or line:match("return value") or line:match("`([%w_]+)`") or line)
			end
			seen[place .. line] = true
		end
		table.sort(names)
		assert.same({ "demotion", "return value", "reveiw", "silence_s", "silense", "verdict", "wait" }, names)
	end)
end)

describe("policy test", function()
	harness.case("takes folders and files, from any directory", NO_SERVER, function(c)
		local sh = setup(c)
		sh:ok("veena policy test 'my p/'", "3 successes")
		sh:ok("veena policy test 'my p/spec/layout_spec.lua'", "2 successes")
		sh:ok("cd 'my p' && veena policy test spec/layout_spec.lua lib/fleet_spec.lua", "3 successes")
		sh:ok([[cd / && veena policy test "$HOME/my p/lib/fleet_spec.lua"]], "1 success")
		sh:ok("veena policy test && veena policy test 'my p/lib'", "3 successes")
		sh:ok("cd 'my p/spec' && veena policy test layout_spec.lua && veena policy test", "2 successes")
		assert.matches("\nmy p/layout.lua +6 +4 ", sh:ok("veena policy test 'my p/spec' --lcov-file new/lcov.info"))
		assert.matches("\n../layout.lua +6 +4 ", sh:ok("cd 'my p/spec' && veena policy test --coverage"))
		assert.matches("\nfleet.lua +8 +6 ", sh:ok("cd 'my p/lib' && veena policy test --coverage"))
		-- A path from the working directory still comes first.
		sh:write("my p/spec/up_spec.lua", 'it("looks up", function() require("veena.spec").policy("../layout.lua") end)')
		sh:ok("veena policy test 'my p/spec' && rm 'my p/spec/up_spec.lua'", "3 successes")
		sh:exits(1, "veena policy test missing_spec.lua", "missing_spec.lua: no such file or directory")
		sh:ok("mkdir other")
		sh:write("other/a_spec.lua", 'it("fails", function() assert(false) end)')
		assert.matches("0 successes.*3 successes", sh:exits(1, "veena policy test other 'my p'"))
	end)

	harness.case("passes on busted's options", NO_SERVER, function(c)
		local sh = setup(c)
		for _, options in ipairs { "--filter 'spot inst'", "--filter=doubles", "-t layout", "--pattern fleet_spec",
			"--filter-out the --exclude-tags layout --shuffle --seed 7", "--exclude-pattern=layout -v" } do
			sh:ok(("veena policy test %s 'my p'"):format(options), "1 success /")
		end
		sh:ok("veena policy test 'my p' -- --filter doubles --verbose", "1 success /")
		sh:ok("veena policy test 'my p' --repeat 2 --output TAP", "ok 1 - ")
		assert.matches("^%s*<testsuites.*</testsuites>%s*$", sh:ok("veena policy test 'my p' -o junit -c 2>/dev/null"))
		sh:ok("veena policy test 'my p' -o junit -Xoutput $PWD/report.xml && grep doubles report.xml")
		sh:exits(1, "veena policy test 'my p' --no-such-option", "no-such-option")
		sh:exits(2, "veena policy test 'my p' --seed", "--seed needs a value")
	end)

	harness.case("keeps credentials from the specs only if it is isolated", NO_SERVER, function(c)
		local sh = shell(c)
		sh:write("env_spec.lua", [[it("looks", function()
			os.execute('env; veena contexts; cat "$HOME/.config/veena/contexts.json"')
		end)]])
		sh:ok("echo hidden-1 >hidden-file && mkdir -p .config/veena && cp -r .config hidden-config")
		for _, dir in ipairs { ".config", "hidden-config" } do
			sh:write(dir .. "/veena/contexts.json", '{"contexts": {"hidden-context": {"url": "http://127.0.0.1:1"}}}')
		end
		local test = "VEENA_PASSWORD=hidden-2 VEENA_TOKEN_FILE=hidden-file VEENA_URL=http://a:hidden-3@127.0.0.1:1 " ..
			"REPOSITORY=https://a:hidden-4@example.com/r XDG_CONFIG_HOME=$PWD/hidden-config KEPT=yes veena policy test"
		local plain = sh:ok(test, "1 success")
		for _, name in ipairs { "2", "file", "3", "4", "config", "context" } do
			assert.truthy(plain:find("hidden-" .. name, 1, true), name)
		end
		local isolated = sh:ok(test .. " --isolated", "KEPT=yes")
		assert.not_matches("hidden%-", isolated)
		sh:ok("test ! -e " .. isolated:match("\nHOME=([^\n]+)"))
	end)

	harness.case("finds a busted for Lua 5.4, however it was installed", NO_SERVER, function(c)
		local sh = setup(c)
		sh:ok("mkdir -p old rocks/share conda lua_modules/bin && echo 'return true' >rocks/share/in_tree.lua")
		sh:ok("for p in sh env mktemp rm realpath mkdir veena; do ln -s $(command -v $p) conda; done")
		sh:ok("ln -s $(command -v lua5.4) conda/lua && cp $(command -v busted) rocks/runner")
		-- As LuaRocks writes them, except that the first one also replaces a search path, as Nix does.
		sh:write("rocks/busted", ("#!/bin/sh\nLUA_CPATH=';;' exec %s/conda/lua -e " ..
			"'package.path=\"%s/rocks/share/?.lua;\"..package.path' %s/rocks/runner \"$@\"\n"):format(c.dir, c.dir, c.dir))
		sh:write("old/busted", ("#!/bin/sh\nexec %s/conda/lua -e '_VERSION=\"Lua 5.1\"' %s/rocks/runner \"$@\"\n")
			:format(c.dir, c.dir))
		sh:write("init.lua", "package.cpath = package.cpath:gsub('[^;]*/lib/%?%.so;', '') package.loaded.in_tree = 1")
		sh:write("my p/tree_spec.lua", 'it("finds the rocks", function() assert(require("in_tree")) end)')
		sh:ok("chmod +x old/busted rocks/busted")
		local function check(settings)
			local out = sh:ok(("export %s; veena policy test 'my p' --coverage"):format(settings), "4 successes")
			assert.matches("\ntotal +14 +11 ", out)
			sh:ok(("export %s; eval $(veena policy env); cd 'my p'; busted ."):format(settings), "4 successes")
		end
		sh:exits(1, "PATH=$PWD/conda veena policy test", "busted is not installed")
		sh:exits(1, "PATH=old:$PWD/conda veena policy test", "old/busted': busted runs under Lua 5.1")
		check("PATH=old:rocks:$PATH")
		check("LUA_PATH='rocks/share/?.lua'")
		check("LUA_PATH_5_4='rocks/share/?.lua' LUA_CPATH_5_4=';;'")
		sh:ok("cp rocks/busted lua_modules/bin")
		check("PATH=$PWD/conda")
		sh:ok("cp rocks/runner conda/busted")
		check("PATH=$PWD/conda LUA_INIT=@init.lua")
	end)

	harness.case("lists the lines that no spec ran, and writes an lcov file", NO_SERVER, function(c)
		local sh = setup(c)
		sh:write("my p/admission.lua", "--!veena 2\nreturn { admit = function() return true end }\n")
		local out = sh:ok("veena policy test 'my p' --coverage", "wrote lcov.info")
		assert.matches("\nmy p/admission.lua +1 +0 +0%% +2\n", out)
		assert.matches("\nmy p/layout.lua +6 +4 +66%% +6%-7\n", out)
		assert.matches("\nmy p/lib/fleet.lua +8 +7 +87%% +13\n", out)
		assert.matches("\ntotal +15 +11 +73%%", out)
		assert.matches("SF:my p/layout.lua\nDA:2,%d+\nDA:5,[1-9]%d*\nDA:6,0\nDA:7,0\nDA:9,%d+\nDA:13,%d+\nLF:6\nLH:4\n" ..
			"end_of_record\n", harness.read(c.dir .. "/lcov.info"))
		-- Counting lines does not use up a policy's budget.
		assert.equal(sh:ok("veena policy test 'my p'"):match("instructions: %d+"), out:match("instructions: %d+"))

		-- Nested folders count, and a failed spec still leaves a report.
		sh:write("a_spec.lua", 'it("fails", function() assert(false) end)')
		assert.matches("\nmy p/layout.lua +6 +0 ", sh:exits(1, "veena policy test --filter fails --lcov-file all.info"))
		sh:ok("grep -c ^SF: all.info", "3")
	end)
end)
