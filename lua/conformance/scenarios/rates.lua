-- Scenarios for the rate of copies.
--
-- At the lowest rate, a limited copy of the backlog needs 100 seconds, and an unlimited one hardly any time. No check
-- therefore depends on how busy the machine is.

local conversation = require "veena.conformance.conversation"
local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"

local RATE = 1000 -- bytes per second
local BACKLOG = 500 -- values
local VALUE_BYTES = 200
local BURST = 25
local REPORTS_APART = 3 -- A copy must keep up with the writes over this many of its leader's reports.

---@param w conformance.World
---@param rate integer
local function set_rate(w, rate)
  w:note("set max_copy_rate to %d", rate)
  w.servers:call("PATCH", "/v1/settings", { max_copy_rate = rate })
end

-- Sets the lowest rate, and waits until every broker has been told.
---@param w conformance.World
local function limit(w)
  w:require_feature(w.brokers[1], "copy_rate")
  set_rate(w, RATE)
  steps.wait_for_settings(w)
end

-- Writes the backlog. All values of the partition have one size, so that its offsets measure bytes.
---@param w conformance.World
---@param p conformance.Partition
local function fill(w, p)
  local first = #p.writes + 1
  local count = 0
  p.value_bytes = VALUE_BYTES
  w:note("write %d values to %s", BACKLOG, p.name)
  while count < BACKLOG do
    local before = count
    w:wait(p.name .. " acknowledged no write", function()
      traffic.burst(w, w:assignment(p).leader or w.brokers[1], p, BURST)
      w:wait("the adapter's `append` did not return", function() return w.in_flight == 0 end)
      count = 0
      for i = first, #p.writes do
        count = count + (p.writes[i].acknowledged and 1 or 0)
      end
      return count > before, p.last_error
    end, "records")
  end
end

---@param w conformance.World
---@param p conformance.Partition
---@return conformance.Broker replaced
---@return conformance.Broker target
local function replace_follower(w, p)
  local replaced = w:wait_in_sync(p).followers[1]
  local target = assert(w:outsider(p))
  w:note("replace %s with %s in %s", replaced.id, target.id, p.name)
  w.servers:call("POST", p.path .. "/replicas", { topic_id = p.topic_id, add = target.id, remove = replaced.id })
  return replaced, target
end

-- Waits until `is_shown` holds during a move that has just started, and fails if the copy ends too early. On a machine
-- that has paused for long, the writes and heartbeats meanwhile can explain its end.
---@param w conformance.World
---@param p conformance.Partition
---@param target conformance.Broker
---@param started number
---@param message string
---@param is_shown fun(): boolean
local function watch_limited_copy(w, p, target, started, message, is_shown)
  local written = #p.writes
  w:wait(message, function()
    local was_shown = is_shown()
    local a = w:assignment(p)
    local has_ended = a.in_sync[target.id] or a.leader == target
    local seconds = kit.now() - started
    local allowed = math.max(seconds * RATE / VALUE_BYTES, #target.conversation:sent("heartbeat", started))
    if has_ended and allowed + #p.writes - written < BACKLOG / 2 then
      w:fail(("%s copied %d bytes of %s in %.1f s, although its rate is %d bytes per second")
        :format(target.id, BACKLOG * VALUE_BYTES, p.name, seconds, RATE))
    end
    return has_ended or was_shown
  end)
end

-- Whether the leader's reports show that the target has come closer to a log that has grown meanwhile.
---@param w conformance.World
---@param p conformance.Partition
---@param target conformance.Broker
---@return boolean
local function has_gained(w, p, target)
  local reports = {}
  for _, b in ipairs(w.brokers) do
    for _, request in ipairs(b.conversation:sent("report")) do
      for _, report in ipairs(request.body.reports or {}) do
        if report.replica == target.id and conversation.key_of(report) == p.key and (report.leo or 0) > 0 then
          table.insert(reports, report)
        end
      end
    end
  end
  for last, later in ipairs(reports) do
    for i = 1, last - REPORTS_APART do
      local written = (later.leader_leo or 0) - (reports[i].leader_leo or 0)
      if written > BURST and later.leo - reports[i].leo > written then
        return true
      end
    end
  end
  return false
end

---@param target conformance.Broker
---@return boolean
local function has_reported_progress(target)
  local sent = target.conversation:sent("progress")
  return #sent >= 2 and (sent[#sent].body.copied_bytes or 0) > (sent[1].body.copied_bytes or 0)
end

---@type conformance.Scenario[]
return {
  { name = "copy-rate", title = "Pace the copies of moves", run = function(w)
    limit(w)
    local p = w:place{ replicas = 2 }
    fill(w, p)
    traffic.start_writers(w, p)
    local started = kit.now()
    local _, target = replace_follower(w, p)
    watch_limited_copy(w, p, target, started, ("the copy to %s did not gain on the writes"):format(target.id),
      function() return has_gained(w, p, target) end)
    set_rate(w, 0)
    w:wait(target.id .. " did not finish its copy once the limit was lifted",
      function() return w:assignment(p).in_sync[target.id] end)
  end },

  { name = "paced-move", rule = "copy-rate", about = "An unreplicated partition moves at a low rate", run = function(w)
    limit(w)
    local p = w:place{ replicas = 1 }
    fill(w, p)
    local target = assert(w:outsider(p))
    local reports_progress = w:declares(target, "progress")
    local started = kit.now()
    w:move(p, target)
    watch_limited_copy(w, p, target, started, ("the copy to %s did not advance"):format(target.id), function()
      if reports_progress then
        return has_reported_progress(target)
      end
      return #target.conversation:sent("heartbeat", started) > 2 * REPORTS_APART
    end)
    set_rate(w, 0)
    w:wait(target.id .. " did not finish its copy once the limit was lifted",
      function() return w:assignment(p).leader == target end)
    traffic.start_writers(w, p)
  end },

  { name = "unpaced", rule = "copy-rate", about = "A restart and a repair are not limited", run = function(w)
    limit(w)
    local p = w:place{ replicas = 2, min_in_sync = 1 }
    local follower = w:wait_in_sync(p).followers[1]
    follower:stop()
    fill(w, p)
    follower:start()
    w:wait(follower.id .. " did not catch up after its restart",
      function() return w:assignment(p).in_sync[follower.id] end)

    w.servers:call("PATCH", "/v1/topics/" .. p.topic, { min_in_sync = 2 })
    local replaced, target = replace_follower(w, p)
    replaced:stop()
    w:wait(("%s did not finish its copy although %s rejects writes"):format(target.id, p.name),
      function() return w:assignment(p).in_sync[target.id] end)
    traffic.start_writers(w, p)
  end },
}
