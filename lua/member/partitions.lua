-- Decides when each partition's callbacks run, and fences partitions without waiting for those callbacks.
--
-- Nothing here scans all partitions on a timer. A partition is supervised when something has queued its key in
-- `node.unchecked`, and it has a coroutine only while a callback runs.

local api = require "veena.member.api"
local faults = require "veena.member.faults"
local loop = require "veena.member.loop"
local partition = require "veena.member.partition"
local session = require "veena.member.session"
local view = require "veena.member.view"
local watchdog = require "veena.member.watchdog"

local TICK_S = 0.2
local WATCH_S = 0.2 -- between checks of the partitions in `node.watched`

local partitions = {}

---- Callbacks

local function is_released(p)
  local node = p.node
  return p.role == "idle" and p.settled and not p.armed and
    (node.stopping or not view.names_us(node.view.assignments[p.key]))
end

local function needs_tick(p, started)
  local node = p.node
  return p.waiting or p.role ~= "idle" and (not node.driver.event_driven or started < node.tick_until)
end

local function call_driver(p)
  local node, started = p.node, loop.now()
  p.running, p.due = true, math.huge
  faults.finished(p, started, api.try(p.action, partition.step, p))
  p.running, p.busy_since = false, nil
  if is_released(p) then
    node.partitions[p.key], node.leaderless[p.key] = nil, nil
    return
  end
  if needs_tick(p, started) then
    node.schedule:put(p, started + math.max(node.driver.tick_s or TICK_S, 0.001))
  end
  if p.due < math.huge then
    node.schedule:put(p, math.max(p.due, loop.now() + 0.001)) -- A callback that wakes itself must not spin.
  end
end

-- Calls the driver for the partitions that are due.
---@param node member.Node
function partitions.dispatch(node)
  node.schedule:run(function(p)
    loop.start(call_driver, p)
    if p.running then
      node.watched[p.key] = true
      faults.waiting(p)
    end
  end)
end

---- Supervision

-- A callback that was running meanwhile may have enabled writes again, so the partition then stays armed.
local function fence(p)
  local was_busy = p.busy_since
  p.fencing = true
  local ok = api.try("fence " .. p.key, p.node.driver.fence, p)
  if ok and not (was_busy or p.busy_since or p:may_write()) then
    p.armed = nil
    watchdog.send("fenced", p.key)
  end
  p.fencing, p.refused = false, true
  if not p.armed and p.role == "idle" or p:is_writable() then
    p:wake()
  end
end

local function supervise(p)
  local node, a = p.node, p.node.view.assignments[p.key]
  local is_writable = p:is_writable()
  node.leaderless[p.key] = a and a.owner_id == "" and p or nil
  if p.armed and not is_writable and not p.fencing then
    loop.start(fence, p)
  elseif is_writable and node.driver.fence then
    is_writable = p:may_write()
  end
  if not p:is_current() or p.assignment ~= a or is_writable and p.refused or is_released(p) then
    p.refused = p.refused and not is_writable
    p:wake()
  elseif p.lead and p.lead.in_sync_count > 1 and p.busy_since and p.resigned ~= p.term and
    loop.now() - p.busy_since > node.session.terms.lease_ms / 1000 and p.lead.leo then
    api.log("%s: resigning, because the driver has not responded for a whole lease", p.key)
    p.resigned = p.term
    loop.spawn_at("bulk", api.try, "resign " .. p.key, p.resign, p)
  end
  p.refused = p.refused or not is_writable
  if p.running or p.armed and not is_writable then
    node.watched[p.key] = true
  end
end

local function check(node, key)
  local p, a = node.partitions[key], node.view.assignments[key]
  if not p and session.is_serving(node) and view.names_us(a) then
    if node.dropping == key then
      node.watched[key] = true
      return
    end
    p = partition.new(node, key, a)
    node.partitions[key], node.unassigned_since[key] = p, nil
  end
  if p then
    supervise(p)
  end
end

local function queue_keys(node, set)
  for key in pairs(set) do
    node.unchecked:push(key)
  end
end

-- Starts and supervises partitions.
---@param node member.Node
function partitions.run(node)
  local watch_at = 0
  while true do
    if loop.now() >= watch_at then
      queue_keys(node, node.watched)
      node.watched, watch_at = {}, loop.now() + WATCH_S
    end
    local key = node.unchecked:pop()
    if key then
      api.try("supervise a partition", check, node, key)
      loop.pause()
    else
      node.changed:wait(watch_at - loop.now())
    end
  end
end

---- The lease

-- Everything outside its assignment that a partition's role or `may_write` depends on.
local function node_state(node)
  local recovery = node.session and node.session.terms.recovery
  return ("%s %s %s %s %s"):format(api.session, session.is_serving(node), session.has_lease(node), node.stopping,
    recovery and recovery.index)
end

-- Passes the lease to the watchdog, and has all partitions supervised when the broker's own state changes.
---@param node member.Node
function partitions.follow_lease(node)
  local sent_until, state, assignments = 0, nil, nil
  while true do
    local lease_until, now = session.lease_until(node), loop.now()
    local had_lapsed = sent_until > 0 and now >= sent_until and lease_until > sent_until
    if lease_until ~= sent_until then
      watchdog.send("lease", lease_until)
      sent_until = lease_until
    end
    if had_lapsed and node.driver.fence then
      node.tick_until = lease_until -- The watchdog's fences may arrive late, and only a tick undoes them.
    end
    local new_state = node_state(node)
    if had_lapsed or new_state ~= state or assignments ~= node.view.assignments then
      state, assignments = new_state, node.view.assignments
      for key, p in pairs(node.partitions) do
        p.refused = p.refused or had_lapsed
        node.unchecked:push(key)
      end
      queue_keys(node, assignments)
      node.changed:notify()
    end
    node.changed:wait(lease_until > now and math.min(WATCH_S, lease_until - now) or WATCH_S)
  end
end

return partitions
