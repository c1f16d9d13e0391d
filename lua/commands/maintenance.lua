-- `veena members maintenance`: ask for members to be spared, wait for their handover, and return them to service.

local EXIT = require "veena.client.exit_codes"
local cells = require "veena.records.cells"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local desired = require "veena.commands.desired_state"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local plural = require "veena.spec.plural"
local selector = require "veena.client.selector"
local term = require "veena.term"

local PATH = "/v1/cluster/maintenance"
local STRONG = "?consistency=strong"
local WORKER_ID = "^(.+)%-" .. ("%x"):rep(12) .. "$" -- It captures the name.
local WAIT_MS = 600000
local POLL_S = 0.25
local REFUSED_POLL_S = 1 -- Each refusal costs the leader a walk over the members' partitions.

local function fail(exit, text, ...)
  client.fail(exit, "members maintenance: " .. text:format(...))
end

-- As in placement, a label stands in for a tag that the member does not have.
local function matches(m, terms)
  for _, wanted in ipairs(terms) do
    if (m.tags[wanted.key] or m.labels[wanted.key]) ~= wanted.value then
      return false
    end
  end
  return true
end

---@return string[] ids
local function select_members(c, call)
  local ids, options = json.array{ table.unpack(call.args, 2) }, call.options
  if (#ids > 0) == (options.rack ~= nil or options.tag ~= nil) then
    fail(EXIT.USAGE, "name members, or select them with --rack or --tag")
  elseif #ids > 0 then
    return ids
  end
  local terms = selector.parse(options.tag, "tag")
  if options.rack then
    table.insert(terms, { key = c:call("GET", "/v1/settings").site_tag, value = options.rack })
  end
  for _, m in ipairs(c:call("GET", "/v1/cluster/members" .. STRONG).members) do
    ids[#ids + 1] = matches(m, terms) and m.id or nil
  end
  if #ids == 0 then
    fail(EXIT.FAILED, "no member matches; see `veena members`")
  end
  return ids
end

-- Returns a function that prints each new obstacle, sleeps, and fails at the deadline.
---@return fun(obstacle: string, pause_s: number?)
local function waiter(call)
  local timeout_ms = call.global.timeout or WAIT_MS
  local deadline, reported = timeout_ms > 0 and term.monotonic() + timeout_ms / 1000 or math.huge, nil
  return function(obstacle, pause_s)
    if term.monotonic() + (pause_s or POLL_S) >= deadline then
      fail(EXIT.FAILED, "timed out after %s: %s", output.duration_ms(timeout_ms), obstacle)
    elseif obstacle:gsub("%S*%d%S*", "") ~= reported then
      reported = obstacle:gsub("%S*%d%S*", "")
      io.stderr:write("waiting: ", output.clean(obstacle), "\n")
    end
    term.sleep(pause_s or POLL_S)
  end
end

-- Runs `step` until it returns no obstacle. The servers may be restarting too, so their failures are obstacles.
local function wait_until(wait, step)
  while true do
    local ok, result = pcall(step)
    if ok and not result then
      return
    elseif ok then
      wait(result)
    elseif client.is_transient(result)
      or type(result) == "table" and (result.code == "cannot_spare" or result.code == "in_maintenance") then
      wait(result.message, REFUSED_POLL_S)
    else
      error(result, 0)
    end
  end
end

-- Returns what keeps the granted members from being stopped, or nil.
local function why_not_ready(c, ids)
  local grants = {}
  for _, grant in ipairs(c:call("GET", PATH .. STRONG).members) do
    grants[grant.id] = grant
  end
  for _, id in ipairs(ids) do
    if not grants[id] then
      fail(EXIT.FAILED, "the maintenance of %s has ended", id)
    elseif grants[id].leads > 0 and grants[id].up then
      return ("%s still leads %s"):format(id, plural(grants[id].leads, "partition"))
    end
  end
end

---@param c table
---@param call table
---@param ids string[]
local function start(c, call, ids)
  local options, body, answer = call.options, nil, nil
  local request = { members = ids, reason = options.reason, for_s = options["for-s"], ignore = json.array{} }
  for code in table.concat(options.ignore or {}, ","):gmatch("[^,%s]+") do
    table.insert(request.ignore, code)
  end
  local function send()
    body, answer = c:call("POST", PATH, request)
  end
  if options["dry-run"] then
    changes.asker(changes.show_would)(c, call, "POST", PATH, request, "maintenance of " .. table.concat(ids, ", "))
    return
  elseif options.wait then
    local wait = waiter(call)
    wait_until(wait, send)
    if body and body.affected_partitions and body.affected_partitions.last_worker then
      changes.show_warnings(body) -- The wait cannot end until the operator acts on this.
    end
    wait_until(wait, function() return why_not_ready(c, ids) end)
    wait_until(wait, send) -- Another broker may have failed during the handover.
  else
    send()
  end
  changes.show_warnings(body --[[@as table]])
  output.answer(call, body, answer, function()
    print(("in maintenance for %s%s: %s"):format(output.duration_ms((request.for_s or 3600) * 1000),
      options.wait and " and ready to stop" or "", table.concat(ids, ", ")))
  end)
end

-- A worker returns under a new id. If `id` is that of a worker which has left, returns the workers that have its name.
---@return table[]? namesakes
local function find_namesakes_of_departed(c, id)
  local name, namesakes = id:match(WORKER_ID), {}
  if not name then
    return nil
  end
  for _, m in ipairs(c:call("GET", "/v1/cluster/members" .. STRONG).members) do
    if m.id == id then
      return nil
    elseif m.kind == "worker" and m.id:match(WORKER_ID) == name then
      table.insert(namesakes, m)
    end
  end
  return namesakes
end

local function why_not_replaced(id, namesakes)
  for _, m in ipairs(namesakes) do
    if m.ready == false and not m.maintenance then
      return ("%s is not ready: %s"):format(m.id, m.unready_reason)
    end
  end
  if #namesakes == 0 then
    return id .. " has left, and no worker of its name has registered"
  end
end

-- A worker's grant ends when it leaves, but passes to its next registration if it was killed. That cannot be told from
-- a namesake's own grant, so the operator has to decide.
---@return string[] ids
local function omit_departed_workers(c, ids)
  local present = json.array{}
  for _, id in ipairs(ids) do
    local namesakes = find_namesakes_of_departed(c, id)
    if not namesakes then
      table.insert(present, id)
    end
    for _, m in ipairs(namesakes or {}) do
      if m.maintenance then
        fail(EXIT.FAILED, "%s has left, but %s is in maintenance; use that id if it is the same worker", id, m.id)
      end
    end
  end
  return present
end

-- A member that lost power looks alive for a while, so only a heartbeat from after `since_s` counts.
local function why_not_back(c, id, since_s)
  local namesakes = find_namesakes_of_departed(c, id)
  if namesakes then
    return why_not_replaced(id, namesakes)
  end
  local m = c:call("GET", "/v1/cluster/members/" .. http.escape(id) .. STRONG)
  if m.condition.state == "down" then
    return ("%s %s"):format(id, m.fault and "does not serve: " .. m.fault_reason or "is down")
  elseif m.heartbeat_age_seconds + 1 > term.monotonic() - since_s then
    return id .. " has yet to send a heartbeat"
  end
  local query = { replica = id, health = "under_replicated", consistency = "strong" }
  for _, a in ipairs((c:pages("/v1/assignments", query, "assignments"))) do
    for _, r in ipairs(a.replicas) do
      if r.id == id and not r.in_sync and not r.coming then
        return ("%s is not in sync on %s/%d"):format(id, a.topic, a.partition)
      end
    end
  end
end

---@param c table
---@param call table
---@param ids string[]
---@return boolean may_send
local function admit_stop(c, call, ids)
  local is_dry_run = call.options["dry-run"]
  if call.options.wait and not is_dry_run then -- The request is sent once the members are back.
    return true
  elseif is_dry_run then
    ids = omit_departed_workers(c, ids)
  end
  if not ids[1] then
    desired.report(call, { text = "the workers have left" })
    return false
  end
  local effects = { "moves" }
  if call.options.wait then
    effects = {}
  end
  return guard.admit(c, call, effects, { method = "POST", path = PATH .. "/stop", body = { members = ids },
    what = "ending the maintenance of " .. table.concat(ids, ", "), state = { ends_maintenance = ids } })
end

---@param c table
---@param call table
---@param ids string[]
local function stop(c, call, ids)
  for _, name in ipairs{ "reason", "for-s", "ignore" } do
    if call.options[name] then
      fail(EXIT.USAGE, "--%s applies only to start", name)
    end
  end
  if not admit_stop(c, call, ids) then
    return
  end
  local wait, since_s, body, answer = waiter(call), term.monotonic(), nil, nil
  local function send()
    local request = { members = omit_departed_workers(c, ids) }
    if #request.members > 0 then
      body, answer = c:call("POST", PATH .. "/stop", request)
    else
      body, answer = request, { body = json.encode(request) }
    end
  end
  if call.options.wait then
    for _, id in ipairs(ids) do
      wait_until(wait, function() return why_not_back(c, id, since_s) end)
    end
    wait_until(wait, send)
  else
    send()
  end
  output.answer(call, body, answer, function()
    print("maintenance ended: " .. table.concat(ids, ", "))
  end)
end

---@type fun(m: table): string
local function read_state(m)
  if not m.up then
    return "down"
  elseif m.leads > 0 then
    return "handing over"
  end
  return "ready"
end

local MAINTAINED = kinds.columns("maintained_member", {
  { name = "id" },
  { name = "state", read = read_state },
  { name = "leads" },
  { name = "until", show = function(at) return os.date("!%Y-%m-%d %H:%M:%S UTC", at) end },
  cells.renamed("by", "author"),
  { name = "reason" },
})

local function list(c, call)
  if call.args[2] or next(call.options) then
    fail(EXIT.USAGE, "specify start or stop")
  end
  local body, answer = c:call("GET", PATH)
  output.answer(call, body, answer, function()
    output.table(cells.table(MAINTAINED, body.members))
  end)
end

return {
  name = "members maintenance",
  args = { "[ACTION]", "[ID...]" },
  returns = "maintenance_list",
  members_from = 2,
  options = {
    { name = "rack", kind = "text", is_single = true, help = "Select the members of this site" },
    { name = "tag", kind = "list", help = "Select members by tags, K=V,K=V; all must match" },
    { name = "reason", kind = "text", help = "Why; only the same user and reason can renew the grant" },
    { name = "for-s", kind = "integer", help = "Time until the grant expires, such as 30m; default 1h" },
    { name = "ignore", kind = "list", help = "Risks to accept: only_replica, min_in_sync_at_risk" },
    { name = "wait", kind = "flag",
      help = "Wait, for 10m or --timeout, until the members can be stopped (start) or are in sync again (stop)" },
    changes.DRY_RUN,
  },
  about = "Start, stop or list the maintenance of members",
  example = "veena members maintenance start --rack a --reason upgrade --wait",
  run = function(c, call)
    local action = call.args[1] or "list"
    local change = ({ start = start, stop = stop })[action]
    if change then
      call.returns = "maintenance_change"
      change(c, call, select_members(c, call))
    elseif action == "list" or action == "ls" then
      list(c, call)
    else
      fail(EXIT.USAGE, "expected start, stop or list, not %q", action)
    end
  end,
}
