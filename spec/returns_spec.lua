-- The goal former_owner, which returns shards to a worker that has come back.

local veena = require "veena.spec"

-- Each word of `shards` is a shard's owner, and after ">" its former owner.
local function workers(ids, shards, labels)
  local members, assignments = {}, {}
  for id in ids:gmatch("%S+") do
    table.insert(members, { id = id, kind = "worker", tags = { disk = id == "c" and "hdd" or "ssd" } })
  end
  for owner, former in shards:gmatch("(%a)>?(%a?)") do
    table.insert(assignments,
      { topic = "jobs", partition = #assignments, owner_id = owner, former_owner_id = former ~= "" and former or nil })
  end
  return veena.cluster{ members = members, assignments = assignments, settings = { max_moves = 32 },
    topics = { { name = "jobs", partitions = #assignments, stateless = true, labels = labels } } }
end

local function settle(cluster, layout)
  local policies = { rebalance = veena.shipped("rebalance"), layout = layout and veena.policy{ source = layout } }
  local report, final = veena.simulate(policies, cluster)
  assert(report.converged and not next(report.refused), report.reason)
  local owners = {}
  for i, a in ipairs(final:assignments("jobs")) do
    owners[i] = a.owner_id
  end
  return table.concat(owners, " ")
end

local function count(owners, id)
  return select(2, owners:gsub(id, ""))
end

local function with(goal)
  return ('--!veena 2\nreturn require("shipped.layout").with{ name = "own", %s }'):format(goal)
end

describe("a worker that has come back", function()
  it("gets its own shards, and no others", function()
    assert.equal("a a c b b c", settle(workers("a b c", "a a a>c b b b>c")))
  end)

  it("gets no shard whose return evens out nothing", function()
    assert.equal("a", settle(workers("a b", "a>b")))
    assert.equal("a a b", settle(workers("a b", "a a>b b")))
    assert.equal("a b", settle(workers("a b", "a>b b>a")))
  end)

  it("gets a shard that evens out only the load", function()
    local description = { members = { { id = "a", kind = "worker" }, { id = "b", kind = "worker" } },
      topics = { { name = "jobs", partitions = 3, stateless = true } }, assignments = {
        { topic = "jobs", partition = 0, owner_id = "a", stats = { cpu = 2 } },
        { topic = "jobs", partition = 1, owner_id = "a", stats = { cpu = 2 }, former_owner_id = "b" },
        { topic = "jobs", partition = 2, owner_id = "b", stats = { cpu = 0.1 } } } }
    local intents = veena.try(veena.shipped("rebalance", { metric = "cpu" }), veena.cluster(description)).intents
    assert.same({ 1, "b has come back, and had this shard before" }, { intents[1].partition, intents[1].reason })
  end)

  it("gets no more than its share", function()
    local owners = settle(workers("a b c", "a>c a>c a>c b>c b b"))
    assert.same({ 2, 2, 2 }, { count(owners, "a"), count(owners, "b"), count(owners, "c") })
    assert.not_matches("c", owners:sub(-3))
  end)

  it("gets none while it is the fullest worker, until the shards that are leaving it have left", function()
    local function count_moves_to_a(cluster)
      local moves = 0
      for _, intent in ipairs(veena.try(veena.shipped("rebalance"), cluster).intents) do
        if intent.to == "a" then
          moves = moves + 1
        end
      end
      return moves
    end
    local leaving = { { topic = "jobs", partition = 0, to = "c" }, { topic = "jobs", partition = 1, to = "c" } }
    local others = "b>a " .. ("b "):rep(15) .. ("c d "):rep(4)
    assert.equal(0, count_moves_to_a(workers("a b c d", ("a "):rep(16) .. others):apply(leaving)))
    assert.equal(1, count_moves_to_a(workers("a b c d", ("a "):rep(15) .. others):apply(leaving)))
    assert.equal(0, count_moves_to_a(workers("a b c d", "a>c a>c " .. ("a "):rep(14) .. others)))
  end)

  it("gets shards meanwhile if it is below the share that its weight gives it", function()
    local cluster = workers("a b c", ("a "):rep(24) .. ("b "):rep(17) .. ("c "):rep(7))
      :with{ settings = { weight_tag = "size" }, members = { { id = "a", kind = "worker", tags = { size = "4" } },
        { id = "b", kind = "worker", tags = { size = "1" } }, { id = "c", kind = "worker", tags = { size = "1" } } } }
      :apply{ { topic = "jobs", partition = 0, to = "c" } }
    assert.equal("a", veena.try(veena.shipped("rebalance"), cluster).intents[1].to)
  end)

  it("keeps its own shards when the balance takes some from it", function()
    assert.equal("a a b b", settle(workers("a b", "a>a a>a a a")))
  end)

  it("gets nothing that a goal forbids, or that would cost more", function()
    for _, hook in ipairs{ 'forbids = function(_, _, m) return m.tags.disk == "hdd" end',
      'cost = function(_, _, m) return m.tags.disk == "hdd" and 1 or 0 end' } do
      assert.equal("a a b b", settle(workers("a b c", "a a>c b b>c"), with(hook)))
    end
  end)

  it("is visible to goals", function()
    local layout = with("forbids = function(_, p, m) return m == p.former_owner end")
    assert.equal("c a a b", settle(workers("a b c", "a a>c a>c b"), layout))
  end)

  it("does not get its shards under the reference's example", function()
    local file <close> = assert(io.open("docs/reference/workers.md"))
    local layout = "--!veena 2\n" .. file:read("a"):match("## Shards that return.-```lua\n(.-)```")
    assert.not_equal("a b a b", settle(workers("a b", "a a>b a a>b", { ["return"] = "no" }), layout))
    assert.equal("a b a b", settle(workers("a b", "a a>b a a>b"), layout))
  end)
end)
