-- One test cluster: servers, brokers, topics and the timeline, with the steps that scenarios share.

local adapter = require "veena.conformance.adapter"
local broker = require "veena.conformance.broker"
local kit = require "veena.conformance.kit"
local loop = require "veena.member.loop"
local servers = require "veena.conformance.servers"
local traffic = require "veena.conformance.traffic"
local uv = require "luv"

local POLL_S = 0.05
local PORTS = { 10000, 30000 } -- below the range that the kernel gives to outgoing connections

---@class conformance.Options
---@field suite conformance.Suite
---@field veenad string
---@field failover_s integer
---@field heartbeat_ms integer? the servers' member_heartbeat_ms; 300 by default
---@field patience_s number
---@field interrupted boolean?

---@class conformance.Partition: member.Name
---@field name string TOPIC/PARTITION
---@field path string its route
---@field writes conformance.Write[]
---@field by_value table<string, conformance.Write>
---@field shown string[] what consumers have read, by position
---@field known conformance.State? the newest assignment that the tester has seen
---@field min_in_sync integer the lowest that its topic has had
---@field completions table[] the requests to complete a move
---@field needs_no_lease boolean? the brokers may take its topic to have `write_without_lease`
---@field accepts_loss boolean? the scenario gives up committed records, so consumers are not checked
---@field acknowledged_from number when the newest acknowledged write was sent
---@field route string? the leader that the writers last heard of
---@field value_bytes integer? the size of the values that the tester writes; a few bytes by default
---@field last_error string?
---@field deleted boolean?

---@class conformance.Failure
---@field message string
---@field rule string? the name of the broken rule, if it is not the scenario's
---@field skipped boolean?

---@class conformance.World
---@field adapter conformance.Adapter
---@field options conformance.Options
---@field dir string
---@field host string
---@field port integer the last one that was given out
---@field started number
---@field timeline { at: number, text: string }[]
---@field servers conformance.Servers
---@field brokers conformance.Broker[]
---@field by_id table<string, conformance.Broker>
---@field partitions conformance.Partition[]
---@field session_users table<any, conformance.Conversation> by session
---@field store_owners table<any, string> member ids by store id
---@field writing boolean
---@field in_flight integer
---@field values integer
---@field problem any the first error of a background task
---@field is_ready boolean? the servers work, so a failure is the broker's
---@field is_paused boolean? the rebalance is
---@field untested string? a part of the scenario that was cut short
---@field ended boolean?
local World = {}
World.__index = World

local world = {}

-- Each cluster has a loopback address of its own, so the port of a killed broker cannot pass to another program.
---@param raw conformance.Adapter
---@param options conformance.Options
---@param dir string
---@return conformance.World
function world.new(raw, options, dir)
  local a, b, c, port = ("BBBI2"):unpack(uv.random(5))
  local w = setmetatable({ options = options, dir = dir, started = loop.now(), timeline = {},
    host = ("127.%d.%d.%d"):format(1 + a % 254, b, 1 + c % 254), port = PORTS[1] + port % (PORTS[2] - PORTS[1]),
    brokers = {}, by_id = {}, partitions = {}, writing = true, in_flight = 0, values = 0, session_users = {},
    store_owners = {} }, World)
  w.adapter, w.servers = adapter.guard(w, raw), servers.new(w)
  return w
end

---@return integer
function World:new_port()
  repeat
    local tcp = uv.new_tcp()
    self.port = self.port + 1
    local is_free = tcp:bind(self.host, self.port) and tcp:listen(1, function() end)
    tcp:close()
  until is_free
  return self.port
end

---@param format string
---@param ... any
function World:note(format, ...)
  self.timeline[#self.timeline + 1] = { at = loop.now() - self.started, text = format:format(...) }
end

---@param message string
---@param rule string?
function World.fail(_, message, rule)
  error({ message = message, rule = rule }, 0)
end

-- Fails the scenario from a callback or another task.
---@param message string
---@param rule string?
function World:flag(message, rule)
  if not (self.problem or self.ended) then
    self:note("%s", message)
    self.problem = { message = message, rule = rule }
  end
end

---@param reason string
function World.skip(_, reason)
  error({ message = reason, skipped = true }, 0)
end

-- Runs a background task. Its error fails the scenario.
---@param fn function
---@param ... any
function World:spawn(fn, ...)
  loop.spawn(function(...)
    local ok, problem = pcall(fn, ...)
    self.problem = self.problem or not ok and problem or nil
  end, ...)
end

---@param seconds number
function World:sleep(seconds)
  local deadline = loop.now() + seconds
  repeat
    loop.sleep(math.min(deadline - loop.now(), 0.2))
    if self.problem or self.ended or self.options.interrupted then
      error(self.problem or "interrupted", 0)
    end
    self.servers:check_running()
    for _, b in ipairs(self.brokers) do
      if b.process and b.process.status and not b.may_exit then
        self:fail(("%s exited with status %d: %s"):format(b.id, b.process.status,
          (kit.read_file(b:log_path()) or ""):sub(-300):match("([^\n]*)\n*$")))
      end
    end
  until loop.now() >= deadline
end

-- Waits for something that the protocol allows but does not demand. A broker that omits it passes no test of it, and
-- fails none: the scenario is skipped.
---@param what string
---@param fn fun(): any
function World:wait_optional(what, fn)
  local deadline = loop.now() + self.options.patience_s
  while not fn() do
    if loop.now() > deadline then
      self.untested = what .. ": the broker omits this optional call"
      self:skip("not tested: " .. self.untested)
    end
    self:sleep(0.05)
  end
end

-- Calls `fn` until it returns something, and fails with `message` and its second result when patience runs out.
---@param message string
---@param fn fun(): any, any
---@param rule string?
---@return any
function World:wait(message, fn, rule)
  local deadline = loop.now() + self.options.patience_s
  while true do
    local is_late = loop.now() > deadline
    local result, detail = fn()
    if result then
      return result
    elseif is_late then
      self:fail(("%s within %g s%s"):format(message, self.options.patience_s, detail and ": " .. detail or ""), rule)
    end
    self:sleep(POLL_S)
  end
end

---@param b conformance.Broker
---@return table? member
function World:member(b)
  return (self.servers:try("GET", "/v1/cluster/members/" .. b.id .. "?consistency=strong"))
end

---@param count integer
function World:add_brokers(count)
  local first = #self.brokers + 1
  for i = first, first + count - 1 do
    local b = broker.new(self, "b" .. i)
    self.brokers[i], self.by_id[b.id] = b, b
    b:start()
  end
  for i = first, #self.brokers do
    self:wait(("b%d did not register"):format(i), function() return self:member(self.brokers[i]) end, "register")
  end
end

-- Partitions then stay where a scenario puts them.
function World:pause_rebalance()
  self.servers:call("POST", "/v1/control/rebalance/pause", { reason = "conformance scenario" })
  self.is_paused = true
end

function World:resume_rebalance()
  self.servers:call("POST", "/v1/control/rebalance/resume")
  self.is_paused = false
end

-- Placement skips a broker whose heartbeat is late, and only the rebalance adds the missing replica.
---@param p conformance.Partition
---@param replicas integer
function World:fill_replicas(p, replicas)
  local a = self:wait(p.name .. " was not placed", function()
    local now = self:assignment(p)
    return now.leader and now
  end)
  if a.replicas and #a.replicas < replicas then
    self:resume_rebalance()
    self:wait_in_sync(p)
    self:pause_rebalance()
  end
end

-- Creates a topic without writers. The scenario must start them before it ends.
---@param topic table the request; by default one partition, and `min_in_sync` 2 if it is replicated
---@return conformance.Partition ...
function World:place(topic)
  topic.name, topic.partitions = topic.name or "t", topic.partitions or 1
  topic.min_in_sync = topic.min_in_sync or topic.replicas > 1 and 2 or nil
  if topic.replicas < (self.adapter.min_replicas or 1) then
    self:skip(("the adapter needs at least %d replicas"):format(self.adapter.min_replicas))
  end
  self:note("create %s, partitions: %d, replicas: %d", topic.name, topic.partitions, topic.replicas)
  self.servers:call("POST", "/v1/topics", topic, "topic_exists")
  local id, created = self.servers:call("GET", "/v1/topics/" .. topic.name .. "?consistency=strong").id, {}
  for i = 0, topic.partitions - 1 do
    local p = { topic = topic.name, topic_id = id, partition = i, key = ("%s-%s-%d"):format(topic.name, id, i),
      name = topic.name .. "/" .. i, path = ("/v1/topics/%s/partitions/%d"):format(topic.name, i), writes = {},
      by_value = {}, shown = {}, completions = {}, min_in_sync = topic.min_in_sync or 1, acknowledged_from = 0 }
    created[i + 1], self.partitions[#self.partitions + 1] = p, p
    p.needs_no_lease = topic.write_without_lease
  end
  for _, p in ipairs(created) do
    if self.is_paused then
      self:fill_replicas(p, topic.replicas)
    end
  end
  return table.unpack(created)
end

-- Creates a topic, starts its writers and waits for their first acknowledgements.
---@param topic table as for `place`
---@return conformance.Partition ...
function World:create(topic)
  local created = { self:place(topic) }
  for _, p in ipairs(created) do
    traffic.start_writers(self, p)
  end
  for _, p in ipairs(created) do
    self:wait_healthy(p)
  end
  return table.unpack(created)
end

---@param topic string
function World:delete(topic)
  self:note("delete %s", topic)
  for _, p in ipairs(self.partitions) do
    p.deleted = p.deleted or p.topic == topic
  end
  self.servers:call("DELETE", "/v1/topics/" .. topic, nil, "topic_not_found")
end

---@param topic string
---@param replicas integer
function World:set_replicas(topic, replicas)
  self:note("set the replicas of %s to %d", topic, replicas)
  for _, p in ipairs(self.partitions) do
    p.min_in_sync = p.topic == topic and math.min(p.min_in_sync, replicas, 2) or p.min_in_sync
  end
  self.servers:call("PATCH", "/v1/topics/" .. topic, { replicas = replicas, min_in_sync = math.min(replicas, 2) })
end

-- The current assignment, with `leader`, `followers`, and the sets `holds` and `in_sync` of broker ids.
---@param p conformance.Partition
---@return table
function World:assignment(p)
  local a = self.servers:call("GET", p.path .. "?consistency=strong")
  traffic.note_assignment(p, a)
  a.leader, a.followers, a.in_sync = self.by_id[a.owner_id], {}, {}
  a.holds = { [a.owner_id] = true, [a.target_id or ""] = true }
  for _, replica in ipairs(a.replicas or {}) do
    a.followers[#a.followers + 1] = replica.id ~= a.owner_id and self.by_id[replica.id] or nil
    a.holds[replica.id], a.in_sync[replica.id] = true, replica.in_sync
  end
  return a
end

-- Waits until the partition has its replicas, all in sync, and is not moving.
---@param p conformance.Partition
---@return table assignment
function World:wait_in_sync(p)
  local wanted = self.servers:call("GET", "/v1/topics/" .. p.topic .. "?consistency=strong").replicas or 1
  return self:wait(p.name .. " did not get all its replicas in sync", function()
    local a = self:assignment(p)
    for _, replica in ipairs(a.replicas or {}) do
      if not replica.in_sync then
        return nil, ("it is %s, and %s is not in sync"):format(a.state, replica.id)
      end
    end
    local count = a.replicas and #a.replicas or 1
    return a.state == "placed" and count == wanted and a, ("it is %s, with %d of %d"):format(a.state, count, wanted)
  end)
end

-- Waits until a write that is sent from now on is acknowledged.
---@param p conformance.Partition
function World:wait_writes(p)
  local from = loop.now()
  self:wait(p.name .. " acknowledged no write", function()
    return p.acknowledged_from > from, p.last_error or "it has no leader"
  end)
end

-- Writes come first: until a restarted broker has registered, the assignment still shows it in sync.
---@param p conformance.Partition
---@return table assignment
function World:wait_healthy(p)
  self:wait_writes(p)
  return self:wait_in_sync(p)
end

---@param p conformance.Partition
---@param b conformance.Broker
function World:set_leader(p, b)
  self:note("make %s the leader of %s", b.id, p.name)
  self:wait("veena did not change the leader", function()
    local a = self:assignment(p)
    return a.leader == b, a.leader ~= b and select(2, self.servers:try("POST", p.path .. "/leader",
      { topic_id = p.topic_id, leader = b.id, expected_epoch = a.leader_epoch }))
  end)
end

---@param b conformance.Broker
---@param feature string
---@return boolean
function World:declares(b, feature)
  local member = self:wait(b.id .. " is not a member", function() return self:member(b) end)
  return (" " .. table.concat(member.features or {}, " ") .. " "):find(" " .. feature .. " ", 1, true) ~= nil
end

---@param b conformance.Broker
---@param feature string
function World:require_feature(b, feature)
  if not self:declares(b, feature) then
    self:skip("the broker does not declare the feature " .. feature)
  end
end

-- Starts a move of an unreplicated partition.
---@param p conformance.Partition
---@param b conformance.Broker
function World:move(p, b)
  self:note("move %s to %s", p.name, b.id)
  self:wait("veena did not accept a request", function()
    local result, problem, code = self.servers:try("POST", p.path .. "/move", { topic_id = p.topic_id, target = b.id })
    if code == "data_loss" then
      problem = traffic.check_reported_loss(self, p) or problem
    end
    return result or code == "move_in_flight", problem
  end)
end

-- A broker that the partition is not assigned to.
---@param p conformance.Partition
---@return conformance.Broker? broker
function World:outsider(p)
  local holds = self:assignment(p).holds
  for _, b in ipairs(self.brokers) do
    if self.by_id[b.id] and not holds[b.id] then
      return b
    end
  end
end

-- Ends every fault, and restarts the brokers that are down.
function World:heal()
  for _, b in ipairs(self.brokers) do
    b.link:heal()
    b.inbound:heal()
    b:thaw()
    if self.by_id[b.id] and not (b.process and not b.process.status) then
      b:kill()
      b:start()
    end
  end
end

function World:close()
  self.ended, self.writing = true, false
  for _, b in ipairs(self.brokers) do
    b.link:close()
    b.inbound:close()
  end
end

return world
