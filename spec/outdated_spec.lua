-- A policy that meant something else in an earlier release does not load, and every other one does.

local veena = require "veena.spec"

local MARKER = "--!veena 2\n"

-- Returns the fault of loading, or nil.
local function refusal(source, lib)
  local loads, fault = pcall(veena.fields, veena.policy{ name = "p.lua", source = source, lib = lib })
  assert(loads or type(fault) == "table", fault)
  return not loads and fault or nil
end

-- The code is on line 2, in a function that no trial would reach.
local function unreached(code)
  return ("local function unused(s, x, cluster, request, util)\n%s\nend\nreturn { plan = print }"):format(code)
end

local function assert_refused(source, place, conversion, lib)
  local fault = assert(refusal(source, lib), "it loads")
  assert.equal("load", fault.kind)
  assert.equal(place, fault.message:match("^[^:]+:%d+"))
  assert.equal(tonumber(place:match("%d+$")), fault.line)
  assert.matches(conversion, fault.message, 1, true)
end

local function assert_loads(source, lib)
  assert.is_nil((refusal(source, lib) or {}).message)
end

describe("a file without the first line", function()
  for conversion, codes in pairs{
    ["veena.glob(s, glob)"] = { 's:match("prod-*")', 's:match "prod"', "s:match(x)", "string.match(s, x)",
      "local m = string.match", 'string["match"](s, x)', 's["match"](s, x)', "local S = string return S.match(s, x)",
      "s.match(s, x)", "pcall(request.topic.match, request.topic, x)", 'local m = ("").match', "s : --[[ ]] match(x)" },
    ["s:find(text, 1, true)"] = { 's:find("a.b")', "s:find(x)", "s:find(x, 2)", 's:find "a-b"', 's:find("a" .. x)',
      'string.find(s, "(")', "string.find(s, x, 1)", "local f = string.find", 's:find("\\46")', 'cluster:find("a.b")',
      "s:find(x, 1, false)", "s:find(util(x, 1, true))" },
    ["use type"] = { 'return tostring(x) == "table"' },
    ["replicas.set"] = { 'return request.op == "topic.alter"', 'return request.op:sub(1, 6) == "topic."',
      'return ({ ["topic.alter"] = true })[request.op]', 'return request.op ~= "member.maintenance"',
      'return request.op:find("topic", 1, true)', 'return request["op"] == "replicas.set"',
      "return ({ alter = true })[request.op:sub(7)]", "return x[string.sub(request.op, 7)]",
      'return ("topic.alter topic.delete"):find(request.op, 1, true)', 'return request.op:upper() == "TOPIC.ALTER"' },
  } do
    for _, code in ipairs(codes) do
      it("is refused, until it has that line: " .. code, function()
        assert_refused(unreached(code), "p.lua:2", conversion)
        assert_refused("--!veena 1\n" .. unreached(code), "p.lua:3", "'--!veena 2'")
        assert_loads(MARKER .. unreached(code))
      end)
    end
  end

  for _, code in ipairs{
    '-- s:match("a*") and s:find("a.b")', '--[==[ s:match(x) ]==]', 'print("no s:match(x) here", "match", [[find]])',
    "local match, find = 1, 2 return match + find", 'return "a" .. match', "return util.match, x.labels.match",
    'return x.labels["match"]', "return util.match(s, x) or util.find(s, x)", 'require("lib.util").match(s)',
    "function util.match() end function util:find() end util.find = { match = 1 }", "::match:: goto match",
    's:find("prod")', 's:find "a b"', 's:find("a.b", 1, true)', "string.find(s, x, 1, true)", 'string.find(s, "ab", 2)',
    'cluster:find{ rule = "shared" }', "cluster:find(x)", 'x:find({ rule = "shared" })', "return tostring(x) == s",
    'return request.op == "topic.delete" and request.topic == "pay", "topics are protected"',
    'return request.op:sub(1, 5) == "user." or request.op:find("delete", 1, true)',
    'return x.kind == "topic"', 'return type(x) == "string" and util.match(s)',
  } do
    it("runs if its meaning is the same: " .. code, function()
      assert_loads(unreached(code))
    end)
  end

  it("gets every conversion at once, because that line would hide the others", function()
    local message = refusal(unreached('s:match(x)\ns:match(x)\nreturn request.op == "topic.alter"')).message
    assert.matches("^p.lua:2: match .* %(also on line 3%)%. p.lua:4: the op topic.alter .*'%-%-!veena 2'$", message)
  end)
end)

describe("a module without the first line", function()
  local OLD = "return function(s)\nreturn s:match('a*') end"

  it("is refused with each policy that may require it, however late", function()
    for _, code in ipairs{ 'require "lib.old"', 'pcall(require, "lib.old")', 'require("lib." .. x)',
      'require "lib.via"' } do
      assert_refused(MARKER .. unreached(code), "lib.old:2", "veena.glob",
        { old = OLD, via = MARKER .. "require 'lib.via' return require 'lib.old'" })
    end
    assert_refused(MARKER .. 'return require "shipped.schema"', "lib.schema_same:2", "veena.glob",
      { schema_same = OLD })
  end)

  it("does not concern the other policies of its folder", function()
    assert_loads(MARKER .. unreached('require "lib.older" -- "lib.old"'), { old = OLD, older = "", schema_same = OLD })
  end)

  it("sees the operations of its policy's release", function()
    local lib = { rules = 'return function(request)\nreturn request.op ~= "topic.alter" end' }
    local source = 'return { admit = require "lib.rules" }'
    assert_loads(MARKER .. source, lib)
    assert_refused(source, "lib.rules:3", "replicas.set", { rules = MARKER .. lib.rules })
  end)
end)

describe("what 0.3.0 offered", function()
  local GOAL = "local goal = { name = 'a', forbids = print } "

  for code, conversion in pairs{
    ['require("lib.spread").place()'] = 'require "engine"',
    ['require("engine.model").start(x)'] = "the engine has no such module",
    ["pcall(require, [[lib.balance_model]])"] = 'require "engine"',
    ['require("shipped.failover").elect(cluster, x, { goals = s })'] = "elect takes no options",
    ['local options = s require("shipped.failover").elect(cluster, x, options)'] = "elect takes no options",
    [GOAL .. 'require("engine").plan(cluster, { goals = { "constraints", goal, "replicas" } })'] = "only names",
    [GOAL .. 'table.insert(require("shipped.rebalance").params.goals, 2, goal)'] = "only names",
    ['local p = require("engine").begin_rebalance(cluster) p.slots = 1'] = "pace the moves with a rule",
    ['local plan = util.begin_placement(cluster) plan.frozen = true'] = "the plan has only its steps",
    ["return { cost = function(pl) return pl.slots end }"] = "this field of the plan is gone",
    ["return { cost = function(plan) plan.params = plan.params or { limit = 3 } end }"] = "another name",
    ["return { may_start = function(plan) plan.recent = plan.recent or {} end }"] = "another name",
  } do
    it("is refused: " .. code, function()
      assert_refused(MARKER .. unreached(code), "p.lua:3", conversion)
    end)
  end

  for _, code in ipairs{
    '-- require "lib.spread"',
    'local f = require "shipped.failover" function util.elect(c, a, options) return f.elect(c, a, options) end',
    'require("shipped.failover").elect(cluster, util(s, x))',
    GOAL .. 'require("engine").plan(cluster, { goals = { "constraints", "replicas" } })',
    "local plan = { intents = {} } return plan.intents, plan.slots",
    "return { prepare = function(plan) plan.seed = 7 end, cost = function(plan) return plan.seed end }",
    "local plan = util.begin_rebalance(cluster) plan:improve(plan.goals[1]) plan:finish() "
      .. "return { may_start = function(plan) return plan.moves[1] end }",
  } do
    it("is not mistaken for: " .. code, function()
      assert_loads(MARKER .. unreached(code))
    end)
  end

  it("is told from a module of the user's own with the same name", function()
    local wrapper = MARKER .. 'return (require "shipped.rebalance")'
    local copy = MARKER .. "local copies = {}\nfunction copies.begin(cluster, plan, members) end\nreturn copies"
    assert_refused(wrapper, "lib.copies:1", "library of 0.3.0", { copies = copy })
    assert_loads(wrapper, { copies = "return 3", balance_rules = "return {}" })
    assert_loads(MARKER .. unreached('require "lib.copies"'), { copies = copy })
  end)
end)

describe("a liveness policy from before the rules", function()
  for _, form in ipairs{
    "return { judge = own }", "return { review = own }", "return { rules = shipped.rules, ['judge'] = own }",
    "shipped.judge = own return shipped", "return setmetatable({ judge = own }, { __index = shipped })",
    "return shipped.with{ name = 'a', decide = function(...) return shipped.review(...) end }",
  } do
    it("is refused: " .. form, function()
      local source = MARKER .. 'local shipped = require "shipped.liveness"\nlocal function own() end ' .. form
      assert_refused(source, "p.lua:3", 'require("shipped.liveness").with')
    end)
  end

  it("is not mistaken for a helper of that name", function()
    assert_loads(MARKER .. "return { admit = print, review = print }")
    assert_loads(MARKER .. [[local util = require "lib.util"
      return require("shipped.liveness").with{ name = "a", decide = function() return util.review() end }]],
      { util = "" })
  end)
end)

describe("a built-in or example policy", function()
  it("loads as a copy", function()
    local count = 0
    local list <close> = assert(io.popen("ls policies/*.lua contrib/policies/*/*.lua | grep -v _spec.lua"))
    for path in list:lines() do
      assert.has_no_error(function() veena.fields(veena.policy(path)) end, path)
      count = count + 1
    end
    assert.is_true(count > 20)
  end)
end)
