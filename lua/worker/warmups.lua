-- The runs of `--warm`. Each fills a new directory, which passes to one run of the shard's command, or is removed.

local api = require "veena.member.api"
local commands = require "veena.worker.commands"
local launch = require "veena.worker.launch"
local loop = require "veena.member.loop"
local process = require "veena.process"
local uv = require "luv"

---@class worker.WarmupOptions
---@field script string a shell command
---@field timeout_s number
---@field limit integer how many moves it warms up for at once
---@field parent string the directory under which the warm-ups get theirs

---@class worker.Subject a shard as a response lists it, in `shards` or in `warmups`
---@field topic string
---@field topic_id string
---@field partition integer
---@field count integer
---@field labels table<string, string> those of its topic
---@field move_id integer? only in `warmups`
---@field warm boolean? veena knows that the warm-up for that move has succeeded

---@class worker.Warmup
---@field subject worker.Subject what it was started for
---@field generation integer `shards.generation` at that time
---@field move_id integer? the move that waits for its result
---@field directory string?
---@field command worker.Command?
---@field is_done boolean?
---@field failure string?
---@field has_timed_out boolean?
---@field is_discarded boolean?
---@field changed member.Signal

local warmups = {}

local root ---@type string? this worker's directory, which the supervisor removes at the end

---@type fun(a: table<string, string>, b: table<string, string>): boolean
local function contains(a, b)
  for key, value in pairs(b) do
    if a[key] ~= value then
      return false
    end
  end
  return true
end

-- Whether the shard can start with the warm-up's files. A failure holds only for the move that it was reported for.
---@param warmup worker.Warmup
---@param subject worker.Subject
---@param generation integer
---@return boolean
function warmups.fits(warmup, subject, generation)
  local old = warmup.subject
  if warmup.failure and warmup.move_id ~= subject.move_id then
    return false
  end
  return warmup.generation == generation and old.topic_id == subject.topic_id and old.count == subject.count
    and contains(old.labels, subject.labels) and contains(subject.labels, old.labels)
end

-- A shard may run for months. systemd-tmpfiles removes the files that it has not read for 30 days from /var/tmp, even
-- under PrivateTmp, unless a directory above them is locked. The lock lasts until the worker ends.
---@param directory string
local function exempt_from_cleanup(directory)
  local fd = uv.fs_open(directory, "r", 0)
  if fd then
    process.lock(fd) -- A file system without locks is no reason to fail the warm-up.
  end
end

---@param options worker.WarmupOptions
---@param subject worker.Subject
---@return string? directory
---@return string? problem
local function make_directory(options, subject)
  local problem
  if not (root and uv.fs_stat(root)) then -- A cleaner of /tmp may have removed it while it was empty.
    root, problem = uv.fs_mkdtemp(options.parent .. "/veena-warm-XXXXXX")
    commands.remove_at_exit(root)
    if not root then
      return nil, problem
    end
    exempt_from_cleanup(root)
  end
  return uv.fs_mkdtemp(("%s/%s-%d-XXXXXX"):format(root, subject.topic, subject.partition))
end

---@param warmup worker.Warmup
---@param options worker.Options
---@return string? failure
local function execute(warmup, options)
  local own = assert(options.warmup)
  local directory, problem = make_directory(own, warmup.subject)
  if not directory then
    return "cannot create its directory: " .. problem
  end
  warmup.directory = directory
  local command = commands.start(launch.describe_warmup(options, warmup.subject, directory), warmup.changed)
  local deadline = loop.now() + own.timeout_s
  warmup.command = command
  while not command.has_ended and not warmup.is_discarded and loop.now() < deadline do
    warmup.changed:wait(deadline - loop.now())
  end
  if not command.has_ended then
    commands.stop(command, "failure")
    warmup.has_timed_out = true
    return ("it took longer than %g s"):format(own.timeout_s)
  elseif command.code ~= 0 then
    return command.failure or "it was stopped because the worker had stalled"
  end
  return nil
end

-- Another process removes the files, because that can take long enough to cost the lease.
---@param warmup worker.Warmup
local function clean_up(warmup)
  while not warmup.is_discarded or warmup.command and not warmup.command.has_ended do
    warmup.changed:wait()
  end
  if warmup.directory then
    commands.start({ argv = { "rm", "-rf", "--", warmup.directory }, env = {}, prefix = "", lease = "unleased" },
      loop.signal())
  end
end

---@param options worker.Options
---@param subject worker.Subject
---@param generation integer
---@param on_done fun() is not called for a warm-up that has been discarded
---@return worker.Warmup
function warmups.start(options, subject, generation, on_done)
  local name = subject.topic .. "/" .. subject.partition
  local warmup = { subject = subject, generation = generation, move_id = subject.move_id, changed = loop.signal() }
  loop.spawn_at("normal", function()
    local began = loop.now()
    api.log("%s: warming up", name)
    warmup.failure = execute(warmup, options)
    warmup.is_done = true
    if warmup.is_discarded then
      api.log("%s: its warm-up is cancelled", name)
    elseif warmup.failure then
      api.log("%s: its warm-up failed: %s", name, warmup.failure)
      on_done()
    else
      api.log("%s: warm after %.1f s", name, loop.now() - began)
      on_done()
    end
    clean_up(warmup)
  end)
  return warmup
end

-- Stops the warm-up if it still runs, and removes its directory.
---@param warmup worker.Warmup
function warmups.discard(warmup)
  warmup.is_discarded = true
  warmup.changed:notify()
end

return warmups
