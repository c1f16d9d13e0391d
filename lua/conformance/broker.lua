-- One broker under test, and the faults of its process, disk and network. Adapters read its public fields.

local conversation = require "veena.conformance.conversation"
local kit = require "veena.conformance.kit"
local process = require "veena.conformance.process"
local proxy = require "veena.conformance.proxy"
local requests = require "veena.conformance.requests"
local uv = require "luv"

local DISK_TIMEOUT_S = 60

---@class conformance.Broker
---@field id string
---@field root string the directory that holds every broker's `dir`
---@field dir string its disk
---@field host string
---@field port integer
---@field listen string HOST:PORT
---@field addr string a proxy to `listen`, for other brokers
---@field urls string proxies to the servers, separated by commas
---@field token_file string
---@field user string
---@field password_file string
---@field keep_s integer
---@field accept_data_loss boolean? it starts on a new disk
---@field fresh boolean? it may reuse the id of a removed member
---@field veena string the path of the `veena` program
---@field world conformance.World
---@field link conformance.Link to veena
---@field inbound conformance.Link from other brokers
---@field process conformance.Process? nil while it is meant to be down
---@field claimed boolean? a task of the random mode is using it
---@field was_claimed boolean? one has used it
---@field frozen boolean?
---@field conversation conformance.Conversation that of its newest process
---@field disk conformance.Disk
---@field snapshot conformance.Disk set by `snapshot_disk`
---@field absences { from: number, to: number }[] the times in which it was certainly frozen or down
---@field accused boolean? it has reported a leader as unreachable
---@field session string? once this process has registered
---@field heartbeat_at number? when it last sent one
---@field may_exit boolean? the protocol allows this process to give up
local Broker = {}
Broker.__index = Broker

local broker = {}

local function observe(b, direction, bytes)
  if direction == "request" then
    b.accused = b.accused or bytes:find('"leader_unreachable"', 1, true) ~= nil
    b.heartbeat_at = bytes:find("^POST %S*/heartbeat") and kit.now() or b.heartbeat_at
  else
    local code = bytes:match('"code":"([%w_]+)"')
    b.may_exit = b.may_exit or code == "session_replaced" or code == "store_changed" or code == "member_removed"
    b.session = bytes:find('"registration":', 1, true) and bytes:match('"session":"(%x+)"') or b.session
  end
end

---@param w conformance.World
---@param id string
---@return conformance.Broker
function broker.new(w, id)
  local port, proxy_port, urls = w:new_port(), w:new_port(), {}
  local b = setmetatable({ id = id, root = w.dir .. "/disks", dir = w.dir .. "/disks/" .. id, host = w.host,
    port = port, listen = w.host .. ":" .. port, addr = w.host .. ":" .. proxy_port, token_file = w.dir .. "/token",
    user = "broker", password_file = w.dir .. "/password", keep_s = 1, veena = uv.exepath(), world = w,
    link = proxy.new(), inbound = proxy.new(), disk = requests.new_disk(), absences = {} }, Broker)
  b.inbound:listen(w.host, proxy_port, port)
  for i, server in ipairs(w.servers) do
    local link_port = w:new_port()
    b.link:listen(w.host, link_port, server.http_port)
    urls[i] = ("http://%s:%d"):format(w.host, link_port)
  end
  b.urls = table.concat(urls, ",")
  b.link.observe = function(direction, bytes) observe(b, direction, bytes) end
  b.link.tap = function() return b.conversation:tap() end
  kit.run{ "mkdir", "-p", b.dir }
  return b
end

---@return string
function Broker:log_path()
  return ("%s/%s.log"):format(self.world.dir, self.id)
end

local function begin_absence(b)
  if (b.absences[#b.absences] or {}).to ~= math.huge then
    table.insert(b.absences, { from = kit.now(), to = math.huge })
  end
end

local function end_absence(b)
  local last = b.absences[#b.absences] or { to = 0 }
  last.to = math.min(last.to, kit.now())
end

-- If the broker was frozen or down at this time, returns when that ended, which is math.huge while it lasts.
---@param at number
---@return number?
function Broker:absent_until(at)
  for _, absence in ipairs(self.absences) do
    if absence.from <= at and at < absence.to then
      return absence.to
    end
  end
end

local function new_conversation(b)
  local disk = b.disk
  disk.acted_before = disk.acted_on
  return conversation.new(function(request, journal)
    local problem, rule = requests.check(b, disk, request, journal)
    if problem and not request.conversation.is_opaque then
      b.world:flag(b.id .. " " .. problem, rule)
    end
  end, function(request, body, cluster)
    requests.note_response(disk, request, body, cluster)
    if request.status == 400 and body.code ~= "unknown_field" and (request.journal or request.kind == "register") then
      b.world:flag(("%s sent an invalid request to %s: %s"):format(b.id, request.path, body.error))
    end
  end)
end

function Broker:start()
  local argv = self.world.adapter.start(self)
  self.conversation = new_conversation(self)
  end_absence(self)
  self.world:note("start %s%s", self.id, self.accept_data_loss and ", accepting the loss of its data" or "")
  self.process, self.may_exit, self.session = process.start(self.world, argv, self:log_path()), nil, nil
end

-- Also cleans up after a process that has ended.
function Broker:kill()
  local p = self.process
  self.process, self.frozen = nil, nil
  if p and not p.status then
    self.world:note("kill -9 %s", self.id)
    self.conversation.has_crashed = not self.may_exit
  end
  if p then
    p:kill()
    begin_absence(self)
  end
end

-- A controlled shutdown.
---@return integer status
function Broker:stop()
  local p = assert(self.process)
  self.world:note("send SIGTERM to %s", self.id)
  self.process = nil
  p:family()
  if not p.status then
    uv.kill(p.pid, "sigterm")
  end
  self.world:wait(self.id .. " did not exit after SIGTERM", function() return p.status end,
    self.world.options.suite.stop_rule)
  p:kill()
  begin_absence(self)
  return p.status
end

function Broker:freeze()
  self.world:note("freeze %s", self.id)
  self.frozen = true
  self.world:wait(self.id .. " did not freeze", function() return self.process:freeze() end)
  begin_absence(self)
end

function Broker:thaw()
  if self.frozen then
    self.world:note("thaw %s", self.id)
    self.frozen = nil
    end_absence(self)
    self.process:signal_all("sigcont")
  end
end

-- Gives a broker that is down another `addr`. The old one refuses connections.
function Broker:change_address()
  local port = self.world:new_port()
  self.world:note("give %s a new address", self.id)
  self.inbound:close()
  self.inbound, self.addr = proxy.new(), self.host .. ":" .. port
  self.inbound:listen(self.host, port, self.port)
end

-- Copies the disk as a volume snapshot would: at one instant, even if the broker runs.
function Broker:snapshot_disk()
  if self.process then
    self:freeze()
  end
  self.world:note("take a snapshot of %s's disk", self.id)
  local copy = ("%s/%s.snapshot"):format(self.world.dir, self.id)
  -- Other brokers may still deliver files here, so one that vanishes is not an error.
  kit.run({ "sh", "-c", 'rm -rf "$2"; cp -a "$1" "$2" || [ -d "$2" ]', "sh", self.dir, copy }, DISK_TIMEOUT_S)
  self.snapshot = requests.new_disk(self.disk)
  self:thaw()
end

local function discard_disk(b)
  local old = ("%s/%s.discarded"):format(b.world.dir, b.id)
  kit.run({ "rm", "-rf", old }, DISK_TIMEOUT_S)
  b.disk = requests.new_disk()
  assert(os.rename(b.dir, old))
end

function Broker:revert_disk()
  self.world:note("revert %s's disk to the snapshot", self.id)
  discard_disk(self)
  self.disk = self.snapshot
  assert(os.rename(("%s/%s.snapshot"):format(self.world.dir, self.id), self.dir))
end

function Broker:wipe_disk()
  self.world:note("give %s an empty disk", self.id)
  discard_disk(self)
  assert(uv.fs_mkdir(self.dir, tonumber("777", 8)))
end

-- Applies one of the adapter's `faults` to the disk of a broker that is down.
---@param name string
function Broker:damage_disk(name)
  self.world:note("inject the adapter's fault %s on %s", name, self.id)
  self.disk = requests.new_disk(self.disk)
  self.world.adapter.faults[name](self)
end

-- Makes every write to a file fail until the broker restarts.
function Broker:break_disk()
  self.world:note("make %s's disk fail", self.id)
  self.may_exit = true
  for i, pid in ipairs(self.process:family()) do
    local ok, problem = pcall(kit.run, { "prlimit", "--pid", tostring(pid), "--fsize=0" })
    assert(ok or i > 1, problem) -- The others may have ended with the first.
  end
end

local VERBS = { lose = "lose", hold = "hold back", delay = "delay", refuse = "refuse" }

---@param fault conformance.LinkFault
---@param link conformance.Link? the one to veena by default
---@return fun() heal
---@return fun(): boolean has_struck
function Broker:disturb(fault, link)
  link = link or self.link
  local what = ("%s between %s and %s%s%s"):format(fault.direction and fault.direction .. "s" or "traffic", self.id,
    link == self.link and "veena" or "the brokers that call it", fault.only and " for " .. fault.only or "",
    fault.except and " except " .. fault.except or "")
  self.world:note("%s %s", VERBS[fault.mode], what)
  link:add(fault)
  return function()
    self.world:note("let through %s", what)
    link:heal(fault)
  end, function() return (link.faults[fault] or 0) > 0 end
end

-- Loses the next request for this path, so that the broker has to repeat it.
---@param path string a pattern
---@param mode "refuse"|"hold"|nil respond with an error instead, or leave its connection silent
function Broker:lose_next(path, mode)
  local w = self.world
  local fault = { mode = mode or "lose", only = path, direction = "request" }
  local heal, has_struck = self:disturb(fault)
  w:spawn(function()
    while w.writing and not has_struck() do
      kit.sleep(0.02)
    end
    if mode == "hold" then
      fault.opened_before = kit.now()
    else
      heal()
    end
  end)
end

return broker
