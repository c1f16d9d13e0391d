-- `veena worker`: the client side of docs/reference/workers.md, with one process for each shard.

local EXIT = require "veena.exit_codes"
local api = require "veena.member.api"
local client = require "veena.client"
local command_line = require "veena.command_line"
local commands = require "veena.worker.commands"
local descriptors = require "veena.member.descriptors"
local directory = require "veena.worker.directory"
local http = require "veena.http"
local load = require "veena.worker.load"
local loop = require "veena.member.loop"
local output = require "veena.worker.output"
local probes = require "veena.worker.probes"
local process = require "veena.process"
local reload = require "veena.worker.reload"
local shards = require "veena.worker.shards"
local uv = require "luv"

local RETRY_S, REFUSED_RETRY_S = 0.1, 1
local REFUSALS_MAX = 3 -- of the first registration. One server may lag, and a password file has up to three readings.
local POLL_TIMEOUT_S = 5
local DELETE_S = 3

---@alias worker.Address { host: string, port: integer }

---@class worker.Options
---@field registration { topics: string[], name: string?, addr: string?, tags: table<string, string>? }
---@field argv string[]
---@field grace_s number
---@field first_signal worker.Signal
---@field startup worker.Startup
---@field liveness worker.Liveness
---@field first_port integer? that of shard 0, if each shard has a port
---@field has_prefix boolean
---@field probes worker.Address?

---@class worker.Session
---@field path string
---@field version integer of the last response
---@field grants table[]? the last list of shards
---@field shards_digest string? of that list; servers before 0.6.0 send none
---@field hinted integer the highest version that the server has announced
---@field heartbeat_s number
---@field lease_s number
---@field accepts_states boolean? Servers before 0.5.0 reject them.
---@field accepts_restarting boolean? Servers before 0.6.0 reject that state.
---@field accepts_checking boolean? Servers before 0.7.0 reject that state.
---@field is_ready boolean? as veena has decided
---@field has_logged_ready boolean?
---@field unready_reason string?
---@field is_told boolean? veena knows that the worker is leaving
---@field is_unanswered boolean? the last request got no response

local worker = {}

local session ---@type worker.Session?
local signals, has_stopped = 0, false
local changed = shards.changed

local function is_refusal(status)
  return status ~= nil and status < 500 and status ~= 412 and status ~= 429
end

local function is_grant(g)
  return type(g) == "table" and type(g.topic) == "string" and math.type(g.partition) == "integer" and
    math.type(g.count) == "integer" and math.type(g.token) == "integer"
end

---@return string? refusal
local function register(options)
  local registration = options.registration
  local response, code, message, _, status = api.request("register", "POST", "/v1/workers",
    { body = registration, keeps_lease = true })
  if not response then
    loop.sleep(is_refusal(status) and api.member ~= "worker" and REFUSED_RETRY_S or RETRY_S)
    return is_refusal(status) and ("%s (%s)"):format(message, code) or nil
  end
  api.member, api.session = response.id, response.session
  session = { path = "/v1/workers/" .. http.escape(response.id), version = 0, hinted = 0,
    heartbeat_s = response.heartbeat_ms / 1000, lease_s = response.lease_ms / 1000,
    accepts_states = response.accepts_states }
  api.log("registered for %s", table.concat(registration.topics, ", "))
  if options.first_port and not session.accepts_states then
    api.log("warning: routes will not show the shards' ports until all servers are upgraded")
  end
  changed:notify()
end

-- Before format 7, the servers call a worker ready without waiting for a live check, so the worker waits itself.
---@param terms { accepts_checking: boolean? }
---@return boolean
local function awaits_live_pass(terms)
  return not terms.accepts_checking and shards.lack_live_pass()
end

-- Returns when the next heartbeat is due, or nothing after a failure.
---@param s worker.Session
---@return number?
local function heartbeat(s)
  if s.is_unanswered then -- If only the responses are lost, more heartbeats would renew a lease that is not used.
    local response, _, _, _, status = api.request("send a heartbeat", "GET", s.path .. "/changes?version=1",
      { keeps_lease = true, timeout_s = s.lease_s / 3, expected = "member_not_found" })
    if not (response or status) then
      loop.sleep(RETRY_S)
      return nil
    end
  end
  local sent, is_leaving = loop.now(), signals > 0
  local released, states = shards.report(s.accepts_restarting, s.accepts_checking)
  local body = { version = s.version, shards_digest = s.shards_digest, released = released,
    leaving = is_leaving or nil }
  if s.accepts_states then
    body.reports_states, body.states = true, states
  end
  s.hinted = s.version
  s.shards_digest = nil -- After a rollback the server rejects the field, so a repeated heartbeat goes without it.
  local response, code, _, _, status = api.request("send a heartbeat", "POST", s.path .. "/heartbeat",
    { body = body, keeps_lease = true, timeout_s = s.lease_s / 3, expected = "member_not_found" })
  s.is_unanswered = not (response or status)
  -- A server that was rolled back rejects what its release lacks.
  if status == 400 then
    s.accepts_restarting = nil
  end
  if (code == "unknown_field" or code == "held_back") and not body.shards_digest then
    s.accepts_states = nil
  end
  if status == 404 then
    if not has_stopped then -- Otherwise this heartbeat was overtaken by the worker's own request to leave.
      api.log("veena no longer knows this worker; stopping its shards")
    end
    session, api.session = nil, nil
    shards.update{}
  elseif not response then
    loop.sleep(is_refusal(status) and math.min(REFUSED_RETRY_S, s.heartbeat_s) or RETRY_S)
  else
    for _, grant in ipairs(response.shards) do
      assert(is_grant(grant), "the server listed a malformed shard")
      if grant.checking then -- The shards compare this with the state that they would report.
        grant.state = "checking"
      end
    end
    s.grants = response.shards_unchanged and s.grants or response.shards
    s.shards_digest = response.shards_digest
    s.version, s.is_told = response.version, is_leaving
    s.heartbeat_s, s.lease_s = response.heartbeat_ms / 1000, response.lease_ms / 1000
    local is_ready = response.ready and not awaits_live_pass(response)
    if is_ready and not s.has_logged_ready and not is_leaving then
      api.log("ready")
    end
    s.has_logged_ready = is_ready
    s.accepts_states, s.is_ready, s.unready_reason = response.accepts_states, response.ready, response.unready_reason
    s.accepts_restarting = response.accepts_restarting
    s.accepts_checking = response.accepts_checking
    shards.update(s.grants)
    commands.set_lease(sent + s.lease_s, s.lease_s)
    return sent + s.heartbeat_s
  end
end

---@return string? reason nil if the worker is ready
local function why_unready()
  if signals > 0 then
    return "it is leaving"
  elseif not session or not commands.has_lease() then
    return "it has no lease"
  elseif awaits_live_pass(session) then
    return "none of its shards has passed its live check"
  elseif not session.accepts_states then
    return not shards.seem_ready() and "none of its shards has run" or nil
  elseif not session.is_ready then
    return session.unready_reason or "it has just registered"
  end
end

local function keep_session(options)
  local refusals = 0
  while not has_stopped and (session or signals == 0) do
    local s = session
    if s then
      local due = heartbeat(s) or 0
      while loop.now() < due and not shards.has_news and s.hinted <= s.version and s.is_told == (signals > 0) do
        changed:wait(due - loop.now())
      end
      refusals = -math.huge -- A worker that has run waits for its grant to be fixed.
    else
      local refusal = register(options)
      refusals = refusal and refusals + 1 or refusals
      if refusals >= REFUSALS_MAX then
        error(refusal, 0)
      end
    end
  end
end

local function poll_changes()
  while not has_stopped do
    local s = session
    if s then
      local path = api.path(s.path .. "/changes", { version = math.max(s.version, s.hinted) })
      local response, _, _, _, status = api.request("wait for changes", "GET", path,
        { timeout_s = POLL_TIMEOUT_S, expected = { unreachable = true, member_not_found = true } })
      s.hinted = math.max(s.hinted, response and response.version or status == 404 and s.version + 1 or 0)
      changed:notify()
      if not response then
        loop.sleep(status and status < 500 and REFUSED_RETRY_S or RETRY_S)
      end
    else
      changed:wait()
    end
  end
end

-- A mistyped topic is not an error, because it may be created later.
local function warn_of_missing(topics)
  while not session do
    changed:wait()
  end
  for _, topic in ipairs(topics) do
    local _, code = api.request("read " .. topic, "GET", client.topic_path(topic) .. "?consistency=strong",
      { expected = "topic_not_found" })
    if code == "topic_not_found" then
      api.log("waiting for the topic %s; create it with %s", topic,
        command_line.hint("topics", "create", topic, { "--stateless" }))
    end
  end
end

-- Commands run until veena has chosen their successors, but for no longer than one lease or until a second signal.
local function leave()
  api.log("leaving")
  reload.cancel()
  shards.leave(false)
  local deadline = loop.now() + (session and session.lease_s or 0)
  while shards.has_commands() and signals < 2 and loop.now() < deadline do
    changed:wait(deadline - loop.now())
  end
  shards.leave(true)
  while shards.has_commands() do
    changed:wait()
  end
  has_stopped, deadline = true, loop.now() + DELETE_S
  while session and loop.now() < deadline do
    local response, _, _, _, status = api.request("leave", "DELETE", session.path,
      { timeout_s = DELETE_S / 2, expected = "member_not_found" })
    if response or status == 404 then
      session = nil
    else
      loop.sleep(RETRY_S)
    end
  end
  commands.close()
  return session == nil
end

local function exit_on_error(fn, ...)
  local ok, problem = pcall(fn, ...)
  if not ok then
    output.log(("veena: worker: %s\n"):format(problem))
    output.exit(EXIT.FAILED) -- The supervisor stops the commands.
  end
end

local function set_up_process()
  assert(process.make_private()) -- The commands could otherwise read the credentials in /proc.
  client.current:password()
  reload.listen() -- As PID 1, this comes before the fork, so that `veena reload 1` finds the worker.
  if uv.os_getpid() == 1 then
    assert(process.fork_init())
  end
  descriptors.setup()
  output.start()
  api.member, api.write_log = "worker", output.log
  if not process.sees_descendants() then
    api.log("warning: /proc does not list this process's children, so signals reach only a command's process group")
  end
end

local function handle_signals()
  loop.on_terminate(function()
    signals = signals + 1
    changed:notify()
  end)
  assert(uv.new_signal():start("sigusr2", reload.request))
  if not process.ignores_hangup() then
    assert(uv.new_signal():start("sighup", function()
      signals = math.max(signals, 1) -- A closing terminal sends it twice, which is no request to hurry.
      changed:notify()
    end))
  end
end

-- Runs the worker until SIGTERM, SIGINT or SIGHUP, and ends the process.
---@param options worker.Options
function worker.run(options)
  directory.remember_link()
  set_up_process()
  handle_signals()
  commands.configure(options.argv, options.grace_s)
  shards.configure(options)
  loop.run(function()
    if options.probes then
      exit_on_error(probes.listen, options.probes, why_unready)
    end
    loop.spawn_at("urgent", exit_on_error, keep_session, options)
    loop.spawn_at("urgent", exit_on_error, commands.run)
    loop.spawn(exit_on_error, poll_changes)
    loop.spawn(exit_on_error, reload.run)
    loop.spawn(exit_on_error, load.run, function() return session and session.path end)
    loop.spawn(warn_of_missing, options.registration.topics)
    while signals == 0 do
      changed:wait()
    end
    output.exit(leave() and 0 or EXIT.FAILED)
  end)
end

return worker
