-- Partitions with copies: the leader writes and acknowledges, the others copy, reports say who is in sync.
--
-- The rules that keep acknowledged records are in docs/brokers.md; the numbers in the comments are theirs.
-- Brokers talk through files here as in datanode.lua: a follower asks by a file in its leader's folder and gets records
-- by one in its own, so that a broker that is dead answers nobody.
--
-- A record is a line, "SEQUENCE ID MILLISECONDS EPOCH SCHEMA": who wrote it in which epoch, checked against which
-- version of the topic's schema. One leader writes in an epoch, so two logs that end in the same epoch are the same
-- up to the shorter end, and a copy finds by epochs what its leader does not have.

local disk = require "disk"

local replicas = {}

local REPORT_S = 2       -- a copy is reported so often when there is no news of it
local RECORDS_MAX = 1000 -- in one answer
local NEAR = 10          -- records that a copy may lack and be waited for
local REPORTS_MAX = 1000 -- in one request

-- ---- records ----

local function epoch_of(record)
  return record and math.tointeger(record:match("^%d+ %S+ %d+ (%d+)")) or 0
end

-- How many records are of this epoch or older, and the newest epoch among them.
local function ends_at(records, epoch)
  for n = #records, 1, -1 do
    local of = epoch_of(records[n])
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

local function cut(node, copy, ends)
  copy.records = table.move(copy.records, 1, ends, 1, {})
  disk.write_records(node.root, node.id, copy.key, copy.records)
end

-- ---- a copy ----

-- 3: in a new epoch it first cuts off what the leader does not have; only then it says how far it is.
local function take_records(node, copy, said)
  if said.epoch ~= copy.epoch or said.for_end ~= #copy.records then
    return
  elseif not said.is_same then
    cut(node, copy, math.min(said.ends, (ends_at(copy.records, said.of))))
  else
    extend(node, copy, said.records)
  end
end

local function follow(node, copy, a)
  if not node.finds(a.owner_id) then
    return
  end
  local said = disk.read_message(node.root, node.id, copy.key .. ".records")
  if said then
    take_records(node, copy, said)
  end
  disk.send(node.root, a.owner_id, copy.key .. "." .. node.id .. ".fetch",
    { epoch = copy.epoch, by = node.id, ends = #copy.records, last = epoch_of(copy.records[#copy.records]) })
end

-- ---- the leader ----

-- 3: it cannot know how much of its log was acknowledged, so all of it may have been.
local function begin_to_lead(copy)
  copy.lead = { start = #copy.records, acked = 0, ends = {}, heard = {}, in_sync = {}, asked = {}, reported = {},
    index = 0, began = disk.now() }
end

-- What a follower asked for. Its end counts once its log is the leader's up to there.
local function answer(node, copy, id)
  local asked = disk.read_message(node.root, node.id, copy.key .. "." .. id .. ".fetch")
  if not asked or asked.epoch ~= copy.epoch then
    return
  end
  local ends, of = ends_at(copy.records, asked.last)
  local is_same = of == asked.last and asked.ends <= ends
  if is_same then
    copy.lead.ends[id], copy.lead.heard[id] = asked.ends, disk.now()
  end
  disk.send(node.root, id, copy.key .. ".records", {
    epoch = copy.epoch, for_end = asked.ends, is_same = is_same, ends = ends, of = of,
    records = is_same
      and table.move(copy.records, asked.ends + 1, math.min(#copy.records, asked.ends + RECORDS_MAX), 1, {}) or {},
  })
end

-- A copy that has caught up but for a few records is waited for, as if it were in sync already: a leader that is
-- alone acknowledges all it writes at once, and whoever copies would be a step behind for ever.
local function wait_for_near(copy, a)
  local lead = copy.lead
  local high_watermark = math.max(lead.acked, lead.start)
  for _, r in ipairs(a.replicas) do
    if disk.now() - (lead.heard[r.id] or 0) < REPORT_S and lead.ends[r.id] + NEAR >= high_watermark then
      lead.asked[r.id] = true
    end
  end
end

-- 1 and 2: up to the least end of those in sync, by the newest answer, and of those that may be since.
local function acknowledge(node, copy)
  local lead, least = copy.lead, #copy.records
  for _, set in ipairs{ lead.in_sync, lead.asked } do
    for id in pairs(set) do
      least = id == node.id and least or math.min(least, lead.ends[id] or 0)
    end
  end
  if lead.is_told and least > lead.acked then
    lead.acked = least
    disk.note_acknowledged(node.root, node.id, copy.key, least, copy.records[least])
  end
end

local function serve(node, copy, a)
  for _, r in ipairs(a.replicas) do
    if r.id ~= node.id then
      answer(node, copy, r.id)
    end
  end
  if copy.lead.is_told and node.has_lease() then
    local topic = node.topics:get(a.topic)
    extend(node, copy, { ("%d %s %d %d %d"):format(#copy.records + 1, node.id, math.floor(disk.now() * 1000),
      copy.epoch, topic and topic.schema_version or 0) })
  end
  wait_for_near(copy, a)
  acknowledge(node, copy)
end

-- ---- reports ----

-- Is there news of this copy, or was the last report long ago?
local function is_due(lead, id, high_watermark)
  local last = lead.reported[id]
  local may_enter = not lead.in_sync[id] and (lead.ends[id] or -1) >= high_watermark
  return not lead.is_told or may_enter or not last or disk.now() - last >= REPORT_S
end

-- How far a copy is. One that has not asked since this node leads may be dead: in sync by what was before, it would
-- be waited for for ever. After a while it counts as empty.
local function end_of(node, copy, id)
  local lead = copy.lead
  return id == node.id and #copy.records or lead.ends[id] or disk.now() - lead.began >= REPORT_S and 0 or nil
end

local function gather(node, reports, behind)
  for _, copy in pairs(node.copies) do
    local lead = copy.lead
    local high_watermark = lead and math.max(lead.acked, lead.start)
    for _, r in ipairs(lead and copy.a.replicas or {}) do
      local ends = end_of(node, copy, r.id)
      if #reports < REPORTS_MAX and ends and (r.id ~= node.id or #copy.a.replicas == 1 or not lead.is_told) and
        is_due(lead, r.id, high_watermark) then
        reports[#reports + 1] = { topic = copy.a.topic, topic_id = copy.a.topic_id, partition = copy.a.partition,
          leader_epoch = copy.epoch, replica = r.id, leo = ends, leader_leo = #copy.records,
          high_watermark = high_watermark }
        behind[#behind + 1] = { copy = copy, id = r.id }
        lead.reported[r.id] = disk.now()
        if r.id ~= node.id and ends >= high_watermark then
          lead.asked[r.id] = true -- 1: from now on it may be in sync
        end
      end
    end
  end
end

local function take_report(node, copy, said)
  local lead = copy.lead
  if not lead or said.code or said.leader_epoch ~= copy.epoch or said.index < lead.index then
    return
  end
  lead.in_sync, lead.index, lead.is_told = {}, said.index, true
  for _, id in ipairs(said.in_sync) do
    lead.in_sync[id] = true
  end
  -- Beside a server there is no session that the log could refuse: what was asked and not answered counts on.
  if not (node.beside and lead.is_unsure) then
    lead.asked = {}
  end
end

-- One request at a time. When no answer comes, the session ends with it: the log then refuses what is still under way.
function replicas.report(node)
  local reports, behind = {}, {}
  gather(node, reports, behind)
  if #reports == 0 or not (node.session or node.beside) then
    return
  end
  local said, code = node.ask("POST", "/v1/replicas/fetch", { reports = reports })
  if not said then
    node.say("reports: %s", code)
    node.session = nil
    for _, at in ipairs(behind) do
      if at.copy.lead then
        at.copy.lead.is_unsure = true
      end
    end
    return
  end
  for i, at in ipairs(behind) do
    take_report(node, at.copy, said.reports[i])
  end
end

-- ---- one partition, each tick ----

function replicas.is_ours(node, a)
  for _, r in ipairs(a.replicas or {}) do
    if r.id == node.id then
      return true
    end
  end
  return false
end

function replicas.tick(node, a, key)
  local copy = node.copies[key]
  if not copy then
    copy = { key = key, records = disk.records(node.root, node.id, key) }
    node.copies[key] = copy
  end
  copy.a = a
  local leads = a.owner_id == node.id
  if copy.epoch ~= a.leader_epoch or leads ~= (copy.lead ~= nil) then
    copy.epoch, copy.lead = a.leader_epoch, nil
    if leads then
      begin_to_lead(copy)
      node.say("%s: leads in epoch %d with %d records", key, copy.epoch, #copy.records)
    end
  end
  if leads then
    serve(node, copy, a)
  elseif a.owner_id ~= "" then
    follow(node, copy, a)
  end
end

return replicas
