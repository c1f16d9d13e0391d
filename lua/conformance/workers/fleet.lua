-- The workers of one test cluster, and the steps that their scenarios share. Their processes and links are those of
-- broker.lua.

local broker = require "veena.conformance.broker"
local json = require "veena.json"
local kit = require "veena.conformance.kit"
local work_log = require "veena.conformance.workers.log"

local TOPIC, SHARDS = "jobs", 6
local READ_S = 0.05

---@class conformance.Worker: conformance.Broker
---@field member_id string? of its newest registration
---@field on_request? fun(bytes: string)

---@class conformance.Fleet
---@field world conformance.World
---@field log conformance.WorkLog
---@field workers conformance.Worker[]
---@field names integer how many were given out
---@field lease_s number
local Fleet = {}
Fleet.__index = Fleet

local fleet = {}

-- The adapter that starts a worker from a shell command.
---@param command string
---@return table
function fleet.load(command)
  return { start = function(b)
    return { "sh", "-c", "exec env " .. command, env = { VEENA_URL = b.urls, VEENA_TOKEN_FILE = b.token_file,
      WORKER_TOPIC = TOPIC, WORKER_NAME = b.id, WORKER_LOG = b.world.dir .. "/work.log" } }
  end }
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
    b.link.tap = nil
    b.link.observe = function(direction, bytes)
      if direction == "request" then
        observe_request(self, b, bytes)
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

---@param shards integer?
function Fleet:create_topic(shards)
  self.world:note("create %s", TOPIC)
  self.world.servers:call("POST", "/v1/topics", { name = TOPIC, partitions = shards or SHARDS, stateless = true },
    "topic_exists")
end

function Fleet:delete_topic()
  self.world:note("delete %s", TOPIC)
  self.world.servers:call("DELETE", "/v1/topics/" .. TOPIC, nil, "topic_not_found")
end

---@return { topic_id: string, routes: table[] }
function Fleet:routes()
  return self.world.servers:call("GET", "/v1/topics/" .. TOPIC .. "/routes?consistency=strong")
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

-- A frozen process may finish the step that it was in, so it has one lease in which to notice.
---@param b conformance.Worker
---@param wait fun() returns when the freeze should end
function Fleet:freeze(b, wait)
  b:freeze()
  self.log:read()
  self.log.excused[b.id] = true
  wait()
  b:thaw()
  self.world:sleep(self.lease_s)
  self.log:read()
  self.log.excused[b.id] = nil
end

return fleet
