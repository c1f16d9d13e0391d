-- The rules for a partition leader (docs/reference/protocol.md): what it may acknowledge, and the reports that maintain
-- the in-sync set.

local api = require "veena.member.api"
local loop = require "veena.member.loop"

local replicas = {}

local ACTIVE_S = 2       -- a follower that made progress this recently is active
local NEAR = 10          -- the leader waits for an active follower that lags by at most this
local REPORTS_MAX = 1000 -- per request
local REPLICAS_MAX = 16  -- of one partition, with room to spare
local INTERVAL_S = 0.1

---@return table
function replicas.new_lead()
  return {
    acked = 0,
    confirmed = false, -- veena has accepted a report of this epoch
    version = 0, in_sync = {}, in_sync_count = 0, has_eligible = false, min_in_sync = 1,
    followers = {}, -- by id: { leo, registration, progressed }
    pending = {}, -- by id: the version named in a report that may have added the follower to the in-sync set
    reported = {}, -- by id: when
  }
end

-- The watch and the responses to reports both carry the in-sync set. The highest version wins.
local function update_state(lead, version, in_sync, has_eligible)
  if version <= lead.version then
    return
  end
  lead.version, lead.in_sync, lead.in_sync_count, lead.has_eligible = version, {}, #in_sync, has_eligible
  lead.pending = {} -- Reports that name an older version can no longer take effect.
  for _, id in ipairs(in_sync) do
    lead.in_sync[id] = true
  end
end

---@param p member.Partition
function replicas.read_assignment(p)
  local lead, a, in_sync, has_eligible, followers = p.lead, p.assignment, {}, false, {}
  for _, r in ipairs(a.replicas) do
    in_sync[#in_sync + 1] = r.in_sync and r.id or nil
    has_eligible = has_eligible or r.eligible == true
    followers[r.id] = r.id ~= a.owner_id and (p.lead.followers[r.id] or {}) or nil
  end
  lead.followers, lead.assignment = followers, a
  update_state(lead, a.version, in_sync, has_eligible)
  p.node.unreported:push(p)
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
  local has_moved = leo ~= follower.leo
  -- Fetching is not progress: a follower with a full disk fetches the same records forever.
  if has_moved or leo == p.lead.leo then
    follower.progressed = loop.now()
  end
  follower.leo, follower.registration = leo, registration
  if has_moved or not p.lead.in_sync[id] then
    p.node.unreported:push(p)
  end
  if has_moved and p.node.driver.event_driven then
    p:wake()
  end
end

local function is_active(follower)
  return follower.progressed ~= nil and loop.now() - follower.progressed < ACTIVE_S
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
    lead.high_watermark = leo -- A new leader must assume that its whole log was acknowledged.
    api.log("%s: leads in epoch %d from offset %d", p.key, p.epoch, leo)
    p.node.report_due:notify()
  end
  if leo ~= lead.leo then
    lead.leo = leo
    p.node.unreported:push(p)
  end
  if leo <= lead.acked then
    return nil
  end
  local least = lowest_leo(p, lead.pending, lowest_leo(p, lead.in_sync, leo))
  -- Also wait for a follower that has nearly caught up, which would otherwise always be one step behind.
  for _, follower in pairs(lead.followers) do
    if is_active(follower) and follower.leo + (p.node.driver.near or NEAR) >= lead.high_watermark then
      least = math.min(least, follower.leo)
    end
  end
  if least > lead.acked and p:may_write() then
    lead.acked, lead.high_watermark = least, math.max(least, lead.high_watermark)
    return least
  end
end

-- Returns the replica's own fields of a report, or nil if there is nothing to report.
local function news_of(p, id)
  local lead, follower = p.lead, p.lead.followers[id]
  local is_due = loop.now() - (lead.reported[id] or -math.huge) >= p.node.session.terms.heartbeat_ms / 1000
  if not follower then
    return (not lead.confirmed or is_due and not replicas.may_acknowledge(p)) and { leo = lead.leo } or nil
  end
  local report = { leo = math.min(follower.leo or 0, lead.leo), replica_registration = follower.registration }
  if lead.in_sync[id] then
    return is_due and report.leo < lead.leo and report or nil
  elseif lead.assignment.version < lead.version then
    return nil -- The follower may have left the assignment by now, and would then stay pending forever.
  elseif is_active(follower) and follower.leo >= lead.high_watermark and (is_due or not lead.pending[id]) then
    lead.pending[id] = lead.version
    return report
  elseif lead.pending[id] and not is_active(follower) then
    report.in_sync = false -- This raises the version, which ends the wait for the follower.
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

-- Whether time alone can make a report due. Everything else that can, queues the partition again.
local function may_have_news(p)
  local lead = p.lead
  for id, follower in pairs(lead.followers) do
    if lead.pending[id] or lead.in_sync[id] and (follower.leo or 0) < lead.leo or
      not lead.in_sync[id] and is_active(follower) then
      return true
    end
  end
  return not replicas.may_acknowledge(p)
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
      if may_have_news(p) then
        node.unreported:push(p)
      end
    end
    loop.pause()
  end
  return node.session == session and reports or {}, sources
end

-- Returns true if the result confirmed the leader.
local function accept_result(p, lead, report, result)
  local was_confirmed, version, min_in_sync = lead.confirmed, lead.version, lead.min_in_sync
  if result.leader_epoch == report.leader_epoch then
    update_state(lead, result.version, result.in_sync, result.eligible ~= nil)
    lead.min_in_sync, lead.confirmed = result.min_in_sync, lead.confirmed or not result.code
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
  local reports, sources = collect(node)
  local response = #reports > 0 and
    api.request("report replicas", "POST", "/v1/replicas/fetch", { body = { reports = reports } })
  local confirmed = false
  for i, result in ipairs(response and response.reports or {}) do
    confirmed = accept_result(sources[i][1], sources[i][2], reports[i], result) or confirmed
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
