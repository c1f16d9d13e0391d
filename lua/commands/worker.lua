-- `veena worker`: run a command for each shard that this worker owns. `veena reload` restarts them.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"

local GRACE_MS = 10000
local READY_AFTER_MS, READY_TIMEOUT_MS = 2000, 60000
local LIVE_INTERVAL_MS, LIVE_TIMEOUT_MS, LIVE_FAILURES = 3000, 3000, 3
local WARM_TIMEOUT_MS, WARM_LIMIT, WARM_LIMIT_MAX = 600000, 4, 1024
local NAME_MAX, PORT_MAX, PID_MAX = 50, 65535, 1 << 22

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

---@return worker.Address
local function read_address(option, text)
  local host, digits = text:match("^(.*):(%d+)$")
  local port = digits and math.tointeger(tonumber(digits)) or 0
  if port < 1 or port > PORT_MAX then
    usage("invalid --%s %q; expected HOST:PORT", option, text)
  end
  return { host = host:match("^%[(.*)%]$") or host, port = port }
end

---@return worker.Startup
local function read_startup(o)
  local has_test = o["ready-port"] or o["ready-check"]
  if o["ready-port"] and not o["shard-ports"] then
    usage("--ready-port needs --shard-ports")
  elseif o["ready-check"] and not o["ready-check"]:find("%S") then
    usage("--ready-check must not be empty")
  elseif o["ready-timeout"] and not has_test then
    usage("--ready-timeout needs --ready-port or --ready-check")
  elseif (o["ready-timeout"] or 1) <= 0 then
    usage("--ready-timeout must be positive")
  elseif (o["ready-after"] or 0) < 0 then
    usage("--ready-after must not be negative")
  end
  return {
    after_s = (o["ready-after"] or has_test and 0 or READY_AFTER_MS) / 1000,
    host = o["ready-port"] and read_address("addr", o.addr).host,
    check = o["ready-check"],
    timeout_s = (o["ready-timeout"] or READY_TIMEOUT_MS) / 1000,
  }
end

---@return worker.Liveness
local function read_liveness(o)
  local uses_port = o["live-port"] or o["live-http"]
  if uses_port and not o["shard-ports"] then
    usage("--%s needs --shard-ports", o["live-port"] and "live-port" or "live-http")
  elseif o["live-http"] and not o["live-http"]:find("^/[!-~]*$") then
    usage("--live-http needs a path without spaces, such as /health")
  elseif o["live-check"] and not o["live-check"]:find("%S") then
    usage("--live-check must not be empty")
  end
  for _, name in ipairs{ "live-interval", "live-timeout", "live-failures" } do
    if o[name] and not (uses_port or o["live-check"]) then
      usage("--%s needs --live-port, --live-http or --live-check", name)
    elseif (o[name] or 1) <= 0 then
      usage("--%s must be positive", name)
    end
  end
  return {
    host = uses_port and read_address("addr", o.addr).host,
    path = o["live-http"],
    check = o["live-check"],
    interval_s = (o["live-interval"] or LIVE_INTERVAL_MS) / 1000,
    timeout_s = (o["live-timeout"] or LIVE_TIMEOUT_MS) / 1000,
    failures = o["live-failures"] or LIVE_FAILURES,
  }
end

---@return worker.WarmupOptions?
local function read_warmup(o, uv)
  for _, name in ipairs{ "warm-timeout", "warm-limit", "warm-dir" } do
    if o[name] and not o.warm then
      usage("--%s needs --warm", name)
    end
  end
  if not o.warm then
    return nil
  elseif not o.warm:find("%S") then
    usage("--warm must not be empty")
  elseif (o["warm-timeout"] or 1) <= 0 then
    usage("--warm-timeout must be positive")
  elseif (o["warm-limit"] or 1) < 1 or (o["warm-limit"] or 1) > WARM_LIMIT_MAX then
    usage("--warm-limit must be 1 to %d", WARM_LIMIT_MAX)
  end
  local parent = o["warm-dir"] or os.getenv("TMPDIR") or "/var/tmp"
  local path = uv.fs_realpath(parent)
  if not (path and uv.fs_stat(path).type == "directory" and uv.fs_access(path, "w")) then
    client.fail(EXIT.FAILED, ("worker: %s is not a writable directory; choose one with --warm-dir"):format(parent))
  end
  return { script = o.warm, timeout_s = (o["warm-timeout"] or WARM_TIMEOUT_MS) / 1000,
    limit = o["warm-limit"] or WARM_LIMIT, parent = path }
end

---@return worker.Signal
local function read_first_signal(o)
  if o["term-all"] and o["term-main"] then
    usage("--term-all and --term-main exclude each other")
  end
  return o["term-all"] and "term_all" or o["term-main"] and "term_main" or "term_group"
end

local function require_shell(name)
  local has_luv, uv = pcall(require, "luv")
  if not has_luv then
    client.fail(EXIT.FAILED, name .. " needs the Lua module luv; install the package lua-luv")
  elseif package.loaded["veena.repl.main"] then
    client.fail(EXIT.USAGE, ("%s: run %s from a shell"):format(name, command_line.hint(name)))
  end
  return uv
end

---@param c table the client
---@param call table
local function run(c, call)
  local o, uv = call.options, require_shell("worker")
  if not o.topic then
    usage("--topic is required")
  elseif (o.grace or 0) < 0 then
    usage("--grace must not be negative")
  elseif (o["handover-wait"] or 0) < 0 then
    usage("--handover-wait must not be negative")
  elseif o["shard-ports"] and not o.addr then
    usage("--shard-ports needs --addr HOST:PORT, with the port of shard 0")
  elseif not is_executable(uv, call.args[1]) then
    -- It may be on a late mount, and the unit does not restart after a usage error.
    client.fail(EXIT.FAILED, ("worker: %s is not an executable file"):format(call.args[1]))
  end
  if o.addr and (o.addr:find("^0%.0%.0%.0:") or o.addr:find("^%[::%]:")) then
    io.stderr:write(("warning: routes will show --addr %s, which other hosts cannot reach; use this host's address\n")
      :format(o.addr))
  end
  local host = uv.os_gethostname():gsub("[^%w._-]", "-"):sub(1, NAME_MAX)
  client.current = c
  require("veena.worker.main").run{
    argv = call.args,
    grace_s = (o.grace or GRACE_MS) / 1000,
    first_signal = read_first_signal(o),
    startup = read_startup(o),
    liveness = read_liveness(o),
    warmup = read_warmup(o, uv),
    handover_wait_s = o["handover-wait"] and o["handover-wait"] / 1000,
    first_address = o["shard-ports"] and read_address("addr", o.addr),
    has_prefix = not o["no-prefix"],
    probes = o.http and read_address("http", o.http),
    registration = { topics = o.topic, name = o.name or host ~= "" and host or nil, addr = o.addr,
      tags = read_tags(o.tag), knows_patterns = table.concat(o.topic):find("*", 1, true) and true },
  }
end

---@param _ table the client
---@param call table
local function reload(_, call)
  require_shell("reload")
  local pid = call.args[1]:find("^%d+$") and math.tointeger(tonumber(call.args[1])) or 0
  if pid < 1 or pid > PID_MAX then
    client.fail(EXIT.USAGE, ("reload: %q is not a valid process id"):format(call.args[1]))
  end
  local count = 0
  local function on_restarted(shard)
    count = count + 1
    print("restarted " .. shard)
    io.stdout:flush()
  end
  local function on_warning(warning)
    io.stderr:write("warning: ", warning, "\n")
  end
  local failure = require("veena.worker.reload_socket").call(pid, on_restarted, on_warning)
  if failure then
    client.fail(EXIT.FAILED, "reload: " .. failure)
  elseif count == 0 then
    io.stderr:write("warning: the worker has no shard, so the reload did not test the command\n")
  end
end

local worker = {
  name = "worker",
  runs_program = true,
  args = { "COMMAND..." },
  options = {
    { name = "topic", kind = "list", value = "TOPIC",
      help = "A stateless topic to serve, or a pattern such as 'tenant.*'; required, repeatable" },
    { name = "grace", kind = "duration", help = "Time from SIGTERM to SIGKILL in a planned handover; default 10s" },
    { name = "handover-wait", kind = "duration",
      help = "How long a stopping worker keeps a shard until its successor is warm; default: one lease" },
    { name = "warm", kind = "text", value = "SCRIPT",
      help = "Run this shell command before each start, and in a move while the old owner still runs" },
    { name = "warm-dir", kind = "text", value = "DIR",
      help = "Where each warm-up gets its SHARD_WARM_DIR; default: $TMPDIR, or /var/tmp" },
    { name = "warm-timeout", kind = "duration", help = "A warm-up that takes longer has failed; default 10m" },
    { name = "warm-limit", kind = "integer", help = "How many moves this worker warms up for at once; default 4" },
    { name = "term-main", kind = "flag",
      help = "Send SIGTERM first to the command's own process alone, as Celery needs" },
    { name = "term-all", kind = "flag",
      help = "Send SIGTERM to all descendants at once, not first to the command's group" },
    { name = "name", kind = "text", value = "NAME", help = "The start of the worker's id; default: the host name" },
    { name = "addr", kind = "text", value = "HOST:PORT", help = "The address that routes show for its shards" },
    { name = "shard-ports", kind = "flag", help = "Give each shard its own SHARD_PORT, counting from that of --addr" },
    { name = "ready-after", kind = "duration",
      help = "A command counts as running after this long; default 2s, or 0 with a port or check" },
    { name = "ready-port", kind = "flag", help = "A command counts as running once its SHARD_PORT accepts" },
    { name = "ready-check", kind = "text", value = "SCRIPT",
      help = "A command counts as running once this shell command succeeds" },
    { name = "ready-timeout", kind = "duration",
      help = "Give a shard up if its port or check takes longer; default 60s" },
    { name = "live-port", kind = "flag", help = "Restart a command that ignores connections to its SHARD_PORT" },
    { name = "live-http", kind = "text", value = "PATH",
      help = "Restart a running command when a GET of this path at its SHARD_PORT keeps failing" },
    { name = "live-check", kind = "text", value = "SCRIPT",
      help = "Restart a running command when this shell command keeps failing" },
    { name = "live-interval", kind = "duration", help = "How often the live check runs; default 3s" },
    { name = "live-timeout", kind = "duration", help = "A live check that takes longer has failed; default 3s" },
    { name = "live-failures", kind = "integer", help = "Failed live checks in a row before the restart; default 3" },
    { name = "http", kind = "text", value = "[HOST]:PORT", help = "Serve the probes /readyz and /healthz here" },
    { name = "no-prefix", kind = "flag", help = "Do not prefix the commands' output with their shard" },
    { name = "tag", kind = "list", value = "K=V", help = "A tag for policies, such as rack=a; repeatable" },
  },
  about = "Run one process for each owned shard of a stateless topic",
  example = "veena worker --topic jobs -- ./scheduler --verbose",
  run = run,
}

return {
  worker,
  {
    name = "reload",
    args = { "PID" },
    is_local = true,
    about = "Restart a local worker's commands in place, one at a time, and wait for the result",
    example = "veena reload 4182",
    run = reload,
  },
}
