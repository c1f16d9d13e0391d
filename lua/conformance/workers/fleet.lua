-- The workers of one test cluster, and the steps that their scenarios share. Their processes and links are those of
-- broker.lua.

local broker = require "veena.conformance.broker"
local json = require "veena.json"
local kit = require "veena.conformance.kit"
local work_log = require "veena.conformance.workers.log"

local TOPIC, SHARDS = "jobs", 6
local READ_S = 0.05
local UNBLOCKED_STEPS_MAX = 3 * SHARDS -- Each shard may finish the step that it was in.

---@class conformance.Worker: conformance.Broker
---@field member_id string? of its newest registration
---@field heartbeats integer? how many it has begun to send
---@field declares_warming boolean? a heartbeat has had `warm_limit`
---@field warm_s number? the value of WORKER_WARM_S
---@field on_request? fun(bytes: string)
---@field on_response? fun(bytes: string)

---@class conformance.Fleet
---@field world conformance.World
---@field log conformance.WorkLog
---@field workers conformance.Worker[]
---@field names integer how many were given out
---@field lease_s number
---@field warm_s number? how long the workers that start from now on should warm each shard up
local Fleet = {}
Fleet.__index = Fleet

local fleet = {}

local function block_path(b)
  return ("%s/%s.block"):format(b.world.dir, b.id)
end

-- The adapter that starts a worker from a shell command.
---@param command string
---@return table
function fleet.load(command)
  return { start = function(b)
    return { "sh", "-c", "exec env " .. command, env = { VEENA_URL = b.urls, VEENA_TOKEN_FILE = b.token_file,
      WORKER_TOPIC = TOPIC, WORKER_NAME = b.id, WORKER_LOG = b.world.dir .. "/work.log", WORKER_BLOCK = block_path(b),
      WORKER_WARM_S = b.warm_s and tostring(b.warm_s) or "" } }
  end }
end

-- Returns whether a list in a request or a response has an item for shard 0.
---@param bytes string
---@param field string
---@return boolean
function fleet.lists_first_shard(bytes, field)
  local list = bytes:match('"' .. field .. '"%s*:%s*(%b[])') or ""
  return list:find('"partition"%s*:%s*0%D') ~= nil
end

-- Starts the servers, and gives the workers a token.
---@param w conformance.World
---@param failover_s integer
---@return conformance.Fleet
function fleet.new(w, failover_s)
  local self = setmetatable({ world = w, log = work_log.new(w), workers = w.brokers, names = 0,
    lease_s = math.min(0.9 * failover_s, 20) }, Fleet)
  w.servers:create(failover_s)
  w.servers:call("POST", "/v1/users", { username = "worker", password = w.servers.password,
    grants = { { action = "work", patterns = { TOPIC } } } }, "user_exists")
  kit.write_file(w.dir .. "/token", w.servers:call("POST", "/v1/tokens", { username = "worker" }).token .. "\n")
  w:spawn(function()
    while not w.ended do
      self.log:read()
      kit.sleep(READ_S)
    end
  end)
  return self
end

-- It sees a request before veena does, so a worker must have stopped what the request releases.
local function observe_request(self, b, bytes)
  b.member_id = bytes:match("^POST /v1/workers/([^/%s]+)/heartbeat") or b.member_id
  if bytes:find("^POST %S*/heartbeat") then
    b.heartbeats = (b.heartbeats or 0) + 1
  end
  b.declares_warming = b.declares_warming or bytes:find('"warm_limit"%s*:%s*[1-9]') ~= nil
  local list = json.decode(bytes:match('"released"%s*:%s*(%b[])') or "[]")
  for i, item in ipairs(type(list) == "table" and list or {}) do
    if i == 1 then
      self.log:read()
    end
    if type(item) == "table" then
      self.log.released[("%s/%s %s"):format(item.topic, item.partition, item.token)] = true
    end
  end
  if bytes:find("^DELETE /v1/workers/") then
    self.log:forbid(b.id, "after it had left", "leave")
  elseif bytes:find("^POST /v1/workers[ ?]") and (self.log.forbidden[b.id] or {}).rule == "leave" then
    self.log:forbid(b.id, nil)
  end
  return b.on_request and b.on_request(bytes)
end

-- Starts workers with new names, and waits for their first heartbeats.
---@param count integer
---@return conformance.Worker last
function Fleet:add(count)
  local w, first, last = self.world, self.names + 1, self.names + count
  self.names = last
  for i = first, last do
    local b = broker.new(w, "w" .. i) --[[@as conformance.Worker]]
    b.warm_s = self.warm_s
    b.link.tap = nil
    b.link.observe = function(direction, bytes)
      if direction == "request" then
        observe_request(self, b, bytes)
      elseif b.on_response then
        b.on_response(bytes)
      end
    end
    self.workers[#self.workers + 1], w.by_id[b.id] = b, b
    b:start()
  end
  for i = first, last do
    local b = w.by_id["w" .. i] --[[@as conformance.Worker]]
    w:wait(b.id .. " sent no heartbeat", function() return b.member_id end, "heartbeat")
  end
  return w.by_id["w" .. last] --[[@as conformance.Worker]]
end

-- Skips the scenario unless the workers warm their shards up.
function Fleet:require_warming()
  local b = self.workers[1]
  -- The body of a heartbeat may follow in a packet of its own.
  self.world:wait(b.id .. " sent no second heartbeat", function() return b.heartbeats > 1 end, "heartbeat")
  if not b.declares_warming then
    self.world:skip("not applicable: the worker declares no warm_limit")
  end
end

---@param shards integer?
function Fleet:create_topic(shards)
  self.world:note("create %s", TOPIC)
  self.world.servers:call("POST", "/v1/topics", { name = TOPIC, partitions = shards or SHARDS, stateless = true },
    "topic_exists")
end

---@param added integer
function Fleet:grow_topic(added)
  self.world:note("add %d shards to %s", added, TOPIC)
  self.world.servers:call("PATCH", "/v1/topics/" .. TOPIC, { partitions = #self:routes().routes + added })
end

function Fleet:delete_topic()
  self.world:note("delete %s", TOPIC)
  self.world.servers:call("DELETE", "/v1/topics/" .. TOPIC, nil, "topic_not_found")
end

---@return { topic_id: string, routes: table[] }
function Fleet:routes()
  return self.world.servers:call("GET", "/v1/topics/" .. TOPIC .. "/routes?consistency=strong")
end

function Fleet:restart_shards()
  local path = "/v1/topics/" .. TOPIC .. "/restart"
  self.world:note("restart %s", TOPIC)
  self.world.servers:call("POST", path)
  local restart = self.world:wait("a shard did not restart", function()
    local current = self.world.servers:call("GET", path .. "?consistency=strong")
    return current.state ~= "restarting" and current
  end)
  if restart.failure then
    self.world:fail(restart.failure)
  end
end

function Fleet:stop_and_start()
  self.world:note("stop %s", TOPIC)
  self.world.servers:call("PATCH", "/v1/topics/" .. TOPIC, { stopped = true })
  self.world:wait("a shard of the stopped topic was not released", function()
    for _, route in ipairs(self:routes().routes) do
      if (route.leader or "") ~= "" then
        return nil, ("%s still has %s/%d"):format(route.leader, TOPIC, route.partition)
      end
    end
    return true
  end)
  self.world:note("start %s", TOPIC)
  self.world.servers:call("PATCH", "/v1/topics/" .. TOPIC, { stopped = false })
end

-- Waits until every shard has new work under the token that its route shows.
function Fleet:wait_served()
  self.log:read()
  local from = self.log.lines
  self.world:wait("not every shard was served", function()
    for _, route in ipairs(self:routes().routes) do
      local work = self.log.shards[TOPIC .. "/" .. route.partition]
      if not (work and work.line > from and work.token == route.token) then
        return nil, ("%s/%d %s"):format(TOPIC, route.partition, (route.leader or "") == "" and "has no owner" or
          ("belongs to %s, which logged no work with token %s"):format(route.leader, route.token))
      end
    end
    return true
  end)
end

-- The worker that last worked on shard 0, and another one that runs.
---@return conformance.Worker owner
---@return conformance.Worker other
function Fleet:owner()
  local owner, other = self.world.by_id[self.log.shards[TOPIC .. "/0"].worker], nil
  for _, b in ipairs(self.workers) do
    other = other or b ~= owner and b.process and b or nil
  end
  return owner --[[@as conformance.Worker]], other --[[@as conformance.Worker]]
end

-- Asks once for a move.
---@param number integer
---@param b conformance.Worker
---@return string? problem
function Fleet:try_move(number, b)
  local path = ("/v1/topics/%s/partitions/%d/move"):format(TOPIC, number)
  return (select(2, self.world.servers:try("POST", path, { topic_id = self:routes().topic_id, target = b.member_id })))
end

-- Moves shard 0, and waits until it has arrived, or the rebalance has given it another new owner.
---@param b conformance.Worker
function Fleet:move(b)
  local before = self:routes().routes[1]
  self.world:note("move %s/0 to %s", TOPIC, b.id)
  self.world:wait(("%s did not hand %s/0 over"):format(before.leader, TOPIC), function()
    local route = self:routes().routes[1]
    local is_moved = route.leader == b.member_id or (route.leader or "") ~= "" and route.token ~= before.token
    return is_moved, not is_moved and self:try_move(0, b)
  end)
end

-- Starts a move of shard 0, and returns once its target has been asked to warm it up.
---@param b conformance.Worker
---@return number asked_at no later than that request
function Fleet:begin_warm_move(b)
  local asked_at, is_offered = kit.now(), false
  function b.on_response(bytes)
    is_offered = is_offered or fleet.lists_first_shard(bytes, "warmups")
  end
  self.world:note("move %s/0 to %s", TOPIC, b.id)
  self.world:wait(("veena did not ask %s to warm %s/0 up"):format(b.id, TOPIC), function()
    return is_offered, not is_offered and self:try_move(0, b)
  end)
  b.on_response = nil
  return asked_at
end

function Fleet:abort_move()
  self.world:note("abort the move of %s/0", TOPIC)
  self.world.servers:try("POST", ("/v1/cluster/moves/%s/0/abort"):format(TOPIC), {})
end

-- Makes a worker's next step go on forever, or skips the scenario if the worker has no such step.
---@param b conformance.Worker
function Fleet:block(b)
  self.world:note("block the work of %s", b.id)
  kit.write_file(block_path(b), "")
  self.log:read()
  local limit = self.log.steps[b.id] + UNBLOCKED_STEPS_MAX
  self.world:wait(b.id .. " logged no work", function()
    return self.log.blocked[b.id] or self.log.steps[b.id] > limit
  end)
  if not self.log.blocked[b.id] then
    self.world:skip("not tested: the worker ignores WORKER_BLOCK")
  end
end

-- Starts a worker again that has exited because of its lease, as a supervisor would.
---@param b conformance.Worker
function Fleet:supervise(b)
  if b.process and b.process.status then
    self.world:note("%s has exited with status %d", b.id, b.process.status)
    b:kill()
    b.member_id = nil
    b:start()
    self.world:wait(b.id .. " sent no heartbeat", function() return b.member_id end, "heartbeat")
  end
  b.may_exit = nil
end

---@param b conformance.Worker
---@return boolean
function Fleet:is_forgotten(b)
  local path = "/v1/cluster/members/" .. b.member_id .. "?consistency=strong"
  return select(3, self.world.servers:try("GET", path)) == "member_not_found"
end

---@param b conformance.Worker
function Fleet:wait_forgotten(b)
  self.world:wait("veena did not forget " .. b.id, function() return self:is_forgotten(b) end)
end

-- Waits until a lease has run out that began no later than `sent`, and then forbids the worker to work.
---@param b conformance.Worker
---@param sent number
---@param rule string?
function Fleet:expire(b, sent, rule)
  self.world:sleep(sent + self.lease_s - kit.now())
  self.world:note("the lease of %s has run out", b.id)
  self.log:forbid(b.id, "after its lease had run out", rule)
end

-- A frozen process may finish the step that it was in, so it has one lease in which to notice. It may exit then.
---@param b conformance.Worker
---@param wait fun() returns when the freeze should end
function Fleet:freeze(b, wait)
  b:freeze()
  self.log:read()
  self.log.excused[b.id] = true
  wait()
  b.may_exit = true
  b:thaw()
  self.world:sleep(self.lease_s)
  self.log:read()
  self.log.excused[b.id] = nil
  self:supervise(b)
end

return fleet
