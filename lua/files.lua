-- Files that verbs read and write: a failure ends the verb with a sentence.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local command_line = require "veena.command_line"

local files = {}

local POLICY_BYTES_MAX = 512 * 1024

---@param file file*
---@param most integer?
---@return string?
local function read_text(file, most)
  if not most then
    return file:read("a")
  end
  local text, problem = file:read(most)
  if not text and not problem then
    return ""
  end
  return text
end

-- "-" is standard input. With `most`, it reads no more than that many bytes.
function files.read(name, most)
  if name == "-" then
    return read_text(io.input(), most)
  end
  local file, why = io.open(name, "rb")
  if not file then
    client.fail(EXIT.FAILED, why)
  end
  local text = read_text(file --[[@as file*]], most)
  file:close()
  if not text then
    client.fail(EXIT.FAILED, name .. " cannot be read")
  end
  return text
end

---Reads a file that is sent to a server, and fails without reading more than the server accepts.
---@param name string "-" is standard input
---@param limit integer bytes
---@param rule string the limit as the message gives it, such as "a policy can have at most 512 KiB"
---@return string? text
---@return string? problem why the file cannot be read
function files.read_limited(name, limit, rule)
  local ok, text = pcall(files.read, name, limit + 1)
  if not ok then
    local failure = text --[[@as any]]
    return nil, failure.message or error(failure, 0)
  elseif not text then
    return nil, "standard input cannot be read"
  elseif #text > limit then
    client.fail(EXIT.FAILED, ("%s is too large: %s"):format(name == "-" and "standard input" or name, rule))
  end
  return text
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
    local bytes, problem = from:read(1 << 20)
    if not bytes and not problem then
      return to:flush()
    end
    problem = problem or select(2, to:write(bytes))
    if problem then
      return nil, problem
    end
  end
end

-- A private file in TMPDIR, removed at the end of the block: `local scratch <close> = files.temporary()`.
function files.temporary(suffix)
  local mktemp <close> = assert(io.popen("mktemp -t " .. files.quoted("veena.XXXXXXXX" .. (suffix or ""))))
  local path = mktemp:read("l") or client.fail(EXIT.FAILED, "cannot create a temporary file; check TMPDIR")
  return setmetatable({ path = path }, { __close = function() os.remove(path) end })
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

---Scripts of 0.7.0 may call this. A printed command is built by command_line.lua.
---@param path string
---@return string
function files.shell_word(path)
  return command_line.quote(command_line.path(path))
end

---Creates a directory and its parents. Writing a file there reports a failure.
---@param path string
function files.make_directory(path)
  os.execute(("mkdir -p -- %s 2>/dev/null"):format(files.quoted(path)))
end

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
  return text ~= "" and text or ("%s and %s differ\n"):format(old[1], new[1]) -- diff may not be installed
end

---@param old string[] a name and a text
---@param new string[]
function files.show_difference(old, new)
  local text = files.difference(old, new)
  io.write(text ~= "" and text or "no difference\n")
end

-- A policy's text. What an editor saved in another encoding is named here; a server could only say that a body is odd.
function files.read_policy(name)
  local text, problem = files.read_limited(name, POLICY_BYTES_MAX, "a policy can have at most 512 KiB")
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
