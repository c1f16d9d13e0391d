-- Warnings carry a code, and their released messages and lines of accepted-warnings.txt stay as they are.

local veena = require "veena.spec" -- It provides the modules below it.
local advice = require "veena.spec.advice"
local messages = dofile("lua/policy/messages.lua")
local warnings = require "veena.spec.warnings"

local function rebalance(body, lib)
  return veena.policy{ name = "rebalance.lua", lib = lib,
    source = "--!veena 2\n" .. body .. '\nreturn (require "shipped.rebalance")' }
end

describe("a warning with a code", function()
  -- The code, its fields, the message of 0.6.0, and the line that 0.6.0 asked users to store.
  for _, case in ipairs{
    { "rule_unmet", { rule = "ssd", count = 4, example = "t/0" },
      "the rule ssd cannot be met for 4 of the partitions, such as t/0",
      "the rule ssd cannot be met for some of the partitions" },
    { "rule_unmet_for_shards", { rule = "ssd", count = 4, example = "t/0" },
      "the rule ssd cannot be met for 4 of the workers' shards, such as t/0",
      "the rule ssd cannot be met for some of the workers' shards" },
    { "rule_binds_workers", { rule = "ssd", count = 2, example = "j/1" },
      "the rule ssd also binds workers, and 2 of their shards break it, such as j/1; "
        .. "a shard that no worker may take stops with its present worker",
      "the rule ssd also binds workers, and some of their shards break it" },
    { "fewer_sites", { count = 7, count_now = 1 },
      "the replicas of 7 of the partitions would be in fewer sites than they could be; that is true of 1 now",
      "the replicas of some of the partitions would be in fewer sites than they could be" },
    { "property_violated", { property = "rest", seed = 3, problem = "no end" },
      "rest, seed 3: no end; --strict makes this a failure", "rest, seed 3" },
    { "layout_drops_goals", { goals = "a, b" }, "this layout drops the goals: a, b",
      "this layout drops the goals: a, b" },
  } do
    local code, fields, message, key = table.unpack(case)
    it(code .. " equals the one that accepted-warnings.txt has as a whole message", function()
      local new = warnings.new(code, fields)
      local old = warnings.new(messages.parse(message))
      assert.equal(message, new.message)
      assert.same({ key, key }, { warnings.key(new), warnings.key(old) })
      assert.same({ code, new.rule, new.count }, { old.code, old.rule, old.count })
    end)
  end

  it("keeps its code in any wording", function()
    local policy = rebalance('veena.warn("nobody has that tag", { code = "unknown_tag" })')
    assert.same({ { code = "unknown_tag", message = "nobody has that tag" } }, advice.warnings(policy))
    assert.same({ "nobody has that tag" }, veena.inspect(policy).warnings)
    assert.same({}, veena.check({ rebalance = policy }, { clusters = 1, properties = { "answers" } }).warnings)
  end)

  it("from a newer server is read as it is", function()
    local sent = { code = "of_the_future", message = "hello", advisory = true }
    assert.same({ sent }, warnings.read{ warnings = {}, warning_details = { sent } })
    assert.equal("hello", warnings.key(sent))
  end)
end)

describe("a policy's own warning", function()
  it("stays text, whatever its further arguments are", function()
    local policy = rebalance([[
      veena.warn("a\31code\31unknown_tag")
      veena.warn(("b c"):gsub(" ", "-"))
      veena.warn("third", { code = "rule_unmet" })
      veena.warn("fourth", { code = "private_module", goal = {} })]])
    local expected = {}
    warnings.add(expected, "other", { "a?code?unknown_tag", "b-c", "third", "fourth" })
    assert.same(expected, advice.warnings(policy))
  end)
end)

describe("an error in a hook", function()
  it("names the goal and the hook", function()
    local layout = veena.policy{ tolerates_errors = true, source = [[--!veena 2
      return require("shipped.layout").with{ name = "mine", forbids = function() error("broken") end }]] }
    local c = veena.cluster{ members = { { id = "b1" } }, topics = { { name = "t", partitions = 1 } } }
    local result = veena.try(veena.shipped("placement"), c, { topic = "t", partitions = { 0 }, layout = layout })
    local warning = result.warning_details[1]
    assert.same({ "hook_failed", "mine", "forbids" }, { warning.code, warning.goal, warning.hook })
    assert.same({ warning.message }, result.warnings)
  end)
end)

describe("a private module of the engine", function()
  local function list_uses(policy)
    local uses = {}
    for _, warning in ipairs(advice.warnings(policy)) do
      assert.same({ "private_module", true }, { warning.code, warning.advisory })
      table.insert(uses, ("%s:%d %s"):format(warning.file, warning.line, warning.module))
    end
    return uses
  end

  it("is found in the policy and its modules, also where no trial gets", function()
    local policy = rebalance('\nlocal function unused() return require "engine.planner" end',
      { helper = "--!veena 2\nreturn { pcall(require, 'engine.read.model'), require([[engine.clock]]) }" })
    assert.same({ "rebalance.lua:3 engine.planner", "lib.helper:2 engine.read.model", "lib.helper:2 engine.clock" },
      list_uses(policy))
  end)

  it("is not the module `engine`, a rule, a comment or another string", function()
    assert.same({}, list_uses(rebalance([[
      require "engine"
      require "rules.keep_apart" -- not require "engine.read.model"
      local name = "engine.read.model"]])))
  end)

  it("is in no built-in policy", function()
    local count = 0
    local list <close> = assert(io.popen("ls policies/*.lua policies/rules/*.lua"))
    for path in list:lines() do
      local file <close> = assert(io.open(path))
      for _, required in ipairs(veena.required_modules(file:read("a"))) do
        assert.is_nil(required.module:find("^engine%."), path)
        count = count + 1
      end
    end
    assert.is_true(count > 0)
  end)

  it("is reported by a check, outside the list that released programs count", function()
    local result = veena.check({ rebalance = rebalance('require "engine.read.model"') },
      { clusters = 1, strict = true, properties = { "answers" } })
    assert.is_true(result.ok)
    assert.same({}, result.warnings)
    assert.equal("private_module", result.warning_details[1].code)
  end)
end)
