-- The rules for a partition leader (docs/reference/protocol.md): what it may acknowledge, and the reports that maintain
-- the in-sync set.

local accusations = require "veena.member.accusations"
local api = require "veena.member.api"
local loop = require "veena.member.loop"

local replicas = {}

local JOIN_LAG_S = 2 -- The leader waits for a joining follower while it lags by less, and fetches this often.
local NEEDED_JOIN_LAG_S = 10 -- The same for a broker that was set aside and is now needed.
local USUAL_FLOOR = 2 -- in-sync replicas below which a follower that is set aside rejoins
local REPORTS_MAX = 1000 -- per request
local REPLICAS_MAX = 16  -- of one partition, with room to spare
local INTERVAL_S = 0.1

---@return table
function replicas.new_lead()
  return {
    acked = 0,
    confirmed = false, -- veena has accepted a report of this epoch
    version = 0, in_sync = {}, in_sync_count = 0, has_eligible = false, min_in_sync = 1,
    -- By id: { leo, registration, caught_up, mark, marked, keeps_up_until }. The follower has everything that the
    -- leader had at the time `caught_up`. Once it reaches the offset `mark`, that holds for the time `marked`.
    followers = {},
    pending = {}, -- by id: the version named in a report that may have added the follower to the in-sync set
    reported = {}, -- by id: when
    releasable = 0, released = 0, -- the versions of the last `release`, and of the last that veena has accepted
  }
end

-- The watch and the responses to reports both carry the in-sync set. The highest version wins.
local function update_state(lead, version, in_sync, has_eligible)
  if version <= lead.version then
    return
  end
  local before = lead.in_sync
  lead.version, lead.in_sync, lead.in_sync_count, lead.has_eligible = version, {}, #in_sync, has_eligible
  lead.pending = {} -- Reports that name an older version can no longer take effect.
  for _, id in ipairs(in_sync) do
    lead.in_sync[id] = true
  end
  for id, follower in pairs(lead.followers) do
    if before[id] and not lead.in_sync[id] then
      follower.keeps_up_until = nil -- It has probably stopped. Waiting for it would only pause writes.
    end
  end
end

---@param p member.Partition
function replicas.read_assignment(p)
  local lead, a, in_sync, has_eligible, followers = p.lead, p.assignment, {}, false, {}
  for _, r in ipairs(a.replicas) do
    in_sync[#in_sync + 1] = r.in_sync and r.id or nil
    has_eligible = has_eligible or r.eligible == true
    followers[r.id] = r.id ~= a.owner_id and (p.lead.followers[r.id] or { caught_up = loop.now() }) or nil
  end
  lead.followers, lead.assignment = followers, a
  update_state(lead, a.version, in_sync, has_eligible)
  p.node.unreported:push(p)
end

local function has_all(lead, follower)
  return follower.leo ~= nil and lead.leo ~= nil and follower.leo >= lead.leo
end

-- The time since the follower last had everything that the leader had.
local function lag_of(lead, follower)
  return has_all(lead, follower) and 0 or loop.now() - follower.caught_up
end

-- Fetching is not progress: a follower with a full disk fetches the same records forever.
local function note_position(lead, follower, has_moved, join_lag_s)
  local now, is_level = loop.now(), has_all(lead, follower)
  if is_level or has_moved and follower.mark and follower.leo >= follower.mark then
    follower.caught_up = is_level and now or follower.marked
    follower.keeps_up_until = now - follower.caught_up < join_lag_s and now + join_lag_s or follower.keeps_up_until
    follower.mark = nil
  end
  if not follower.mark then
    follower.mark, follower.marked = lead.leo, now
  end
end

local function needs_follower(p, floor)
  return p.lead.in_sync_count < math.max(floor, p.lead.min_in_sync, p.config and p.config.min_in_sync or 1)
end

-- A slow disk may never get within the usual limit. That also holds after its broker's measure has ended.
local function join_lag_of(p, id, registration)
  local index = p.node.view.set_aside_index[id]
  local was_set_aside = index and index >= (registration or 0)
  return was_set_aside and needs_follower(p, USUAL_FLOOR) and NEEDED_JOIN_LAG_S or JOIN_LAG_S
end

-- The longest lag at which a leader waits for a joining follower, while at least `min_in_sync` replicas are in sync.
---@param in_sync_count integer
---@return number seconds
function replicas.longest_join_lag(in_sync_count)
  return in_sync_count < USUAL_FLOOR and NEEDED_JOIN_LAG_S or JOIN_LAG_S
end

-- The measure's floor holds only under a leader that can acknowledge without any follower.
local function floor_of(session, withheld)
  for _, measure in ipairs(session.protocol_6 and not session.quorum_acks and withheld.measures or {}) do
    if measure.floor then
      return measure.floor
    end
  end
  return USUAL_FLOOR
end

-- veena admits a follower that is set aside only if the partition needs it. Until then, writes must not wait for it.
local function is_kept_out(p, id)
  local withheld = (p.node.view.members[id] or {}).withheld
  return withheld and withheld.in_sync and not needs_follower(p, floor_of(p.node.session or {}, withheld))
end

-- Records that a follower's log is a prefix of the leader's, and ends at `leo`.
---@param p member.Partition
---@param id string
---@param leo integer
---@param registration integer? the follower's `p.registration`
function replicas.fetched(p, id, leo, registration)
  local follower = p.lead and p.lead.followers[id]
  if not follower or (registration or math.huge) < (follower.registration or 0) then
    return
  end
  local has_moved, is_first = leo ~= follower.leo, not follower.leo
  if not is_first and leo > follower.leo and follower.caught_up and is_kept_out(p, id) then
    follower.catch_up_s = math.max(follower.catch_up_s or 0, loop.now() - follower.caught_up)
  end
  follower.leo, follower.registration = leo, registration
  note_position(p.lead, follower, has_moved, join_lag_of(p, id, registration))
  if is_kept_out(p, id) then
    follower.keeps_up_until = nil
  end
  accusations.fetched(p.node, id)
  if is_first and p.node.driver.protocol_4 then
    p:recheck()
  end
  if has_moved or not p.lead.in_sync[id] then
    p.node.unreported:push(p)
  end
  if has_moved and p.node.driver.event_driven then
    p:wake()
  end
end

local function must_release(p)
  return p.node.session.quorum_acks and p.lead.releasable == p.lead.version and p.lead.released < p.lead.version
end

-- Reports that the replicas have every write that former replicas acknowledged. Only `lead` may call this,
-- since `p.lead.assignment` does not change during that call.
---@param p member.Partition
function replicas.release(p)
  if p.lead and p.lead.assignment.version > p.lead.releasable then
    p.lead.releasable = p.lead.assignment.version
    p.node.unreported:push(p)
  end
end

local function keeps_up(follower)
  return loop.now() < (follower.keeps_up_until or 0)
end

-- Before the first record of an epoch, every replica that can succeed this leader must have truncated what the leader
-- lacks. Otherwise a successor could commit such a record, and a later comparison of logs would prefer ours to it.
---@param p member.Partition
---@return boolean
function replicas.may_append(p)
  local lead = assert(p.lead)
  for id in pairs(p.node.session.protocol_4 and lead.in_sync or {}) do
    if id ~= p.node.id and not (lead.followers[id] or {}).leo then
      return false
    end
  end
  return true
end

-- An eligible replica may be elected as it is, so nothing may be acknowledged without it.
---@param p member.Partition
---@return boolean
function replicas.may_acknowledge(p)
  local lead = assert(p.lead)
  return lead.confirmed and not lead.has_eligible and
    lead.in_sync_count >= math.max(lead.min_in_sync, p.config and p.config.min_in_sync or 1)
end

local function lowest_leo(p, ids, least)
  for id in pairs(ids) do
    local follower = p.lead.followers[id]
    least = id == p.node.id and least or math.min(least, follower and follower.leo or 0)
  end
  return least
end

---@param p member.Partition
---@param leo integer the leader's log end
---@return integer? offset up to which records may now be acknowledged
function replicas.advance(p, leo)
  local lead = assert(p.lead)
  if not lead.leo then
    lead.leo, lead.start = leo, leo
    lead.high_watermark = leo -- A new leader must assume that its whole log was acknowledged.
    for _, follower in pairs(lead.followers) do
      follower.caught_up = loop.now() -- Until now, writes waited for this leader's takeover, and not for the follower.
      if follower.leo then
        note_position(lead, follower, false, JOIN_LAG_S)
      end
    end
    api.log("%s: leads in epoch %d from offset %d", p.key, p.epoch, leo)
    p.node.unreported:push(p)
    p.node.report_due:notify()
  elseif leo ~= lead.leo then
    for _, follower in pairs(lead.followers) do
      if has_all(lead, follower) then
        follower.caught_up, follower.mark, follower.marked = loop.now(), leo, loop.now()
      end
    end
    lead.leo = leo
    p.node.unreported:push(p)
  end
  if leo <= lead.acked then
    return nil
  end
  local least = lowest_leo(p, lead.pending, lowest_leo(p, lead.in_sync, leo))
  -- A follower that is trying to join would otherwise always be one step behind.
  for _, follower in pairs(lead.followers) do
    if keeps_up(follower) then
      least = math.min(least, follower.leo)
    end
  end
  if least > lead.acked and p:may_write() then
    lead.acked, lead.high_watermark = least, math.max(least, lead.high_watermark)
    return least
  end
end

local function is_copying(lead, follower)
  return follower.leo ~= follower.reported_leo and follower.leo < lead.high_watermark
end

-- A shorter wait is not reported.
local function slow_s(session)
  return math.max(session.terms.lease_ms / 9000, 1)
end

-- Records how long one of the leader's own writes has taken.
---@param p member.Partition
---@param seconds number
function replicas.note_write(p, seconds)
  local session = p.node.session
  if session and session.protocol_6 and p.role == "lead" and seconds >= slow_s(session) then
    p.slow_write_s = math.max(p.slow_write_s or 0, seconds)
    p.node.unreported:push(p)
  end
end

-- Returns the longest such time since the last report of one, in milliseconds, at most once a second.
local function take_slow_write(p)
  if p.slow_write_s and loop.now() >= (p.next_write_report or 0) then
    local ms = math.floor(p.slow_write_s * 1000)
    p.slow_write_s, p.next_write_report = nil, loop.now() + 1
    return ms
  end
end

-- A wait may be over when the next report is due, and veena acts on its length. So it is reported at once when it
-- reaches the threshold, and again with each further threshold that it lasts.
local function has_wait_grown(follower, lag, threshold)
  if lag < threshold then
    follower.reported_lag = 0
  elseif lag >= (follower.reported_lag or 0) + threshold then
    follower.reported_lag = lag
    return true
  end
  return false
end

---Returns whether the follower is kept out of a partition that acknowledges writes on the leader's disk alone.
---@type fun(p: member.Partition, id: string): boolean?
local function runs_without(p, id)
  local lead = assert(p.lead)
  return lead.in_sync_count == 1 and not lead.has_eligible and lead.high_watermark > 0 and is_kept_out(p, id)
end

-- No write waits for a follower that is kept out, so only these reports show veena whether it is still slow. Their
-- position stays below the high watermark, because the follower is not pending, and veena must not add it to the
-- in-sync set even if its floor has just been raised.
---@param p member.Partition
---@param follower table
---@param report table
---@param is_due boolean
---@return table? report
local function news_of_kept_out(p, follower, report, is_due)
  local lag = lag_of(p.lead, follower)
  local threshold = slow_s(p.node.session)
  local has_become_long = has_wait_grown(follower, lag, threshold) and lag < 2 * threshold
  local has_news = follower.catch_up_s ~= nil or lag >= threshold
  if not (has_become_long or is_due and has_news) then
    return nil
  end
  report.leo = math.min(report.leo, p.lead.high_watermark - 1)
  if follower.catch_up_s and report.lag_ms then
    local longest = math.max(lag, follower.catch_up_s)
    report.lag_ms = math.floor(longest * 1000)
    if longest < threshold then
      report.in_sync = true
    end
  end
  follower.catch_up_s = nil
  return report
end

-- Returns the replica's own fields of a report, or nil if there is nothing to report.
local function news_of(p, id)
  local lead, follower = p.lead, p.lead.followers[id]
  local is_due = loop.now() - (lead.reported[id] or -math.huge) >= p.node.session.terms.heartbeat_ms / 1000
  local write_ms = not follower and take_slow_write(p) or nil
  if not follower and (write_ms or must_release(p)) then
    return { leo = lead.leo, lag_ms = write_ms, release = must_release(p) or nil }
  elseif not follower then
    return (not lead.confirmed or is_due and not replicas.may_acknowledge(p)) and { leo = lead.leo } or nil
  end
  local s, lag = p.node.session, lag_of(lead, follower)
  local report = { leo = math.min(follower.leo or 0, lead.leo), replica_registration = follower.registration,
    lag_ms = math.floor(lag * 1000) }
  if lead.in_sync[id] then
    if s.protocol_4 and follower.leo and lag > 0 then
      accusations.check(p.node, id, lag)
    end
    local is_slow = lag >= slow_s(s) and (follower.leo or s.protocol_4)
    local has_grown = has_wait_grown(follower, lag, slow_s(s))
    local is_wanted = is_due and (report.leo < lead.leo or is_slow or follower.seems_short) or is_slow and has_grown
    -- veena avoids electing a follower whose last report was below the high watermark.
    if is_wanted or follower.was_short and report.leo >= lead.high_watermark then
      follower.was_short = report.leo < lead.high_watermark
      follower.seems_short = follower.seems_short or follower.was_short -- until veena accepts a later report
      return report
    end
    return nil
  elseif lead.assignment.version < lead.version then
    return nil -- The follower may have left the assignment by now, and would then stay pending forever.
  elseif keeps_up(follower) and follower.leo >= lead.high_watermark and (is_due or not lead.pending[id]) then
    lead.pending[id] = lead.version
    return report
  elseif lead.pending[id] and not keeps_up(follower) then
    report.in_sync = false -- This raises the version, which ends the wait for the follower.
    return report
  elseif runs_without(p, id) then
    return news_of_kept_out(p, follower, report, is_due)
  elseif is_due and is_copying(lead, follower) then
    follower.reported_leo = follower.leo -- This shows that the copy advances, and cannot add the follower.
    return report
  end
end

local function add_reports(p, reports, sources)
  local lead = p.lead
  for _, replica in ipairs(lead.assignment.replicas) do
    local r = news_of(p, replica.id)
    if r then
      r.topic, r.topic_id, r.partition, r.replica = p.topic, p.topic_id, p.partition, replica.id
      r.leader_epoch, r.version, r.leader_leo, r.high_watermark = p.epoch, lead.version, lead.leo, lead.high_watermark
      lead.reported[replica.id] = loop.now()
      reports[#reports + 1], sources[#sources + 1] = r, { p, lead }
    end
  end
end

-- The owner of an unreplicated partition has no epoch or followers, and its report needs no response.
local function add_own_write(p, reports, sources)
  local lag_ms = take_slow_write(p)
  if lag_ms then
    table.insert(reports, { topic = p.topic, topic_id = p.topic_id, partition = p.partition, replica = p.node.id,
      leader_epoch = 0, leo = 0, leader_leo = 0, high_watermark = 0, lag_ms = lag_ms })
    table.insert(sources, { p })
  end
end

-- Whether time alone can make a report due. Everything else that can, queues the partition again.
local function may_have_news(p)
  local lead = p.lead
  for id, follower in pairs(lead.followers) do
    if lead.pending[id] or lead.in_sync[id] and ((follower.leo or 0) < lead.leo or follower.seems_short) or
      not lead.in_sync[id] and (keeps_up(follower) or is_copying(lead, follower)) then
      return true
    elseif runs_without(p, id) and (follower.catch_up_s or not has_all(lead, follower)) then
      return true
    end
  end
  return must_release(p) or not (replicas.may_acknowledge(p) and replicas.may_append(p))
end

-- Fills one request from the queue. The partitions that did not fit go first next time.
local function collect(node)
  local reports, sources, session = {}, {}, node.session
  for _ = 1, node.unreported:size() do
    if #reports + REPLICAS_MAX > REPORTS_MAX or node.session ~= session then
      break
    end
    local p = node.unreported:pop()
    if p.lead and p.lead.leo and p:is_current() and p.resigned ~= p.term then
      add_reports(p, reports, sources)
      if p.slow_write_s or may_have_news(p) then
        node.unreported:push(p)
      end
    elseif p.slow_write_s and not p.lead and p:is_current() then
      add_own_write(p, reports, sources)
      if p.slow_write_s then
        node.unreported:push(p)
      end
    end
    loop.pause()
  end
  return reports, sources
end

-- Returns true if the result confirmed the leader.
local function accept_result(p, lead, report, result)
  local was_confirmed, version, min_in_sync = lead.confirmed, lead.version, lead.min_in_sync
  if result.leader_epoch == report.leader_epoch then
    update_state(lead, result.version, result.in_sync, result.eligible ~= nil)
    lead.min_in_sync, lead.confirmed = result.min_in_sync, lead.confirmed or not result.code
    if not result.code and lead.followers[report.replica] then
      lead.followers[report.replica].seems_short = report.leo < report.high_watermark
    end
    lead.released = report.release and not result.code and report.version or lead.released
  elseif result.code == "stale_epoch" or result.code == "not_partition_leader" then
    lead.confirmed = false
  end
  if lead.confirmed ~= was_confirmed or lead.version ~= version or lead.min_in_sync ~= min_in_sync then
    p.node.unreported:push(p)
    p:recheck()
    p:wake()
  end
  return lead.confirmed and not was_confirmed
end

-- Returns true if a leader was confirmed. Others may be waiting for their first report.
local function report(node)
  local session = node.session
  local reports, sources = collect(node)
  accusations.send(node)
  local response = #reports > 0 and node.session == session and
    api.request("report replicas", "POST", "/v1/replicas/fetch", { body = { reports = reports } })
  local confirmed = false
  for i, result in ipairs(response and response.reports or {}) do
    local p, lead = table.unpack(sources[i])
    confirmed = lead and accept_result(p, lead, reports[i], result) or confirmed
    loop.pause()
  end
  return confirmed
end

---@param node member.Node
function replicas.run(node)
  while true do
    local ok, confirmed = api.try("collect replica reports", report, node)
    if not (ok and confirmed) then
      node.report_due:wait(INTERVAL_S)
    end
  end
end

return replicas
