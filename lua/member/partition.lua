-- One partition on this broker: its role, whether it may accept writes, and one call of the driver.

local accusations = require "veena.member.accusations"
local api = require "veena.member.api"
local damage = require "veena.member.damage"
local faults = require "veena.member.faults"
local loop = require "veena.member.loop"
local moves = require "veena.member.moves"
local only_copies = require "veena.member.only_copies"
local pacer = require "veena.member.pacer"
local replicas = require "veena.member.replicas"
local session = require "veena.member.session"
local view = require "veena.member.view"
local watchdog = require "veena.member.watchdog"

local RETRY_S = 0.2

local partition = {}

---@class member.Partition: member.Name
---@field node member.Node
---@field action string what the log calls its callbacks
---@field assignment table the one that the current callback acts on
---@field role string? lead, follow, copy or idle
---@field epoch integer the leader epoch; 0 without replicas
---@field log_epoch integer? the epoch to stamp records with, also without replicas
---@field registration integer? this broker's; a follower sends it to its leader
---@field config table? the topic's record, on the leader
---@field state table the driver's; emptied when the role, leader, epoch or session changes
---@field stats table<string, number>? the driver's load figures
---@field term string? identifies that role, leader, epoch and session
---@field latest { assignment: table?, session: string?, role: string?, term: string? } the cache of `role_of`
---@field settled boolean? the driver has completed a callback in this term
---@field waiting boolean? the last step left something undone, so it is repeated even without an event
---@field trouble member.Trouble
---@field lead table? the leader's state of replication
---@field leo integer? what `lead` last returned in this term
---@field slow_write_s number? the longest of the leader's slow writes that it has yet to report
---@field next_write_report number? when it may do so
---@field is_in_order boolean? the log has no epoch above this term's
---@field is_read_only boolean? the log is damaged and its end is unknown, so it takes no writes and cannot move
---@field frozen table? the move for which writes are frozen
---@field move table the target's progress
---@field paced_copy member.PacedCopy?
---@field resigned string? the term that the broker gave up
---@field refused boolean? `may_write` was false, so the driver is called when it turns true
---@field armed string? the watchdog's mode, while the driver may be accepting writes
---@field fencing boolean?
---@field running boolean? a step has started and not finished
---@field busy_since number? when the current `lead` started
---@field due number when to call the driver again, if it was woken while it ran
local Partition = { copy_rate = pacer.rate, copy_quota = pacer.quota, received = pacer.received }
Partition.__index = Partition

---@param node member.Node
---@param key string
---@param a table its assignment
---@return member.Partition
function partition.new(node, key, a)
  return setmetatable({ key = key, topic = a.topic, topic_id = a.topic_id, partition = a.partition, node = node,
    action = "serve " .. key, latest = {}, trouble = {}, due = math.huge }, Partition)
end

local function role_of(p, a)
  local node, latest = p.node, p.latest
  if not (a and session.is_serving(node)) or session.is_held(node, a) then
    return "idle", "idle"
  elseif latest.assignment ~= a or latest.session ~= api.session then
    local role = (a.owner_id == "" or not view.names_us(a)) and "idle" or a.owner_id == node.id and "lead" or
      a.replicas and "follow" or "copy"
    latest.assignment, latest.session, latest.role = a, api.session, role
    latest.term = role == "idle" and role or
      ("%s %s %s"):format(api.session, a.owner_id, role == "copy" and a.move_id or a.leader_epoch)
  end
  return latest.role, latest.term
end

-- Whether the role and epoch of the current callback still hold.
---@return boolean
function Partition:is_current()
  local _, term = role_of(self, self.node.view.assignments[self.key])
  return self.term == term
end

local function may_serve(p)
  return p.role == "lead" and p.config ~= nil and p:is_current() and p.resigned ~= p.term and
    (p.config.write_without_lease or session.has_lease(p.node))
end

local function must_check_epoch(p)
  return p.node.driver.protocol_4 and p.log_epoch and not p.is_in_order
end

-- `may_write` without its effect on fencing.
---@return boolean
function Partition:is_writable()
  return may_serve(self) and not self.frozen and not must_check_epoch(self) and
    (not self.lead or replicas.may_acknowledge(self) and replicas.may_append(self))
end

-- The watchdog must know of a partition before it accepts a write.
local function arm(p)
  local mode = p.config.write_without_lease and "unleased" or "leased"
  if p.armed ~= mode and watchdog.deliver(mode, p.key) then
    p.armed = mode
  elseif p.armed ~= mode then
    p.node.watched[p.key] = true
  end
  return p.armed == mode
end

-- Whether the broker may accept a write now. After it has returned true, `fence` is called when that ends.
---@return boolean
function Partition:may_write()
  local allowed = self:is_writable() and (not self.node.driver.fence or arm(self))
  self.refused = self.refused or not allowed
  return allowed
end

-- Serves a client's read: calls `fn` with the offset below which records are committed, and returns its result. That
-- can lack the writes of up to one lease, unless `linearizable` has veena confirm the leadership first.
---@param fn fun(high_watermark: integer): any
---@param linearizable boolean?
---@return any result nil if the client must retry
---@return string? reason
function Partition:read(fn, linearizable)
  local term, confirmed = self.term, linearizable and self.role == "lead" and moves.confirm(self.node, self)
  if linearizable and not (confirmed and confirmed.as == "owner" and self.term == term and
    confirmed.assignment.log_epoch == self.assignment.log_epoch) then
    return nil, "veena has not confirmed the leadership"
  end
  local lead, result = self.lead, nil
  local committed = lead and lead.start and lead.acked >= lead.start and lead.acked or not lead and self.leo
  if linearizable and committed and not lead and not self.is_read_only then
    -- Without replicas the driver acknowledges by itself, also between two calls of `lead`.
    committed = select(2, self.node.driver.position(self))
  end
  if may_serve(self) and not committed then
    return nil, "the leader is still taking over"
  elseif may_serve(self) then
    local ok
    ok, result = pcall(fn, committed)
    if not ok and damage.record(self.node, self.key, result) then
      return nil, tostring(result)
    elseif not ok then
      error(result, 0)
    end
  end
  if not may_serve(self) or self.term ~= term then
    return nil, "the broker does not lead the partition, or has no lease"
  end
  return result
end

-- On the leader: asks veena for the removed replicas that no leader has released.
---@return string[]? ids nil if the caller must retry
function Partition:former_replicas()
  local confirmed = moves.confirm(self.node, self)
  return confirmed and confirmed.as == "owner" and (confirmed.former_replicas or {}) or nil
end

-- Whether the broker may delete or compact records by the topic's retention.
---@return boolean
function Partition:may_expire()
  return self.role ~= "idle" and self:is_current() and session.allows_expiry(self.node)
end

-- Calls the driver again, at the latest after this delay.
---@param after_s number?
function Partition:wake(after_s)
  local node, due = self.node, loop.now() + (after_s or 0)
  if self.running then
    self.due = math.min(self.due, due)
  elseif node.partitions[self.key] == self then
    node.schedule:put(self, due)
  end
end

-- Call after a change that can affect `may_write`.
function Partition:recheck()
  self.node.unchecked:push(self.key)
  self.node.changed:notify()
end

Partition.fetched = replicas.fetched
Partition.note_write = replicas.note_write
Partition.release = replicas.release
Partition.disconnected = accusations.disconnected
Partition.freeze = moves.freeze
Partition.fail = faults.fail
Partition.report_damage = damage.report
Partition.accuse = faults.accuse
Partition.progress = faults.progress

-- Gives up the leadership and the in-sync status, and returns once veena knows.
---@param data_lost boolean?
function Partition:resign(data_lost)
  local node = self.node
  local path = ("/v1/topics/%s/partitions/%d/resign"):format(self.topic, self.partition)
  self.resigned = self.lead and self.term
  self:recheck()
  if data_lost then
    node.lost_logs[self.key] = true -- If the agent stops before veena knows, the next registration reports it.
    node.damaged[self.key], self.is_read_only = nil, nil
  end
  repeat
    local a = node.view.assignments[self.key]
    if node.stopping then
      return
    elseif not (view.names_us(a) and (a.replicas or data_lost and a.owner_id == node.id)) then
      break
    end
    local ok, code = api.request("resign " .. self.key, "POST", path,
      { body = { topic_id = self.topic_id, leader_epoch = self.epoch, data_lost = data_lost } })
  until ok or code == "stale_epoch" or code == "recovery_hold" or code == "not_replicated" or loop.sleep(RETRY_S)
  if data_lost then
    node.lost_logs[self.key] = nil
    only_copies.set(node, self.key, nil)
  end
end

-- Runs before a leader's first write.
local function check_log(p)
  local ok, epoch, leo = pcall(p.node.driver.position, p)
  -- Followers would truncate to the readable part of a damaged log, so only a single owner may serve it.
  p.is_read_only = not ok and damage.record(p.node, p.key, epoch) and not p.lead
  if p.is_read_only then
    return
  elseif not ok then
    error(epoch, 0)
  elseif epoch > p.log_epoch then -- Every comparison of logs relies on the order of their epochs.
    error(("the log has records of epoch %d, but the assignment has epoch %d; see rule 19 of the protocol")
      :format(epoch, p.log_epoch), 0)
  elseif leo == 0 and not p.lead and p.node.only_copies.keys[p.key] then
    api.log("%s: the log had records, and is now empty", p.key)
    p:resign(true)
  end
  p.is_in_order = true
end

-- Each returns true if it must be repeated even without an event.
local steps = {}

---@param p table
---@return boolean? again
function steps.lead(p)
  local driver, lead = p.node.driver, p.lead
  local config, is_stale = view.topic(p.node.view, p.topic)
  if config and config ~= p.config then
    p.config = config
    p.node.unreported:push(p)
    p:recheck()
  end
  if p.frozen then
    moves.try_to_thaw(p)
  end
  if not p:is_current() then
    return true
  elseif lead and lead.assignment ~= p.assignment then
    replicas.read_assignment(p)
    p:recheck()
  end
  p.busy_since = loop.now()
  if must_check_epoch(p) and not p.is_read_only then
    check_log(p)
  end
  local leo = driver.lead(p)
  p.leo = leo
  if p.is_in_order and not lead and leo and leo ~= 0 then
    only_copies.set(p.node, p.key, true)
  end
  if lead and lead.leo then
    lead.unready_since = not leo and (lead.unready_since or p.busy_since) or nil
  end
  local committed = lead and leo and replicas.advance(p, leo)
  if committed and driver.commit then
    driver.commit(p, committed)
  end
  -- The wait for a follower that is trying to join ends by time.
  return driver.event_driven and (not leo or is_stale or p.frozen or lead and lead.acked < leo and p:is_writable())
end

-- A follower joins the in-sync set only while it keeps fetching.
---@param p table
---@return boolean? again
function steps.follow(p)
  local node = p.node
  node.driver.follow(p)
  if node.driver.event_driven then
    for _, replica in ipairs(p.assignment.replicas) do
      if replica.id == node.id then
        return not replica.in_sync
      end
    end
  end
  return true
end

---@param p table
---@return boolean? again
function steps.copy(p)
  moves.receive(p)
  return true
end

---@param p table
function steps.idle(p)
  if p.node.driver.idle and not p.settled then
    p.node.driver.idle(p)
  end
end

local function start_term(p, a, role, term)
  local node = p.node
  p.role, p.term, p.state, p.move, p.settled, p.refused = role, term, {}, {}, false, true
  p.leo, p.is_in_order, p.is_read_only, p.slow_write_s = nil, nil, nil, nil
  p.paced_copy = nil
  p.epoch, p.registration = a and a.leader_epoch or 0, node.session and node.session.registration
  p.lead = role == "lead" and a.replicas and replicas.new_lead() or nil
  if role == "lead" and a.move_id then
    p:freeze(a.move_id) -- The previous process may have promised a freeze.
  end
  if p.armed then
    p:recheck()
  end
end

-- Calls the driver once, for the partition's current role.
---@param p member.Partition
function partition.step(p)
  local node = p.node
  local a = node.view.assignments[p.key]
  local role, term = role_of(p, a)
  p.assignment, p.waiting = a, true
  p.log_epoch = role ~= "idle" and a.log_epoch or nil
  if term ~= p.term then
    start_term(p, a, role, term)
  end
  if role ~= "idle" and a.version > (node.cluster.index or 0) then
    session.save_index(node, a.version)
    if not p:is_current() then
      return
    end
  end
  if damage.resign_if_moved_away(p) then
    return
  elseif node.damaged[p.key] and (role == "follow" or role == "copy") then
    damage.repair(p)
  else
    -- A damaged replica keeps its ticks, because nothing else shows that its log has been moved away.
    p.waiting = steps[role](p) or node.damaged[p.key] ~= nil
  end
  p.settled = true
end

return partition
