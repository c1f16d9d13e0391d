-- Trials warn of three common mistakes. Those warnings are advisory, and no policy that we ship gets one.

local veena = require "veena.spec" -- It provides the next one.

local advice = require "veena.spec.advice"

local function policy(source, lib)
  return veena.policy{ source = "--!veena 2\n" .. source, name = "p.lua", lib = lib }
end

local function codes(result)
  local list = {}
  for _, warning in ipairs(result.warning_details or {}) do
    assert.is_true(warning.advisory)
    table.insert(list, warning.code)
  end
  assert.same({}, result.warnings)
  return list
end

describe("a global that is set nowhere", function()
  local function unset(source, lib)
    local places = {}
    for i, warning in ipairs(advice.unset_globals(policy(source, lib))) do
      places[i] = ("%s:%d %s"):format(warning.file, warning.line, warning.name)
    end
    return places
  end

  it("is reported once with its line, even in code that does not run", function()
    assert.same({ "p.lua:303 yes" }, unset(("\n"):rep(300) .. "return { f = function(m)\nreturn m == yes or yes end }"))
  end)

  it("is reported in the modules that the policy loads", function()
    local lib = { used = "--!veena 2\nreturn first", unused = "--!veena 2\nreturn second" }
    assert.same({ "lib.used:2 first" }, unset('return require "lib.used"', lib))
  end)

  it("is not one that the sandbox, the policy or a module sets, or may set", function()
    assert.same({}, unset("return { math.pi, veena.null, 1.5, pairs, table.unpack or unpack }"))
    assert.same({}, unset("local function f() yes = 1 end return { yes }"))
    assert.same({}, unset('require "lib.m" return { yes }', { m = "--!veena 2\nyes = 1" }))
    assert.same({}, unset('_G["y" .. "es"] = 1 return { yes }'))
    assert.same({}, unset("rawset(_ENV, 'yes', 1) return { yes }"))
    assert.same({}, unset("local _ENV = { yes = 1 } return { function() return yes end }"))
  end)
end)

describe("a member that is never dead", function()
  local cluster = veena.cluster{ members = { "a", "b", { id = "c", tags = { spot = "yes" } } } }
  local function rule(verdict)
    return policy(('return require("shipped.liveness").with{ name = "r", decide = function(_, m, e) %s end }')
      :format(verdict))
  end

  it("is reported if a rule overrules the silence for ever", function()
    local mistaken = rule('return { dead = m.tags.spot == "yes" and e.silent_s > 900, reason = "reclaimed" }')
    assert.matches("^[ab] would not be dead after 30 days", advice.never_dead(cluster, mistaken).message)
    assert.same({ "never_dead" }, codes(veena.check({ liveness = rule("return { dead = false }") }, { clusters = 1 })))
  end)

  it("is not one with a grace period", function()
    assert.is_nil(advice.never_dead(cluster, rule("if e.silent_s < 7200 then return { dead = false } end")))
  end)
end)

describe("nil from accepts", function()
  local assignments = {}
  for partition = 0, 3 do
    table.insert(assignments, { topic = "t", partition = partition, owner_id = "a" })
  end
  local cluster = veena.cluster{ members = { "a", "b" }, topics = { { name = "t", partitions = 4 } },
    assignments = assignments }
  local function plan(body)
    local layout = policy(('return require("shipped.layout").with{ name = "g", accepts = function(_, p) %s end }')
      :format(body))
    return veena.try(veena.shipped("rebalance"), cluster, { layout = layout })
  end

  it("is reported, and still rejects the move", function()
    local result = plan('if p.topic == "other" then return false end')
    assert.same({ "accepts_nil" }, codes(result))
    assert.same({}, result.intents)
  end)

  it("is not confused with false", function()
    assert.same({}, codes(plan("return false")))
  end)
end)

it("no built-in or contributed policy reads an unset global, or keeps a member alive for ever", function()
  local cluster = veena.cluster{ members = { "a", "b", { id = "c", tags = { spot = "yes", rack = "r" } } } }
  local listing <close> = assert(io.popen("ls policies/*.lua contrib/policies/*/*.lua"))
  local count = 0
  for path in listing:lines() do
    if veena.kinds[path:match("(%l+)%.lua$")] then
      count = count + 1
      assert.same({}, advice.unset_globals(veena.policy(path)), path)
      assert.is_nil(path:find("liveness%.lua$") and advice.never_dead(cluster, veena.policy(path)), path)
    end
  end
  assert.is_true(count > 20)
end)
