-- `veena worker`: run a command for each shard that this worker owns.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"

local GRACE_MS = 10000
local NAME_MAX = 50

local function usage(format, ...)
  client.fail(EXIT.USAGE, "worker: " .. format:format(...))
end

local function is_executable(uv, program)
  local paths = { program }
  if not program:find("/", 1, true) then
    paths = {}
    for dir in ((os.getenv("PATH") or "/bin:/usr/bin") .. ":"):gmatch("([^:]*):") do
      paths[#paths + 1] = (dir == "" and "." or dir) .. "/" .. program
    end
  end
  for _, path in ipairs(paths) do
    if uv.fs_access(path, "x") and uv.fs_stat(path).type == "file" then
      return true
    end
  end
  return false
end

local function read_tags(words)
  local tags
  for _, word in ipairs(words or {}) do
    local key, value = word:match("^([^=]+)=(.*)$")
    tags = tags or {}
    tags[key or usage("invalid --tag %q; expected KEY=VALUE", word)] = value
  end
  return tags
end

---@param c table the client
---@param call table
local function run(c, call)
  local o, has_luv, uv = call.options, pcall(require, "luv")
  if not has_luv then
    client.fail(EXIT.FAILED, "worker needs the Lua module luv; install the package lua-luv")
  elseif package.loaded["veena.repl"] then
    usage("run `veena worker` from a shell")
  elseif not o.topic then
    usage("--topic is required")
  elseif (o.grace or 0) < 0 then
    usage("--grace must not be negative")
  elseif not is_executable(uv, call.args[1]) then
    usage("%s is not an executable file", call.args[1])
  end
  local host = uv.os_gethostname():gsub("[^%w._-]", "-"):sub(1, NAME_MAX)
  client.current = c
  require("veena.worker").run{ argv = call.args, grace_s = (o.grace or GRACE_MS) / 1000,
    registration = { topics = o.topic, name = o.name or host ~= "" and host or nil, addr = o.addr,
      tags = read_tags(o.tag) } }
end

return {
  name = "worker",
  runs_program = true,
  args = { "COMMAND..." },
  options = {
    { name = "topic", kind = "list", value = "TOPIC", help = "A stateless topic to serve; required, repeatable" },
    { name = "grace", kind = "duration", help = "Time from SIGTERM to SIGKILL in a planned handover; default 10s" },
    { name = "name", kind = "text", value = "NAME", help = "The start of the worker's id; default: the host name" },
    { name = "addr", kind = "text", value = "HOST:PORT", help = "The address that routes show for its shards" },
    { name = "tag", kind = "list", value = "K=V", help = "A tag for policies, such as rack=a; repeatable" },
  },
  about = "Run one process for each owned shard of a stateless topic",
  example = "veena worker --topic jobs -- ./scheduler --verbose",
  run = run,
}
