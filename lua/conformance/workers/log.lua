-- The file to which all workers append a line for each step of work: NAME TOPIC NUMBER TOKEN. A line of
-- work that does not stop on request also has the word "blocked".
--
-- Appends are totally ordered, so the file shows two owners of a shard without any clock.

local kit = require "veena.conformance.kit"

---@class conformance.ShardWork the newest owner that has worked on a shard
---@field token integer
---@field worker string
---@field line integer its last one
---@field at number when the tester read that line

---@class conformance.WorkLog
---@field world conformance.World
---@field path string
---@field offset integer
---@field lines integer
---@field late_lines integer those of a replaced owner that had been frozen
---@field longest_pause_s number
---@field shards table<string, conformance.ShardWork> by TOPIC/NUMBER
---@field released table<string, boolean> by "TOPIC/NUMBER TOKEN"
---@field forbidden table<string, { reason: string, rule: string }> the workers that must not work now
---@field steps table<string, integer> how many lines each worker has logged
---@field blocked table<string, boolean> the workers that have logged blocked work
---@field excused table<string, boolean> the workers that may be late, because they were frozen
local Log = {}
Log.__index = Log

local log = {}

---@param w conformance.World
---@return conformance.WorkLog
function log.new(w)
  kit.write_file(w.dir .. "/work.log", "")
  return setmetatable({ world = w, path = w.dir .. "/work.log", offset = 0, lines = 0, late_lines = 0,
    longest_pause_s = 0, shards = {}, released = {}, forbidden = {}, steps = {}, blocked = {}, excused = {} }, Log)
end

local function check_line(self, line)
  local step, marks = line:gsub(" blocked\r?$", "")
  local w, worker, topic, number, digits = self.world, step:match("^(%S+) (%S+) (%d+) (%d+)\r?$")
  local token = math.tointeger(tonumber(digits or ""))
  if not (token and w.by_id[worker]) then
    return w:flag(("the log has the line %q; expected NAME TOPIC NUMBER TOKEN"):format(line:sub(1, 80)))
  end
  local name, now = topic .. "/" .. number, kit.now()
  local last, forbidden = self.shards[name], self.forbidden[worker]
  self.lines = self.lines + 1
  self.steps[worker] = (self.steps[worker] or 0) + 1
  self.blocked[worker] = self.blocked[worker] or marks > 0
  if self.released[name .. " " .. token] then
    w:flag(("%s worked on %s after it had released it"):format(worker, name), "handover")
  elseif forbidden then
    w:flag(("%s worked on %s %s"):format(worker, name, forbidden.reason), forbidden.rule)
  elseif last and token < last.token and self.excused[worker] then
    self.late_lines = self.late_lines + 1
  elseif last and (token < last.token or token == last.token and worker ~= last.worker) then
    w:flag(("%s had two owners: %s worked with token %d after %s with token %d"):format(name, worker, token,
      last.worker, last.token))
  else
    self.longest_pause_s = math.max(self.longest_pause_s, last and now - last.at or 0)
    self.shards[name] = { token = token, worker = worker, line = self.lines, at = now }
  end
end

-- Checks the new lines. Call it before changing what is allowed, so that the change applies only to later lines.
function Log:read()
  local file <close> = assert(io.open(self.path, "rb"))
  file:seek("set", self.offset)
  for line in file:read("a"):gmatch("([^\n]*)\n") do
    self.offset = self.offset + #line + 1
    check_line(self, line)
  end
end

---@param worker string
---@param reason string? completes "NAME worked on SHARD"; nil allows work again
---@param rule string?
function Log:forbid(worker, reason, rule)
  self:read()
  self.forbidden[worker] = reason and { reason = reason, rule = rule } or nil
end

return log
