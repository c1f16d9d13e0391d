-- Small durable files. Flushes run in libuv's thread pool, so a slow disk does not stop heartbeats.

local loop = require "veena.member.loop"
local uv = require "luv"

local FULL_BELOW_BYTES = 1 << 20 -- File systems refuse writes a little before their last block is used.

local storage = {}

---@param path string
---@return string? bytes nil if the file does not exist
function storage.read(path)
  local file <close>, problem, errno = io.open(path, "rb")
  assert(file or errno == 2, problem)
  return file and assert(file:read("a"))
end

---@param path string a file or a directory
function storage.sync(path)
  local fd = assert(uv.fs_open(path, "r", 0))
  local _, problem = pcall(loop.await, function(done) return uv.fs_fsync(fd, done) end)
  uv.fs_close(fd)
  assert(not problem, ("cannot flush %s: %s"):format(path, problem))
end

-- Replaces a file atomically.
---@param path string
---@param bytes string
---@param volatile boolean? skip the flush
function storage.write(path, bytes, volatile)
  local function check(result, problem)
    if not result then
      os.remove(path .. ".new") -- The part that was written would keep a full disk full.
      error(("cannot write %s: %s"):format(path, problem), 0)
    end
    return result
  end
  local file <close> = check(io.open(path .. ".new", "wb"))
  check(file:write(bytes))
  check(file:flush())
  if not volatile then
    storage.sync(path .. ".new")
  end
  assert(os.rename(path .. ".new", path))
  if not volatile then
    storage.sync(path:match("^.*/") or ".")
  end
end

-- Shortens a file, which needs no free space.
---@param path string
---@param size integer
function storage.truncate(path, size)
  local fd = assert(uv.fs_open(path, "r+", 0))
  local ok, problem = uv.fs_ftruncate(fd, size)
  uv.fs_close(fd)
  assert(ok, ("cannot truncate %s: %s"):format(path, problem))
end

-- Makes the previous file the spare, unless it is still a link to the current one.
local function recycle(current, previous, spare)
  local old, now = uv.fs_stat(previous), uv.fs_stat(current)
  if old and now and old.ino ~= now.ino then
    return os.rename(previous, spare)
  end
  os.remove(previous)
  return false
end

local function overwrite(path, bytes)
  local function check(result, problem)
    return result or error(("cannot write %s: %s"):format(path, problem), 0)
  end
  local file <close> = io.open(path, "r+b") or check(io.open(path, "wb"))
  check(file:write(bytes))
  check(file:flush())
  storage.truncate(path, #bytes)
end

-- Replaces a file atomically and durably, and needs no free space while it fits in one block. It overwrites a spare
-- file and renames that into place. A second link keeps the previous file alive, as the next spare.
---@param path string
---@param bytes string
function storage.rewrite(path, bytes)
  local spare, previous = path .. ".new", path .. ".old"
  recycle(path, previous, spare) -- A crash may have interrupted the last call.
  overwrite(spare, bytes)
  storage.sync(spare)
  uv.fs_link(path, previous) -- This fails for a new file, and on a file system without hard links.
  assert(os.rename(spare, path))
  if not recycle(path, previous, spare) then
    pcall(overwrite, spare, bytes) -- Without a spare, the next call merely needs free space.
  end
  storage.sync(path:match("^.*/") or ".")
end

---@param dir string
---@return boolean
function storage.is_full(dir)
  local volume = uv.fs_statfs(dir)
  return volume ~= nil and volume.blocks > 0 and volume.bavail * volume.bsize < FULL_BELOW_BYTES
end

---@param dir string
---@return string[] names
function storage.list(dir)
  local names = {}
  for name in uv.fs_scandir_next, assert(uv.fs_scandir(dir)) do
    names[#names + 1] = name
  end
  return names
end

-- Creates the directory, and locks it until the process ends.
---@param dir string
function storage.lock(dir)
  if not loop.execute{ "mkdir", "-p", "--", dir } then
    error("cannot create the data directory " .. dir, 0)
  elseif not loop.execute({ "flock", "--nonblock", "0" }, assert(uv.fs_open(dir, "r", 0))) then
    error(dir .. " is in use by another agent; stop it, or choose another directory", 0)
  end
end

return storage
