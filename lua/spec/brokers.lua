-- veena.brokers(cluster, options): realistic brokers for a test cluster. lua/spec/README.md describes them.
--
-- The cluster's described `stats` are the truth. From then on the policies see only what the brokers report.

local Disks = require "veena.spec.disks"
local controller = require "veena.spec.controller"
local dice = require "veena.spec.dice"
local leader = require "veena.spec.leader"

---@class veena.BrokerOptions
---@field seed? integer
---@field copy_rate? number bytes per second into one broker
---@field keep_s? number how long departed data stays
---@field report_s? number time between reports; with 0 they are always true, as those of ideal brokers
---@field late_s? number the longest delay of a report
---@field loss? number fraction of reports that never arrive
---@field noise? number relative standard deviation of each number other than `bytes` and `capacity`
---@field size_noise? number the same for a partition's `bytes`
---@field growth? number fraction by which partitions grow in an hour
---@field stall? number fraction of copies that stall
---@field stall_s? number how long they stall
---@field warm_up? number factor of a partition's numbers, other than `bytes`, when it has come to a new owner
---@field warm_up_s? number for how long
---@field burst? number factor of a partition's reported numbers, other than `bytes`, during one minute in ten
---@field pause_s? number for this much of every five minutes, those numbers are 0 for all partitions
---@field max_disk? number a copy onto a fuller disk is recorded as an overfill

-- Each option's default, minimum and maximum.
local OPTIONS = {
  seed = { 1, 0, 2 ^ 53 }, copy_rate = { 100e6, 1, math.huge }, keep_s = { 600, 0, 86400 }, report_s = { 30, 0, 86400 },
  late_s = { 0, 0, 86400 }, loss = { 0, 0, 1 }, noise = { 0, 0, 1 }, size_noise = { 0, 0, 1 }, growth = { 0, 0, 10 },
  stall = { 0, 0, 1 }, stall_s = { 900, 0, math.huge }, max_disk = { 0.85, 0, 1 },
  warm_up = { 1, 0, 1000 }, warm_up_s = { 60, 0, 86400 }, burst = { 1, 0, 1000 }, pause_s = { 0, 0, 300 },
}
local SETTABLE = { mute = "boolean", stalled = "boolean", down = "boolean", capacity = "number",
  other_bytes = "number" }
local VALUE_MAX = 9e18 -- of a reported number

---@class veena.Brokers
---@field cluster table changed in place
---@field options table
---@field overfills table[]
---@field rule_rates table<string, integer> by broker, the limit that a rule of the rebalance has given it
---@field package disks veena.Disks
---@field package dice table
---@field package in_transit table[] reports that have not arrived
---@field package unplaced veena.Stored[] the partitions that have never had an owner
local Brokers = {}
Brokers.__index = Brokers

local function reject_name(what, name, known)
  local names = {}
  for key in pairs(known) do
    names[#names + 1] = key
  end
  table.sort(names)
  error(("brokers: unknown %s '%s'; expected one of %s"):format(what, name, table.concat(names, ", ")), 0)
end

local function read_options(given)
  local options = {}
  for name, value in pairs(given) do
    local rule = OPTIONS[name]
    if not rule then
      reject_name("option", name, OPTIONS)
    elseif not (type(value) == "number" and value >= rule[2] and value <= rule[3]) then
      error(("brokers: %s must be a number from %g to %g"):format(name, rule[2], rule[3]), 0)
    end
  end
  for name, rule in pairs(OPTIONS) do
    options[name] = given[name] or rule[1]
  end
  if options.report_s > 0 and options.report_s < 1 then
    error("brokers: report_s must be 0, or a number from 1 to 86400", 0)
  end
  return options
end

-- ---- the truth ----

---An average is closer to the truth than the last report is.
---@param record { stats?: table<string, number>, smoothed?: table<string, number> } a member or an assignment
---@return table<string, number>?
local function read_truth(record)
  local stats = record.smoothed or record.stats
  if stats then
    stats.age_s = nil
  end
  return stats
end

---Returns a partition's true numbers at this time. Its size is not among them.
---@param p veena.Stored
---@return table<string, number>
local function find_load(self, p)
  local age_s = self.disks.now - p.owned_at
  local is_warming_up = age_s < self.options.warm_up_s and self.options.warm_up ~= 1
  if not (is_warming_up or p.load_at) then
    return p.stats or {}
  end
  local given = {}
  if p.load_at then
    given = p.load_at(age_s)
  end
  if type(given) ~= "table" then
    error(("brokers: the function for the load of %s must return a table of numbers"):format(p.name), 0)
  end
  local load = {}
  for _, source in ipairs{ p.stats or {}, given } do
    for name, value in pairs(source) do
      load[name] = is_warming_up and value * self.options.warm_up or value
    end
  end
  return load
end

---@param in_flight? table<string, table>
local function add_partitions(self, topic, in_flight)
  for _, a in ipairs(self.cluster:assignments(topic)) do
    local p = self.disks:follow(a)
    if not p.owner then
      table.insert(self.unplaced, p)
    end
    if a.stats and not p.stats then
      p.stats = read_truth(a)
      self.disks:resize(p, a.stats.bytes or 0)
      self.disks:resume_copy(p, in_flight and in_flight[p.name] or a, self.cluster)
    end
  end
end

-- Space that the member's partitions do not explain is other data.
local function read_member(self, m)
  local disk = self.disks.by_id[m.id]
  disk.down, disk.stats = m.status ~= "alive", read_truth(m)
  if m.stats then
    disk.capacity, disk.other_bytes = m.stats.capacity, 0
    disk.other_bytes = math.max(0, (m.stats.bytes or 0) - self.disks:used(disk))
  end
end

local function find_disk(self, id)
  return self.disks.by_id[id] or error(("brokers: no member '%s'"):format(id), 0)
end

---Changes how a broker behaves.
---@param id string
---@param changes { mute?: boolean, stalled?: boolean, down?: boolean, capacity?: number, other_bytes?: number }
function Brokers:set(id, changes)
  local disk = find_disk(self, id)
  for name, value in pairs(changes) do
    if type(value) ~= (SETTABLE[name] or reject_name("field", name, SETTABLE)) then
      error(("brokers: %s must be a %s"):format(name, SETTABLE[name]), 0)
    end
    disk[name] = value
  end
  disk.stats = disk.stats or disk.capacity and {}
  if changes.down == false then
    self.cluster:after({ alive = { id }, silent = self:list_down() }, true)
  end
end

---Notes that a broker has stopped or started, which the caller has told the cluster.
---@param id string
---@param is_down boolean
function Brokers:set_down(id, is_down)
  find_disk(self, id).down = is_down
end

---Notes that a broker, which is down, has been removed from the cluster.
---@param id string
function Brokers:forget(id)
  find_disk(self, id).is_removed = true
end

---Notes that a topic is being deleted.
---@param topic string
function Brokers:drop_topic(topic)
  self.disks:drop_topic(topic)
end

---Changes the true numbers of a partition. Its leader's next report has them.
---@param topic string
---@param partition integer
---@param stats table<string, number>|fun(age_s: number): table<string, number> a function gets the time on its owner
function Brokers:set_load(topic, partition, stats)
  local p = self.disks.by_name[topic .. "/" .. partition]
    or error(("brokers: no partition %s/%d"):format(topic, partition), 0)
  p.stats = p.stats or {}
  if type(stats) == "function" then
    p.load_at = stats
    return
  end
  p.load_at = nil
  for name, value in pairs(stats) do
    p.stats[name] = value
  end
  if stats.bytes then
    self.disks:resize(p, stats.bytes)
  end
  if self.options.report_s == 0 then
    controller.set_load(self.cluster, { topic = topic, partition = partition, stats = stats })
  end
end

---@param id string
---@return number? used the true fraction of the disk; nil without a capacity
---@return number? peak the highest so far
function Brokers:disk(id)
  local disk = find_disk(self, id)
  if (disk.capacity or 0) > 0 then
    local used = self.disks:used(disk)
    return used / disk.capacity, math.max(used, disk.peak) / disk.capacity
  end
end

---Returns the true sum of a number over the member's replicas.
---@param id string
---@param metric string
---@param only_led? boolean
---@return number
function Brokers:load(id, metric, only_led)
  local disk, sum = find_disk(self, id), 0
  for _, p in ipairs(self.disks.partitions) do
    if p.owner == disk or p.holders[disk] and not only_led then
      sum = sum + (metric == "bytes" and p.size * self.disks.growth or find_load(self, p)[metric] or 0)
    end
  end
  return sum
end

---Returns the bytes per second to which the setting or a rule limits the copies into a broker. 0 means no limit.
---@param id string
---@return integer
function Brokers:max_copy_rate(id)
  if not controller.obeys_copy_rate(self.cluster, find_disk(self, id).id) then
    return 0
  end
  return self.rule_rates[id] or self.cluster:setting("max_copy_rate")
end

---Returns the limit that applies to a partition's copy. The repair of a partition that rejects writes has none.
---@param p veena.Stored
---@return integer
local function find_copy_limit(self, p)
  local limit = self:max_copy_rate(p.copy.to.id)
  local replicas = limit > 0 and self.cluster:assignment(p.topic, p.partition).replicas
  if not replicas then
    return limit
  end
  local in_sync = 0
  for _, replica in ipairs(replicas) do
    if replica.in_sync then
      in_sync = in_sync + 1
    end
  end
  if in_sync < (self.cluster:topic(p.topic).min_in_sync or 1) then
    return 0
  end
  return limit
end

---@return string[] ids of the brokers that are down
function Brokers:list_down()
  local ids = {}
  for _, disk in ipairs(self.disks.members) do
    ids[#ids + 1] = disk.down and not disk.is_removed and disk.id or nil
  end
  return ids
end

---@return number? seconds until the next copy ends; nil if there is none
function Brokers:next_copy_s()
  return self.disks:next_copy_s()
end

-- ---- reports ----

local function blur(self, value, noise)
  return math.min(VALUE_MAX, noise > 0 and value * math.max(0, 1 + noise * self.dice:normal()) or value)
end

---Returns the factor of a partition's numbers that its bursts and pauses have at this time.
---@type fun(self: veena.Brokers, p: veena.Stored): number
local function find_activity(self, p)
  local now = self.disks.now
  if now % 300 >= 300 - self.options.pause_s then
    return 0
  elseif self.options.burst == 1 then
    return 1
  end
  p.burst_phase_s = p.burst_phase_s or (600 * self.dice:fraction())
  if (now + p.burst_phase_s) % 600 < 60 then
    return self.options.burst
  end
  return 1
end

local function measure(self, truth, bytes, factor)
  local stats, names = {}, {}
  for name in pairs(truth) do
    names[#names + 1] = name ~= "bytes" and name ~= "capacity" and name or nil
  end
  table.sort(names) -- The order of `pairs` would change the noise from run to run.
  for _, name in ipairs(names) do
    stats[name] = blur(self, truth[name] * (factor or 1), self.options.noise)
  end
  stats.bytes = bytes and math.floor(math.min(VALUE_MAX, bytes) + 0.5)
  return stats
end

-- Each broker that is due measures its disk and the partitions that it leads.
local function send_reports(self)
  local disks, options, due = self.disks, self.options, {}
  for _, disk in ipairs(disks.members) do
    if disk.report_at <= disks.now then
      disk.report_at = disk.report_at + options.report_s
      if not (disk.down or disk.mute) and self.dice:fraction() >= options.loss then
        local stats = disk.stats and measure(self, disk.stats, (disk.stats.bytes or disk.capacity) and disks:used(disk))
        if stats then
          stats.capacity = disk.capacity
        end
        disk.arrival = math.max(disk.arrival, disks.now + options.late_s * self.dice:fraction())
        due[disk] = { sender = disk, arrival = disk.arrival, stats = stats }
        table.insert(self.in_transit, due[disk])
      end
    end
  end
  for _, p in ipairs(next(due) and disks.partitions or {}) do
    local report = p.stats and due[p.owner]
    if report then
      local bytes = p.stats.bytes and blur(self, p.size * disks.growth, options.size_noise)
      local stats = measure(self, find_load(self, p), bytes, find_activity(self, p))
      report[#report + 1] = { topic = p.topic, partition = p.partition, stats = stats }
    end
  end
end

---@param items table[] gets a report on each copy
local function add_progress(self, items)
  local disks = self.disks
  for _, p in ipairs(disks.active) do
    if p.copy and not p.copy.to.down then
      items[#items + 1] = { topic = p.topic, partition = p.partition,
        progress = { copied_bytes = math.floor(p.copy.done), total_bytes = math.ceil(p.size * disks.growth) } }
    end
  end
  return items
end

local function deliver_reports(self)
  local disks, items, waiting = self.disks, {}, {}
  for _, report in ipairs(self.in_transit) do
    if report.arrival > disks.now then
      waiting[#waiting + 1] = report
    else
      for _, item in ipairs(report) do -- The leader ignores a partition that the sender no longer leads.
        local p = disks.by_name[item.topic .. "/" .. item.partition]
        if p and p.owner == report.sender then
          items[#items + 1] = item
        end
      end
      items[#items + 1] = report.stats and { member = report.sender.id, stats = report.stats }
    end
  end
  self.in_transit = waiting
  self.cluster:report(add_progress(self, items), true)
end

-- The cluster keeps the sizes and the load true by itself, as long as it gets no report.
local function show_progress(self)
  for _, item in ipairs(add_progress(self, {})) do
    controller.set_load(self.cluster, item)
  end
end

-- ---- steps ----

---Brings the disks in line with the cluster.
---@param changes { topic?: string, partition?: integer }[] the partitions that may have changed
function Brokers:follow(changes)
  for _, change in ipairs(changes) do
    if change.topic then
      self.disks:follow(self.cluster:assignment(change.topic, change.partition))
    end
  end
  local unplaced = self.unplaced -- A first placement is not among the changes.
  self.unplaced = {}
  for _, p in ipairs(unplaced) do
    local a = self.cluster:assignment(p.topic, p.partition)
    if a and not self.disks:follow(a).owner then
      table.insert(self.unplaced, p)
    end
  end
end

---Applies intents, as cluster:apply does.
---@param intents table[]
function Brokers:apply(intents)
  self.cluster:apply(intents, true)
  self:follow(intents)
end

---Adds or replaces members and topics, as cluster:with does.
---@param records { members?: table[], topics?: table[] }
function Brokers:with(records)
  self.cluster:with(records, true)
  for _, m in ipairs(records.members or {}) do
    local id = m.id or m --[[@as string]]
    if not self.disks.by_id[id] then
      self.disks:add_member(id)
      read_member(self, self.cluster:member(id))
    elseif self.disks.by_id[id].is_removed then -- It has joined again.
      self.disks.by_id[id].is_removed = nil
      read_member(self, self.cluster:member(id))
    end
  end
  for _, topic in ipairs(records.topics or {}) do
    add_partitions(self, topic.name or topic)
  end
end

---Lets the brokers copy and report for some time.
---@param seconds number
---@param slow table? as cluster:after takes it
---@param step fun(c: table, change: table, in_place: true) tells the cluster what they have done
function Brokers:elapse(seconds, slow, step)
  local down, left = self:list_down(), seconds
  local is_periodic = self.options.report_s > 0
  while left > 0 do
    local part = left
    if is_periodic then
      part = math.min(left, self.options.report_s)
    end
    local stalled = self.disks:list_stalled()
    local unfinished = self.disks:advance(part, self.overfills)
    step(self.cluster, { seconds = part, silent = down, complete = true, unfinished = unfinished, slow = slow,
      stalled = stalled }, true)
    self.disks:follow_active(self.cluster)
    if is_periodic then
      send_reports(self)
      deliver_reports(self)
    else
      show_progress(self)
    end
    left = left - part
  end
end

---Applies the events of cluster:after, and then lets `seconds` pass without calling a policy.
---@param change table
function Brokers:after(change)
  local events = {}
  for name, value in pairs(change) do
    if name == "complete" or name == "unfinished" or name == "silent" or name == "stalled" then
      error(("brokers: `after` has no field '%s'; the brokers decide that"):format(name), 0)
    end
    events[name] = name ~= "seconds" and name ~= "slow" and value or nil
  end
  for _, name in ipairs{ "dead", "stopped", "alive" } do
    for _, id in ipairs(change[name] or {}) do
      self:set(id, { down = name ~= "alive" })
    end
  end
  if next(events) then
    events.silent = self:list_down()
    self.cluster:after(events, true)
  end
  self:elapse(change.seconds or 0, change.slow, self.cluster.after)
end

---Runs the policies until nothing has changed for `quiet_s`, or at most for `limit_s`.
---@param policies? table<string, userdata> by kind; the built-in policy replaces a missing one
---@param limits? veena.RunLimits
---@return table report
function Brokers:settle(policies, limits)
  local run = leader.new(policies, self.cluster):use(self)
  run.report.converged = run:settle(limits or {})
  return run.report
end

---Runs the policies for a fixed time.
---@param policies table<string, userdata>?
---@param seconds number
---@return table report
function Brokers:run(policies, seconds)
  return self:settle(policies, { run_s = seconds })
end

---@param c table cluster; it stays unchanged
---@param options? veena.BrokerOptions
---@param in_flight? table<string, table> only for the kit: assignments from before an election forgot their progress
---@return veena.Brokers
return function(c, options, in_flight)
  local checked = read_options(options or {})
  local random = dice.new(math.floor(checked.seed))
  local cluster
  if checked.report_s > 0 then
    cluster = c:report{}
  else
    cluster = controller.copy(c)
  end
  local self = setmetatable({ cluster = cluster, options = checked, dice = random,
    rule_rates = {}, in_transit = {}, unplaced = {}, overfills = {} }, Brokers)
  self.disks = Disks.new(checked, random, function(p) return find_copy_limit(self, p) end)
  local members = c:members()
  for _, m in ipairs(members) do
    self.disks:add_member(m.id)
  end
  for topic in c:topics() do
    add_partitions(self, topic.name, in_flight)
  end
  for _, m in ipairs(members) do
    read_member(self, m)
  end
  return self
end
