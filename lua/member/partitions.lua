-- One coroutine per partition calls the driver for the partition's role. Fencing runs beside them and never waits
-- for a callback.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local moves = require "veena.member.moves"
local replicas = require "veena.member.replicas"
local session = require "veena.member.session"
local view = require "veena.member.view"
local watchdog = require "veena.member.watchdog"

local TICK_S = 0.2

local partitions = {}

---@class member.Partition: member.Name
---@field node member.Node
---@field assignment table the one that the current callback acts on
---@field role string? lead, follow, copy or idle
---@field epoch integer the leader epoch; 0 without replicas
---@field registration integer? this broker's; a follower sends it to its leader
---@field config table? the topic's record, on the leader
---@field state table the driver's; emptied when the role, leader, epoch or session changes
---@field stats table<string, number>? the driver's load figures
---@field term string? identifies that role, leader, epoch and session
---@field settled boolean? the driver has completed a callback in this term
---@field lead table? the leader's state of replication
---@field frozen table? the move for which writes are frozen
---@field move table the target's progress
---@field resigned string? the term that the broker gave up
---@field armed string? the watchdog's mode, while the driver may be accepting writes
---@field fencing boolean?
---@field busy_since number? when the current callback started
---@field due number when to call the driver again
---@field woken member.Signal
local Partition = {}
Partition.__index = Partition

local function role_of(node, a)
  if not (session.is_serving(node) and view.names_us(a)) or a.owner_id == "" or session.is_held(node, a) then
    return "idle", "idle"
  end
  local role = a.owner_id == node.id and "lead" or a.replicas and "follow" or "copy"
  return role, ("%s %s %s"):format(api.session, a.owner_id, role == "copy" and a.move_id or a.leader_epoch)
end

-- Whether the role and epoch of the current callback still hold.
---@return boolean
function Partition:is_current()
  return self.term == select(2, role_of(self.node, self.node.view.assignments[self.key]))
end

local function arm(p, mode)
  if p.armed ~= mode then
    p.armed = mode
    watchdog.send(mode or "fenced", p.key)
  end
end

-- Whether the broker may accept a write now. After it has returned true, `fence` is called when that ends.
---@return boolean
function Partition:may_write()
  local allowed = self.role == "lead" and self.config ~= nil and self:is_current() and self.resigned ~= self.term and
    not self.frozen and (self.config.write_without_lease or session.has_lease(self.node)) and
    (not self.lead or replicas.may_acknowledge(self))
  if allowed and self.node.driver.fence then
    arm(self, self.config.write_without_lease and "unleased" or "leased")
  end
  return allowed
end

-- Calls the driver again before the next tick.
---@param after_s number?
function Partition:wake(after_s)
  self.due = math.min(self.due, loop.now() + (after_s or 0))
  self.woken:notify()
end

Partition.fetched = replicas.fetched
Partition.freeze = moves.freeze

-- Gives up the leadership and the in-sync status, and returns once veena knows.
---@param data_lost boolean?
function Partition:resign(data_lost)
  local node = self.node
  local path = ("/v1/topics/%s/partitions/%d/resign"):format(self.topic, self.partition)
  self.resigned = self.lead and self.term
  node.changed:notify()
  repeat
    local a = node.view.assignments[self.key]
    if node.stopping or not (view.names_us(a) and a.replicas) then
      return
    end
    local ok, code = api.request("resign " .. self.key, "POST", path,
      { body = { topic_id = self.topic_id, leader_epoch = self.epoch, data_lost = data_lost } })
  until ok or code == "stale_epoch" or code == "recovery_hold" or loop.sleep(TICK_S)
end

local steps = { copy = moves.receive }

function steps.lead(p)
  local driver, topics = p.node.driver, p.node.view.topics
  local loaded, config = pcall(topics.get, topics, p.topic)
  p.config = loaded and config or p.config
  moves.try_to_thaw(p)
  if not p:is_current() then
    return
  elseif p.lead then
    replicas.read_assignment(p)
  end
  p.busy_since = loop.now()
  local leo = driver.lead(p)
  local committed = p.lead and leo and replicas.advance(p, leo)
  if committed and driver.commit then
    driver.commit(p, committed)
  end
end

function steps.follow(p)
  p.node.driver.follow(p)
end

function steps.idle(p)
  if p.node.driver.idle and not p.settled then
    p.node.driver.idle(p)
  end
end

local function step(p)
  local node = p.node
  local a = node.view.assignments[p.key]
  local role, term = role_of(node, a)
  p.assignment = a
  if term ~= p.term then
    p.role, p.term, p.state, p.move, p.settled = role, term, {}, {}, false
    p.epoch, p.registration = a and a.leader_epoch or 0, node.session and node.session.registration
    p.lead = role == "lead" and a.replicas and replicas.new_lead() or nil
    if role == "lead" and a.move_id then
      p:freeze(a.move_id) -- The previous process may have promised a freeze.
    end
  end
  if role ~= "idle" then
    session.save_index(node, a.version)
  end
  if p:is_current() then
    steps[role](p)
    p.settled = true
  end
end

local function work(p)
  local node = p.node
  while true do
    p.due = loop.now() + (node.driver.tick_s or TICK_S)
    api.try("serve " .. p.key, step, p)
    p.busy_since = nil
    if p.role == "idle" and p.settled and not p.armed and
      (node.stopping or not view.names_us(node.view.assignments[p.key])) then
      break
    end
    repeat
      p.woken:wait(p.due - loop.now())
    until loop.now() >= p.due
  end
  node.partitions[p.key] = nil
end

-- A callback that was running meanwhile may have enabled writes again, so the partition then stays armed.
local function fence(p)
  local was_busy = p.busy_since
  local ok = api.try("fence " .. p.key, p.node.driver.fence, p)
  if ok and not (was_busy or p.busy_since or p:may_write()) then
    arm(p, nil)
  end
  p.fencing = false
end

local function supervise(p)
  local node = p.node
  if p.armed and not p.fencing and not p:may_write() then
    p.fencing = true
    loop.spawn(fence, p)
  end
  if not p:is_current() or p.assignment ~= node.view.assignments[p.key] or
    node.driver.fence and not p.armed and p:may_write() then
    p:wake()
  elseif p.lead and p.lead.in_sync_count > 1 and p.busy_since and p.resigned ~= p.term and
    loop.now() - p.busy_since > node.session.terms.lease_ms / 1000 and p.lead.leo then
    api.log("%s: resigning, because the driver has not responded for a whole lease", p.key)
    p.resigned = p.term
    loop.spawn(p.resign, p)
  end
end

---@param node member.Node
function partitions.run(node)
  while true do
    local lease_until = session.lease_until(node)
    watchdog.send("lease", lease_until)
    for key, a in pairs(session.is_serving(node) and node.view.assignments or {}) do
      if not node.partitions[key] and node.dropping ~= key and view.names_us(a) then
        node.partitions[key] = setmetatable({ key = key, topic = a.topic, topic_id = a.topic_id,
          partition = a.partition, node = node, due = 0, woken = loop.signal() }, Partition)
        node.unassigned_since[key] = nil
        loop.spawn(work, node.partitions[key])
      end
    end
    for _, p in pairs(node.partitions) do
      supervise(p)
    end
    node.changed:wait(lease_until > loop.now() and math.min(TICK_S, lease_until - loop.now()) or TICK_S)
  end
end

return partitions
