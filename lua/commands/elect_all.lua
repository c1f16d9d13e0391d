-- `veena elect --all`: preview and elect the best running log of every partition that waits for a leader.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local term = require "veena.term"

local POLL_S = 0.5
local DETECTION_S = 2 -- The Raft leader gets this long to log the end of a lease.
local MAY_LOSE_DATA = "a missing replica may be ahead; start its broker, or add --accept-data-loss"
local REPORTS_S = 10 -- A running broker that has not reported a log by then probably cannot read it.

---@class elect.Choice
---@field topic string
---@field topic_id string
---@field partition integer
---@field leader string?
---@field replicas table[]? with the log ends that they have reported
---@field data_loss boolean? a missing replica may have more acknowledged records
---@field elected boolean
---@field code string? why the partition gets no leader
---@field error string?

kinds.declare("election", {
  fields = "topic topic_id partition leader replicas:replica[] data_loss elected code error",
})
kinds.declare("election_list", { fields = "partitions:election[]" })

local function pause(c)
  c:check_timeout()
  term.sleep(POLL_S)
end

local function list_running(c)
  local running = {}
  for _, m in ipairs(c:call("GET", "/v1/cluster/members?consistency=leader").members) do
    -- A member that is down because of a fault may still be running, and can then report its logs.
    if m.status == "alive" and m.fault ~= "down" then
      running[m.id] = m
    end
  end
  return running
end

-- After a power cut, a broker that stays down counts as running until its lease ends, and its partitions are not
-- offline yet. So wait until each broker has either sent another heartbeat or been found silent. For a broker beside
-- a server, the list has only the server's heartbeat, so it takes a whole lease to know.
local function wait_for_brokers(c)
  local silent_after_s = c:call("GET", "/v1/settings").failover_after_s + DETECTION_S
  local started = term.monotonic()
  while true do
    local waited_s = math.floor(term.monotonic() - started)
    local running, is_known = list_running(c), true
    for _, m in pairs(running) do
      if m.fault == "unresponsive" or (m.kind == "broker" and m.heartbeat_age_seconds >= waited_s) then
        is_known = false
      elseif m.kind == "server" and m.broker_status == "active" and waited_s < silent_after_s then
        is_known = false
      end
    end
    if is_known then
      return running
    end
    pause(c)
  end
end

local function request(c, choice, accept_data_loss, query)
  local path = client.topic_path(choice.topic, "partitions", choice.partition, "elect")
  return c:call("POST", client.path(path, query), { topic_id = choice.topic_id, accept_data_loss = accept_data_loss })
end

---@return elect.Choice
local function preview(c, a)
  local choice = { topic = a.topic, topic_id = a.topic_id, partition = a.partition, elected = false }
  local body = request(c, choice, true, { dry_run = "true" })
  if body.would then
    local intent = body.intents[1]
    choice.leader, choice.replicas, choice.data_loss = intent.to, intent.replicas, intent.data_loss
  else
    choice.code, choice.error = body.reasons[1].code, body.reasons[1].message
  end
  return choice
end

-- Electing before a running broker has reported could discard the best log.
local function awaits_report(choice, a, running)
  if not choice.data_loss and choice.code ~= "target_not_alive" then
    return false
  end
  for _, replica in ipairs(choice.replicas or a.replicas) do
    if running[replica.id] and not replica.last_epoch then
      return true
    end
  end
  return false
end

---@return elect.Choice[]
local function plan(c)
  io.stderr:write("waiting for heartbeats, leases and log ends\n")
  local running = wait_for_brokers(c)
  local reports_due = term.monotonic() + REPORTS_S
  while true do
    local choices, must_wait = {}, false
    for _, a in ipairs((c:pages("/v1/assignments", { health = "offline", consistency = "leader" }, "assignments"))) do
      local choice = a.replicas and a.replicas[1] and preview(c, a)
      if choice and choice.code ~= "already_owner" then
        table.insert(choices, choice)
        must_wait = must_wait or choice.code == "lease_active"
          or term.monotonic() < reports_due and awaits_report(choice, a, running)
      end
    end
    if not must_wait then
      return choices
    end
    pause(c)
  end
end

local function show(choices)
  local rows = {}
  for i, choice in ipairs(choices) do
    local best, missing = {}, {}
    for _, replica in ipairs(choice.replicas or {}) do
      if replica.id == choice.leader then
        best = replica
      elseif not replica.last_epoch then
        table.insert(missing, replica.id)
      end
    end
    rows[i] = { ("%s/%d"):format(choice.topic, choice.partition), choice.leader, best.last_epoch, best.leo,
      table.concat(missing, ","), choice.error or choice.data_loss and "may lose records" or "loses nothing" }
  end
  output.table({ "PARTITION", "LEADER", "EPOCH", "LOG END", "NOT REPORTED", "ELECTION" }, rows)
end

-- Only a loss that the preview has shown is accepted.
local function elect(c, choice, accept_data_loss)
  local ok, result = pcall(request, c, choice, accept_data_loss and choice.data_loss or false)
  if ok then
    choice.elected, choice.leader = true, result.owner_id
  elseif type(result) ~= "table" or not result.answer or result.answer.status ~= 409 then
    error(result, 0)
  elseif result.code == "already_owner" then -- The controller was faster.
    choice.elected, choice.leader = true, nil
  elseif result.code == "data_loss" then
    choice.code = result.code
    choice.error = MAY_LOSE_DATA
  else
    choice.code, choice.error = result.code, result.message
  end
end

-- Returns the choices that are left without a leader.
local function elect_each(c, call, choices)
  local accept_data_loss, at_risk, left = call.options["accept-data-loss"], 0, {}
  for _, choice in ipairs(choices) do
    at_risk = at_risk + (choice.data_loss and 1 or 0)
  end
  if accept_data_loss and at_risk > 0 then
    changes.confirm(call, "Elect these leaders, and lose any records that only missing replicas have?")
  end
  for _, choice in ipairs(choices) do
    if choice.leader then
      elect(c, choice, accept_data_loss)
    end
    if not choice.elected then
      table.insert(left, choice)
    end
  end
  return left
end

---@param call table
---@param choices elect.Choice[]
local function fail_if_refused(call, choices)
  for _, choice in ipairs(choices) do
    local problem = choice.error
    if choice.data_loss and not call.options["accept-data-loss"] then
      problem = MAY_LOSE_DATA
    end
    if problem then
      io.stdout:flush()
      client.fail(EXIT.FAILED, ("%s/%d would get no leader: %s"):format(choice.topic, choice.partition, problem))
    end
  end
end

---@param c table
---@param call table
return function(c, call)
  local choices, is_dry = plan(c), call.options["dry-run"]
  if #choices > 0 and not call.global.json then
    show(choices)
    io.stdout:flush()
  end
  local left = is_dry and {} or elect_each(c, call, choices)
  local result = { partitions = json.array(choices) }
  call.returns = "election_list"
  output.answer(call, result, { body = json.encode(result) .. "\n" }, function()
    if #choices == 0 then
      print("no replicated partition is waiting for a leader")
    elseif not is_dry then
      print(("elected %d of %d"):format(#choices - #left, #choices))
    end
  end)
  if #left > 0 then
    io.stdout:flush()
    client.fail(EXIT.FAILED, ("%s/%d has no leader: %s"):format(left[1].topic, left[1].partition, left[1].error))
  elseif is_dry and not call.is_function then
    fail_if_refused(call, choices)
  end
end
