-- Replicated partitions: the leader writes and acknowledges, followers fetch, and reports maintain the in-sync set.
--
-- A record is the line "SEQUENCE ID MILLISECONDS EPOCH SCHEMA_VERSION". One leader writes in each epoch, so two logs
-- that end in the same epoch agree up to the shorter one's end. A follower uses that to find what it must truncate.

local api = require "api"
local disk = require "disk"
local session = require "session"
local term = require "veena.term"

local replicas = {}

local ACTIVE_S = 2       -- a follower that made progress this recently is active
local RECORDS_MAX = 1000 -- per fetch
local NEAR = 10          -- the leader waits for an active follower that lacks at most this many records
local REPORTS_MAX = 1000 -- per request

-- ---- records ----

-- Returns the number of records of this epoch or older, and the newest epoch among them.
local function ends_at(records, epoch)
  for n = #records, 1, -1 do
    local of = disk.epoch_of(records[n])
    if of <= epoch then
      return n, of
    end
  end
  return 0, 0
end

local function extend(node, copy, records)
  if #records > 0 then
    disk.append_records(node.root, node.id, copy.key, records)
    table.move(records, 1, #records, #copy.records + 1, copy.records)
  end
end

local function truncate(node, copy, ends)
  copy.records = table.move(copy.records, 1, ends, 1, {})
  disk.write_records(node.root, node.id, copy.key, copy.records)
end

-- ---- the follower ----

local function follow(node, copy, a)
  local reply = disk.read_message(node.root, node.id, copy.key .. ".records")
  if reply and reply.epoch == copy.epoch and reply.for_end == #copy.records then
    if reply.is_same then
      extend(node, copy, reply.records)
    else
      truncate(node, copy, math.min(reply.ends, (ends_at(copy.records, reply.of))))
    end
  end
  disk.send(node.root, a.owner_id, copy.key .. "." .. node.id .. ".fetch", {
    epoch = copy.epoch, by = node.id, registration = node.session.registration, ends = #copy.records,
    last = disk.epoch_of(copy.records[#copy.records]),
  })
end

-- ---- the leader ----

local function begin_to_lead(copy)
  return {
    high_watermark = #copy.records, -- A new leader must assume that its whole log was acknowledged.
    acked = 0,
    confirmed = false, -- veena has accepted a report of this epoch
    version = 0, in_sync = {}, has_eligible = false, min_in_sync = 1,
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

local function read_assignment(lead, a)
  local in_sync, has_eligible, followers = {}, false, {}
  for _, r in ipairs(a.replicas) do
    in_sync[#in_sync + 1] = r.in_sync and r.id or nil
    has_eligible = has_eligible or r.eligible == true
    followers[r.id] = r.id ~= a.owner_id and (lead.followers[r.id] or {}) or nil
  end
  lead.followers = followers
  update_state(lead, a.version, in_sync, has_eligible)
end

-- A follower's position counts only once its log is a prefix of the leader's.
local function serve_fetch(node, copy, id, follower)
  local fetch = disk.read_message(node.root, node.id, copy.key .. "." .. id .. ".fetch")
  if not fetch or fetch.epoch ~= copy.epoch or (fetch.registration or math.huge) < (follower.registration or 0) then
    return
  end
  local ends, of = ends_at(copy.records, fetch.last)
  local is_same = of == fetch.last and fetch.ends <= ends
  if is_same then
    if fetch.ends ~= follower.leo or fetch.ends == #copy.records then
      follower.progressed = term.monotonic()
    end
    follower.leo, follower.registration = fetch.ends, fetch.registration
  end
  disk.send(node.root, id, copy.key .. ".records", {
    epoch = copy.epoch, for_end = fetch.ends, is_same = is_same, ends = ends, of = of,
    records = is_same
      and table.move(copy.records, fetch.ends + 1, math.min(#copy.records, fetch.ends + RECORDS_MAX), 1, {}) or {},
  })
end

-- Fetching is not enough: a follower with a full disk fetches the same records forever.
local function is_active(follower)
  return follower.progressed ~= nil and term.monotonic() - follower.progressed < ACTIVE_S
end

-- The leader also waits for a follower that has nearly caught up, which would otherwise always be one step behind.
local function acknowledge(node, copy)
  local lead, least = copy.lead, #copy.records
  for _, set in ipairs{ lead.in_sync, lead.pending } do
    for id in pairs(set) do
      least = id == node.id and least or math.min(least, lead.followers[id] and lead.followers[id].leo or 0)
    end
  end
  for _, follower in pairs(lead.followers) do
    if is_active(follower) and follower.leo + NEAR >= lead.high_watermark then
      least = math.min(least, follower.leo)
    end
  end
  if least > lead.acked then
    lead.acked, lead.high_watermark = least, math.max(least, lead.high_watermark)
    disk.note_acknowledged(node.root, node.id, copy.key, least, copy.records[least])
  end
end

local function lead_partition(node, copy, a)
  local lead, topic = copy.lead, node.view:topic(a.topic)
  read_assignment(lead, a)
  for id, follower in pairs(lead.followers) do
    serve_fetch(node, copy, id, follower)
  end
  -- An eligible replica may be elected as it is, so nothing may be acknowledged without it.
  lead.blocked = lead.has_eligible or lead.in_sync_count < math.max(lead.min_in_sync, topic and topic.min_in_sync or 1)
  if topic and lead.confirmed and not lead.blocked and session.has_lease(node, topic) then
    extend(node, copy, { ("%d %s %d %d %d"):format(#copy.records + 1, node.id, math.floor(disk.now() * 1000),
      copy.epoch, topic.schema_version or 0) })
    acknowledge(node, copy)
  end
end

-- ---- reports ----

-- Returns the replica's own fields of a report, or nil if there is nothing to report.
local function news_of(node, copy, id)
  local lead, follower = copy.lead, copy.lead.followers[id]
  local is_due = term.monotonic() - (lead.reported[id] or -math.huge) >= node.session.terms.heartbeat_ms / 1000
  if not follower then
    return (not lead.confirmed or lead.blocked and is_due) and { leo = #copy.records } or nil
  end
  local report = { leo = follower.leo or 0, replica_registration = follower.registration }
  if lead.in_sync[id] then
    return is_due and report.leo < #copy.records and report or nil
  elseif copy.assignment.version < lead.version then
    return nil -- The follower may have left the assignment by now, and would then stay pending forever.
  elseif is_active(follower) and follower.leo >= lead.high_watermark and (is_due or not lead.pending[id]) then
    lead.pending[id] = lead.version
    return report
  elseif lead.pending[id] and not is_active(follower) then
    report.in_sync = false -- This raises the version, which ends the wait for the follower.
    return report
  end
end

local function add_reports(node, copy, reports, leads)
  local a, lead = copy.assignment, copy.lead
  for _, replica in ipairs(a.replicas) do
    local r = #reports < REPORTS_MAX and news_of(node, copy, replica.id)
    if r then
      r.topic, r.topic_id, r.partition, r.replica = a.topic, a.topic_id, a.partition, replica.id
      r.leader_epoch, r.version = copy.epoch, lead.version
      r.leader_leo, r.high_watermark = #copy.records, lead.high_watermark
      lead.reported[replica.id] = term.monotonic()
      reports[#reports + 1], leads[#leads + 1] = r, lead
    end
  end
end

function replicas.report(node)
  local reports, leads = {}, {}
  for _, copy in pairs(node.copies) do
    if copy.lead then
      add_reports(node, copy, reports, leads)
    end
  end
  local response = #reports > 0 and
    api.request("report replicas", "POST", "/v1/replicas/fetch", { body = { reports = reports } })
  for i, result in ipairs(response and response.reports or {}) do
    local lead = leads[i]
    if result.leader_epoch == reports[i].leader_epoch then
      update_state(lead, result.version, result.in_sync, result.eligible ~= nil)
      lead.min_in_sync, lead.confirmed = result.min_in_sync, lead.confirmed or not result.code
    elseif result.code == "stale_epoch" then
      lead.confirmed = false
    end
  end
end

-- Serves one partition that has a leader, and returns its state for the next tick.
function replicas.tick(node, a, key)
  local copy = node.copies[key] or { key = key, records = disk.open_log(node.root, node.id, key) }
  copy.assignment = a
  if copy.epoch ~= a.leader_epoch then
    copy.epoch, copy.lead = a.leader_epoch, a.owner_id == node.id and begin_to_lead(copy) or nil
    if copy.lead then
      api.log("%s: leads in epoch %d with %d records", key, copy.epoch, #copy.records)
    end
  end
  if copy.lead then
    lead_partition(node, copy, a)
  else
    follow(node, copy, a)
  end
  return copy
end

return replicas
