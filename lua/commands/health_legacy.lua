-- `veena health` during an upgrade from 0.1.0, which neither serves /v1/health nor reports its health to other servers.

local client = require "veena.client"
local http = require "veena.http"
local json = require "veena.json"

local legacy = {}

local ALARM_SEVERITY = { leaderless = "critical", flags_differ = "notice", policy_files_differ = "notice" }
local RANK = { critical = 1, degraded = 2, notice = 3 }

-- Keeps the list sorted by severity.
---@param reasons veena.HealthReason[]
---@param server? string
local function add(reasons, severity, code, message, server)
  local at = #reasons + 1
  while at > 1 and RANK[reasons[at - 1].severity] > RANK[severity] do
    at = at - 1
  end
  table.insert(reasons, at, { code = code, severity = severity, message = message, server = server })
end

---@param reasons veena.HealthReason[]
---@return integer?
local function find(reasons, code, server)
  for i, reason in ipairs(reasons) do
    if reason.code == code and (not server or reason.server == server) then
      return i
    end
  end
end

---@param reasons veena.HealthReason[]
---@return veena.HealthReason?
local function remove(reasons, code, server)
  local at = find(reasons, code, server)
  return at and table.remove(reasons, at)
end

---@param alive table<string, true>
local function check_partitions(node, without, alive)
  node:each_page("/v1/assignments", { owner = without.id }, function(page)
    for _, a in ipairs(page.assignments) do
      local replicas, has_successor = a.replicas or {}, false
      for _, r in ipairs(replicas) do
        has_successor = has_successor or r.id ~= without.id and r.in_sync and alive[r.id]
      end
      local code = #replicas > 1 and "last_in_sync" or "only_replica"
      if not has_successor and not find(without.reasons, code) then
        add(without.reasons, "critical", code,
          ("partitions would go offline, starting with %s/%d"):format(a.topic, a.partition))
      end
    end
  end)
end

---@return table<string, true> alive
local function count_members(node, health, consistency)
  local alive, offline = {}, 0
  for _, m in ipairs(node:call("GET", client.path("/v1/cluster/members", { consistency = consistency })).members) do
    alive[m.id] = m.status == "alive" or nil
    offline = offline + (alive[m.id] and 0 or m.owned_partitions)
  end
  node:each_page("/v1/assignments", { state = "leaderless" }, function(page)
    offline = offline + #page.assignments
  end)
  health.partitions = { offline = offline, under_replicated = json.null, below_min_in_sync = json.null }
  if offline > 0 then
    add(health.reasons, "critical", "offline", ("partitions without a live owner: %d"):format(offline))
  end
  if health.members.down > 0 then
    add(health.reasons, "degraded", "members_down", "members are down; see `veena members`")
  end
  return alive
end

-- Builds the body of /v1/health from older routes, with every server's state unknown.
---@param node table
---@param query { without: string?, consistency: string? }
---@return table health
function legacy.fetch(node, query)
  local status = node:call("GET", "/v1/status")
  local health = {
    node = status.id, cluster_id = status.cluster_id, leader = status.leader, stale = not status.ready,
    reasons = json.array{}, servers = json.array{},
    quorum = { available = status.leader ~= "", voters = #status.voters },
    members = { alive = status.members.alive, down = status.members.dead },
  }
  local alive = count_members(node, health, query.consistency)
  for i, s in ipairs((node:call("GET", "/v1/cluster/servers"))) do
    health.servers[i] = { id = s.id, voter = s.voter, http_addr = s.http_addr, state = "unknown" }
    add(health.reasons, "notice", "server_unknown", "", s.id)
    if s.staged then
      add(health.reasons, "degraded", "server_joining", s.id .. " is joining and is not a voter yet", s.id)
    end
  end
  if not health.quorum.available then
    add(health.reasons, "critical", "no_quorum", status.id .. " has no leader, so writes fail")
  end
  if query.without then
    health.without = { id = query.without, reasons = json.array{} }
    if health.stale then
      add(health.without.reasons, "critical", "stale", status.id .. " is not in sync with a leader")
    elseif node:call("GET", "/v1/cluster/members/" .. http.escape(query.without)).status == "alive" then
      check_partitions(node, health.without, alive)
    end
  end
  return health
end

---@param digests table<integer, string> the digests seen so far, by index
---@return string state
local function check_server(node, health, server, digests)
  local id, reasons = server.id, health.reasons
  local peer = id == health.node and node or node:peer(server.http_addr)
  local ok, status = pcall(peer.call, peer, "GET", "/v1/status")
  if not ok or status.id ~= id then
    add(reasons, "degraded", "server_down", ("%s at %s does not respond"):format(id, server.http_addr), id)
    return "down"
  elseif status.cluster_id ~= health.cluster_id and status.cluster_id ~= "" then
    add(reasons, "critical", "other_cluster", ("%s is in cluster %s"):format(id, status.cluster_id), id)
    return "down"
  end
  for _, alarm in ipairs(status.alarms) do
    if not find(reasons, alarm.code) then
      add(reasons, ALARM_SEVERITY[alarm.code] or "degraded", alarm.code, alarm.message, id)
    end
  end
  local index, digest = status.digest.index, status.digest.value
  if (digests[index] or digest) ~= digest then
    add(reasons, "critical", "digest_mismatch", ("the servers' states differ at index %d"):format(index))
  end
  digests[index] = digest
  if not status.ready and server.state ~= "behind" then
    add(reasons, "degraded", "server_behind", id .. " is not ready", id)
  end
  return status.ready and server.state ~= "behind" and "healthy" or "behind"
end

local function recount(health)
  local q, without = health.quorum, health.without
  local majority, stopping = q.voters // 2 + 1, nil
  q.healthy_voters = 0
  for _, s in ipairs(health.servers) do
    q.healthy_voters = q.healthy_voters + (s.voter and s.state == "healthy" and 1 or 0)
    stopping = without and s.voter and s.id == without.id and s or stopping
  end
  q.fault_tolerance = math.max(q.healthy_voters - majority, 0)
  local worst = health.reasons[1]
  health.status = worst and worst.severity ~= "notice" and worst.severity or "healthy"
  if without then
    local left = stopping and q.healthy_voters - (stopping.state == "healthy" and 1 or 0)
    remove(without.reasons, "quorum_at_risk")
    if left and left < majority then
      add(without.reasons, "critical", "quorum_at_risk",
        ("a quorum needs %d healthy voters, and %d would remain"):format(majority, left))
    end
    without.safe = #without.reasons == 0
  end
end

-- Gets the status of each server that sends no reports from its advertised address, and updates the verdict.
---@param node table
---@param health table
function legacy.check_old_servers(node, health)
  if not find(health.reasons, "server_unknown") then
    return
  end
  local own = node:call("GET", "/v1/status").digest
  local digests = { [own.index] = own.value }
  for _, server in ipairs(health.servers) do
    if remove(health.reasons, "server_unknown", server.id) then
      server.state = check_server(node, health, server, digests)
    end
  end
  recount(health)
end

return legacy
