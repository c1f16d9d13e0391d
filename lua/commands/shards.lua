-- The commands that stop, start and restart the shards of a stateless topic.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local output = require "veena.text.output"
local term = require "veena.term"

local POLL_S = 0.1
local QUIET_S = 3 -- A longer wait gets a line that explains it.
local UNPLACED_S = 5 -- Placement takes a moment, unless something prevents it.
local NO_WAIT = { name = "no-wait", kind = "flag", help = "Return at once, without waiting for the shards" }

---@class veena.Restart as the API returns it
---@field topic string
---@field state "none"|"restarting"|"done"|"failed"
---@field index integer
---@field first integer
---@field last integer
---@field restarted integer
---@field failure string?

---Returns the number of a shard that a worker still has.
---@param topic table
---@return integer?
local function find_running_shard(topic)
  for _, partition in ipairs(topic.partition_stats or {}) do
    if (partition.owner_node or "") ~= "" then
      return partition.index
    end
  end
  return nil
end

---Reports what a shard waits for, unless that is the same as the last time.
---@param c table
---@param topic string
---@param partition integer
---@param reported string?
---@return string obstacle
local function report_wait(c, topic, partition, reported)
  local assignment = client.try(c.call, c, "GET", client.topic_path(topic, "partitions/" .. partition))
  local cause = assignment and assignment.condition.cause or "its worker has not reported the result"
  local obstacle = ("%s/%d: %s"):format(topic, partition, cause)
  if obstacle ~= reported then
    io.stderr:write("waiting: ", output.clean(obstacle), "\n")
  end
  return obstacle
end

---The operator's next step may be to change the shards' data, so "stopped" must mean that they have ended.
---@param c table
---@param name string
---@param index string of the stop
local function await_end(c, name, index)
  local path = client.path(client.topic_path(name), { min_index = index })
  local quiet_until = term.monotonic() + QUIET_S
  local reported ---@type string?
  while true do
    local topic = c:call("GET", path)
    local partition = find_running_shard(topic)
    if not topic.stopped then
      client.fail(EXIT.FAILED, ("topics stop: %s was started again meanwhile"):format(name))
    elseif not partition then
      return
    elseif term.monotonic() >= quiet_until then
      reported = report_wait(c, name, partition, reported)
    end
    term.sleep(POLL_S)
  end
end

---@param word "stop"|"start"
---@param about string
---@return table command
local function switch(word, about)
  local is_stop = word == "stop"
  return {
    name = "topics " .. word,
    args = { "NAME" },
    returns = "topic",
    options = is_stop and { NO_WAIT } or {},
    about = about,
    example = is_stop and "veena topics stop tenant.acme" or "veena topics start tenant.acme",
    request = function(_, call)
      return { method = "PATCH", path = client.topic_path(call.args[1]), body = { stopped = is_stop },
        what = (is_stop and "stopping topic " or "starting topic ") .. call.args[1] }
    end,
    effects = {},
    run = function(c, call, request)
      local topic, response = guard.send(c, request)
      local outcome = "started"
      if call.options["no-wait"] then
        outcome = "stopping"
      elseif is_stop then
        await_end(c, call.args[1], response.headers["x-veena-index"])
        outcome = "stopped"
      end
      output.answer(call, topic, response, function() print(outcome .. " " .. call.args[1]) end)
    end,
  }
end

---Returns why no worker gets the shard, or nil if it has one or only waits for old leases to end.
---@param c table
---@param topic string
---@param partition integer
---@return string? obstacle
local function find_obstacle(c, topic, partition)
  local assignment = client.try(c.call, c, "GET", client.topic_path(topic, "partitions/" .. partition))
  if not assignment or assignment.state ~= "unplaced" then
    return nil
  end
  local path = ("/v1/why/topics/%s/partitions/%d"):format(http.escape(topic), partition)
  local response = client.try(c.call, c, "GET", path)
  local why = response and response.partitions[1]
  if not why or why.code == "awaiting_leases" then
    return nil
  end
  return why.reason
end

---Polls until the restart has ended, and prints each shard that has restarted.
---@param c table
---@param begun veena.Restart
---@param is_quiet boolean
---@return veena.Restart
---@return table response
local function follow(c, begun, is_quiet)
  local path = client.path(client.topic_path(begun.topic, "restart"), { min_index = begun.index })
  local printed = 0
  local progress_at = term.monotonic()
  local unplaced_at ---@type number?
  local reported ---@type string?
  while true do
    local restart, response = c:call("GET", path)
    if restart.index ~= begun.index then
      client.fail(EXIT.FAILED, ("restart: another restart of %s has replaced this one"):format(begun.topic))
    end
    while printed < restart.restarted do
      if not is_quiet then
        print(("restarted %s/%d"):format(restart.topic, restart.first + printed))
        io.stdout:flush()
      end
      printed = printed + 1
      progress_at = term.monotonic()
      unplaced_at = nil
    end
    if restart.state ~= "restarting" then
      return restart, response
    elseif term.monotonic() >= progress_at + QUIET_S then
      local partition = restart.first + restart.restarted
      local obstacle = find_obstacle(c, restart.topic, partition)
      unplaced_at = obstacle and (unplaced_at or term.monotonic()) or nil
      if unplaced_at and term.monotonic() >= unplaced_at + UNPLACED_S then
        client.fail(EXIT.FAILED, ("restart: no worker takes %s/%d: %s; the restart goes on once one does; see %s")
          :format(restart.topic, partition, obstacle, command_line.hint("why", restart.topic)))
      end
      reported = report_wait(c, restart.topic, partition, reported)
    end
    term.sleep(POLL_S)
  end
end

local restart = {
  name = "restart",
  args = { "TOPIC[/P]" },
  returns = "restart",
  options = { NO_WAIT },
  about = "Restart a topic's shards one at a time, and stop at the first failure",
  example = "veena restart jobs/3",
  request = function(_, call)
    local topic, partition = changes.split_partition(call.args[1])
    return { method = "POST", path = client.topic_path(topic, "restart"),
      body = partition and { partition = math.tointeger(tonumber(partition)) }, what = "restarting " .. call.args[1] }
  end,
  effects = {},
  run = function(c, call, request)
    local result, response = guard.send(c, request)
    ---@cast result veena.Restart
    if call.options["no-wait"] then
      return output.answer(call, result, response, function() print("restarting " .. call.args[1]) end)
    end
    result, response = follow(c, result, call.global.json or call.is_function)
    if result.failure then
      local total = result.last - result.first + 1
      client.fail(EXIT.FAILED, ("restart: %s; %d of %d shards were restarted; see %s"):format(result.failure,
        result.restarted, total, command_line.hint("why", result.topic)))
    end
    output.answer(call, result, response, function() end)
  end,
}

return {
  switch("stop", "Stop a stateless topic's shards, and keep the topic"),
  switch("start", "Start the shards of a stopped topic again"),
  restart,
}
