-- The text files of the driver: a shard's redis.conf, and the applications' users.

-- Redis rejects every write while it has fewer replicas than min-replicas-to-write.
local config = { FENCED = 1000000 }

config.BACKLOG_SIZE = 16 << 20 -- bytes, unless maxmemory is small
config.RESERVED = "user names that start with veena- are reserved for the agent"

local DEFAULTS = [[
appendfsync always
save ""
loglevel warning
crash-memcheck-enabled no
repl-diskless-sync-delay 0
]]

-- Failover depends on these. They override the operator's, and are restored if someone changes them.
config.ENFORCED = {
  "min-replicas-max-lag", "10", "replica-read-only", "yes", "repl-backlog-ttl", "0",
  "repl-diskless-load", "disabled", "replica-announce-port", "0", "replica-ignore-maxmemory", "yes",
  "replica-ignore-disk-write-errors", "no", "shutdown-on-sigterm", "default",
  "propagation-error-behavior", "panic-on-replicas",
}

local function quote(text)
  return '"' .. tostring(text):gsub('[%c"\\]', function(c) return ("\\x%02x"):format(c:byte()) end) .. '"'
end

-- Formats one line of a redis.conf.
---@param name string
---@param values (string|number)[]
---@return string
function config.line(name, values)
  local words = { name }
  for _, value in ipairs(values) do
    table.insert(words, quote(value))
  end
  return table.concat(words, " ")
end

-- A server starts as a replica of port 0, where nothing listens. It then takes no writes and feeds no replica.
---@param options table the agent's
---@param server { dir: string, port: integer, password: string?, from_rdb: boolean?, aof_name: string?,
---databases: integer?, holds_rewrites: boolean?, users: table<string, redis.User>? }
---@return string
function config.render(options, server)
  local lines = { DEFAULTS }
  local function add(settings)
    for i = 1, #settings, 2 do
      lines[#lines + 1] = config.line(settings[i], { settings[i + 1] })
    end
  end
  add{ "repl-backlog-size", options.backlog_size or config.BACKLOG_SIZE }
  add(options.redis_config and { "include", options.redis_config } or {})
  table.insert(lines, "replicaof 127.0.0.1 0")
  add(config.ENFORCED)
  add{ "port", options.redis_tls_cert and 0 or server.port, "bind", options.bind, "dir", server.dir,
    "requirepass", server.password or "", "replica-announce-ip", options.host, "min-replicas-to-write", config.FENCED,
    "appendonly", server.from_rdb and "no" or "yes", "appenddirname", "appendonlydir", "dbfilename", "dump.rdb",
    "daemonize", "no", "replica-serve-stale-data", "no" }
  add(server.holds_rewrites and { "auto-aof-rewrite-percentage", 0 } or {})
  add(server.aof_name and { "appendfilename", server.aof_name } or {})
  add(server.databases and { "databases", server.databases } or {})
  add(options.redis_tls_cert and { "tls-port", server.port, "tls-cert-file", options.redis_tls_cert,
    "tls-key-file", options.redis_tls_key, "tls-ca-cert-file", options.redis_tls_ca, "tls-replication", "yes",
    "tls-auth-clients", "no" } or {})
  -- Redis accepts connections while it loads, and clients that remember its port must not get WRONGPASS.
  for _, user in pairs(server.users or {}) do
    if user.definition then
      table.insert(lines, config.line("user", user.definition))
    end
  end
  return table.concat(lines, "\n") .. "\n"
end

-- Splits a line into words. Quotes group, and a backslash within them keeps the next character.
local function words_of(line)
  local words, word, quote_mark, escaped = {}, nil, nil, false
  for c in (line .. " "):gmatch(".") do
    if escaped or quote_mark and c ~= quote_mark and c ~= "\\" then
      word, escaped = word .. c, false
    elseif quote_mark then
      escaped, quote_mark = c == "\\", c == "\\" and quote_mark or nil
    elseif c:find("%s") then
      words[#words + 1], word = word, nil
    else
      quote_mark = not word and (c == '"' or c == "'") and c or nil
      word = (word or "") .. (quote_mark and "" or c)
    end
  end
  return words, quote_mark == nil
end

-- Splits a line of a redis.conf into words.
---@param line string
---@return string[]
function config.split(line)
  return (words_of(line))
end

-- Calls `take(words, line)` for each line that is no comment. A problem that it returns is raised with the place.
local function each_line(path, text, take)
  local number = 0
  for line in (text .. "\n"):gmatch("([^\n]*)\n") do
    number = number + 1
    if #line > 4096 then
      error(("%s:%d: the line is longer than 4096 bytes"):format(path, number), 0)
    elseif line:find("^%s*[^#%s]") then
      local words, is_closed = words_of(line)
      local problem = not is_closed and "a quote is not closed" or take(words, ("%s:%d"):format(path, number))
      if problem then
        error(("%s:%d: %s"):format(path, number, problem), 0)
      end
    end
  end
end

-- Names the line that Redis has rejected, without its values, which can be passwords.
---@param path string of the operator's settings
---@param text string the contents of that file
---@param output string what Redis printed
---@return string place
function config.locate(path, text, output)
  local rejected, number = output:match(">>> '(%S[^\n]*)'"), 0
  if not rejected then
    return path
  end
  for line in (text .. "\n"):gmatch("([^\n]*)\n") do
    number = number + 1
    if table.concat(words_of(line), " ") == table.concat(words_of(rejected), " ") then
      return ("%s:%d"):format(path, number)
    end
  end
  return ("%s: the included setting %s"):format(path, rejected:match("%S+"))
end

---@class redis.User
---@field passwords string[]
---@field rules string[]
---@field place string
---@field definition string[]? the words of its `user` line in a redis.conf; see trial.lua
---@field conflict string? the place of a line whose rules differ from those before it

-- Parses lines of `NAME PASSWORD [ACL RULE...]`. A repeated name adds a password, and its rules if they differ.
---@param path string
---@param text string
---@return table<string, redis.User>
function config.parse_users(path, text)
  local users = {}
  each_line(path, text, function(words, place)
    local name, password = words[1], words[2]
    if not (name:find("^[%w._-]+$") and password and password ~= "") then
      return "expected NAME PASSWORD [RULE...]"
    elseif name:find("^veena%-") then
      return config.RESERVED
    elseif name == "default" and words[3] then
      return "the user default takes only a password"
    end
    local user = users[name] or { passwords = {}, rules = {}, place = place }
    users[name], user.passwords[#user.passwords + 1] = user, password
    local rules_given = table.move(words, 3, #words, 1, {})
    for i, rule in ipairs(rules_given) do
      -- A selector has its own commands, from which the administrative ones would not be removed.
      if not (rule:find("^[~%%&+-]") or rule:find("^all%a+$")) then
        return ("word %d is not a rule for keys, channels or commands"):format(i + 2)
      end
    end
    if user.conflict or table.concat(rules_given, " ") ~= table.concat(user.rules, " ") then
      user.conflict = user.conflict or user.place ~= place and place or nil
      table.move(rules_given, 1, #rules_given, #user.rules + 1, user.rules)
    end
  end)
  return users
end

return config
