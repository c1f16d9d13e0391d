-- Try a liveness policy on members that fall silent, become slow, crash and stop. A healthy cluster gives it no work.
--
-- Each trial has the cluster's members and settings, but only one partition. So it takes little time however many
-- partitions there are, and writes can wait for a member even before the first topic exists.

local leader = require "veena.spec.leader"
local rules = require "veena.spec.rules"
local samples = require "veena.spec.samples"
local veena = require "veena.spec"

local faults = {}

faults.NAMES = { "silent", "slow", "crashed", "stopped" }

local MEMBERS_MAX = 10 -- that are tried
local REPLICAS = 3
local PATIENCE_S = 3600 -- beyond the times in the settings
local DEAD_STEPS_S = { 60, 3600, 30 * 86400 } -- after each, the rules for dead members are called
local STATES = { silent = "is silent", slow = "is slow", crashed = "has crashed", stopped = "has stopped cleanly" }

---@class veena.FaultTrial
---@field rows table<string, string>[] each has a `member`, and by fault the first verdict on it in words
---@field untried integer the combinations of tags and labels that have no row
---@field errors string[] each distinct error of the policy
---@field warnings string[] the built-in rules that it drops, and its likely mistakes

-- Returns a description without topics or evidence, and with enough brokers for a replicated partition.
local function describe_members(c)
  local d, brokers = veena.json((veena.describe(c, ""))), {}
  d.topics, d.assignments, d.pending = {}, {}, nil
  for _, m in ipairs(d.members) do
    m.evidence, m.withheld = nil, nil
    if m.status == "alive" then
      m.silent_s, m.last_heartbeat, m.fault, m.fault_reason = 0, nil, nil, nil
    end
    if m.status == "alive" and m.placeable and not m.draining then
      table.insert(brokers, m.id)
    end
  end
  while #brokers < REPLICAS do
    table.insert(brokers, "veena-sample-" .. #brokers + 1)
    table.insert(d.members, { id = brokers[#brokers], kind = "broker" })
  end
  return d, brokers
end

-- Gives the description one partition that the member follows. It is modelled on a topic that the member has.
local function add_partition(d, c, id, brokers)
  local a = c:member(id) and c:copies(id)()
  local model = a and c:topic(a.topic) or { name = "veena-sample", replicas = REPLICAS }
  local replicas = {}
  for _, other in ipairs(brokers) do
    if other ~= id and #replicas < math.max(model.replicas, 2) - 1 then
      table.insert(replicas, { id = other })
    end
  end
  table.insert(replicas, { id = id })
  d.topics = { { name = model.name, partitions = 1, replicas = #replicas, labels = model.labels,
    min_in_sync = model.min_in_sync and math.min(model.min_in_sync, #replicas) } }
  d.assignments = { { topic = model.name, partition = 0, owner_id = replicas[1].id, replicas = replicas } }
end

-- Only their errors matter, so the clock jumps.
local function try_rules_for_dead(run)
  run.sees_dead = false
  for _, seconds in ipairs(DEAD_STEPS_S) do
    run:advance(seconds)
  end
end

-- Returns the first verdict on the member, or nil. Raises the policy's fault.
local function find_verdict(policies, cluster, fault, id, deadline_ms)
  local run = leader.start(policies, cluster)
  run.paused, run.deadline_ms = { placement = true, failover = true }, deadline_ms
  if fault == "crashed" or fault == "stopped" then -- A member that has crashed starts again at once.
    run:apply_events{ [fault] = { id } }
  else
    table.insert(run[fault], id)
  end
  local limit_s = math.max(cluster:setting("dead_after_s"), cluster:setting("failover_after_s"))
  for _, stop in ipairs{ 1, limit_s + PATIENCE_S } do
    while run.now_s < stop do
      run:advance(stop - run.now_s)
      for _, v in ipairs(run.report.verdicts) do
        if v.member == id then
          if v.action == "dead" and run.sees_dead then
            try_rules_for_dead(run)
          end
          return v
        end
      end
    end
  end
end

-- Returns the members to try, and the number of combinations of tags and labels that they leave out.
local function list_samples(c, brokers)
  local members, left_out = samples.choose(c:members{ status = "alive", placeable = true, draining = false },
    MEMBERS_MAX)
  return members[1] and members or { { id = brokers[1] } }, left_out
end

---@param v table a verdict in the report of a simulation
---@return string
function faults.describe_verdict(v)
  if v.topic then
    return ("abort %s/%d"):format(v.topic, v.partition)
  elseif v.for_s == 0 then
    return v.action .. " ends"
  end
  return v.for_s and ("%s for %g s"):format(v.action, v.for_s) or v.action
end

local function list_warnings(policy)
  local warnings = veena.inspect(policy).warnings
  for _, name in ipairs(rules.dropped(policy)) do
    table.insert(warnings, ("this liveness policy drops the built-in rule %s, which %s")
      :format(name, rules.PURPOSES[name]))
  end
  return warnings
end

---Tries one member of each combination of tags and labels, or a sample of those.
---@param policies table<string, userdata> by kind
---@param c table cluster
---@param deadline_ms? number no further member is tried after this value of veena.now_ms()
---@return veena.FaultTrial
function faults.try(policies, c, deadline_ms)
  local d, brokers = describe_members(c)
  local rows, errors, seen = veena.list(), {}, {}
  local members, left_out = list_samples(c, brokers)
  for _, m in ipairs(members) do
    local id = m.id
    add_partition(d, c, id, brokers)
    local cluster, row = veena.cluster(d), { member = id }
    for _, fault in ipairs(faults.NAMES) do
      local ok, outcome = pcall(find_verdict, policies, cluster, fault, id, deadline_ms)
      if ok then
        row[fault] = outcome and ("%s, after %.0f s"):format(faults.describe_verdict(outcome), outcome.at_s)
          or "no verdict"
      elseif type(outcome) ~= "table" or not outcome.kind then
        error(outcome, 0)
      else
        local key = outcome.cause -- The same error for another member says nothing new.
        if not seen[key] then
          table.insert(errors, ("the liveness policy fails if %s %s: %s"):format(id, STATES[fault], outcome.message))
        end
        row[fault], seen[key] = "error", true
      end
    end
    if deadline_ms and veena.now_ms() > deadline_ms then
      break -- The clock has jumped for this member, so its errors count but its times are wrong.
    end
    table.insert(rows, row)
  end
  table.sort(rows, function(a, b) return a.member < b.member end)
  return { rows = rows, untried = left_out + #members - #rows, errors = errors,
    warnings = list_warnings(policies.liveness) }
end

return faults
