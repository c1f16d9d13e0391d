-- What happens to the members during a run: they stop, start, crash, change and leave. veena.Run has these methods.

local controller = require "veena.spec.controller"

---@class veena.Events
---@field cluster table changed in place
---@field brokers? veena.Brokers nil for ideal brokers
---@field silent string[] members that send no heartbeats
---@field slow table members that hold up writes, as cluster:after takes them
---@field stalled string[] members that receive no data; only for ideal brokers
---@field departures table<string, string> what each worker that has stopped is doing, as the reason of a move says it
---@field now_s number since the run began
---@field fault_s number when the faults last changed
local Events = {}
Events.__index = Events

local function remove(list, id)
  for i = #list, 1, -1 do
    if list[i] == id then
      table.remove(list, i)
    end
  end
end

---Ends the faults of a member that has been removed.
---@param id string
function Events:forget(id)
  remove(self.silent, id)
  remove(self.slow, id)
  remove(self.stalled, id)
  self.slow[id] = nil
  if self.brokers then
    self.brokers:forget(id)
  end
end

local function contains(list, id)
  for _, item in ipairs(list) do
    if item == id then
      return true
    end
  end
  return false
end

---Returns the record that replaces a member. One that joins has that time, and one that is down stays so.
---@param given table|string a member as cluster:with takes it
---@return any record
---@return boolean has_stopped the member is a broker that awaits its verdict
local function complete_member(run, given)
  if type(given) == "string" then
    given = { id = given }
  elseif type(given) ~= "table" or type(given.id) ~= "string" then
    return given, false -- cluster:with reports what is wrong with it.
  end
  local old = run.cluster:member(given.id)
  local record = {}
  local is_down = old and (contains(run.silent, old.id) or run.departures[old.id] ~= nil)
  if not old then
    record.status_since = math.floor(run.cluster.now)
  elseif is_down then
    record = { status = old.status, last_heartbeat = old.last_heartbeat, draining = old.draining }
  end
  for name, value in pairs(given) do
    record[name] = value
  end
  return record, is_down and old.awaits_verdict == true
end

---Adds or replaces records, as cluster:with does.
---@param records { members?: table[], topics?: table[], settings?: table }
function Events:change(records)
  local changed = {}
  local stopped = {}
  for name, value in pairs(records) do
    changed[name] = value
  end
  if type(records.members) == "table" and records.members[1] then
    changed.members = {}
    for i, given in ipairs(records.members) do
      local record, has_stopped = complete_member(self, given)
      changed.members[i] = record
      if has_stopped then
        table.insert(stopped, record.id)
      end
    end
  end
  if self.brokers then
    self.brokers:with(changed)
  else
    self.cluster:with(changed, true)
  end
  controller.register_members(self.cluster)
  if stopped[1] then
    controller.tick(self.cluster, { stopped = stopped, silent = self.silent })
  end
end

---Lets another voter lead if the Raft leader is silent and a majority is not.
function Events:elect_server()
  local voters, running, is_needed = 0, {}, false
  for _, server in ipairs(self.silent[1] and self.cluster:servers() or {}) do
    local is_silent = contains(self.silent, server.id)
    voters, is_needed = voters + (server.voter and 1 or 0), is_needed or server.leader and is_silent
    if server.voter and server.alive and not is_silent then
      table.insert(running, server.id)
    end
  end
  if is_needed and 2 * #running > voters then
    controller.tick(self.cluster, { leader = running[1], silent = self.silent })
  end
end

---Lets members stop, start or crash, while no time passes. A worker that stops keeps sending heartbeats while it hands
---over its shards.
---@param events { stopped?: string[], alive?: string[], crashed?: string[], draining?: string[] }
function Events:apply_events(events)
  for _, name in ipairs{ "stopped", "alive", "crashed" } do
    for _, id in ipairs(events[name] or {}) do
      local is_worker = self.cluster:member(id).kind == "worker"
      local falls_silent = name == "stopped" and not is_worker
      remove(self.silent, id)
      self.departures[id] = nil
      if falls_silent then
        table.insert(self.silent, id)
      elseif name == "stopped" then
        self.departures[id] = "has stopped"
      end
      if self.brokers then
        self.brokers:set_down(id, falls_silent)
      end
    end
  end
  self.fault_s = self.now_s
  controller.tick(self.cluster, { stopped = events.stopped, draining = events.draining, alive = events.alive,
    crashed = events.crashed, silent = self.silent })
end

return Events
