-- Check a rebalance policy on a small random fleet whose brokers are realistic and report load.

local dice = require "veena.spec.dice"
local leader = require "veena.spec.leader"
local plural = require "veena.spec.plural"
local veena = require "veena.spec"

local load_trial = {}

load_trial.PROPERTIES = {
  disks = "no move fills a disk above max_disk, although reports are late or missing",
  rest = "a steady fleet comes to rest, although its load has noise, bursts and pauses",
  goals = "no goal undoes an earlier one",
}

local GB = 1e9
local SETTLE_S, HOUR_S = 3 * 3600, 3600
local RESTING_MAX = 5 -- moves in an hour
local HOURS = 3       -- that may have more, since a policy can wait for its time of day
local RECENT = 20     -- plans in which to look for two goals that take turns

local METRIC_PARAMS = { "metric", "extra_metrics", "leader_metric" }

-- Lists the metrics other than `bytes` that any of the policies names, in a parameter or in `check.metrics`.
local function list_metrics(policies)
  local texts, names = {}, { "rate" }
  for _, policy in pairs(policies) do
    local params = veena.params(policy)
    local declared = (veena.fields(policy).check or {}).metrics or {}
    table.move(declared, 1, #declared, #texts + 1, texts)
    for _, name in ipairs(METRIC_PARAMS) do
      if params[name] then
        table.insert(texts, params[name])
      end
    end
  end
  for _, text in ipairs(texts) do
    for name in tostring(text):gmatch("%l[%l%d_]*") do
      names[#names + 1] = name ~= "bytes" and name or nil
    end
  end
  table.sort(names)
  return names
end

-- Places the topics on all members but the last, which then joins.
local function draw_cluster(d, policies, hints)
  local members, topics = {}, {}
  for i = 1, 3 + d:roll(5) do
    members[i] = { id = ("m%02d"):format(i), features = { "load" },
      tags = d:pick_each(hints.tags or { rack = { "r" .. i % 3 + 1 } }) }
  end
  for i = 1, 2 + d:roll(4) do
    topics[i] = { name = ("t%03d"):format(i), partitions = 6 + d:roll(10), replicas = d:chance(50) and 2 or nil,
      labels = d:pick_each(hints.labels or {}) }
  end
  local c = veena.cluster{ members = table.move(members, 1, #members - 1, 1, {}), topics = topics }
  return veena.settle({ placement = policies.placement, layout = policies.layout }, c), members
end

-- Disks are 50 to 80% full, so they differ in size, and some have little space left.
local function describe_fleet(d, policies, hints)
  local c, members = draw_cluster(d, policies, hints)
  local description, used, metrics = veena.json(veena.describe(c)), {}, list_metrics(policies)
  for _, a in ipairs(description.assignments) do
    a.stats = { bytes = math.floor(10 * GB * math.exp(0.7 * d:normal())) }
    for _, name in ipairs(metrics) do
      a.stats[name] = 1000 * math.exp(0.7 * d:normal())
    end
    for _, r in ipairs(a.replicas or { { id = a.owner_id } }) do
      used[r.id] = (used[r.id] or 0) + a.stats.bytes
    end
  end
  for _, m in ipairs(members) do
    local bytes = used[m.id] or 0
    m.stats = { bytes = bytes, capacity = bytes > 0 and bytes / (0.5 + 0.3 * d:fraction()) // 1 or d:roll(8) * 30 * GB }
  end
  description.members = members
  return description
end

local Trial = {}
Trial.__index = Trial

---@param property string
---@param text string format
---@param ... any
function Trial:fail(property, text, ...)
  if self.wanted[property] and not self.broken[property] then
    self.broken[property] = text:format(...)
  end
end

-- Notes the goals that have planned changes.
---@param turn veena.Turn
function Trial:observe(turn)
  local names = turn.planned_by or {}
  table.move(names, 1, #names, #self.planners + 1, self.planners)
end

---@param limits veena.RunLimits
---@return table report
function Trial:run(limits)
  local run = leader.new(self.policies, self.brokers.cluster):use(self.brokers)
  function run.observe(turn) self:observe(turn) end
  run.report.converged = run:settle(limits)
  for _, o in ipairs(run.report.overfills) do
    if not o.is_repair or o.disk > 1 then
      self:fail("disks", "the move of %s/%d fills %s to %.0f%%%s", o.topic, o.partition, o.member, 100 * o.disk,
        o.member == self.mute and ", which sends no report" or "")
    end
  end
  return run.report
end

---@param report table
function Trial:fail_restless(report)
  local names, seen = {}, {}
  for i = math.max(1, #self.planners - RECENT), #self.planners do
    local name = self.planners[i]
    names[#names + 1], seen[name] = not seen[name] and name or nil, true
  end
  local text = ("%s and %s in %d minutes, and no end"):format(plural(#report.moves, "move"),
    plural(report.leader_changes, "leader change"), report.seconds // 60)
  if #names > 1 then
    self:fail("goals", "the goals %s take turns: %s", table.concat(names, " and "), text)
  end
  self:fail("rest", "%s", text)
end

-- One member's reports have expired, and a new leader has none at all. Once they all report, the fleet must settle.
---@param d table dice
---@param members table[]
function Trial:play(d, members)
  local brokers = self.brokers
  self.mute = d:pick(members).id
  brokers:set(self.mute, { mute = true })
  brokers:after{ seconds = 330, leader = d:chance(50) and "n2" or nil }
  self:run{ run_s = 1200 }
  brokers:set(self.mute, { mute = false })
  self.mute = nil
  local report = self:run{ limit_s = SETTLE_S }
  for _ = 1, report.converged and HOURS or 0 do
    report = self:run{ limit_s = HOUR_S, quiet_s = HOUR_S }
    if #report.moves <= RESTING_MAX and report.leader_changes <= 10 * RESTING_MAX then
      return
    end
  end
  self:fail_restless(report)
end

---@param policies table<string, userdata> with placement and rebalance
---@param seed integer
---@param hints { tags?: table, labels?: table }
---@param wanted table<string, boolean> properties
---@return table<string, string> messages by broken property
function load_trial.run(policies, seed, hints, wanted)
  local d = dice.new(seed)
  local t = setmetatable({ policies = policies, wanted = wanted, broken = {}, planners = {} }, Trial)
  local ok, fault = pcall(function()
    local description, limit = describe_fleet(d, policies, hints), veena.params(policies.placement).max_disk
    t.brokers = veena.brokers(veena.cluster(description), { seed = seed & 0xffffffff, copy_rate = 0.5 * GB, late_s = 20,
      loss = 0.1, noise = 0.1, size_noise = 0.01, burst = 2, pause_s = 30, stall = 0.05, stall_s = 200,
      max_disk = math.min(1, (math.type(limit) and limit > 0 and limit or 0.85) + 0.01) })
    t:play(d, description.members)
  end)
  if not ok then
    t:fail(wanted.disks and "disks" or wanted.rest and "rest" or "goals",
      "the policy fails when brokers report load: %s", type(fault) == "table" and fault.message or fault)
  end
  return t.broken
end

return load_trial
