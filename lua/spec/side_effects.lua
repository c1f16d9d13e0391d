-- Find the moves that a change of settings, labels, cordons, maintenance or pauses would cause. The commands run this
-- on a copy of the cluster's state, and the leader runs it for the dashboard.

local controller = require "veena.spec.controller"
local format_bytes = require "veena.spec.format_bytes"
local labels = require "veena.spec.labels"
local plural = require "veena.spec.plural"
local veena = require "veena.spec"
local workers = require "veena.spec.workers"

local side_effects = {}

local MOVES_SHOWN = 5

---@class veena.StateChange
---@field settings? table<string, number|string>
---@field labels? table<string, veena.LabelChange> by member id
---@field topic_labels? table<string, veena.LabelChange> by topic
---@field cordoned? table<string, boolean> by member id
---@field ends_maintenance? string[] member ids
---@field resume? string the kind of a policy that is paused

---@class veena.CausedMove
---@field topic string
---@field partition integer
---@field from? string
---@field to string
---@field bytes? number
---@field reason? string
---@field is_shard? boolean

---@class veena.SideEffects
---@field moves veena.CausedMove[]
---@field leader_changes integer
---@field is_complete boolean false if time ran out, so that more may move

---@class veena.Outcome where a simulation ends, including the moves that the rebalance's rules only put off
---@field moves veena.CausedMove[]
---@field leader_changes integer
---@field converged boolean
---@field cluster table

---Returns a copy of one fleet with the part of the change that concerns it, or nil if no part does.
---@param c table the cluster of the brokers, or of a group of workers
---@param change veena.StateChange
---@param is_of_workers boolean
---@return table?
local function apply(c, change, is_of_workers)
  local own = { labels = {}, topic_labels = {} }
  for id, values in pairs(change.labels or {}) do
    if c:member(id) then
      own.labels[id] = values
    end
  end
  for topic, values in pairs(change.topic_labels or {}) do
    if workers.has_topic(c, topic) then
      own.topic_labels[topic] = values
    end
  end
  local changed = labels.apply(c, own)
  for id, is_cordoned in pairs(change.cordoned or {}) do
    if c:member(id) then
      changed = controller.copy(changed)
      controller.cordon(changed, id, is_cordoned)
    end
  end
  for _, id in ipairs(change.ends_maintenance or {}) do
    if c:member(id) then
      changed = controller.copy(changed)
      controller.end_maintenance(changed, id)
    end
  end
  for name, value in pairs(change.settings or {}) do
    local limits_only_brokers = name == "max_moves" and value ~= 0 and c:setting(name) ~= 0
    if not (is_of_workers and limits_only_brokers) then
      changed = changed:with{ settings = { [name] = value } }
    end
  end
  if changed == c and not change.resume then
    return nil
  end
  return changed
end

---Uses at most half of the remaining time, because the result may need another run to compare it with.
---@param policies table<string, userdata>
---@param c table
---@param deadline_ms number
---@param paused? string
---@return veena.Outcome
local function run(policies, c, deadline_ms, paused)
  if paused == "rebalance" then
    return { moves = {}, leader_changes = 0, converged = true, cluster = c }
  end
  local scenario = { deadline_ms = (veena.now_ms() + deadline_ms) / 2, paused = paused, skips_scores = true }
  local report, final, later = veena.simulate(policies, c, scenario)
  local held = report.held or { moves = {}, leader_changes = 0, converged = report.converged }
  return {
    moves = table.move(held.moves, 1, #held.moves, #report.moves + 1, report.moves),
    leader_changes = report.leader_changes + held.leader_changes,
    converged = held.converged,
    cluster = later or final,
  }
end

---@param move veena.CausedMove
---@return string
local function source_of(move)
  return ("%s/%d %s"):format(move.topic, move.partition, move.from or "")
end

---Returns the moves of replicas that would stay where they are without the change.
---@param moves veena.CausedMove[]
---@param due veena.CausedMove[]
---@return veena.CausedMove[]
local function subtract(moves, due)
  local is_due = {}
  for _, move in ipairs(due) do
    is_due[source_of(move)] = true
  end
  local rest = {}
  for _, move in ipairs(moves) do
    if not is_due[source_of(move)] then
      table.insert(rest, move)
    end
  end
  return rest
end

---@param moves veena.CausedMove[]
---@param ids string[]
---@return veena.CausedMove[] moves those that leave one of the members
local function select_from(moves, ids)
  local is_source = {}
  for _, id in ipairs(ids) do
    is_source[id] = true
  end
  local selected = {}
  for _, move in ipairs(moves) do
    if is_source[move.from] then
      table.insert(selected, move)
    end
  end
  return selected
end

---@param policies table<string, userdata>
---@param c table
---@param change veena.StateChange
---@param is_of_workers boolean
---@param deadline_ms number
---@return veena.SideEffects
local function find_in_fleet(policies, c, change, is_of_workers, deadline_ms)
  local changed = apply(c, change, is_of_workers)
  if not changed then
    return { moves = {}, leader_changes = 0, is_complete = true }
  end
  local with = run(policies, changed, deadline_ms)
  if not with.moves[1] and with.leader_changes == 0 then
    return { moves = {}, leader_changes = 0, is_complete = with.converged }
  end
  if change.ends_maintenance then -- A run without the change would wait for the grant to expire, and then do the same.
    local rebuilt = select_from(with.moves, change.ends_maintenance)
    return { moves = rebuilt, leader_changes = 0, is_complete = with.converged }
  end
  local without = run(policies, c, deadline_ms, change.resume)
  if not without.converged then -- Any of the moves may have been due.
    return { moves = {}, leader_changes = 0, is_complete = false }
  end
  local moves = subtract(with.moves, without.moves)
  -- While moves are due, the smallest difference can make the balance pick other partitions. The change has not caused
  -- those moves if it leaves the cluster at rest once the due moves are done.
  if moves[1] and without.moves[1] then
    local later = run(policies, apply(without.cluster, change, is_of_workers) or without.cluster, deadline_ms)
    if later.converged and not later.moves[1] then
      return { moves = {}, leader_changes = later.leader_changes, is_complete = true }
    end
  end
  local leader_changes = math.max(with.leader_changes - without.leader_changes, 0)
  return { moves = moves, leader_changes = leader_changes, is_complete = with.converged }
end

---Returns what moves with the change, and would not move without it.
---@param policies table<string, userdata> the active ones, by kind
---@param brokers table
---@param groups table[] the test clusters of the workers
---@param change veena.StateChange
---@param deadline_ms number a value of veena.now_ms()
---@return veena.SideEffects
function side_effects.find(policies, brokers, groups, change, deadline_ms)
  local total = find_in_fleet(policies, brokers, change, false, deadline_ms)
  for _, group in ipairs(groups) do
    local found = find_in_fleet(policies, group, change, true, deadline_ms)
    for _, move in ipairs(found.moves) do
      move.is_shard = true
      table.insert(total.moves, move)
    end
    total.is_complete = total.is_complete and found.is_complete
  end
  return total
end

---@param move veena.CausedMove
---@return string
local function describe_move(move)
  if not move.from then
    return ("%s/%d to %s"):format(move.topic, move.partition, move.to)
  end
  return ("%s/%d from %s to %s"):format(move.topic, move.partition, move.from, move.to)
end

---@param found veena.SideEffects
---@param is_put_off boolean the rebalance is paused
---@return string such as "this change moves 7 replicas (2 GiB): t/0 from b1 to b3, ..."
local function describe_moves(found, is_put_off)
  local counts = { replica = 0, shard = 0 }
  local bytes = 0
  local examples = {}
  for i, move in ipairs(found.moves) do
    if move.is_shard then
      counts.shard = counts.shard + 1
    else
      counts.replica = counts.replica + 1
      bytes = bytes + (move.bytes or 0)
    end
    if i <= MOVES_SHOWN then
      examples[i] = describe_move(move)
    end
  end
  local parts = {}
  for _, noun in ipairs{ "replica", "shard" } do
    if counts[noun] > 0 then
      table.insert(parts, plural(counts[noun], noun))
    end
  end
  if bytes > 0 then
    parts[1] = ("%s (%s)"):format(parts[1], format_bytes(bytes))
  end
  if #found.moves > MOVES_SHOWN then
    table.insert(examples, "...")
  end
  local amount = table.concat(parts, " and ")
  if not found.is_complete then
    amount = "at least " .. amount
  end
  if is_put_off then
    amount = amount .. " once the rebalance resumes"
  end
  return ("this change moves %s: %s"):format(amount, table.concat(examples, ", "))
end

---Returns the sentences that the commands and the dashboard show.
---@param found veena.SideEffects
---@param is_put_off boolean the rebalance is paused
---@return { code: string, message: string }[]
function side_effects.describe(found, is_put_off)
  local effects = {}
  if found.moves[1] then
    table.insert(effects, { code = "moves", message = describe_moves(found, is_put_off) })
  elseif not found.is_complete then
    return { { code = "not_reviewed", message = "could not check which replicas would move: the simulation did not " ..
      "come to rest in time; `veena simulate` has no time limit" } }
  end
  if found.leader_changes > 0 then
    local message = ("this change gives %d of the partitions another leader"):format(found.leader_changes)
    table.insert(effects, { code = "leader_changes", message = message })
  end
  return effects
end

return side_effects
