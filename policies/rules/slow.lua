--!veena 2
-- A broker that has held up writes for slow_after_s is set aside, unless that would only move the waits elsewhere.
--
-- It hands over its leaderships and leaves the in-sync sets. A partition keeps two in-sync replicas while writes are
-- only somewhat slow. Above second_replica_wait_s they have all but stopped, and it keeps only its min_in_sync,
-- until the broker keeps up again.
--
-- If the link between two brokers is slow both ways, the core chooses one end, and that one is set aside.

local BACKOFF_MAX = 32     -- times set_aside_s
local EXEMPT_PERIODS = 360 -- times failover_after_s

local rule = { name = "slow" }

-- Returns why setting this broker aside would only rotate the leaderships, or nil.
local function why_futile(cluster, evidence)
  local slow = evidence.slow or evidence.slow_link
  local last = evidence.set_aside
  -- This holds while the waits that outlasted the measure go on. Later ones have another cause.
  local was_in_vain = last.lifted and last.rule == rule.name and slow.spell_age_s >= last.age_s - last.for_s
  if was_in_vain and last.age_s < EXEMPT_PERIODS * cluster:setting("failover_after_s") then
    return "setting it aside did not help the last time"
  elseif slow.came_from then
    return "the load came with the leaderships of " .. slow.came_from
  elseif slow.shared then
    return "too few other replicas are faster"
  elseif slow == evidence.slow_link and not slow.avoidable then
    return "no partition that they share can spare a replica"
  end
end

-- The evidence outlasts the last wait by some seconds, in which the broker may have recovered.
local function is_still_waiting(cluster, slow)
  local last_wait_age_s = slow.age_s - slow.for_s
  return last_wait_age_s <= math.max(cluster:setting("failover_after_s") / 5, 1)
end

-- The broker is tried again when the measure ends. Each trial that fails holds up writes, so the time doubles.
local function next_length_s(last, params)
  local last_s = last.rule == rule.name and last.for_s or 0
  return math.min(math.max(2 * last_s, params.set_aside_s), BACKOFF_MAX * params.set_aside_s)
end

---@type fun(other_id: string, own_id: string): string
local function name_link(other_id, own_id)
  return ("the link between %s and %s"):format(other_id, own_id)
end

---@type fun(measure: table, link: string): boolean
local function is_for_link(measure, link)
  return measure.reason ~= nil and measure.reason:sub(-#link) == link
end

---Returns whether the other end was set aside for the link to this broker, and this one has not been set aside since.
---@type fun(cluster: table, member: table, own: table, peer_id: string): boolean
local function was_peer_set_aside(cluster, member, own, peer_id)
  local peer = cluster:evidence()[peer_id]
  if not (peer and is_for_link(peer.set_aside, name_link(member.id, peer_id))) then
    return false
  end
  return own.count == 0 or own.age_s > peer.set_aside.age_s
end

---Returns the words for the slow link that the waits are due to, or nil if the broker itself is slow.
---@type fun(cluster: table, member: table, evidence: table): string?
local function name_slow_link(cluster, member, evidence)
  local slow = evidence.slow or evidence.slow_link
  if not (slow and slow.peer) then
    return nil
  end
  local name = name_link(slow.peer, member.id)
  local last = evidence.set_aside
  -- Once an end has been set aside, the waits may go only one way. First it hands over its leaderships, and only the
  -- other end waits. Then it returns and leads again, but may lag too much to rejoin the other's in-sync sets.
  if not evidence.slow or is_for_link(last, name) or was_peer_set_aside(cluster, member, last, slow.peer) then
    return name
  end
end

---Decides about a broker, or the end of a link, for which writes have waited.
---@type liveness.Hook
local function decide_on_waits(cluster, member, evidence, params)
  local slow = evidence.slow or evidence.slow_link
  local last = evidence.set_aside
  -- A broker on trial is already known to be slow, so one long wait ends the trial.
  local is_on_trial = last.active and last.trials ~= nil
  if not (slow and params.set_aside_slow and (is_on_trial or slow.for_s >= params.slow_after_s)) then
    return nil
  end

  local link = name_slow_link(cluster, member, evidence)
  local futile = why_futile(cluster, evidence)
  if futile and not last.active then
    return { reason = ("%s is slow, but %s"):format(link or "it", futile) }
  elseif futile or not is_still_waiting(cluster, slow) then
    return nil
  end

  -- Both ends of a slow link have working disks, so no partition gives up its second replica for one.
  local floor = 2
  if slow.wait_s > params.second_replica_wait_s and not link then
    floor = 1
  end
  local reason = ("writes to %s/%d waited %.1f s for %s"):format(slow.topic, slow.partition, slow.wait_s, link or "it")
  if not last.active then
    return { set_aside = { for_s = next_length_s(last, params), floor = floor, reason = reason } }
  elseif floor < last.floor then -- The waits have grown on the partitions that kept the broker, or took it back.
    return { set_aside = { for_s = last.for_s, floor = floor, reason = reason } }
  end
end

---Returns why the broker should rejoin the partitions that have one in-sync replica without it, or nil.
---@type fun(cluster: table, evidence: table): string?
local function why_rejoin(cluster, evidence)
  local kept_out = evidence.kept_out
  local last = evidence.set_aside
  local is_awaited = evidence.slow and is_still_waiting(cluster, evidence.slow)
  if not kept_out or is_awaited or last.age_s >= last.for_s then
    return nil
  end

  local period_s = cluster:setting("failover_after_s")
  if kept_out.keeps_up_s and kept_out.keeps_up_s >= period_s / 2 then
    return "it keeps up again"
  end
  -- Without writes, or under a leader that reports only lags, nothing but a trial shows that the broker has recovered.
  -- The next report of a lag can take as long as the lag itself.
  local delay_s = period_s / 2 * 2 ^ (last.trials or 0)
  if kept_out.lag_age_s >= delay_s + math.min(kept_out.lag_s, period_s) then
    return "it is tried again"
  end
end

---@type liveness.Hook
function rule.decide(cluster, member, evidence, params)
  local last = evidence.set_aside
  if last.active and last.rule ~= rule.name then
    return nil
  elseif last.active and last.moved_to then
    -- The load has moved with the leaderships. The broker returns at once, since its partitions are safer with it.
    return { set_aside = { for_s = 0, reason = ("writes now wait for %s instead"):format(last.moved_to) } }
  end

  local why = why_rejoin(cluster, evidence)
  if why then
    local reason = ("writes waited for it, but %s where a partition needs a second replica"):format(why)
    return { set_aside = { for_s = last.for_s, floor = 2, reason = reason } }
  end
  return decide_on_waits(cluster, member, evidence, params)
end

return rule
