-- Count what happens in a replay. src/service/replay/outcome.c counts the same in the log, with the same tally.

local controller = require "veena.spec.controller"

---@class veena.ReplayFigures
---@field dead_marks { member: string, at_s: number }[] brokers and servers that were marked dead, and expired workers
---@field leader_changes integer
---@field copies integer that were started
---@field bytes? number of those copies; nil if no size is known
---@field shard_moves integer
---@field offline_s number summed over the partitions and shards
---@field below_min_in_sync_s number summed over the partitions
---@field down_s number in either of those conditions, from the last heartbeat of the member that has failed
---@field under_replicated_s number
---@field unprotected_s number in fewer racks than the fleet allows
---@field draining_s number
---@field draining_at_end integer
---@field down_at_end integer
---@field under_replicated_at_end integer
---@field unprotected_at_end integer
---@field most_down? integer at one time; only in a replay, which has such a field for each of those four times
---@field migration? veena.Migration
---@field skipped? { at_s: number, event: string, subject: string?, reason: string }[] events that could not be applied

---@class veena.ReplayOutcome
---@field total veena.ReplayFigures
---@field package run veena.Run the one that is being watched
---@field package start_s number when that run began
---@field package has_workers boolean
---@field site_tag? string
---@field package tally userdata of that run
---@field package dead table<string, true> the silent members that were dead then
local Outcome = {}
Outcome.__index = Outcome

---@param site_tag? string the tag by which racks are counted, instead of the setting
---@return veena.ReplayOutcome
function Outcome.new(site_tag)
  local total = { dead_marks = {}, leader_changes = 0, copies = 0, shard_moves = 0, skipped = {} }
  return setmetatable({ total = total, site_tag = site_tag }, Outcome)
end

---@param seconds number
---@return number
local function round_to_ms(seconds)
  return math.floor(seconds * 1000 + 0.5) / 1000
end

---A broker that has stopped cleanly keeps its replicas until the liveness policy gives it up.
---@param run veena.Run
---@return table<string, true>
local function find_dead(run)
  local dead = {}
  for _, id in ipairs(run.silent) do
    local member = run.cluster:member(id)
    if member and member.status ~= "alive" and not member.awaits_verdict then
      dead[id] = true
    end
  end
  return dead
end

---Adds the time since the last sample, and notes the present state.
function Outcome:sample()
  local run = self.run
  local total = self.total
  controller.update_tally(run.cluster, self.tally, run.now_s, run.silent, self.site_tag)
  local dead = find_dead(run)
  for id in pairs(dead) do
    if not self.dead[id] then
      table.insert(total.dead_marks, { member = id, at_s = round_to_ms(self.start_s + run.now_s) })
    end
  end
  self.dead = dead
end

---Follows a run until `finish`.
---@param run veena.Run
---@param start_s number
---@param has_workers boolean
function Outcome:watch(run, start_s, has_workers)
  self.run = run
  self.start_s = start_s
  self.has_workers = has_workers
  self.tally = controller.new_tally()
  self.dead = find_dead(run)
  function run.observe() self:sample() end
  self:sample()
end

---@param bytes? number
function Outcome:count_move(bytes)
  local total = self.total
  if self.has_workers then
    total.shard_moves = total.shard_moves + 1
    return
  end
  total.copies = total.copies + 1
  if bytes then
    total.bytes = (total.bytes or 0) + bytes
  end
end

function Outcome:finish()
  self:sample()
  for field, value in pairs(controller.read_tally(self.tally)) do
    self.total[field] = (self.total[field] or 0) + value
  end
  self.total.leader_changes = self.total.leader_changes + self.run.report.leader_changes
  for _, move in ipairs(self.run.report.moves) do
    self:count_move(move.bytes)
  end
end

---@return veena.ReplayFigures
function Outcome:figures()
  local total = self.total
  table.sort(total.dead_marks, function(a, b)
    if a.at_s ~= b.at_s then
      return a.at_s < b.at_s
    end
    return a.member < b.member
  end)
  if total.copies == 0 then
    total.bytes = 0
  end
  for field, value in pairs(total) do
    if field:find("_s$") then
      total[field] = round_to_ms(value)
    end
  end
  return total
end

return Outcome
