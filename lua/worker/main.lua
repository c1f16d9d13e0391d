-- `veena worker`: the client side of docs/reference/workers.md, with one process for each shard.

local EXIT = require "veena.client.exit_codes"
local api = require "veena.member.api"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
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
---@field warmup worker.WarmupOptions?
---@field handover_wait_s number? how long it waits for successors when it leaves; by default one lease
---@field first_address worker.Address? it has the lowest port, if each shard has one
---@field has_prefix boolean
---@field probes worker.Address?

---@class worker.Session
---@field path string
---@field version integer of the last response
---@field grants table[]? the last list of shards
---@field moves table[]? and of warm-ups
---@field shards_digest string? of those lists
---@field accepts_warming boolean?
---@field hinted integer the highest version that the server has announced
---@field heartbeat_s number
---@field lease_s number
---@field is_ready boolean? as veena has decided
---@field unready_reason string?
---@field is_told boolean? veena knows that the worker is leaving
---@field is_unanswered boolean? the last request got no response
---@field answered_at number when the registration or a heartbeat last got a response
---@field renewed integer? what the last probe since then has returned
---@field unheard_renewals integer how many probes in a row have seen that number rise
---@field is_silent boolean? it waits for veena to forget it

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
    answered_at = loop.now(), unheard_renewals = 0, accepts_warming = response.accepts_warming,
    heartbeat_s = response.heartbeat_ms / 1000, lease_s = response.lease_ms / 1000 }
  api.log("registered for %s", table.concat(registration.topics, ", "))
  changed:notify()
end

-- If only the responses are lost, more heartbeats would renew a lease that is not used. A small response can arrive
-- where that to a heartbeat does not, and only the renewals tell that from an outage of the servers.
---@param s worker.Session
---@return boolean
local function may_send_again(s)
  local response, _, _, _, status = api.request("send a heartbeat", "GET", s.path .. "/changes?version=1",
    { keeps_lease = true, timeout_s = s.lease_s / 3, expected = "member_not_found" })
  local renewed = response and response.renewed
  if renewed and s.renewed and renewed > s.renewed then
    s.unheard_renewals = s.unheard_renewals + 1
  else
    s.unheard_renewals = 0
  end
  s.renewed = renewed
  if not s.is_silent and s.unheard_renewals >= 2 and loop.now() - s.answered_at >= s.lease_s then
    api.log("veena gets the heartbeats, but its responses are lost; waiting for the lease to expire (check the MTU)")
    s.is_silent = true
  end
  if s.is_silent then
    return status == 404
  end
  return response ~= nil or status ~= nil
end

---@param s worker.Session
---@param response table
local function read_lists(s, response)
  local labels = response.topic_labels or {}
  s.grants = response.shards
  s.moves = response.warmups or {}
  for _, grant in ipairs(s.grants) do
    assert(is_grant(grant), "the server listed a malformed shard")
    grant.labels = labels[grant.topic] or {}
    if grant.checking then -- The shards compare this with the state that they would report.
      grant.state = "checking"
    elseif grant.warming then
      grant.state = "warming"
    end
  end
  for _, move in ipairs(s.moves) do
    move.labels = labels[move.topic] or {}
  end
end

-- Returns when the next heartbeat is due, or nothing after a failure.
---@param s worker.Session
---@param options worker.Options
---@return number?
local function heartbeat(s, options)
  if s.is_unanswered and not may_send_again(s) then
    loop.sleep(s.is_silent and s.heartbeat_s / 2 or RETRY_S)
    return nil
  end
  local sent, is_leaving = loop.now(), signals > 0
  local released, states, warmed = shards.report(s.accepts_warming)
  local body = { version = s.version, shards_digest = s.shards_digest, released = released,
    leaving = is_leaving or nil, reports_states = true, states = states, warmed = warmed,
    warm_limit = s.accepts_warming and options.warmup and options.warmup.limit }
  s.hinted = s.version
  s.shards_digest = nil -- The heartbeat after a failed one must go without it.
  local response, _, _, _, status = api.request("send a heartbeat", "POST", s.path .. "/heartbeat",
    { body = body, keeps_lease = true, timeout_s = s.lease_s / 3, expected = "member_not_found" })
  s.is_unanswered = not (response or status)
  if not s.is_unanswered then
    s.answered_at = loop.now()
    s.renewed = nil
    s.is_silent = false
  end
  if status == 404 then
    if not has_stopped then -- Otherwise this heartbeat was overtaken by the worker's own request to leave.
      api.log("veena no longer knows this worker; stopping its shards")
    end
    session, api.session = nil, nil
    shards.update({}, {})
  elseif not response then
    loop.sleep(is_refusal(status) and math.min(REFUSED_RETRY_S, s.heartbeat_s) or RETRY_S)
  else
    if not response.shards_unchanged then
      read_lists(s, response)
    end
    s.shards_digest = response.shards_digest
    s.accepts_warming = response.accepts_warming
    s.version, s.is_told = response.version, is_leaving
    s.heartbeat_s, s.lease_s = response.heartbeat_ms / 1000, response.lease_ms / 1000
    if response.ready and not s.is_ready and not is_leaving then
      api.log("ready")
    end
    s.is_ready, s.unready_reason = response.ready, response.unready_reason
    shards.update(s.grants, s.moves)
    reload.note_paused(response.paused_topics and response.paused_topics[1])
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
  elseif not session.is_ready then
    return session.unready_reason or "it has just registered"
  end
end

local function keep_session(options)
  local refusals = 0
  while not has_stopped and (session or signals == 0) do
    local s = session
    if s then
      local due = heartbeat(s, options) or 0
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

---@param topic string
---@return boolean
local function is_missing(topic)
  local _, code = api.request("read " .. topic, "GET", client.topic_path(topic) .. "?consistency=strong",
    { expected = "topic_not_found" })
  return code == "topic_not_found"
end

-- A mistyped topic is not an error, because it may be created later.
local function warn_of_missing(topics)
  while not session do
    changed:wait()
  end
  for _, topic in ipairs(topics) do
    local prefix = topic:match("^(.*)%*$")
    if prefix then
      local list = api.request("list " .. topic, "GET", api.path("/v1/topics", { prefix = prefix, limit = 1 }))
      if list and not list.topics[1] then
        api.log("waiting for a stateless topic that matches %s", topic)
      end
    elseif is_missing(topic) then
      api.log("waiting for the topic %s; create it with %s", topic,
        command_line.hint("topics", "create", topic, { "--stateless" }))
    end
  end
end

-- Commands run until their successors are ready, but only for a limited time, or until a second signal.
---@param options worker.Options
local function leave(options)
  api.log("leaving")
  reload.cancel()
  shards.leave(false)
  local deadline = loop.now() + (session and (options.handover_wait_s or session.lease_s) or 0)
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
    output.exit(leave(options) and 0 or EXIT.FAILED)
  end)
end

return worker
