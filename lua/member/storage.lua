-- Small durable files. Flushes run in libuv's thread pool, so a slow disk does not stop heartbeats.

local loop = require "veena.member.loop"
local uv = require "luv"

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
    return result or error(("cannot write %s: %s"):format(path, problem), 0)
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
