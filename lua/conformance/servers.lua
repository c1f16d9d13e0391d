-- Three veena servers with authentication, and an admin's requests to them.

local command_line = require "veena.text.command_line"
local http = require "veena.http"
local json = require "veena.json"
local kit = require "veena.conformance.kit"
local loop = require "veena.member.loop"
local process = require "veena.conformance.process"
local uv = require "luv"

local TIMEOUT_MS = 3000

---@class conformance.Server
---@field id string
---@field dir string
---@field http_port integer
---@field cluster_port integer
---@field process conformance.Process?

---@class conformance.Servers
---@field [integer] conformance.Server
---@field world conformance.World
---@field password string of every user
---@field token string? the admin's
---@field max_entry_type integer? keeps the data in the format of an earlier release
---@field at integer the server that gets the next request
local Servers = {}
Servers.__index = Servers

local servers = {}

local function random_text()
  return ("%016x%016x"):format(("i8i8"):unpack(uv.random(16)))
end

---@param w conformance.World
---@return conformance.Servers
function servers.new(w)
  local self = setmetatable({ world = w, password = random_text(), at = 1 }, Servers)
  for i = 1, 3 do
    self[i] = { id = "n" .. i, dir = w.dir .. "/n" .. i, http_port = w:new_port(), cluster_port = w:new_port() }
  end
  kit.write_file(w.dir .. "/password", self.password .. "\n")
  kit.write_file(w.dir .. "/secret", random_text() .. "\n")
  return self
end

-- One attempt. Returns the body of a 2xx response, or nil, the problem and the error code.
---@param method string
---@param path string
---@param body table?
---@param options { server: conformance.Server?, header: string? }?
---@return table? body
---@return string? problem
---@return string? code
function Servers:try(method, path, body, options)
  local at, server = self.at, options and options.server
  local headers = { "Content-Type: application/json", options and options.header }
  headers[#headers + 1] = self.token and "Authorization: Bearer " .. self.token
  local transfer <close> = http.start{ method = method, headers = headers, timeout_ms = TIMEOUT_MS,
    url = ("http://%s:%d%s"):format(self.world.host, (server or self[at]).http_port, path),
    body = method ~= "GET" and json.encode(body or {}) or nil,
    user = not self.token and "admin" or nil, password = not self.token and self.password or nil }
  local response, problem = loop.read_http(transfer, false)
  local result = response and json.decode(response.body)
  result = type(result) == "table" and result or {}
  if response and response.status < 300 then
    return result
  elseif not response or response.status >= 500 or response.status == 401 then
    self.at = at % #self + 1
  end
  return nil, ("%s %s: %s"):format(method, path, result.error or problem or response.status), result.code
end

-- Repeats a request until it succeeds. `done_code` is the error that a repetition of a successful one returns.
---@param method string
---@param path string
---@param body table?
---@param done_code string?
---@return table body
function Servers:call(method, path, body, done_code)
  return self.world:wait("veena did not accept a request", function()
    local result, problem, code = self:try(method, path, body)
    return result or code and code == done_code and {}, problem
  end)
end

---@param server conformance.Server
---@param ... string how an empty server finds its cluster; by default all three form one
function Servers:start(server, ...)
  local w, peers = self.world, {}
  for i, each in ipairs(self) do
    peers[i] = ("%s@%s:%d"):format(each.id, w.host, each.cluster_port)
  end
  server.process = process.start(w, { w.options.veenad, "--id", server.id, "--data", server.dir,
    env = { VEENA_MAX_ENTRY_TYPE = self.max_entry_type },
    "--http", w.host .. ":" .. server.http_port, "--cluster", w.host .. ":" .. server.cluster_port,
    "--admin-password-file", w.dir .. "/password", "--cluster-secret-file", w.dir .. "/secret",
    "--own-partitions", "off", "--http-threads", "1", "--log-format", "text",
    "--member-heartbeat-ms", tostring(w.options.heartbeat_ms or 300),
    "--http-request-ms", "600000", -- The connection of a request that a proxy holds back must stay open.
    table.unpack(... and { ... } or { "--peers", table.concat(peers, ",") }) }, server.dir .. ".log")
end

-- A server that ends by itself is a fault of veena or the machine, never of the broker.
function Servers:check_running()
  for _, server in ipairs(self) do
    if server.process and server.process.status and not server.process.killed then
      error(("%s exited with status %d; see %s.log"):format(server.id, server.process.status, server.dir), 0)
    end
  end
end

---@param server conformance.Server
function Servers:wait_ready(server)
  self.world:wait(server.id .. " did not become ready", function()
    return self:try("GET", "/readyz", nil, { server = server })
  end)
end

function Servers:start_all()
  for _, server in ipairs(self) do
    self:start(server)
  end
  for _, server in ipairs(self) do
    self:wait_ready(server)
  end
end

function Servers:kill_all()
  for _, server in ipairs(self) do
    if server.process then
      server.process:kill()
    end
  end
end

---@return conformance.Server
function Servers:leader()
  return self.world:wait("veena has no leader", function()
    local status, problem = self:try("GET", "/v1/status?consistency=leader")
    return status and self[tonumber(status.leader:sub(2))], problem
  end)
end

-- Forms an empty cluster, with the brokers' user and their token.
---@param failover_s integer
function Servers:create(failover_s)
  self.token = nil
  self:start_all()
  self.token = self:call("POST", "/v1/tokens", { username = "admin" }).token
  self:call("PATCH", "/v1/settings", { failover_after_s = failover_s, dead_after_s = 4 * failover_s,
    replica_stall_s = self.world.options.failover_s })
  -- The scenarios slow brokers down on purpose, and then expect them to keep their roles.
  self:call("PATCH", "/v1/policies/liveness", { params = { set_aside_slow = false } })
  self:call("POST", "/v1/users", { username = "broker", password = self.password,
    grants = { { action = "member", patterns = { "b*" } } } }, "user_exists")
  kit.write_file(self.world.dir .. "/token", self:call("POST", "/v1/tokens", { username = "broker" }).token .. "\n")
end

local function veena(self, ...)
  local log = self.world.dir .. "/veena.log"
  local command = process.start(self.world, { uv.exepath(), "--yes", env = { VEENA_TOKEN = self.token }, ... }, log)
  self.world:wait(command_line.hint((...)) .. " did not end", function() return command.status end)
  command:kill()
  if command.status ~= 0 then
    error(("%s failed; see %s"):format(command_line.hint((...)), log), 0)
  end
end

function Servers:backup()
  self.world:note("take a backup")
  os.remove(self.world.dir .. "/backup")
  veena(self, "backup", self.world.dir .. "/backup", "--url", self.world.host .. ":" .. self:leader().http_port)
end

-- Copies the data directories to DIR.snapshot.
function Servers:snapshot_disks()
  self.world:note("take a snapshot of the servers' disks")
  self:kill_all()
  for _, server in ipairs(self) do
    kit.run({ "cp", "-a", server.dir, server.dir .. ".snapshot" }, 60)
  end
  self:start_all()
end

-- Moves the data directories of the stopped servers to DIR.`to`, and those in DIR.`from` into their place.
---@param to string
---@param from string?
function Servers:swap_disks(to, from)
  for _, p in ipairs(self.world.partitions) do
    p.known, p.min_in_sync = nil, 1 -- A topic that is adopted has the default settings.
  end
  for _, server in ipairs(self) do
    kit.run({ "rm", "-rf", server.dir .. "." .. to }, 60)
    assert(os.rename(server.dir, server.dir .. "." .. to))
    assert(not from or os.rename(server.dir .. "." .. from, server.dir))
  end
end

-- Forms a new cluster from the backup, or from the first server's data directory.
---@param how "restore"|"recover"
function Servers:rebuild(how)
  local first = self[1]
  self.world:note(how == "restore" and "restore veena from the backup" or "recover veena from n1")
  self:kill_all()
  self:swap_disks("old")
  if how == "restore" then
    veena(self, "restore", self.world.dir .. "/backup", "--data", first.dir)
  else
    assert(os.rename(first.dir .. ".old", first.dir))
    veena(self, "recover", "--data", first.dir, "--id", first.id)
  end
  -- No server runs, so the check for another cluster would only prolong the outage.
  self:start(first, "--bootstrap", "--allow-second-cluster")
  self:wait_ready(first)
  for i = 2, #self do
    self:start(self[i], "--join", self.world.host .. ":" .. first.cluster_port)
  end
  self.world:wait("the servers did not join", function()
    local status, problem = self:try("GET", "/v1/status")
    return status and #status.voters == #self, problem
  end)
end

-- A correct broker that was deposed just before a restore can still have records that it never acknowledged. Returns
-- the logs at risk that look like that: they share their start with the newest log, and end in an earlier epoch.
local function find_deposed_logs(report)
  local found = {}
  for _, d in ipairs(report.differences) do
    for _, log in ipairs(d.logs) do
      if d.kind == "diverged" and (log.at_risk_from or 0) > 0 and log.epoch < d.logs[1].epoch then
        local path = ("/v1/topics/%s/partitions/%d"):format(d.topic, d.partition)
        table.insert(found, { path = path, topic = d.topic, topic_id = d.topic_id, member = log.member })
      end
    end
  end
  return found
end

-- The hold has kept the log's member out of the partition, and a paused rebalance does not replace it.
local function restore_replica(self, log)
  local wanted = self:call("GET", "/v1/topics/" .. log.topic .. "?consistency=strong").replicas or 1
  local replicas = self:call("GET", log.path .. "?consistency=strong").replicas
  if self.world.is_paused and replicas and #replicas < wanted then
    self:call("POST", log.path .. "/replicas", { topic_id = log.topic_id, add = log.member })
  end
end

-- Lifts the recovery hold as an operator would. It gives up only the tails of deposed leaders. If one of those had an
-- acknowledged write, the check at the end of the scenario fails.
function Servers:reconcile()
  local deposed = {}
  self.world:wait("the recovery hold could not be lifted without data loss", function()
    local report, problem = self:try("GET", "/v1/recovery")
    if not report or not report.active then
      return report, problem
    elseif report.waiting_for[1] then
      return nil, "no inventory from " .. table.concat(report.waiting_for, ", ")
    end
    deposed = find_deposed_logs(report)
    local body = { accept_data_loss = #deposed > 0 and #deposed == report.at_risk }
    report, problem = self:try("POST", "/v1/recovery/adopt")
    if report then
      report, problem = self:try("POST", "/v1/recovery/finish", body)
    end
    return report and not report.active, problem
  end)
  self.world:note("the recovery hold is lifted")
  for _, log in ipairs(deposed) do
    restore_replica(self, log)
  end
end

return servers
