-- The liveness policy as a list of rules: how rules are added, how their verdicts combine, and what a mistake says.

local veena = require "veena.spec"

local rules = require "veena.spec.rules"

local BUILT_IN = { "silence", "flapping", "slow", "crash_loop", "stalled_move" }
local SLOW = { wait_s = 3, for_s = 12, topic = "t", partition = 0 }

local function policy(body, params)
  return veena.policy({ source = '--!veena 2\nlocal shipped = require "shipped.liveness"\n' .. body }, params)
end

local function with(list, params)
  return policy(("return shipped.with(%s)"):format(list), params)
end

local function cluster_of(b1)
  b1.id, b1.features = "b1", { "lease" }
  return veena.cluster{ members = { b1, { id = "b2", features = { "lease" } }, { id = "b3", features = { "lease" } } },
    topics = { { name = "t", partitions = 1, replicas = 3 } },
    assignments = { { topic = "t", partition = 0, owner_id = "b2",
      replicas = { { id = "b2" }, { id = "b1" }, { id = "b3" } } } } }
end

-- Returns the intents about b1 as "RULE ACTION [FOR_S]", and the reason.
local function decide(p, b1)
  local result, lines = veena.try(p, cluster_of(b1), { member = "b1" }), {}
  for i, intent in ipairs(result.intents) do
    lines[i] = ("%s %s%s"):format(intent.rule, intent.measure or intent.dead and "dead" or intent.remove and "remove",
      intent.for_s and (" %g"):format(intent.for_s) or "")
  end
  return lines, result.reason
end

local function silent(seconds, labels)
  return { evidence = { silent_s = seconds }, labels = labels }
end

local function fault_of(p, b1)
  local ok, fault = pcall(decide, p, b1 or silent(40))
  assert(not ok, "the policy has no fault")
  return fault.message
end

describe("a list of liveness rules", function()
  it("puts added rules first, and a replacement in the place of its name", function()
    assert.same(BUILT_IN, rules.built_in())
    local p = with("{ name = 'a', decide = print }, { name = 'slow', decide = print }, { name = 'b', decide = print }")
    assert.same({ "a", "b", table.unpack(BUILT_IN) }, veena.fields(p).rules)
    assert.same({}, (decide(p, { evidence = { slow = SLOW } })))
    assert.same({ "silence dead" }, (decide(p, silent(40))))
  end)

  it("can be written out, with some of the built-in rules", function()
    local p = policy("return { rules = { require 'rules.silence' } }", { dead_after_s = 50 })
    assert.same({ {}, { "silence dead" } }, { (decide(p, silent(40))), (decide(p, silent(60))) })
  end)

  it("names the rule behind each verdict", function()
    local evidence = { slow = SLOW, failures = 3, delay = { active = true } }
    assert.same({ "flapping delay 20", "slow set_aside 60" },
      (decide(veena.shipped("liveness"), { evidence = evidence })))
    assert.same({ "silence dead" }, (decide(veena.shipped("liveness"), silent(40))))
  end)

  it("has the built-in limits as parameters", function()
    local p = veena.shipped("liveness", { dead_after_s = 45, slow_after_s = 11.5, set_aside_s = 1800 })
    assert.same({}, (decide(p, silent(40))))
    assert.same({ "slow set_aside 1800" }, (decide(p, { evidence = { slow = SLOW } })))
    local crashing = { evidence = { failures = 4, crash_age_s = 1, delay = { active = true, for_s = 40 } } }
    assert.same({}, (decide(p, crashing)))
    assert.same({ "crash_loop set_aside 10" },
      (decide(veena.shipped("liveness", { crash_loop_failures = 4, set_aside_s = 1800 }), crashing)))
    assert.matches("must not be negative", fault_of(veena.shipped("liveness", { slow_after_s = -1 })))
  end)

  it("takes a rule's own parameters", function()
    local rule = [[{ name = "mine", params = { limit_s = 50 },
      decide = function(_, _, evidence, params) return { dead = evidence.silent_s > params.limit_s } end }]]
    assert.same({}, (decide(with(rule), silent(40))))
    assert.same({ "mine dead" }, (decide(with(rule, { limit_s = 35 }), silent(40))))
  end)
end)

describe("an override", function()
  local patient = [[{ name = "patient", applies = function(_, member) return member.tags.disk == "hdd" end,
    overrides = { dead_after_s = 600 } }]]

  it("holds for the members that its rule applies to, by tag or label, and the reason names it", function()
    assert.same({ "silence dead" }, (decide(with(patient), silent(40))))
    assert.same({}, (decide(with(patient), silent(40, { disk = "hdd" }))))
    local _, reason = decide(with(patient), { evidence = { silent_s = 601 }, tags = { disk = "hdd" } })
    assert.equal("no heartbeat for 601 s; the limit is 600; dead_after_s is set by the rule patient", reason)
  end)

  it("comes before the operator's value, and before the override of a later rule", function()
    local p = with(patient .. ", { name = 'later', overrides = { dead_after_s = 35, set_aside_s = 7 } }",
      { dead_after_s = 100 })
    assert.same({ "silence dead" }, (decide(p, silent(40))))
    assert.same({}, (decide(p, silent(200, { disk = "hdd" }))))
    assert.same({ "slow set_aside 7" }, (decide(p, { evidence = { slow = SLOW }, labels = { disk = "hdd" } })))
  end)

  it("can be computed, and does not reach another member", function()
    local p = with([[{ name = "label", overrides = function(_, member, _, params)
      params.dead_after_s = 1000
      return { dead_after_s = tonumber(member.tags.limit or "") }
    end }]])
    local c = veena.cluster{ members = { { id = "a", labels = { limit = "90" } }, "b", "c" } }
    local result = veena.try(p, c:after{ seconds = 40, silent = { "a", "b" } }, { suspects = true })
    assert.same({ 1, "b" }, { #result.intents, result.intents[1].member })
  end)
end)

describe("the verdicts of several rules", function()
  local function returning(name, verdict)
    return ("{ name = %q, decide = function() return %s end }"):format(name, verdict)
  end

  it("combine field by field, and the first rule wins each", function()
    local p = with(returning("a", "{ demote = { for_s = 5 } }") .. ", "
      .. returning("b", "{ demote = { for_s = 9 }, set_aside = { for_s = 8 } }"))
    assert.same({ "silence dead", "a demote 5", "b set_aside 8" }, (decide(p, silent(40))))
    assert.same({ "a demote 5", "b set_aside 8" }, (decide(p, { evidence = { slow = SLOW } })))
  end)

  it("take false as an answer", function()
    local p = with(returning("never", "{ dead = false, set_aside = false }"))
    local intents, reason = decide(p, silent(40))
    assert.same({ {}, "it overrules the rule silence" }, { intents, reason })
    assert.same({}, (decide(p, { evidence = { slow = SLOW } })))
  end)

  it("have the reason of the rule that decides whether the member is dead", function()
    local remark = returning("remark", "{ reason = 'a remark' }")
    assert.equal("a remark", select(2, decide(with(remark), silent(20))))
    assert.matches("^no heartbeat", select(2, decide(with(remark), silent(40))))
    assert.equal("wait", select(2, decide(with(remark .. ", " .. returning("b", "{ dead = false, reason = 'wait' }")),
      silent(40))))
    assert.is_nil(select(2, decide(with(remark .. ", " .. returning("b", "{ dead = true }")), silent(40))))
  end)
end)

describe("a mistake in a rule", function()
  it("fails the policy when it loads", function()
    for list, message in pairs{
      ["{ decide = print }"] = "rule 1 needs a name",
      ["{ name = 'a b', decide = print }"] = "rule 1 needs a name",
      ["{ name = 'a', decide = print }, nil"] = "rule 2 is a nil",
      ["{ name = 'a', review = print }"] = "unknown field 'review'; expected name, params, applies",
      ["{ name = 'a', decide = true }"] = "`decide` of the rule a is a boolean",
      ["{ name = 'a', applies = print }"] = "the rule a does nothing",
      ["{ name = 'a', decide = print }, { name = 'a', decide = print }"] = "two rules have the name a",
      ["{ name = 'a', overrides = { dead_after = 9 } }"] = "unknown parameter 'dead_after'; expected one of: crash",
      ["{ name = 'a', overrides = { dead_after_s = '9' } }"] = "dead_after_s is a string; expected a number",
      ["{ name = 'silence', overrides = { dead_after_s = 9 } }"] = "give it a name of its own",
      ["{ name = 'a', params = { dead_after_s = 9 }, decide = print }"] = "to change it, use `overrides`",
    } do
      local _, fault = pcall(veena.fields, with(list))
      assert.matches(message, fault.message, 1, true)
      assert.equal("load", fault.kind)
    end
  end)

  it("names the member and the rule when it runs", function()
    for hooks, message in pairs{
      ["decide = function() error('oops') end"] = "policy:3: oops",
      ["decide = print, applies = function(_, member) return member.tags.a.b end"] = "attempt to index",
      ["overrides = function() return { dead_after_s = '2h' } end"] = "dead_after_s is a string",
      ["decide = function() return 'dead' end"] = "expected nil or a table",
      ["decide = function() return { ded = true } end"] = "unknown field 'ded'",
      ["decide = function() return { remove = true } end"] = "unknown field 'remove'",
      ["decide = function() return { demote = {} } end"] = "demote needs `for_s`",
      ["decide = function() return { set_aside = { for_s = 1, floor = 0 } } end"] = "must be 1 or 2",
      ["decide = function() while true do end end"] = "instructions",
    } do
      local fault = fault_of(with(("{ name = 'mine', %s }"):format(hooks)))
      assert.matches(message, fault, 1, true)
      assert.matches("(member b1, rule mine)", fault, 1, true)
    end
  end)
end)

describe("a dead member", function()
  local function try(p, c)
    return veena.try(p, c, { suspects = true })
  end
  local removes = with([[{ name = "gone", decide = error,
    decide_dead = function(_, _, evidence) return { remove = true, reason = tostring(evidence.needed) } end }]])

  it("is seen only by the rules for dead members", function()
    local c = veena.cluster{ members = { { id = "b1", kind = "broker", status = "dead" }, "b2" } }
    assert.same({ { member = "b1", remove = true, rule = "gone", reason = "false" } }, try(removes, c).intents)
    for _, p in ipairs{ with("{ name = 'a', applies = error, decide = error }"), veena.shipped("liveness") } do
      assert.same({}, try(p, c).intents)
    end
  end)

  it("has the parameters that a rule overrides for it", function()
    local p = with([[
      { name = "pets", applies = function(_, m) return m.tags.pet end, overrides = { keep = true } },
      { name = "gone", params = { keep = false },
        decide_dead = function(_, _, _, params) return { remove = not params.keep } end }]])
    local c = veena.cluster{ members = { { id = "b1", kind = "broker", status = "dead", labels = { pet = "yes" } },
      { id = "b2", kind = "broker", status = "dead" }, "b3" } }
    assert.same({ { member = "b2", remove = true, rule = "gone" } }, try(p, c).intents)
  end)

  it("is not removed while it has a partition or maintenance, or if it is a server", function()
    local function refusal(member, more)
      more = more or {}
      member.id, member.status, more.members = "b1", "dead", { member, "b2" }
      local result = try(removes, veena.cluster(more))
      assert.same({}, result.intents)
      return result.refused[1].code, result.refused[1].intent.reason
    end
    assert.same({ "member_holds", "true" }, { refusal({ kind = "broker" }, {
      topics = { { name = "t", partitions = 1 } },
      assignments = { { topic = "t", partition = 0, owner_id = "b1" } } }) })
    assert.equal("in_maintenance", (refusal{ kind = "broker", maintenance = true }))
    assert.equal("member_is_server", (refusal{ kind = "server" }))
  end)
end)

describe("the built-in rules that a policy drops", function()
  it("follow from its list", function()
    assert.same({}, rules.dropped(with("{ name = 'silence', decide = print }", { set_aside_slow = false })))
    assert.same({ "slow" }, rules.dropped(with("{ name = 'slow' }")))
    assert.same({ "flapping", "slow", "crash_loop", "stalled_move" },
      rules.dropped(policy("return { rules = { require 'rules.silence' } }")))
  end)
end)
