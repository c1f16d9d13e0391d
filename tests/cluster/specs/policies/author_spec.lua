-- What an author of policies has beside the editor: specs and the checker far from the source tree, and a decision of a
-- running cluster as a spec.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local page = require "docs.page"

local VEENA = os.getenv("VEENA") or "build/veena"
local MODULE = VEENA:gsub("[^/]*$", "") .. "lib/veena/spec.so"

local function write(path, text)
	local file = assert(io.open(path, "w"))
	file:write(text)
	file:close()
end

-- The command as `make install` leaves it, run from / without what the tests themselves have in their environment.
local function installed(c)
	local prefix = c.dir .. "/usr"
	local lib = prefix .. "/lib/lua/5.4/veena"
	assert(os.execute(("mkdir -p %s/bin %s/mine %s"):format(prefix, prefix, lib)))
	assert(os.execute(("cp %s %s/bin/ && cp %s %s/"):format(VEENA, prefix, MODULE, lib)))
	return function(words)
		local pipe = assert(io.popen(("cd / && env -u LUA_PATH -u LUA_CPATH %s/bin/veena %s 2>&1"):format(prefix, words)))
		local text = pipe:read("a")
		local _, _, code = pipe:close()
		return code, text
	end, prefix .. "/mine"
end

local SPEC = [[
local veena = require "veena.spec"
describe("mine", function()
  it("places", function()
    local owners = veena.policy("placement.lua").place(veena.cluster{ members = { "a" }, topics = { "t" } }, "t", { 0 })
    assert.equal("a", owners[0])
  end)
end)
]]

-- A server that lies, as `veena policy fixture` meets it: what came of each lie, a line each.
local LIES = [[
local json = require "veena.json"
local run
require "veena.commands.policy_author"(function(v) run = v.name == "policy fixture" and v.run or run end)
for _, lie in ipairs{ { "placement", '1-1" .. os.exit() .. "', "m" }, { "../up", "1-1", "m" },
  { "placement", "1-1", "../../up" }, { "placement", "1-1", "m" } } do
  local server = {}
  function server.send(_, _, path)
    return { status = 200, body = path:find("decisions", 1, true) and json.encode{ kind = lie[1], id = lie[2],
      index = 1, at = 1, policy_version = 1, intents = json.array{},
      saw = { cluster = { now = 1 }, calls = json.array{} } }
      or "return { place = function() return {} end }" }
  end
  function server.call()
    return { versions = { { version = 1, at = 2, lib = { lie[3] } } }, policies = {} }
  end
  local ok, e = pcall(run, server, { args = { "1-1", "%s/in" } })
  print(ok and "written" or e.message)
end
]]

-- A server whose policy now places on `a`; what is decided on record went to `a` and to `b`.
local CHANGED = [[
local json = require "veena.json"
local run
require "veena.commands.policy_author"(function(v) run = v.name == "policy fixture" and v.run or run end)
for _, owner in ipairs{ "a", "b" } do
  local server = {}
  function server.send(_, _, path)
    return { status = 200, body = path:find("decisions", 1, true) and json.encode{ kind = "placement", id = "1-1",
      index = 1, at = 1, policy_version = 0, intents = { { topic = "t", partition = 0, to = owner } },
      saw = { cluster = { members = { "a", "b" }, topics = { "t" } },
        calls = { { topic = "t", partitions = { 0 } } } } }
      or "return { place = function() return { [0] = 'a' } end }" }
  end
  function server.call() return { versions = {} } end
  local ok, e = pcall(run, server, { args = { "1-1", "%s/in" } })
  print(ok and "written" or e.message)
end
]]

-- What `script` prints that runs with the command's own modules, and what it leaves in its folder.
local function run_in_folder(script)
	local folder = os.tmpname()
	os.remove(folder)
	assert(os.execute("mkdir -p " .. folder .. "/in"))
	write(folder .. "/script.lua", (script:gsub("%%s", folder)))
	local pipe = assert(io.popen(("%s run %s/script.lua 2>&1; ls %s"):format(VEENA, folder, folder)))
	local text = pipe:read("a")
	pipe:close()
	os.execute("rm -r " .. folder)
	return text
end

describe("an author of policies", function()
	it("writes no file and no program of a lying server's choice", function()
		local text = run_in_folder(LIES)
		for _, what in ipairs{ "decision", "policy kind", "module" } do
			assert.truthy(text:find("contains an invalid " .. what, 1, true), text)
		end
		assert.matches("written\nin\nscript%.lua\n$", text)
	end)

	it("gets no spec of a decision that the text at hand does not make", function()
		assert.matches("written\ncannot reproduce decision 1%-1: [^\n]+\nin\nscript%.lua\n$",
			run_in_folder(CHANGED))
	end)

	it("gets all of a table as text, whatever its keys", function()
		assert.matches('^{ 1, a = {}, %["b c"%] = "d", %[3%] = 3 }\n', run_in_folder [[
			print(require "veena.text.literal"({ 1, nil, 3, a = {}, ["b c"] = "d" }))]])
	end)

	harness.case("gets from the guide what it prints #extended", { nodes = 1,
		flags = { "--own-partitions", "off", "--dead-after-s", "86400" } }, function(c)
		local node = c:leader()
		local veena, mine = installed(c)
		assert(veena("version") == 0)
		local url, add, ids = "http://127.0.0.1:" .. node.http_port, "", {}
		local steps = page.steps("docs/policies/README.md")
		assert(#steps > 20, "the guide has lost its commands")
		for _, step in ipairs(steps) do
			local command = step.command:gsub("http://127.0.0.1:7942", url):gsub("%d+%-%d+%f[ ]", ids)
			if os.getenv("SCALE") ~= "full" then -- 200 clusters take a while where others work too
				command = command:gsub("^veena policy check %S+$", "%0 --clusters 20")
					:gsub("^veena policy push", "%0 --no-check")
					:gsub("^veena policy init policies .*", "%0 && sed -i 's/--strict/& --no-check/' policies/ci.sh")
			end
			if command:find("^add%(%)") then add = command .. "\n" end
			command = command:gsub("git commit", "git -c user.name=a -c user.email=a@example.com commit")
			write(mine .. "/step", add .. command .. "\n")
			local pipe = assert(io.popen(("cd %s && env -u LUA_PATH -u LUA_CPATH VEENA_URL=%s PATH=%s/../bin:$PATH sh step 2>&1")
				:format(mine, url, mine)))
			local printed = pipe:read("a")
			pipe:close()
			local expected = table.concat(step.prints, "\n")
			assert.equal(page.normalize(expected), page.normalize(printed), step.command)
			ids[expected:match("\n(%d+%-%d+) ") or ""] = printed:match("\n(%d+%-%d+) ")
		end
	end)

	harness.case("has specs and the checker wherever the command is", { nodes = 1, start = false }, function(c)
		local veena, mine = installed(c)
		write(mine .. "/placement.lua", "return { place = function(c, _, ps) local o = {} "
			.. "for _, p in ipairs(ps) do o[p] = c:members()[1].id end return o end }")
		write(mine .. "/placement_spec.lua", SPEC)
		local code, out = veena("policy test " .. mine)
		assert(code == 0 and out:find("1 success", 1, true), out)
		write(mine .. "/placement_spec.lua", (SPEC:gsub('"a", owners', '"b", owners')))
		code, out = veena("policy test " .. mine)
		assert(code == 1 and out:find("1 failure", 1, true), out)
		code, out = veena("policy env")
		assert(code == 0 and out:find("/usr/lib/lua/5.4/?.so;;", 1, true), out)
		write(mine .. "/by-hand", ("cd %s && eval $(../bin/veena policy env) && busted placement_spec.lua"):format(mine))
		local pipe = assert(io.popen(("env -u LUA_PATH -u LUA_CPATH sh %s/by-hand 2>&1"):format(mine)))
		out = pipe:read("a")
		pipe:close()
		assert(out:find("0 successes / 1 failure ", 1, true), out)
		-- It gives partitions to whoever comes first, dead or not.
		code, out = veena(("policy check %s/placement.lua --clusters 40 --property targets"):format(mine))
		assert(code == 1 and out:find("target_not_", 1, true) and out:find("reproduce: veena policy check", 1, true), out)
		local seed = out:match("%-%-seed (%d+)")
		code = veena(("policy check %s/placement.lua --clusters 1 --property targets --seed %s"):format(mine, seed))
		assert.equal(1, code)
		code, out = veena("policy check --clusters 5 rebalance=" .. os.getenv("PWD") .. "/policies/rebalance.lua")
		assert(code == 0 and out:find("all properties hold", 1, true), out)
		write(mine .. "/broken.lua", "return {\n  place = \n}")
		code, out = veena(("policy check %s/broken.lua"):format(mine))
		assert(code == 1 and out:find("broken.lua:3:", 1, true), out)
	end)

	harness.case("makes a spec of a decision, which holds the policy to it", { nodes = 1 }, function(c)
		local node = c:leader()
		local run, mine = installed(c)
		local function veena(words)
			return run(("--url http://127.0.0.1:%d %s"):format(node.http_port, words))
		end
		Fleet.build(c, { brokers = 1 })
		node:post("/v1/topics", { name = "orders", partitions = 6 }, 201)
		local decision = node:get("/v1/decisions?kind=placement&topic=orders", 200).json.decisions[1]
		local first = decision.id
		assert.matches(first, select(2, veena("decisions --kind placement --topic orders")), 1, true)
		local code, out = veena(("policy fixture %s %s"):format(first, mine))
		assert(code == 0 and out:find("/mine/placement.lua", 1, true), out)
		code, out = veena("policy test " .. mine)
		assert(code == 0 and out:find("1 success", 1, true), out)
		local changed, count = harness.read(mine .. "/placement.lua")
			:gsub("partitions, candidates", "{ 0 }, candidates")
		assert(count == 1, "the shipped placement is not what this test changes")
		write(mine .. "/placement.lua", changed)
		code, out = veena("policy test " .. mine)
		assert(code == 1 and out:find("1 failure", 1, true), out)
		-- With the modules that were pushed with it.
		write(mine .. "/push.lua", "return { place = function(_, _, ps) local o = {} "
			.. "for _, p in ipairs(ps) do o[p] = require 'lib.who' end return o end }")
		write(mine .. "/who.lua", "return 'b1'")
		code, out = veena(("policy push --no-check placement=%s/push.lua lib/who=%s/who.lua"):format(mine, mine))
		assert(code == 0, out)
		node:post("/v1/topics", { name = "later" }, 201)
		decision = node:get("/v1/decisions?kind=placement&topic=later", 200).json.decisions[1]
		assert.equal("b1", decision.intents[1].to)
		assert(os.execute("mkdir " .. mine .. "/pushed"))
		code, out = veena(("policy fixture %s %s/pushed"):format(decision.id, mine))
		assert(code == 0 and out:find("/pushed/lib/who.lua", 1, true), out)
		code, out = veena("policy test " .. mine .. "/pushed")
		assert(code == 0 and out:find("1 success", 1, true), out)
		-- The first decision was the shipped policy's, whatever is in force now.
		code, out = veena(("policy fixture %s %s/shipped"):format(first, mine))
		assert(code == 0, out)
		assert.equal(harness.read("policies/placement.lua"), harness.read(mine .. "/shipped/placement.lua"))
		code, out = veena("policy test " .. mine .. "/shipped")
		assert(code == 0 and out:find("1 success", 1, true), out)
		-- Generated specs load the policies beside them, also when they are run from a parent directory.
		assert.equal(0, (veena(("policy fixture %s %s/nested/fixture"):format(first, mine))))
		assert.equal(0, (veena(("policy init %s/nested/examples"):format(mine))))
		code, out = veena("policy test " .. mine .. "/nested")
		assert(code == 0, out)
		code, out = veena("policy show placement --lib who")
		assert(code == 0 and out == "return 'b1'", out)
		code, out = veena("policy show placement --lib whom")
		assert(code == 1 and out:find("policy_not_found", 1, true), out)
		Fleet.build(c, { timeouts = false, brokers = { "b2", "b3" } })
		-- The decision names the owner that an unreplicated partition leaves, which the policy did not say.
		harness.eventually(10000, "a move to a new broker", function()
			decision = node:get("/v1/decisions?kind=rebalance&topic=orders", 200).json.decisions[1]
			return decision
		end)
		assert.equal("b1", decision.intents[1].owner)
		assert.is_nil(decision.intents[1].from)
		code, out = veena(("policy fixture %s %s/move"):format(decision.id, mine))
		assert(code == 0, out)
		code, out = veena("policy test " .. mine .. "/move")
		assert(code == 0 and out:find("1 success", 1, true), out)
		-- A failover chooses for one partition after the other, and each time counts whom it has chosen until then.
		node:delete("/v1/policies/placement", 200)
		node:post("/v1/topics", { name = "ledger", partitions = 12, replicas = 4 }, 201)
		node:post("/v1/cluster/members/b2/decommission", {}, 204)
		harness.eventually(10000, "b2 hands over", function()
			decision = node:get("/v1/decisions?kind=failover", 200).json.decisions[1]
			return decision and #decision.intents > 1
		end)
		code, out = veena(("policy fixture %s %s/failover"):format(decision.id, mine))
		assert(code == 0, out)
		code, out = veena("policy test " .. mine .. "/failover")
		assert(code == 0 and out:find(("%d successes / 0 failures"):format(#decision.intents), 1, true), out)
		code, out = veena("policy fixture 1-999")
		assert(code == 1 and out:find("decision_not_found", 1, true), out)
	end)
end)
