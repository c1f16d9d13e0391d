-- The cause of a move, how far a new replica has come, and the queue, as policies and specs see them.
local veena = require "veena.spec"

local function planning(intent)
  return veena.policy{ source = ("return { api = 2, plan = function() return { %s } end }"):format(intent) }
end

local function cluster(changes)
  local description = {
    members = { "a", "b", "c" },
    topics = { { name = "r", partitions = 1, replicas = 2 }, { name = "s", partitions = 1 } },
    assignments = {
      { topic = "r", partition = 0, leader = "a", replicas = { "a", "b" }, stats = { bytes = 1000 } },
      { topic = "s", partition = 0, leader = "a" },
    },
  }
  for name, value in pairs(changes or {}) do
    description[name] = value
  end
  return veena.cluster(description)
end

local function with_replicas(replicas)
  return cluster{ assignments = { { topic = "r", partition = 0, leader = "a", replicas = replicas } } }
end

local function new_replica(c)
  return c:assignment("r", 0).replicas[3]
end

local REPAIR = '{ topic = "r", partition = 0, from = "b", to = "c", cause = "repair" }'

describe("the cause of a move", function()
  it("is kept when a spec applies a plan, and changes no table that a spec compares", function()
    local c = cluster()
    local intents = veena.try(planning(REPAIR), c).intents
    assert.same({ { topic = "r", partition = 0, from = "b", to = "c" } }, intents)
    assert.equal("repair", intents[1].cause)
    local replica = new_replica(c:apply(intents))
    assert.same({ id = "c", in_sync = false, coming = true, replaces = "b" }, replica)
    assert.equal("repair", replica.cause)
  end)

  it("is read by a policy", function()
    local c = cluster():apply{
      { topic = "r", partition = 0, from = "b", to = "c", cause = "operator" },
      { topic = "s", partition = 0, to = "b", cause = "drain" },
    }
    local reader = veena.policy{ source = [[return { api = 2, plan = function(cluster)
      return {}, cluster:copying()[1].replicas[3].cause .. " " .. cluster:moves()[1].move_cause
    end }]] }
    assert.equal("operator drain", veena.try(reader, c).reason)
  end)

  it("is not inherited by a later move to the same member", function()
    local c = cluster():apply(veena.try(planning(REPAIR), cluster()).intents)
    c = c:apply{ { topic = "s", partition = 0, to = "b", cause = "drain" } }
    c = c:apply{ { topic = "r", partition = 0, from = "c" }, { topic = "s", partition = 0, abort = true } }
    c = c:apply{ { topic = "r", partition = 0, from = "b", to = "c" }, { topic = "s", partition = 0, to = "b" } }
    assert.is_true(new_replica(c).coming)
    assert.is_nil(new_replica(c).cause)
    assert.equal("b", c:assignment("s", 0).target_id)
    assert.is_nil(c:assignment("s", 0).move_cause)
  end)

  it("can be described, also with the assignments of another cluster", function()
    local c = cluster{ assignments = {
      { topic = "r", partition = 0, leader = "a",
        replicas = { "a", "b", { id = "c", coming = true, cause = "pool" } } },
      { topic = "s", partition = 0, leader = "a", target_id = "b", move_cause = "balance" },
    } }
    c = cluster{ assignments = { c:assignment("r", 0), c:assignment("s", 0) } }
    assert.equal("pool", new_replica(c).cause)
    assert.equal("balance", c:assignment("s", 0).move_cause)
    assert.error_matches(function()
      with_replicas{ "a", "b", { id = "c", coming = true, cause = "whim" } }
    end, "unknown `cause` 'whim'")
  end)

  it("is recorded by a simulation", function()
    local brokers = veena.brokers(cluster(), { copy_rate = 1 })
    brokers:run({ rebalance = planning(REPAIR) }, 30)
    local replica = new_replica(brokers.cluster)
    assert.is_true(replica.coming)
    assert.equal("repair", replica.cause)
  end)

  it("must be a word that a policy may give", function()
    for _, word in ipairs{ "whim", "operator" } do
      assert.error_matches(function()
        veena.try(planning((REPAIR:gsub("repair", word))), cluster())
      end, "unknown cause '" .. word .. "'")
    end
  end)
end)

describe("`copied` of a new replica", function()
  it("follows from the log ends", function()
    local leader = { id = "a", leo = 200 }
    assert.equal(0.25, new_replica(with_replicas{ leader, "b", { id = "c", coming = true, leo = 50 } }).copied)
    assert.is_nil(new_replica(with_replicas{ leader, "b", { id = "c", coming = true } }).copied)
  end)

  it("can be described, and holds until the replica is added again", function()
    local c = with_replicas{ "a", { id = "b", in_sync = false },
      { id = "c", coming = true, replaces = "b", copied = 0.6 } }
    c = c:after{ seconds = 10, complete = true, stalled = { "c" } }
    assert.is_true(c:assignment("r", 0).replicas[2].in_sync)
    assert.equal(0.6, new_replica(c).copied)
    c = c:apply{ { topic = "r", partition = 0, from = "c" } }
    assert.is_nil(new_replica(c:apply{ { topic = "r", partition = 0, from = "b", to = "c" } }).copied)
  end)

  it("grows with realistic brokers", function()
    local brokers = veena.brokers(cluster(), { copy_rate = 10 })
    brokers:apply{ { topic = "r", partition = 0, from = "b", to = "c" } }
    brokers:after{ seconds = 60 }
    assert.near(0.6, new_replica(brokers.cluster).copied, 0.01)
  end)
end)

describe("the queue of a pass", function()
  local function reporting(queue)
    local source = "return { api = 2, plan = function(cluster) cluster:outcome{ queue = %s } return {} end }"
    return veena.try(veena.policy{ source = source:format(queue) }, cluster()).queue
  end

  it("is in the result of a trial", function()
    local text = [[{ repairs = 2, repair_bytes = 30, drains = 1, drain_bytes = 4,
      sources = { { id = "b", cause = "repair" } },
      waits = { { topic = "r", partition = 0, cause = "drain", code = "rule", rule = "hold", reason = "held" } },
      rules = { { name = "hold", cause = "drain", count = 1, topic = "r", partition = 0 } } }]]
    assert.same(load("return " .. text)(), reporting(text))
    assert.is_nil(reporting("nil"))
  end)

  it("never fails a plan", function()
    assert.same({ repairs = 0, repair_bytes = 0, drains = 0, drain_bytes = 0, sources = {}, waits = {}, rules = {} },
      reporting('{ repairs = -1, repair_bytes = 0 / 0, drains = {}, sources = 3, waits = { 1, "x" } }'))
  end)
end)
