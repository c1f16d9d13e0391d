-- Files that verbs read and write: a failure ends the verb with a sentence.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local fs = require "veena.fs"
local strings = require "veena.strings"

local files = {}

local POLICY_BYTES_MAX = 512 * 1024
local FILE_BYTES_MAX = 1 << 30 -- Kafka's sizes for a million partitions take about a third of this.
local FILE_RULE = "an input file can have at most 1 GiB"
local PIECE_BYTES = 1 << 20

---@param name string
---@return string
local function describe(name)
  return name == "-" and "standard input" or name
end

---@param file file*
---@return integer bytes 0 for a pipe or a device
local function count_unread(file)
  local position = file:seek()
  local size = position and file:seek("end")
  if not size then
    return 0
  end
  file:seek("set", position)
  return math.max(size - position, 0)
end

---Reads the rest of a file. A regular file that is too large is refused after its first piece.
---@param file file*
---@param limit integer bytes
---@return string? bytes
---@return string? problem the system's error; without one, the file is too large
function files.read_rest(file, limit)
  local pieces = {}
  local length = 0
  while true do
    local piece, problem = file:read(PIECE_BYTES)
    if problem then
      return nil, problem
    elseif not piece then
      return table.concat(pieces), nil
    end
    table.insert(pieces, piece)
    length = length + #piece
    if length > limit or #piece == PIECE_BYTES and length + count_unread(file) > limit then
      return nil, nil
    end
  end
end

---@type fun(name: string, rule: string)
local function refuse_size(name, rule)
  client.fail(EXIT.FAILED, ("%s is too large: %s"):format(describe(name), rule))
end

---@param name string "-" is standard input
---@param limit integer
---@param rule string
---@return string? bytes
---@return string? problem
local function try_read(name, limit, rule)
  local opened, problem = nil, nil
  if name ~= "-" then
    opened, problem = io.open(name, "rb")
  end
  if problem then
    return nil, problem
  end
  local file <close> = opened
  local bytes, read_error = files.read_rest(file or io.input(), limit)
  if read_error then
    return nil, describe(name) .. " cannot be read"
  elseif not bytes then
    refuse_size(name, rule)
  end
  return bytes, nil
end

---@param name string "-" is standard input
---@return string
function files.read_bytes(name)
  local bytes, problem = try_read(name, FILE_BYTES_MAX, FILE_RULE)
  return bytes or client.fail(EXIT.FAILED, problem)
end

---Reads a text file in the encoding that its byte order mark names.
---@param name string "-" is standard input
---@return string
function files.read(name)
  local text, problem = strings.decode(files.read_bytes(name), describe(name))
  return text or client.fail(EXIT.FAILED, problem)
end

---Reads a text file that is sent to a server, and fails if it has more than the server accepts.
---@param name string "-" is standard input
---@param limit integer bytes
---@param rule string the limit as the message gives it, such as "a policy can have at most 512 KiB"
---@param keeps_mark? boolean whether the byte order mark of UTF-8 stays in the text
---@return string? text
---@return string? problem why the file cannot be read
function files.read_limited(name, limit, rule, keeps_mark)
  local bytes, read_problem = try_read(name, limit, rule)
  if not bytes then
    return nil, read_problem
  end
  local text, problem = strings.decode(bytes, describe(name), keeps_mark)
  if text and #text > limit then
    refuse_size(name, rule)
  end
  return text, problem
end

function files.exists(name)
  local file = io.open(name, "rb")
  return file ~= nil and file:close()
end

function files.write(name, text)
  local file, why = io.open(name, "wb")
  local ok = file and file:write(text)
  if not (ok and file:close()) then
    client.fail(EXIT.FAILED, why or name .. " could not be written completely")
  end
end

-- Copies the rest of one open file to another. Returns true, or nil and the problem.
function files.copy(from, to)
  while true do
    local bytes, problem = from:read(PIECE_BYTES)
    if not bytes and not problem then
      return to:flush()
    end
    problem = problem or select(2, to:write(bytes))
    if problem then
      return nil, problem
    end
  end
end

---Returns the path, or fails with the problem.
---@param path string?
---@param problem string?
---@return string
local function check_temporary(path, problem)
  return path or client.fail(EXIT.FAILED, ("cannot create a temporary file: %s; check TMPDIR"):format(problem))
end

---@return string
local function temporary_template()
  local dir = os.getenv("TMPDIR") or ""
  return (dir ~= "" and dir:gsub("/+$", "") or "/tmp") .. "/veena.XXXXXX"
end

-- A private file in TMPDIR, removed at the end of the block: `local scratch <close> = files.temporary()`.
function files.temporary(suffix)
  suffix = suffix or ""
  local path = check_temporary(fs.make_temporary_file(temporary_template() .. suffix, #suffix))
  return setmetatable({ path = path }, { __close = function() os.remove(path) end })
end

---Creates a private directory in TMPDIR, which the caller removes.
---@return string path
function files.temporary_directory()
  return check_temporary(fs.make_temporary_directory(temporary_template()))
end

---@param path string
---@return string
function files.absolute(path)
  if path:find("^/") then
    return path
  end
  local dir, problem = fs.current()
  return (dir or client.fail(EXIT.FAILED, problem)) .. "/" .. path:gsub("^%./", "")
end

-- Returns read(path) for a reader that needs to seek. For "-", the path is a temporary copy of standard input.
function files.with_seekable(name, read)
  if name ~= "-" then
    return read(name)
  end
  local scratch <close> = files.temporary()
  local file <close> = assert(io.open(scratch.path, "wb"))
  local ok, problem = files.copy(io.stdin, file)
  if not ok then
    client.fail(EXIT.FAILED, ("cannot copy standard input to %s: %s; check TMPDIR"):format(scratch.path, problem))
  end
  return read(scratch.path)
end

-- As one word of a shell.
function files.quoted(text)
  return "'" .. text:gsub("'", "'\\''") .. "'"
end

---Creates a directory and its parents. Writing a file there reports a failure.
---@type fun(path: string, is_private?: boolean)
files.make_directory = fs.make_directory

---Returns the output of diff(1), which is empty for equal texts.
---@param old string[] a name and a text
---@param new string[]
---@return string
function files.difference(old, new)
  if old[2] == new[2] then
    return ""
  end
  local a <close> = files.temporary()
  local b <close> = files.temporary()
  files.write(a.path, old[2])
  files.write(b.path, new[2])
  local pipe <close> = assert(io.popen(("diff -u --label %s --label %s %s %s"):format(files.quoted(old[1]),
    files.quoted(new[1]), files.quoted(a.path), files.quoted(b.path))))
  local text = pipe:read("a")
  return text ~= "" and text or client.fail(EXIT.FAILED, "cannot run diff; install the package diffutils")
end

---@param old string[] a name and a text
---@param new string[]
function files.show_difference(old, new)
  local text = files.difference(old, new)
  io.write(text ~= "" and text or "no difference\n")
end

-- A policy's text. A file in UTF-8 is stored byte for byte, so that it equals the version that was pushed from it.
-- Another encoding without a byte order mark is named here; a server could only reject the body.
function files.read_policy(name)
  local text, problem = files.read_limited(name, POLICY_BYTES_MAX, "a policy can have at most 512 KiB", true)
  if not text then
    return client.fail(EXIT.FAILED, problem)
  elseif not utf8.len(text) or text:find("\0", 1, true) then
    client.fail(EXIT.FAILED, name .. " is not valid UTF-8; save it as UTF-8")
  end
  return text
end

-- Policies as they are named on the command line: KIND=FILE, `lib/NAME=FILE` for what they share, FILE alone. Returns
-- texts by kind, by module, the files that were named alone, and the paths by kind.
function files.policies(words)
  local kinds, lib, alone, paths = {}, {}, {}, {}
  for _, word in ipairs(words) do
    local name, file = word:match("^([%w_/]+)=(.+)$")
    local module = name and name:match("^lib/([%w_]+)$")
    if module then
      lib[module] = files.read_policy(file)
    elseif name then
      kinds[name], paths[name] = files.read_policy(file), file
    else
      alone[#alone + 1] = word
    end
  end
  return kinds, lib, alone, paths
end

return files
