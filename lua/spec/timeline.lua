-- veena.timeline(policies, cluster): give members faults, advance the clock, and see what the policies do.
--
--   local t = veena.timeline({ liveness = policy }, cluster)
--   t:silence("b2"):advance(12)
--   assert.equal("dead", t.cluster:member("b2").status)
--
-- The leader's own controllers run, as in veena.simulate, and the brokers are ideal by default.

local controller = require "veena.spec.controller"
local leader = require "veena.spec.leader"
local veena = require "veena.spec"

---@class veena.Timeline
---@field cluster table changed in place
---@field report table the verdicts and moves so far, as in a simulation's report
---@field run veena.Run only for the test kit
local Timeline = {}
Timeline.__index = Timeline

local function remove(list, id)
  for i = #list, 1, -1 do
    if list[i] == id then
      table.remove(list, i)
    end
  end
end

---@return veena.Run
local function begin_change(self, id, surplus)
  if type(id) ~= "string" or surplus ~= nil then
    error('timeline: name one member in each call, and then advance, as in t:silence("b2"):advance(12)', 3)
  elseif not self.cluster:member(id) then
    error(("timeline: no member '%s'"):format(id), 3)
  end
  self.run.fault_s = self.run.now_s
  return self.run
end

-- An event would have nothing to act on while the topics of a new timeline are unplaced.
local function place_first(run)
  if run.report.passes == 0 then
    run:turn()
  end
  return run
end

---The member sends no more heartbeats.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:silence(id, ...)
  local run = begin_change(self, id, ...)
  table.insert(run.silent, id)
  if run.brokers then
    run.brokers:set_down(id, true)
  end
  return self
end

---Writes wait for the member wherever it is in sync.
---@param id string
---@param wait_s? number
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:slow(id, wait_s, ...)
  if wait_s ~= nil and type(wait_s) ~= "number" then
    error("timeline: slow takes one member, and the seconds that each write waits", 2)
  end
  local slow = begin_change(self, id, ...).slow
  remove(slow, id)
  slow[id] = wait_s
  if not wait_s then
    table.insert(slow, id)
  end
  return self
end

---Moves to the member make no progress.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:stall(id, ...)
  local run = begin_change(self, id, ...)
  table.insert(run.stalled, id)
  if run.brokers then
    run.brokers:set(id, { stalled = true })
  end
  return self
end

---The member's process crashes, and starts again at once.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:crash(id, ...)
  place_first(begin_change(self, id, ...)):apply_events{ crashed = { id }, alive = { id } }
  return self
end

---The member shuts down cleanly, as on SIGTERM, and stays down. As a real broker does, it first waits until the leader
---has handed over its partitions.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:stop(id, ...)
  local run = place_first(begin_change(self, id, ...))
  run:apply_events{ stopped = { id } }
  run:turn()
  return self
end

---The member shuts down cleanly, and starts again at once. The policies see it down for one pass.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:restart(id, ...)
  local run = place_first(begin_change(self, id, ...))
  run:apply_events{ stopped = { id } }
  run:turn{ plans = true }
  run:apply_events{ alive = { id } }
  return self
end

---The member starts to drain. It stays in the cluster once it is empty.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:drain(id, ...)
  place_first(begin_change(self, id, ...)):apply_events{ draining = { id } }
  return self
end

---Adds or replaces members and topics, and changes settings, as cluster:with does.
---@param records { members?: table[], topics?: table[], settings?: table }
---@return veena.Timeline
function Timeline:with(records)
  place_first(self.run):change(records)
  return self
end

---Changes some of a partition's numbers. The policies see them at once, as the average of its reports.
---@param topic string
---@param partition integer
---@param stats table<string, number>
---@return veena.Timeline
function Timeline:set_load(topic, partition, stats)
  if type(topic) ~= "string" or math.type(partition) ~= "integer" or type(stats) ~= "table" then
    error('timeline: set_load takes a topic, a partition and numbers, as in t:set_load("t", 0, { cpu = 2 })', 2)
  elseif not self.cluster:assignment(topic, partition) then
    error(("timeline: no partition %s/%d"):format(topic, partition), 2)
  end
  if self.run.brokers then
    self.run.brokers:set_load(topic, partition, stats)
  else
    controller.set_load(self.cluster, { topic = topic, partition = partition, stats = stats })
  end
  return self
end

local WAYS_TO_FAIL = { error = true, hang = true, crash = true, warmup = true }
local FAULT_FIELDS = { topic = "string", partition = "number", member = "string", how = "string" }

---The shards that match all of the given fields fail from now on.
---@param fault veena.ShardFault
---@return veena.Timeline
function Timeline:fail(fault)
  if type(fault) ~= "table" or not self.cluster:returning() then
    error('timeline: fail needs a cluster of workers and a table, as in t:fail{ topic = "jobs", partition = 3 }', 2)
  end
  for field, value in pairs(fault) do
    if type(value) ~= FAULT_FIELDS[field] then
      error(("timeline: fail has a wrong field '%s'; expected topic, partition, member or how"):format(field), 2)
    end
  end
  if not WAYS_TO_FAIL[fault.how or "error"] then
    error('timeline: `how` must be "error", "hang", "crash" or "warmup"', 2)
  elseif fault.how == "warmup" and not self.run.has_shard_times then
    error("timeline: the workers have no warm-up; pass { warm_s = 15 } as the third argument of veena.timeline", 2)
  elseif fault.member and not self.cluster:member(fault.member) then
    error(("timeline: no member '%s'"):format(fault.member), 2)
  elseif fault.topic and not self.cluster:topic(fault.topic) then
    error(("timeline: no topic '%s'"):format(fault.topic), 2)
  end
  local run = place_first(self.run)
  local faults = { fault, table.unpack(run.shard_faults) }
  run:set_shard_faults(faults)
  return self
end

---Ends all faults that `fail` has begun.
---@return veena.Timeline
function Timeline:fix()
  self.run:set_shard_faults{}
  return self
end

---@param topic string
---@param partition integer
---@return table see spec.Standing
function Timeline:shard(topic, partition)
  local found = type(topic) == "string" and self.cluster:topic(topic)
  if not found or math.type(partition) ~= "integer" or partition < 0 or partition >= found.partitions then
    error(("timeline: no shard %s/%s"):format(topic, partition), 2)
  end
  return controller.read_shard(self.cluster, topic, partition)
end

---@param id string
---@return table see spec.Standing
function Timeline:worker(id)
  return controller.read_worker(self.cluster, id) or error(("timeline: no member '%s'"):format(id), 2)
end

---Ends all faults of the member, and starts it if it has stopped. A worker's drain ends too.
---@param id string
---@param ... nil a further argument is an error
---@return veena.Timeline
function Timeline:recover(id, ...)
  local run = begin_change(self, id, ...)
  remove(run.slow, id)
  remove(run.stalled, id)
  run.slow[id] = nil
  if run.brokers then
    run.brokers:set(id, { stalled = false })
  end
  run:apply_events{ alive = { id } }
  local member = run.cluster:member(id)
  if member.kind == "worker" and member.draining then
    controller.tick(run.cluster, { staying = { id }, silent = run.silent })
  end
  return self
end

---Runs all policies for this long.
---@param seconds number
---@return veena.Timeline
function Timeline:advance(seconds)
  if not (type(seconds) == "number" and seconds >= 0 and seconds < math.huge) then
    error("timeline: advance needs a number of seconds", 2)
  end
  self.run:settle{ run_s = seconds, is_timeline = true }
  return self
end

---@param policies? table<string, userdata> by kind; the built-in policy replaces a missing one
---@param c table cluster; it stays unchanged
---@param options? { brokers: veena.BrokerOptions?, warm_s: number?, silent: table? } `brokers` makes them realistic,
---`warm_s` gives workers a warm-up, and `silent` is for a replay
---@return veena.Timeline
return function(policies, c, options)
  if type(policies or {}) ~= "table" or c == nil then
    error("timeline: expected policies by kind and a cluster, as in timeline({ liveness = policy }, cluster)", 2)
  end
  for kind in pairs(policies or {}) do
    if type(kind) ~= "string" or not veena.kinds[kind] then
      error(("timeline: '%s' is not a kind of policy"):format(kind), 2)
    end
  end
  local run = leader.start(policies, c, nil, type(options) == "table" and options.silent or nil)
  if type(options) == "table" and options.brokers then
    local brokers = veena.brokers(run.cluster, options.brokers)
    for _, id in ipairs(run.silent) do
      brokers:set_down(id, true)
    end
    run:use(brokers)
  end
  if type(options) == "table" and options.warm_s then
    run:set_shard_times{ warm_s = options.warm_s }
  end
  return setmetatable({ run = run, cluster = run.cluster, report = run.report }, Timeline)
end
