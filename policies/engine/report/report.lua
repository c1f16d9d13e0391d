--!veena 2
-- Turns the outcome of a pass into a state and a sentence. No other module has words for an obstacle or a wait.
--
-- There are two sentences. The *reason* is what the policy returns. Specs and stored policies match it, so its words
-- stay as they were released. The *summary* is for people: it speaks of workers and shards where the plan is theirs,
-- and does not call a balance blocked that is as even as the rules allow.

local clock = require "engine.clock"
local fleet = require "engine.read.fleet"
local obstacles = require "engine.report.obstacles"
local rounds = require "engine.admit.rounds"

local report = {}

---@alias engine.State
---| "planned"    # The pass has intents.
---| "moving"     # It has none, because moves are in flight.
---| "held"       # It has none, because the policy's rules hold moves back.
---| "no_members" # No member is eligible.
---| "waiting"    # Time alone will end the wait.
---| "searching"  # Further passes may find a change.
---| "blocked"    # A goal is not met, and no permitted change helps.
---| "limited"    # The fleet is as even as the goals and the parameters allow.
---| "calm"       # Only repairs and drains were asked for, and none is due.
---| "balanced"

---@class engine.Words
---@field member string
---@field partition string
---@field excuses_limits? boolean a balance that a goal or a parameter limits is not called blocked

---@type table<string, engine.Words>
local WORDS = {
  released = { member = "member", partition = "partition" },
  brokers = { member = "member", partition = "partition", excuses_limits = true },
  workers = { member = "worker", partition = "shard", excuses_limits = true },
}

-- The sentences below have $member and $partition in place of those nouns.

local OBSTACLES = {
  in_flight = "moves in flight",
  leaderless = "$partitions without a live owner",
  pinned = "pinned $partitions",
  degraded = "degraded $partitions",
  out_of_sync = "replicas out of sync",
  min_in_sync = "min_in_sync",
  related = "related topics",
  unmoved = "$partitions that have not moved",
  held = "the policy's rules",
  member_share = "the share of the move slots that its source or target already has",
  repair = "a repair, which has the bandwidth of its target until it ends",
  no_target = "too few $members",
  no_better_replica = "the lack of a better replica",
  stopped = "stopped $members",
  silent = "silent $members",
  avoided = "avoided $members",
  demoted = "demoted $members",
  unreported = "missing load reports",
  old_target = "$members with an older data_version",
  old_leader = "leaders with an older data_version",
  sizes = "$partition sizes",
  pacing = "pacing: an exchange needs two slots, and a topic with fewer than 16 shards has one",
  unshared = "the lack of a shared $partition",
  unsized = "$partitions without a reported size",
  other_data = "other data",
  unknown_metric = "an unknown metric",
  recovery_hold = "recovery_hold",
  records_lost = "records_lost",
}

local WAITS = {
  recovery = "until `veena recovery finish`, replicas move only for repairs and drains",
  on_trial = "%s was set aside until a moment ago, so it gets no leaderships yet",
  unreported = "%s has not reported its load",
  unreported_since_election = "%s has not reported its load since the election",
  unsized_arrival = "%s has just received a $partition of unknown size",
  dead_member = "%s is dead and holds %d $partitions",
  silent_member = "%s is silent",
  recent_moves = "%s is uneven, but $partitions moved recently",
  restarting_member = "leaderships are kept for a $member that is restarting",
  target_in_maintenance = "%s is in maintenance; the drain waits for at most %d s more",
  target_unreported = "%s has yet to send its first load report; the drain waits for at most %d s more",
}

-- The goals that only even something out. It is no fault if an earlier goal or a parameter limits them.
local IS_BALANCE = { load = true, replicas = true, topics = true, leaders = true, leader_load = true }

---Fills in the nouns first, so that the names of members and topics stay as they are.
---@type fun(words: engine.Words, template: string, ...: any): string
local function phrase(words, template, ...)
  return template:gsub("%$member", words.member):gsub("%$partition", words.partition):format(...)
end

---Users' specs compare the `reason`, so only the summary has a singular.
---@type fun(words: engine.Words, count: integer, noun: string): string
local function name_count(words, count, noun)
  local is_singular = count == 1 and words ~= WORDS.released
  return ("%d %s%s"):format(count, noun, is_singular and "" or "s")
end

---Without `words`, this uses those of the reason.
---@type fun(obstacle: engine.Obstacle, words: engine.Words?): string
function report.name_obstacle(obstacle, words)
  return obstacle.name or phrase(words or WORDS.released, OBSTACLES[obstacle.code])
end

---@type fun(words: engine.Words, wait: engine.Wait): string
local function describe_wait(words, wait)
  return phrase(words, WAITS[wait.code], table.unpack(wait))
end

---@type fun(plan: engine.Plan): string
local function describe_round(plan)
  return ("a round of balancing starts by %s if the imbalance lasts"):format(clock.format(plan, plan.outcome.round.at))
end

---Without `subject`, the sentence is about a partition that has been named.
---@type fun(refusal: engine.Refusal, subject: string?): string
local function describe_refusal(refusal, subject)
  local text = ("the rule %s holds it back"):format(refusal.rule)
  if subject then
    text = ("the rule %s holds back %s"):format(refusal.rule, subject)
  end
  if refusal.reason then
    return ("%s: %s"):format(text, refusal.reason)
  end
  return text
end

-- ---- the status of a drain ----

---Returns the code and the message of each obstacle, as the status of a drain shows them.
---@return table<engine.Obstacle, string[]>
local function list_drain_obstacles()
  return {
    [obstacles.NO_TARGET] = { "below_replicas", "no other member can take its replica of %s; add a broker, lower the "
      .. "topic's replicas, or decommission with --allow-fewer-replicas" },
    [obstacles.CONSTRAINTS] = { "not_allowed", "the placement policy allows no other member for %s" },
    [obstacles.CAPACITY] = { "disks_full",
      "no other disk has space for %s; add a broker, free space, or raise max_disk" },
    [obstacles.MIN_IN_SYNC] = { "below_min_in_sync",
      "%s would reject writes without its replica; add a broker, or lower min_in_sync" },
    [obstacles.OUT_OF_SYNC] = { "not_in_sync",
      "its replica of %s is dropped once the others are in sync, and none is in maintenance" },
    [obstacles.AVOIDED] = { "target_avoided",
      "the only members that could take %s are delayed or avoided; see `veena members`" },
    [obstacles.SILENT] = { "target_silent", "the members that could take %s send no heartbeats" },
    [obstacles.PROTECTIONS.records_lost] = { "records_lost", "%s has lost records, and the members that could take it "
      .. "may have an old log of it; save those logs and run `veena topics accept-loss`, or add a broker" },
    [obstacles.PROTECTIONS.recovery_hold] = { "recovery_hold", "the members that could take %s have not reported, or "
      .. "have a log of it that is at risk; see `veena recovery status`" },
    [obstacles.PINNED] = { "pinned", "%s is pinned; move it by hand, or unpin it" },
    [obstacles.LEADERLESS] = { "leaderless", "%s has no live leader to copy from" },
  }
end

---@type fun(plan: engine.Plan, m: engine.Member, p: engine.Partition, obstacle: engine.Obstacle)
function report.blocked_drain(plan, m, p, obstacle)
  local name = ("%s/%d"):format(p.topic, p.partition)
  local known = list_drain_obstacles()[obstacle]
  if known then
    plan.cluster:blocked(m.id, known[1], known[2]:format(name))
  else
    local message = ("the move of %s is blocked by %s"):format(name, report.name_obstacle(obstacle))
    plan.cluster:blocked(m.id, "not_planned", message)
  end
end

---@type fun(plan: engine.Plan, m: engine.Member, to: engine.Member, wait: engine.Wait)
function report.waiting_drain(plan, m, to, wait)
  local message = ("%s, or until %s is cordoned"):format(describe_wait(WORDS.released, wait), to.id)
  plan.cluster:blocked(m.id, "waiting", message)
end

---A drain that a rule only slows down is not waiting.
---@type fun(plan: engine.Plan)
local function report_held_drains(plan)
  for _, m in ipairs(plan.members) do
    local first = plan.outcome.held_drains[m]
    if first and not (plan.flight.is_leaving[m] or plan.slots.leaving_bytes[m]) then
      local subject = ("the move of %s/%d"):format(first.p.topic, first.p.partition)
      plan.cluster:blocked(m.id, "waiting", describe_refusal(first.refusal, subject))
    end
  end
end

-- ---- lost protection ----

---@type fun(bytes: number): string
local function format_bytes(bytes)
  local units = { "KiB", "MiB", "GiB", "TiB", "PiB" }
  local unit = 1
  while bytes >= 1024 ^ (unit + 1) and unit < #units do
    unit = unit + 1
  end
  return ("%.1f %s"):format(bytes / 1024 ^ unit, units[unit])
end

---Returns the obstacle and its remedy.
---@type fun(gap: engine.Gap, other_gaps: integer): string
function report.describe_gap(gap, other_gaps)
  local text
  if gap.lacking_bytes then
    text = ("%s is full, and lacks %s; add a broker there, free space, or raise max_disk")
      :format(gap.domain, format_bytes(gap.lacking_bytes))
  elseif gap.obstacle == obstacles.OLD_TARGET then
    text = ("the brokers of %s have an older data_version than the leader; upgrade them"):format(gap.domain)
  else
    text = ("the goal %s keeps replicas out of %s; add a broker there, or rank that goal lower")
      :format(report.name_obstacle(gap.obstacle), gap.domain)
  end
  if other_gaps > 0 then
    return ("%s (and %d more obstacle%s)"):format(text, other_gaps, other_gaps == 1 and "" or "s")
  end
  return text
end

-- ---- the queue ----

---Gives each postponed move its `code` and `reason`. Most of them share an obstacle, which is put into words once.
---@type fun(plan: engine.Plan, words: engine.Words)
local function describe_postponed(plan, words)
  local record = plan.outcome
  local list = record.postponed
  local reasons = { [obstacles.MAX_MOVES] = "no move slot is free",
    [obstacles.ROUND] = record.round and describe_round(plan) }
  for i = 1, #list do
    local wait = list[i]
    local obstacle = wait.obstacle
    if obstacle then
      reasons[obstacle] = reasons[obstacle] or ("it is blocked by " .. report.name_obstacle(obstacle, words))
      wait.code = obstacle.code
      wait.reason = reasons[obstacle]
      if obstacle == obstacles.COOLDOWN then
        wait.reason = ("%s until %s"):format(wait.reason, clock.format(plan, wait.at))
      end
    else
      wait.code = "rule"
      wait.rule = wait.refusal.rule
      wait.reason = describe_refusal(wait.refusal)
    end
  end
end

---@type fun(plan: engine.Plan, words: engine.Words): table
local function describe_queue(plan, words)
  local queue = { repairs = 0, repair_bytes = 0, drains = 0, drain_bytes = 0, sources = {} }
  local risks = require("engine.list.risks").read(plan)
  if plan.flight.has_drain or risks.groups[1] or next(risks.causes) then
    queue = require("engine.report.backlog").count(plan)
  end
  describe_postponed(plan, words)
  queue.waits = plan.outcome.postponed
  queue.rules = {}
  for i, hold in ipairs(plan.outcome.holds) do
    queue.rules[i] = { name = hold.refusal.rule, cause = hold.cause, count = hold.count, topic = hold.topic,
      partition = hold.partition, reason = hold.refusal.reason }
  end
  return queue
end

-- ---- the plan ----

---Returns true if the note only says that a goal or a parameter works as it was meant to.
---@type fun(note: engine.Note): boolean
local function is_limit(note)
  local code = note.obstacle.code
  return IS_BALANCE[note.goal.balances] == true and (code == "goal" or code == "parameter")
end

---@type fun(words: engine.Words, note: engine.Note): string
local function describe_note(words, note)
  local obstacle = report.name_obstacle(note.obstacle, words)
  return ("%s (goal %s, blocked by %s)"):format(note.subject, note.goal.name, obstacle)
end

---@type fun(words: engine.Words, notes: engine.Note[]): string
local function describe_notes(words, notes)
  local blocks = {}
  local limits = {}
  for _, note in ipairs(notes) do
    if words.excuses_limits and is_limit(note) then
      table.insert(limits, ("as %s allows (%s)"):format(note.obstacle.name, note.subject))
    else
      table.insert(blocks, describe_note(words, note))
    end
  end
  local parts = {}
  if blocks[1] then
    table.insert(parts, "blocked: " .. table.concat(blocks, "; "))
  end
  if limits[1] then
    table.insert(parts, "as even " .. table.concat(limits, ", and "))
  end
  return table.concat(parts, "; ")
end

---@type fun(notes: engine.Note[]): engine.State
local function classify_notes(notes)
  for _, note in ipairs(notes) do
    if not is_limit(note) then
      return "blocked"
    end
  end
  return "limited"
end

---Names each rule once. A balance is uneven while its moves are held, so only the other goals' notes follow.
---@type fun(words: engine.Words, record: engine.Outcome): string
local function describe_holds(words, record)
  local parts = {}
  local is_named = {}
  for _, hold in ipairs(record.holds) do
    if not is_named[hold.refusal.rule] then
      is_named[hold.refusal.rule] = true
      local subject = ("%s/%d (%s)"):format(hold.topic, hold.partition, hold.cause)
      table.insert(parts, describe_refusal(hold.refusal, subject))
    end
  end
  for _, note in ipairs(record.notes) do
    if not IS_BALANCE[note.goal.balances] and note.obstacle ~= obstacles.IN_FLIGHT then
      table.insert(parts, describe_notes(words, { note }))
    end
  end
  return "held: " .. table.concat(parts, "; ")
end

---Returns the state of the pass and its sentence. The first case that applies counts.
---@type fun(plan: engine.Plan, unexamined: integer, words: engine.Words): engine.State, string
local function conclude(plan, unexamined, words)
  local record = plan.outcome
  local slots = plan.slots
  local cooldown = record.ends_at and "; a cooldown ends at " .. clock.format(plan, record.ends_at) or ""
  if plan.intents[1] then
    return "planned", ("%s to balance %s"):format(name_count(words, #plan.intents, "move"),
      name_count(words, #plan.eligible, words.member))
  elseif record.awaited and slots.moving == 0 then
    return "waiting", "waiting: " .. describe_wait(words, record.awaited)
  elseif slots.moving > 0 or slots.moves <= 0 then
    local moves = name_count(words, slots.moving - #slots.deferred, "move")
    return "moving", moves .. (moves == "1 move" and " is in flight" or " are in flight")
  elseif record.holds[1] then
    return "held", describe_holds(words, record) .. cooldown
  elseif record.round then
    return "waiting", ("waiting: the goal %s is not met, and %s%s")
      :format(record.round.goal.name, describe_round(plan), cooldown)
  elseif not plan.eligible[1] then
    return "no_members", phrase(words, "no $member can take $partitions")
  end
  local notes = record.notes[1] and describe_notes(words, record.notes)
  local so_far = notes and "; so far " .. notes or ""
  if record.settling then
    return "waiting", ("waiting: %s has yet to free or report disk space after recent moves%s")
      :format(record.settling.id, so_far)
  elseif record.unfinished_goal then
    return "searching", ("searching: goal %s continues in the next pass%s"):format(record.unfinished_goal.name, so_far)
  elseif unexamined > 0 then
    return "searching", phrase(words, "searching: %d $partitions have yet to be examined%s", unexamined, so_far)
  elseif notes then
    return classify_notes(record.notes), notes .. cooldown
  elseif plan.first_error then
    return "blocked", "blocked: " .. plan.first_error
  elseif record.wait then
    local holds_up_nothing = plan.is_calm and not plan.is_early -- Only drains wait in a calm pass, for reports.
    return holds_up_nothing and "calm" or "waiting", "waiting: " .. describe_wait(words, record.wait)
  elseif plan.is_calm then
    return "calm", phrase(words, "no $member is draining")
  end
  return "balanced", "balanced"
end

---@type fun(notes: engine.Note[], words: engine.Words): table[]
local function list_obstacles(notes, words)
  local list = {}
  for i, note in ipairs(notes) do
    list[i] = { goal = note.goal.name, code = note.obstacle.code, name = note.obstacle.name,
      reason = describe_note(WORDS.released, note), summary = describe_notes(words, { note }) }
  end
  return list
end

---Returns true if every later pass would end as this one has, for as long as the cluster stays the same. A user's code
---can read the clock unseen. The worklist changes with each run, and the core has timers of its own for workers and
---for a recovery.
---@type fun(plan: engine.Plan, state: engine.State): boolean
local function is_final(plan, state)
  local is_at_rest = state == "balanced" or state == "limited" or state == "blocked"
  local has_used_worklist = plan.batch and plan.batch.items[1]
  if not is_at_rest or plan.depends_on_time or has_used_worklist then
    return false
  elseif plan.is_restoring or plan.has_held_partitions or fleet.is_of_workers(plan) then
    return false
  end
  local is_built_in = not (plan.is_pushed or plan.has_allowed) and plan.cluster:overview().is_built_in
  return is_built_in and not clock.has_mattered(plan)
end

---The core lets such a plan yield to a burst of creates, whose partitions close the same gaps without moves.
---@type fun(plan: engine.Plan): boolean
local function only_evens_counts(plan)
  for _, intent in ipairs(plan.intents) do
    if intent.goal ~= "replicas" and intent.goal ~= "topics" and intent.goal ~= "leaders" then
      return false
    end
  end
  return true
end

---Reports the outcome to the core, and returns the reason. `unexamined` counts the partitions that the hooks have yet
---to be asked about.
---@type fun(plan: engine.Plan, unexamined: integer): string
function report.finish(plan, unexamined)
  local words = fleet.is_of_workers(plan) and WORDS.workers or WORDS.brokers
  local notes = plan.outcome.notes
  local state, reason = conclude(plan, unexamined, WORDS.released)
  local summary = reason
  if state == "balanced" then
    reason = reason .. require("engine.list.audit").summarize(plan)
    summary = reason
  elseif notes[1] or words == WORDS.workers or state == "planned" or state == "moving" then
    summary = select(2, conclude(plan, unexamined, words))
  end
  if plan.outcome.held_drains then
    report_held_drains(plan)
  end
  plan.cluster:outcome{ state = state, reason = reason, summary = summary, obstacles = list_obstacles(notes, words),
    planned_by = plan.outcome.planned_by, queue = describe_queue(plan, words), is_final = is_final(plan, state),
    round = plan.round.memory, average_s = rounds.find_period(plan), only_evens_counts = only_evens_counts(plan) }
  return reason
end

return report
