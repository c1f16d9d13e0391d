-- Child processes, each in a process group of its own.

local guardian = require "veena.conformance.guardian"
local kit = require "veena.conformance.kit"
local loop = require "veena.member.loop"
local uv = require "luv"

local FREEZE_S = 0.2 -- A debugger can keep a process from stopping.

---@class conformance.Process
---@field pid integer
---@field started number
---@field status integer? the exit status, or 128 plus the signal, once it has ended
---@field killed boolean? the tester ended it
---@field groups table<integer, boolean> its process group and those of its descendants
local Process = {}
Process.__index = Process

local process = {}

local running = {} -- the processes whose groups may have members, with their owners

-- The user's VEENA_* variables name another cluster, and must not reach a child.
local function environment(extra)
  local list = {}
  for name, value in pairs(uv.os_environ()) do
    list[#list + 1] = not (name:find("^VEENA_") or extra[name]) and name .. "=" .. value or nil
  end
  for name, value in pairs(extra) do
    list[#list + 1] = name .. "=" .. value
  end
  return list
end

-- The output goes through a pipe, so that a broker can still log while its disk is made to fail.
---@param owner table the world whose end also ends the process
---@param argv table the command line, and optionally `env`, a map of further variables
---@param log_path string the file to which its output is appended
---@return conformance.Process
function process.start(owner, argv, log_path)
  assert(not owner.ended, "the test has ended")
  local self, ends = setmetatable({}, Process), assert(uv.pipe({ nonblock = true }, { nonblock = false }))
  local args = { table.unpack(argv, 2) }
  local child, pid
  child, pid = uv.spawn(argv[1], { args = args, env = environment(argv.env or {}), detached = true,
    stdio = { nil, ends.write, ends.write } }, function(code, signal)
    self.status = signal == 0 and code or 128 + signal
    child:close()
  end)
  uv.fs_close(ends.write)
  if not child then
    uv.fs_close(ends.read)
    error(("cannot run %s: %s"):format(argv[1], pid), 0)
  end
  local output, log = uv.new_pipe(), assert(io.open(log_path, "ab"))
  output:open(ends.read)
  output:read_start(function(_, bytes)
    if bytes then
      log:write(bytes)
      log:flush()
    else
      log:close()
      output:close()
    end
  end)
  self.pid, self.started, self.groups, running[self] = pid, uv.hrtime(), { [pid] = true }, owner
  guardian.watch(self, self.groups)
  return self
end

-- The live processes in its groups, and their descendants, which may have groups of their own.
---@return integer[] pids
function Process:family()
  local all, found, pids = {}, {}, {}
  for name in uv.fs_scandir_next, assert(uv.fs_scandir("/proc")) do
    local stat = name:find("^%d+$") and kit.read_file("/proc/" .. name .. "/stat") or ""
    local state, parent, group = stat:match("^.*%) (%S) (%d+) (%d+)")
    all[#all + 1] = state and state ~= "Z" and { tonumber(name), tonumber(parent), tonumber(group) } or nil
  end
  local groups = {}
  repeat
    local before = #pids
    for _, row in ipairs(all) do
      local pid, parent, group = table.unpack(row)
      if not found[pid] and (self.groups[group] or found[parent]) then
        found[pid], groups[group], pids[#pids + 1] = true, true, pid
      end
    end
  until #pids == before
  self.groups = groups -- The id of an empty group may be reused by a stranger.
  guardian.watch(self, next(groups) and groups)
  return pids
end

-- Signals the process and all its descendants, as a fault of their host would.
---@param signal string
function Process:signal_all(signal)
  self:family()
  -- The parent goes first, since a failed host cannot report that its children have ended.
  if self.groups[self.pid] then
    uv.kill(-self.pid, signal)
  end
  for group in pairs(self.groups) do
    uv.kill(-group, signal)
  end
end

-- Repeat this until it succeeds: a thread may run on for a moment, and a child that was starting may miss the signal.
---@return boolean is_frozen
function Process:freeze()
  self:signal_all("sigstop")
  for _, pid in ipairs(self:family()) do
    local tasks = uv.fs_scandir(("/proc/%d/task"):format(pid))
    for task in tasks and uv.fs_scandir_next or next, tasks or {} do
      if (kit.read_file(("/proc/%d/task/%s/stat"):format(pid, task)) or ""):find("^.*%) [RS] %d") then
        return false
      end
    end
  end
  return true
end

-- Returns once the process and its descendants are gone.
function Process:kill()
  self.killed = self.killed or not self.status
  -- A child with a group of its own can be found only while its parent lives, so a family of several groups is frozen
  -- first. A single group is not, because SIGSTOP would let it finish a write that SIGKILL can tear.
  self:family()
  local limit, has_several_groups = kit.now() + FREEZE_S, next(self.groups, (next(self.groups)))
  while has_several_groups and not self:freeze() and kit.now() < limit do
    loop.sleep(0.001)
  end
  while running[self] do
    self:signal_all("sigkill")
    if self.status and not next(self.groups) then
      running[self] = nil
    else
      loop.sleep(0.01)
    end
  end
end

---@param owner table
function process.kill_all(owner)
  local own = {}
  for p, its_owner in pairs(running) do
    own[#own + 1] = its_owner == owner and p or nil
  end
  -- The newest goes first: a process in which strace delays a call cannot end before strace.
  table.sort(own, function(a, b) return a.started > b.started end)
  for _, p in ipairs(own) do
    p:kill()
  end
end

return process
