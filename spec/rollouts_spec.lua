-- A rollout loop runs on seeded fleets, which combine a bad shard, a bad machine and a bad release with rules of the
-- rebalance, pauses, growth and elections. Every 18 seeds have each combination of the faults.

local veena = require "veena.spec"
local dice = require "veena.spec.dice" -- The line above makes it loadable.

local READY_S = 150 -- for which the loop waits for a new worker
local SECOND_PAUSE_S = 60 -- A worker with this pause has failed its retry too.
local NIGHTS = [[--!veena 2
return require("shipped.rebalance").with{ name = "nights", may_start = function() return false, "it is daytime" end }]]

---@class rollouts.Case
---@field workers integer
---@field shards integer
---@field bad_shard? "error"|"crash"
---@field has_bad_machine boolean
---@field bad_release? "error"|"hang"
---@field has_rule boolean
---@field paused? "liveness"|"rebalance"
---@field grows boolean
---@field elects boolean

---@type fun(seed: integer): rollouts.Case
local function draw_case(seed)
  local d = dice.new(seed)
  return { workers = 3 + d:roll(3), shards = 15 + d:roll(9), bad_shard = ({ "error", "crash" })[seed % 3],
    has_bad_machine = seed // 3 % 2 == 1, bad_release = ({ "error", "hang" })[seed // 6 % 3],
    has_rule = d:chance(50), paused = ({ "liveness", "rebalance" })[d:roll(6)], grows = d:chance(50),
    elects = d:chance(50) }
end

---@type fun(case: rollouts.Case): table
local function start(case)
  local d = { members = {}, topics = { { name = "jobs", partitions = case.shards } } }
  for i = 1, case.workers do
    d.members[i] = { id = "old" .. i, kind = "worker" }
  end
  local policies = { rebalance = case.has_rule and veena.policy{ source = NIGHTS } or nil }
  return veena.timeline(policies, veena.cluster(d)):advance(5)
end

---Advances by a second, and adds what is blamed to `seen`. Returns the number of shards that do not run.
---@type fun(t: table, seen: table<string, string>): integer
local function step(t, seen)
  local down = 0
  for p = 0, t:advance(1).cluster:topic("jobs").partitions - 1 do
    local shard = t:shard("jobs", p)
    down = down + (shard.running and 0 or 1)
    if shard.blame == "shard" then
      seen["jobs/" .. p] = "shard"
    end
  end
  for _, m in ipairs(t.cluster:members()) do
    seen[m.id] = t:worker(m.id).blame or seen[m.id]
  end
  return down
end

---Begins the faults of the old fleet, and returns what must be blamed for them.
---@type fun(t: table, case: rollouts.Case): table<string, string>
local function break_fleet(t, case)
  local expected = {}
  if case.has_bad_machine then
    t:fail{ member = "old2" }
    expected.old2 = "machine"
  end
  if case.bad_shard then
    t:fail{ partition = 4, how = case.bad_shard }
    expected["jobs/4"] = "shard"
  end
  return expected
end

---@type fun(t: table, case: rollouts.Case)
local function disturb(t, case)
  if case.grows then
    t:with{ topics = { { name = "jobs", partitions = case.shards + 4 } } }
  end
  if case.elects then
    t.cluster = t.cluster:after{} -- A copy has the replicated state, but nothing that the leader remembered.
    t.run.cluster = t.cluster
    t.run:set_shard_faults(t.run.shard_faults)
  end
end

---Adds a worker, waits until it is ready, and stops an old one. Returns the number of workers that were replaced.
---@type fun(t: table, case: rollouts.Case, seen: table<string, string>): integer
local function roll_out(t, case, seen)
  for i = 1, case.workers do
    local id = "new" .. i
    t:with{ members = { { id = id, kind = "worker" } } }
    if case.bad_release then
      t:fail{ member = id, how = case.bad_release }
    end
    if i == 1 then
      disturb(t, case)
    end
    for _ = 1, READY_S do
      step(t, seen)
      local worker = t:worker(id)
      if worker.ready or worker.blame == "release" and worker.pause_s >= SECOND_PAUSE_S then
        break
      end
    end
    if not t:worker(id).ready then
      return i - 1
    end
    t:stop("old" .. i)
  end
  return case.workers
end

describe("a rollout", function()
  for seed = 1, tonumber(os.getenv("ROLLOUT_SEEDS")) or 18 do
    it(("ends unless its release is bad or moves are paused, and each fault is named; seed %d"):format(seed), function()
      local case, seen = draw_case(seed), {}
      local t = start(case)
      local expected = break_fleet(t, case)
      for second = 1, 200 do -- A shard that crashes together with others takes a few rounds to find.
        step(t, seen)
        if second >= 30 and seen["jobs/4"] == expected["jobs/4"] and seen.old2 == expected.old2 then
          break
        end
      end
      assert.same(expected, seen)

      t.run.paused[case.paused or "nothing"] = true
      local replaced = roll_out(t, case, seen)
      if case.bad_release then
        assert.equal(0, replaced)
      elseif case.paused ~= "rebalance" then
        assert.equal(case.workers, replaced)
      end
      if case.bad_release and not case.paused then
        expected.new1 = "release"
      elseif case.bad_release and case.paused == "rebalance" then
        expected.new1 = seen.new1 and "release" -- Only placement can have given it a shard.
      end
      assert.same(expected, seen)

      local waited_s = 0
      while step(t, seen) > (case.bad_shard and 1 or 0) do
        waited_s = waited_s + 1
        assert(waited_s < 90, "a healthy shard stays down")
      end
    end)
  end
end)
