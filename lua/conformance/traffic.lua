-- The writers, and the checks of what they were told against what the brokers store.

local conversation = require "veena.conformance.conversation"
local history = require "veena.conformance.history"
local loop = require "veena.member.loop"
local readers = require "veena.conformance.readers"
local serving = require "veena.conformance.serving"

local WRITERS = 2 -- per partition
local PAUSE_S = 0.05 -- between one writer's values
local WRITE_TIMEOUT_S = 1 -- The writer then goes on; a later acknowledgement still counts.
local ROUTES_S = 0.1
local PROBE_S = 0.25
-- A preload must fill several of a broker's batches, whether it limits them in records or in bytes.
local PRELOAD_BATCHES, BATCH_VALUES = 12, 250
local LARGE_BYTES = { 300000, 65536, 65536, 4096 } -- of the first values of each batch
local SPLIT_VALUES, SPLIT_BYTES = 14, 300000 -- the large values of a batch that takes several fetches
local REPEATS = 20 -- of its last value
local PRELOAD_S = 20
local PRELOAD_WRITERS = 25 -- for an adapter without `append_batch`

local traffic = {}

local function new_write(w, b, p, bytes)
  local write = serving.begin(b, p) --[[@as conformance.Write]]
  bytes = bytes or p.value_bytes
  w.values = w.values + 1
  write.value = "v" .. w.values
  write.value = bytes and (write.value .. "_"):rep(bytes // #write.value):sub(1, bytes) or write.value
  write.name, write.broker = history.name_of(write.value), b.id
  p.writes[#p.writes + 1], p.by_value[write.value] = write, write
  return write
end

-- Makes one call of the adapter for these writes, in the background.
local function send(w, b, p, writes, done, call, argument)
  w.in_flight = w.in_flight + 1
  w:spawn(function()
    local ok, result = pcall(call, b, p, argument)
    w.in_flight = w.in_flight - 1
    if ok and result then
      serving.check_write(b, p, writes[1])
      for _, write in ipairs(writes) do
        write.acknowledged, write.epoch = not write.may_be_lost and loop.now() or nil, writes[1].epoch
      end
      p.acknowledged_from = math.max(p.acknowledged_from, writes[1].started)
    else
      p.last_error = ("%s: %s"):format(b.id, ok and "not acknowledged" or tostring(result))
    end
    done(writes[1].acknowledged)
  end)
end

local function append(w, b, p, done)
  local write = new_write(w, b, p)
  send(w, b, p, { write }, done, w.adapter.append, write.value)
end

local function append_batch(w, b, p, done, sizes)
  local writes, values = {}, {}
  for i = 1, BATCH_VALUES do
    writes[i] = new_write(w, b, p, (sizes or LARGE_BYTES)[i])
    values[i] = writes[i].value
  end
  writes[#writes].copies = REPEATS
  for _ = 2, REPEATS do
    values[#values + 1] = values[#values]
  end
  send(w, b, p, writes, done, w.adapter.append_batch, values)
end

-- Writes thousands of values, and with `append_batch` megabytes. A slow broker gets fewer, and does not fail.
---@param w conformance.World
---@param p conformance.Partition
function traffic.preload(w, p)
  local is_batched, deadline = w.adapter.append_batch ~= nil, loop.now() + PRELOAD_S
  local left, running = is_batched and PRELOAD_BATCHES or PRELOAD_BATCHES * BATCH_VALUES, 0
  local add = is_batched and append_batch or append
  local largest = w.adapter.max_value_bytes and { w.adapter.max_value_bytes }
  local function done(acknowledged)
    left, running = left - (acknowledged and 1 or 0), running - 1
  end
  w:note("preload %s", p.name)
  while left > 0 and loop.now() < deadline do
    while running < math.min(left, is_batched and 1 or PRELOAD_WRITERS) and w.by_id[p.route] do
      running = running + 1
      add(w, w.by_id[p.route], p, done, left == 2 and largest or nil)
    end
    w:sleep(0.02)
  end
  if left > 0 then
    w.untested = ("a full preload: it did not finish within %d s"):format(PRELOAD_S)
  end
end

-- Sends one batch of megabytes, and returns as soon as the broker has responded.
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@return number? acknowledged when
function traffic.append_large_batch(w, b, p)
  local sizes = {}
  for i = 1, SPLIT_VALUES do
    sizes[i] = SPLIT_BYTES
  end
  return (loop.await(function(done) append_batch(w, b, p, done, sizes) end, w.options.patience_s))
end

-- Sends values straight to one broker, all at once, and does not wait for them.
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@param count integer
function traffic.burst(w, b, p, count)
  for _ = 1, count do
    append(w, b, p, function() end)
  end
end

-- Keeps the newest assignment that the tester has seen.
---@param p conformance.Partition
---@param a table
function traffic.note_assignment(p, a)
  if a.topic_id == p.topic_id and a.version >= (p.known or a).version then
    p.known = conversation.state_of(a)
  end
end

-- A writer stays with its broker for as long as that acknowledges, so it finds a deposed leader that still does.
local function write(w, p)
  local b
  while w.writing and not p.deleted do
    b = b or w.by_id[p.route]
    if b and not loop.await(function(done) append(w, b, p, done) end, WRITE_TIMEOUT_S) then
      b = nil
    end
    loop.sleep(PAUSE_S)
  end
end

---@param w conformance.World
---@param p conformance.Partition
function traffic.start_writers(w, p)
  for _ = 1, WRITERS do
    w:spawn(write, w, p)
  end
  if w.adapter.consume then
    w:spawn(readers.follow, w, p)
  end
end

local function describe(a)
  local words = { a.owner_id == "" and "has no leader" or "is led by " .. a.owner_id }
  words[#words + 1] = a.target_id and "moving to " .. a.target_id
  for _, r in ipairs(a.replicas or {}) do
    words[#words + 1] = r.id ~= a.owner_id and
      r.id .. (r.in_sync and " in sync" or r.eligible and " eligible" or " out of sync") or nil
  end
  return table.concat(words, ", ")
end

-- Keeps the writers' routes current, and adds veena's decisions to the timeline.
---@param w conformance.World
function traffic.follow_routes(w)
  local seen = {}
  while not w.ended do
    local list, by_key = w.servers:try("GET", "/v1/assignments?limit=1000&max_age_ms=1000"), {}
    for _, a in ipairs(list and list.assignments or {}) do
      by_key[("%s-%s-%d"):format(a.topic, a.topic_id, a.partition)] = a
    end
    for _, p in ipairs(w.partitions) do
      local a = by_key[p.key]
      traffic.note_assignment(p, a or {})
      if a and seen[p] ~= describe(a) then
        p.route, seen[p] = a.owner_id, describe(a)
        w:note("  %s %s", p.name, seen[p])
      end
    end
    loop.sleep(ROUTES_S)
  end
end

-- Sends values straight to one broker for a while. Returns a write, sent in that time, that the broker acknowledged.
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@param seconds number
---@return conformance.Write?
function traffic.probe(w, b, p, seconds)
  local first, deadline = #p.writes + 1, loop.now() + seconds
  repeat
    append(w, b, p, function() end)
    w:sleep(PROBE_S)
    for i = first, #p.writes do
      if p.writes[i].acknowledged and p.writes[i].broker == b.id then
        return p.writes[i]
      end
    end
  until loop.now() > deadline
end

-- Fails if the broker acknowledges a write. `why` completes "although".
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@param why string
function traffic.expect_refusal(w, b, p, why)
  local acknowledged = traffic.probe(w, b, p, 1.5)
  if acknowledged then
    w:fail(("%s acknowledged %s on %s although %s"):format(b.id, acknowledged.value, p.name, why))
  end
end

-- Returns true once all replicas have the same log and that log passes the check.
local function check_logs(w, p)
  local shown, a, logs = #p.shown, w:assignment(p), {}
  if not a.leader then
    return nil, "it has no leader"
  end
  for i, b in ipairs{ a.leader, table.unpack(a.followers) } do
    local ok, log = pcall(w.adapter.read, b, p)
    if not ok then
      return nil, ("cannot read it on %s: %s"):format(b.id, tostring(log))
    end
    logs[i] = log
  end
  local problem, culprit = history.check(p.writes, logs[1])
  if problem and w:assignment(p).version == a.version then
    w:fail(("%s on %s %s%s"):format(p.name, a.owner_id, problem, culprit and
      (" (sent to %s at %.1f s)"):format(culprit.broker, culprit.started - w.started) or ""))
  end
  for i, b in ipairs(a.followers) do
    local at = history.first_difference(logs[1], logs[i + 1])
    problem = problem or at and ("at position %d, %s has %s and %s has %s")
      :format(at, a.owner_id, history.name_of(logs[1][at]), b.id, history.name_of(logs[i + 1][at]))
  end
  if not problem then
    readers.check_log(w, p, logs[1], shown)
    readers.read_log(w, a.leader, p, logs[1])
  end
  return not problem, problem
end

-- A random fault can hide from a broker that its inventory was accepted. It must then keep its old cluster id and data.
local function may_keep_data(b)
  local journal = b.conversation.newest
  return b.was_claimed and journal and b.disk.cluster and b.disk.cluster ~= journal.cluster
end

local function check_deleted(w, p)
  local holds = p.deleted and {} or w:assignment(p).holds
  for id, b in pairs(w.by_id) do
    if not (holds[id] or may_keep_data(b)) and w.adapter.stores(b, p) then
      return nil, id .. " still stores it"
    end
  end
  return true
end

local function stop_and_check_logs(w, partitions)
  w.writing = false
  w:wait("the adapter's `append` did not return", function() return w.in_flight == 0 end)
  for _, p in ipairs(partitions) do
    w:wait(("the replicas of %s did not agree"):format(p.name), function() return check_logs(w, p) end)
  end
  w:sleep(0) -- Raises what the checks in the background have found meanwhile.
end

-- Once a broker has reported lost records, veena lets no old log of the partition be deleted or overwritten. Call this
-- while such a step is delayed, so that the scenario fails with the loss, and does not blame that step.
---@param w conformance.World
---@param p conformance.Partition
---@return string? cause of the delay, if the report was wrong
function traffic.check_reported_loss(w, p)
  local explained = not p.deleted and w.servers:try("GET", (p.path:gsub("^/v1", "/v1/why")))
  local id = explained and explained.partitions[1].records_lost_on
  if id and not p.accepts_loss then
    w:heal()
    stop_and_check_logs(w, { p })
    return ("%s reported lost records of %s, but every acknowledged value is present"):format(id, p.name)
  end
end

-- Ends a scenario: heals every fault, waits for service to resume, and checks every partition. The logs are checked
-- after the deletions, which must not have taken any that is needed.
---@param w conformance.World
function traffic.verify(w)
  local live = {}
  w:note("end all faults, and check the logs")
  w:heal()
  for _, p in ipairs(w.partitions) do
    live[#live + 1] = not p.deleted and p or nil
  end
  for _, p in ipairs(live) do
    w:wait_healthy(p)
  end
  for _, p in ipairs(w.adapter.stores and w.partitions or {}) do
    w:wait(("the unassigned data of %s was not deleted"):format(p.name), function()
      local is_deleted, problem = check_deleted(w, p)
      if not is_deleted then
        problem = traffic.check_reported_loss(w, p) or problem
      end
      return is_deleted, problem
    end, "delete")
  end
  stop_and_check_logs(w, live)
end

return traffic
