-- Reports to veena what this broker cannot serve, and which leaders it cannot reach.
--
-- Only partitions in `node.troubled` are examined: those with a callback that waits or fails, a takeover in progress,
-- or a report from the driver. The whole list is sent whenever it changes.

local api = require "veena.member.api"
local damage = require "veena.member.damage"
local loop = require "veena.member.loop"
local output = require "veena.text.output"

local ITEMS_MAX = 1000 -- per request
local ACCUSATIONS_MAX = 1000 -- The rest follow once these leaders have been replaced.
local REASON_MAX = 200 -- bytes
local CHECK_S = 0.2
local GAP_S = 0.05 -- between two reports
-- A callback can alternate between failing on real work and succeeding on none, so one success is not a recovery.
local RECOVERY_CALLS, RECOVERY_S = 3, 1
local PERIOD_MIN_S = 3 -- Deadlines are measured in leases, but a busy machine must be able to meet them.
local SILENT_PERIODS = 60 -- A driver that reports no progress gets this many, since it may only be slow.

---@class member.Trouble
---@field called number? when the running callback started
---@field failing_since number? when the first failed callback of this term started, unless it has recovered
---@field problem any the last error
---@field successes integer? calls that have succeeded since that error
---@field succeeded number? when the first of them did
---@field term string? the term that the next four fields belong to
---@field began number?
---@field progressed number?
---@field progress string?
---@field accusation string?
---@field declared string? the fault that the driver has reported
---@field reported string? the fault that was found; it stands until the callbacks recover
---@field doubtful boolean? only `follow` has failed, so the cause may lie with the leader
---@field patience integer? the factor for the deadline of a takeover, which doubles after each that was abandoned
---@field abandoned string? the last term in which one was

local faults = {}

local function trouble_of(p)
  local t = p.trouble
  if t.term ~= p.term then
    t.term, t.began, t.progressed, t.progress, t.accusation, t.failing_since = p.term, loop.now(), nil, nil, nil, nil
    t.patience = t.abandoned and (t.patience or 1) * 2 or t.patience
    t.abandoned = nil
  end
  return t
end

local function recover(t)
  t.failing_since, t.problem, t.reported, t.successes, t.succeeded = nil, nil, nil, nil, nil
end

local function is_starting(p)
  return p.lead ~= nil and p.lead.leo == nil and p.resigned ~= p.term
end

-- When a leader that had started stopped returning its log end, or nil.
local function unready_since(p)
  return p.lead and p.resigned ~= p.term and p.lead.unready_since or nil
end

-- With several followers of which none keeps up, the leader is the likelier cause of their errors.
local function is_leader_alone(a)
  for _, replica in ipairs(a.replicas) do
    if replica.in_sync and replica.id ~= a.owner_id then
      return false
    end
  end
  return #a.replicas > 2
end

local function check_soon(p)
  p.node.troubled[p] = true
  p.node.faults_due:notify()
end

---- What the library observes

-- Call when a callback has had to wait.
---@param p member.Partition
function faults.waiting(p)
  trouble_of(p).called, p.node.troubled[p] = loop.now(), true
end

-- Call after each callback.
---@param p member.Partition
---@param started number
---@param ok boolean
---@param problem any
function faults.finished(p, started, ok, problem)
  damage.record(p.node, p.key, problem)
  if p.node.damaged[p.key] then
    p.node.troubled[p] = true
  end
  if ok and not p.node.troubled[p] and not is_starting(p) and not unready_since(p) then
    return
  end
  local t = trouble_of(p)
  t.called, p.node.troubled[p] = nil, true
  if ok then
    t.successes, t.succeeded = (t.successes or 0) + 1, t.succeeded or loop.now()
    if not t.failing_since or t.successes >= RECOVERY_CALLS then
      recover(t)
    end
    return
  elseif not t.failing_since then
    check_soon(p)
  end
  t.failing_since, t.problem, t.successes, t.succeeded = t.failing_since or started, problem, nil, nil
end

---- What the driver reports

-- Reports that this replica cannot serve, until it is called with nil.
---@param p member.Partition
---@param reason string?
function faults.fail(p, reason)
  if (reason == nil) ~= (p.trouble.declared == nil) then
    check_soon(p)
  end
  p.trouble.declared = reason
end

-- Reports that this follower cannot reach its leader, until it is called with nil or the term ends.
---@param p member.Partition
---@param reason string?
function faults.accuse(p, reason)
  local t = trouble_of(p)
  if (reason == nil) ~= (t.accusation == nil) then
    check_soon(p)
  end
  t.accusation = reason
end

-- Restarts the deadline of a slow takeover or callback.
---@param p member.Partition
---@param description string?
function faults.progress(p, description)
  local t = trouble_of(p)
  t.progressed, t.progress, p.node.reports_progress = loop.now(), description or t.progress, true
end

-- Reports that the whole broker cannot serve, until it is called with nil.
---@param node member.Node
---@param reason string?
function faults.fail_broker(node, reason)
  node.fault = reason
  node.faults_due:notify()
end

---- The report

local function seconds_since(time, t)
  return time and loop.now() - math.max(time, t and t.progressed or time) or 0
end

-- A follower also fails when its leader has died, so it is blamed only once that leader would have been replaced.
local function find_failure(p, t, period)
  local leader = p.role == "follow" and p.node.view.members[p.assignment.owner_id]
  local error_s = period / 2
  local wait_s = (p.node.driver.reports_progress or p.node.reports_progress) and period or period * SILENT_PERIODS
  if p.role == "follow" then
    error_s, wait_s = period * 1.25, wait_s * 1.25
  end
  if leader and leader.fault then
    return nil
  elseif not t.succeeded and seconds_since(t.failing_since) >= error_s then
    return tostring(t.problem)
  elseif seconds_since(unready_since(p), t) >= period then
    return "the driver is no longer ready" .. (t.progress and ": " .. t.progress or "")
  elseif is_starting(p) then
    if seconds_since(t.began, t) >= wait_s * (t.patience or 1) then
      t.abandoned = p.term
      return "the takeover makes no progress" .. (t.progress and ": " .. t.progress or "")
    end
  elseif seconds_since(t.called, t) >= wait_s then
    return ("the driver's %s has not returned for %d s"):format(p.role, wait_s // 1)
  end
end

-- Returns the replica's state and the reason; or nil, and whether it must still be watched.
local function examine(p, period)
  local t, is_active = trouble_of(p), p.role == "lead" or p.role == "follow"
  if p.node.partitions[p.key] ~= p then
    return nil, false
  elseif p.lead and p.lead.leo then
    t.patience, t.abandoned = nil, nil
  end
  if seconds_since(t.succeeded) >= RECOVERY_S then
    recover(t)
  end
  local failure = is_active and find_failure(p, t, period)
  if failure then
    t.doubtful = p.role == "follow" and (t.doubtful or not t.reported)
    -- A failed replica neither accuses nor succeeds its leader, so a leader that nothing can reach would stay.
    t.reported = not (t.doubtful and t.failing_since and is_leader_alone(p.assignment)) and failure or nil
  end
  local reason = p.node.damaged[p.key] or t.declared or t.reported
  if reason then
    return "failed", reason
  elseif is_starting(p) and seconds_since(t.began) >= period / 2 then
    return "starting", t.progress or ""
  elseif p.role == "follow" and t.accusation then
    return "leader_unreachable", t.accusation
  elseif p.role == "follow" and t.failing_since and
    (p.node.driver.early_handover or seconds_since(t.failing_since) >= period / 4) then
    return "leader_unreachable", tostring(t.problem)
  end
  return nil, t.called ~= nil or t.failing_since ~= nil or is_starting(p) or unready_since(p) ~= nil
end

-- A body must be UTF-8, and the cut may split a character.
local function clean(reason)
  local text = output.clean(tostring(reason):sub(1, REASON_MAX))
  local length, invalid_at = utf8.len(text)
  while not length do
    text = text:sub(1, invalid_at - 1) .. "?" .. text:sub(invalid_at + 1)
    length, invalid_at = utf8.len(text)
  end
  return text
end

-- Returns the items, and a text that changes when they do. Reasons are left out of it, because they can hold counters.
-- The third result has the reasons of failed leaders, which tell an operator what a partition waits for.
local function collect(node, period)
  local partitions, leaders, followers, names, accusations = {}, {}, {}, {}, 0
  for p in pairs(node.troubled) do
    partitions[#partitions + 1] = p
  end
  for _, p in ipairs(partitions) do
    local state, reason = examine(p, period)
    local list = p.role == "lead" and leaders or followers
    node.troubled[p] = (state or reason) and true or nil
    accusations = accusations + (state == "leader_unreachable" and 1 or 0)
    if state and (state ~= "leader_unreachable" or accusations <= ACCUSATIONS_MAX) then
      list[#list + 1] = { topic = p.topic, topic_id = p.topic_id, partition = p.partition, leader_epoch = p.epoch,
        state = state, reason = reason }
    end
    loop.pause()
  end
  local reasons = {}
  for i, item in ipairs(leaders) do
    reasons[i] = item.state == "failed" and tostring(item.reason) or ""
  end
  table.sort(reasons)
  local items = table.move(followers, 1, #followers, #leaders + 1, leaders)
  for i, item in ipairs(items) do
    names[i] = ("%s %s %d %s %d"):format(item.topic, item.topic_id, item.partition, item.state,
      item.state == "failed" and 0 or item.leader_epoch)
  end
  table.sort(names)
  return items, (node.fault and "broker\n" or "") .. table.concat(names, "\n"), table.concat(reasons)
end

local function send(node, s, items)
  local path, broker = ("/v1/cluster/members/%s/faults"):format(node.id), node.fault and clean(node.fault)
  for page = 0, math.max(#items - 1, 0) // ITEMS_MAX do
    local last = math.min((page + 1) * ITEMS_MAX, #items)
    local replicas = table.move(items, page * ITEMS_MAX + 1, last, 1, {})
    for _, item in ipairs(replicas) do
      item.reason = clean(item.reason)
    end
    s.fault_sequence = (s.fault_sequence or 0) + 1
    local body = { sequence = s.fault_sequence, broker = broker == "" and "failed" or broker,
      replicas = replicas[1] and replicas, page = page > 0 and page or nil, more = last < #items or nil }
    if not (node.session == s and api.request("report faults", "POST", path, { body = body })) then
      return false
    end
  end
  return true
end

---@param node member.Node
function faults.run(node)
  local sent_reasons, sent_at = "", loop.now()
  while true do
    local s, started = node.session, loop.now()
    if s and not node.stopping then
      local period = math.max(s.terms.lease_ms / 1000, PERIOD_MIN_S)
      local items, signature, reasons = collect(node, period)
      local is_outdated = reasons ~= sent_reasons and started - sent_at >= period
      if node.session == s and (signature ~= (s.faults or "") or is_outdated) then
        sent_reasons, sent_at = reasons, started
        local rest_s = math.max(GAP_S, loop.now() - started)
        s.faults = send(node, s, items) and signature or "unknown" -- A request that failed may still be applied.
        loop.sleep(s.faults == signature and rest_s or CHECK_S)
        started = nil
      end
    end
    if started then
      loop.sleep(4 * (loop.now() - started))
      node.faults_due:wait(CHECK_S)
    end
  end
end

return faults
