-- What a shard's append-only files hold, as far as that can be told without loading them.

local uv = require "luv"

local TAIL_BYTES = 32 << 10
local READ_BYTES_MAX = 16 << 20 -- for one tail
local EDGE_BYTES = 64 -- A tail has this much of each end of a long line.
local MULTI, EXEC = "%*1\r\n%$5\r\nMULTI\r\n", "%*1\r\n%$4\r\nEXEC\r\n" -- patterns

local aof = {}

---@class redis.Files
---@field base string the name of the base file, which every rewrite changes
---@field base_size integer
---@field size integer of all files
---@field last string? the path of the file that is appended to
---@field last_name string?
---@field last_start integer? the size of the files before it
---@field logs string[] the paths of all files but the base, oldest first

local function names_in(dir)
  local names, scan = {}, uv.fs_scandir(dir .. "/appendonlydir")
  for name in scan and uv.fs_scandir_next or next, scan or {} do
    names[#names + 1] = name
  end
  return names
end

---@param manifest string
---@return { name: string, is_base: boolean }[] files that Redis loads, in order
function aof.parse_manifest(manifest)
  local files = {}
  for line in manifest:gmatch("[^\n]+") do
    local name, kind = line:match('^file "?([^/"]+)"? seq %d+ type ([bi])')
    files[#files + 1] = name and { name = name, is_base = kind == "b" }
  end
  return files
end

---@param dir string the shard's
---@return redis.Files? files nil without a manifest
function aof.measure(dir)
  for _, name in ipairs(names_in(dir)) do
    if name:find("%.manifest$") and not name:find("^temp%-") then
      local manifest <close> = assert(io.open(dir .. "/appendonlydir/" .. name, "rb"))
      local files = { base = "", base_size = 0, size = 0, logs = {} }
      for _, file in ipairs(aof.parse_manifest(assert(manifest:read("a")))) do
        local path = dir .. "/appendonlydir/" .. file.name
        local size = (uv.fs_stat(path) or { size = 0 }).size
        files.size = files.size + size
        if file.is_base then
          files.base, files.base_size = file.name, size
        else
          files.last, files.last_name, files.last_start = path, file.name, files.size - size
          table.insert(files.logs, path)
        end
      end
      return files
    end
  end
end

-- The bytes that were appended between two measurements; negative if the files have lost some. A rewrite starts a new
-- last file, and at its end replaces only the files before that one.
---@param old redis.Files
---@param new redis.Files
---@return integer? bytes nil if a rewrite has replaced all of the old files
function aof.growth(old, new)
  if old.base == new.base then
    return new.size - old.size
  end
  local has_last_file = old.last_name ~= nil and old.last_name == new.last_name
  return has_last_file and (new.size - new.last_start) - (old.size - old.last_start) or nil
end

-- After a full synchronisation, Redis appends to a temporary file until a rewrite has replaced the outdated ones.
-- An ordinary rewrite has no such file.
---@param dir string
---@return boolean
function aof.has_temporary(dir)
  for _, name in ipairs(names_in(dir)) do
    if name:find("^temp%-.*%.incr$") then
      return true
    end
  end
  return false
end

-- Passes the files' chunks to `take`, from the last to the first, until it returns true.
local function read_backwards(paths, take)
  for i = #paths, 1, -1 do
    local file <close> = io.open(paths[i], "rb")
    if not file then
      return
    end
    for stop = file:seek("end"), 1, -TAIL_BYTES do
      local start = file:seek("set", math.max(0, stop - TAIL_BYTES))
      if take(file:read(stop - start) or "") then
        return
      end
    end
  end
end

-- Splits after each CRLF, and cuts the middle out of long lines.
local function short_lines(bytes)
  local lines, at = {}, 1
  repeat
    local _, stop = bytes:find("\r\n", at, true)
    local line = bytes:sub(at, stop)
    lines[#lines + 1] = #line > 2 * EDGE_BYTES and line:sub(1, EDGE_BYTES) .. line:sub(-EDGE_BYTES) or line
    at = stop and stop + 1
  until not at
  return lines
end

-- The letters and digits of the last commands. All replicas append the same commands, so tails can be compared.
-- Long values are shortened, because one that is written to many keys does not tell the commands apart.
---@param dir string
---@return string
function aof.tail(dir)
  local first_line, rest, read = "", "", 0
  read_backwards((aof.measure(dir) or {}).logs or {}, function(chunk)
    local lines = short_lines(chunk .. first_line)
    first_line, rest, read = lines[1], table.concat(lines, "", 2) .. rest, read + #chunk
    return #rest >= TAIL_BYTES or read >= READ_BYTES_MAX
  end)
  local bytes = (first_line .. rest):match("%*%d+\r\n%$%d+\r\n.*\r\n") or ""
  -- Redis drops an unfinished transaction when it loads the file.
  local before, transaction = bytes:match("^(.*)" .. MULTI .. "(.*)$")
  bytes = transaction and not transaction:find(EXEC) and before or bytes
  -- Each server adds its own SELECT commands and timestamps, and a replica unwraps a transaction with one write.
  bytes = bytes:gsub(MULTI, ""):gsub(EXEC, "")
  bytes = bytes:gsub("%*2\r\n%$6\r\nSELECT\r\n%$%d\r\n%d+\r\n", "")
  return (bytes:gsub("#TS:%d+\r\n", ""):gsub("%W+", ""))
end

return aof
