-- Passwords, users and certificates. Their files are read again when they change, so they rotate without a restart.

local config = require "config"
local credentials = require "veena.client.credentials"
local json = require "veena.json"
local marks = require "marks"
local member = require "veena.member"
local net = require "net"
local storage = require "veena.member.storage"
local strings = require "veena.strings"
local tls = require "veena.tls"
local uv = require "luv"

local ALL_DATA = { "~*", "&*", "+@all" }
local DENIES_CLIENT_LIST = { ["-client|list"] = true, ["-client"] = true, ["-@all"] = true, ["-@admin"] = true,
  ["-@dangerous"] = true, ["-@connection"] = true, ["-@slow"] = true }
local GRANTS_SELECT = { ["+select"] = true, ["+@all"] = true, allcommands = true, ["+@connection"] = true,
  ["+@fast"] = true }
-- These commands name no key, so Redis does not apply the rules on keys to them.
local CHANGES_ALL_KEYS = { "flushall", "flushdb", "swapdb" }
local OWN_PASSWORD = ("%016x%016x"):format(("i8i8"):unpack(uv.random(16)))

---@class redis.Access
---@field users table<string, redis.User> of applications; `default` has further passwords of the administrator
---@field version integer rises with each change
local access = { users = {}, version = 0 }

local stamps = {} -- of the files as last loaded, by purpose
local tried = {} -- the last users file that Redis was asked about: { text, users, problem }

-- Runs `load` if one of the files has changed. A pipe is read only once.
local function load_changed(purpose, paths, load)
  local stamp = ""
  for _, path in ipairs(paths) do
    local stat = uv.fs_stat(path)
    stamp = stamp .. (stat and stat.type == "file" and
      ("%d %d %d %d "):format(stat.ino, stat.size, stat.mtime.sec, stat.mtime.nsec) or "")
  end
  if paths[1] and stamp ~= stamps[purpose] then
    load()
    stamps[purpose], access.version = stamp, access.version + 1
  end
end

local function check(value, problem)
  return value or error(problem, 0)
end

-- A file that is half written, or a line without its rules, must neither delete users nor widen their rights.
-- `known` tells for each earlier user whether it had rules.
local function check_change(path, text, users, known, is_running)
  if next(known) and not text:find("[%w#]") then
    error(path .. " is empty; to remove all users, leave a comment in it", 0)
  end
  for name, user in pairs(users) do
    local conflict = user.conflict and ("%s: give all lines of the user %s the same rules"):format(user.conflict, name)
    if known[name] and not user.rules[1] then
      error(("%s: the user %s would lose its rules; repeat them, or write ~* &* +@all"):format(user.place, name), 0)
    elseif conflict and is_running then
      error(conflict, 0)
    elseif conflict then
      member.log("warning: %s", conflict)
    end
  end
end

local function summarize(users)
  local known = {}
  for name, user in pairs(users) do
    known[name] = user.rules[1] ~= nil
  end
  known.default = nil -- Its line is removed at the end of a rotation, and may be the only one.
  return known
end

-- Loads the applications' users. The agent's directory keeps enough of them to check a change across a restart.
---@param o table the options
---@param try? fun(o: table, users: table<string, redis.User>): string? returns why Redis rejects them
function access.load_users(o, try)
  load_changed("users", { o.redis_users }, function()
    local bytes = check(storage.read(o.redis_users), "cannot read " .. o.redis_users)
    local text = check(strings.decode(bytes, o.redis_users))
    local path = o.dir .. "/users.json"
    local users = config.parse_users(o.redis_users, text)
    local known = stamps.users and summarize(access.users) or json.decode(storage.read(path) or "{}")
    check_change(o.redis_users, text, users, type(known) == "table" and known or {}, stamps.users ~= nil)
    tried = tried.text == text and tried or { text = text, users = users, problem = try and try(o, users) }
    check(not tried.problem, tried.problem)
    access.users = tried.users
    pcall(storage.write, path, json.encode(summarize(users))) -- A full disk must not keep a revoked password valid.
  end)
end

-- Raises if a file is invalid, and then keeps what it held before.
---@param o table the options
function access.load(o)
  load_changed("password", { o.redis_password_file }, function()
    net.password = check(credentials.read_password(o.redis_password_file))
  end)
  load_changed("tls", { o.redis_tls_ca, o.redis_tls_cert, o.redis_tls_key }, function()
    net.tls = check(tls.context(o.redis_tls_ca, o.redis_tls_cert, o.redis_tls_key))
  end)
end

local function passwords_of(name)
  local listed = access.users[name] and access.users[name].passwords or {}
  return name == "default" and { net.password, table.unpack(listed) } or listed
end

-- The comparison takes the same time wherever the passwords differ.
---@param name string
---@param given string
---@return boolean
function access.accepts(name, given)
  local accepted = false
  for _, wanted in ipairs(passwords_of(name)) do
    local difference = #given ~ #wanted
    for i = 1, #wanted do
      difference = difference | (wanted:byte(i) ~ (given:byte(i) or 0))
    end
    accepted = accepted or difference == 0
  end
  return accepted
end

local function set_user(name, first_rule, passwords, ...)
  local command = { "ACL", "SETUSER", name, first_rule, "on", not net.password and "nopass" or nil }
  for _, password in ipairs(passwords) do
    command[#command + 1] = ">" .. password
  end
  for _, rules in ipairs{ ... } do
    table.move(rules, 1, #rules, #command + 1, command)
  end
  return command
end

-- Whether the rules leave any of the commands that the server classifies as writes.
local function may_write(rules, call)
  local writes, allowed = call{ "ACL", "CAT", "write" }, {}
  for _, rule in ipairs(rules) do
    local sign, name = rule:lower():gsub("^allcommands$", "+@all"):match("^([+-])(.+)")
    local category = name and name:match("^@(.+)")
    for _, command in ipairs(category == "all" and writes or category and call{ "ACL", "CAT", category } or { name }) do
      allowed[command] = sign == "+"
    end
  end
  for _, command in ipairs(writes) do
    if allowed[command] then
      return true
    end
  end
  return false
end

-- Every user gets the connection commands, also after -@all. Only -select confines one, to database 0 and those that
-- later rules such as +select|2 allow. Returns the rules that restore this restriction.
local function select_rules(rules)
  local kept = {}
  for _, rule in ipairs(rules) do
    local name = rule:lower()
    if name == "-select" then
      kept = { name, "+select|0" } -- Some clients select their database even if it is the default one.
    elseif GRANTS_SELECT[name] then
      kept = {}
    elseif kept[1] and name:find("^%+select|") then
      table.insert(kept, name)
    end
  end
  return kept
end

---@param rule string in lower case
---@return boolean
local function grants_all_keys(rule)
  return rule == "allkeys" or rule == "~*" or rule:find("^%%r?wr?~%*$") ~= nil
end

-- Returns the rules that keep a user to its keys. A command that one of its rules names is left as the rules have it.
---@param rules string[]
---@return string[]
local function confining_rules(rules)
  local is_named = {}
  for _, rule in ipairs(rules) do
    if grants_all_keys(rule:lower()) then
      return {}
    end
    is_named[rule:lower():match("^%+([^|]+)") or ""] = true
  end
  local denials = {}
  for _, command in ipairs(CHANGES_ALL_KEYS) do
    if not is_named[command] then
      table.insert(denials, "-" .. command)
    end
  end
  return denials
end

-- Lists the rules that deny a command which `set_user` grants to every user.
---@param user redis.User
---@param call fun(command: table): any sends a command to a server
---@return string[]
function access.ignored_rules(user, call)
  local granted, ignored = {}, {}
  for _, command in ipairs(call{ "ACL", "CAT", "connection" }) do
    granted[command], granted[command:match("[^|]+")] = true, true
  end
  for _, command in ipairs(call{ "ACL", "CAT", "admin" }) do
    granted[command] = false
  end
  granted.role, granted.info, granted.wait, granted["@connection"], granted.select = true, true, true, true, false
  for _, rule in ipairs(user.rules) do
    if granted[rule:lower():match("^%-(.+)")] then
      table.insert(ignored, rule)
    end
  end
  return ignored
end

-- Defines a user of the file, or the administrator.
---@param name string
---@param call fun(command: table): any sends a command to the server
---@param user redis.User? by default, the loaded one
---@return any reply
function access.set_user(name, call, user)
  if name == "default" then
    return call(set_user(name, "resetpass", passwords_of(name)))
  end
  user = user or access.users[name]
  local rules = user.rules[1] and user.rules or ALL_DATA
  -- Sentinel clients check ROLE, which Redis counts as administrative.
  local fixed = { "+@connection", "-@admin", "+role", "+info", "+wait" }
  local lists_clients = false
  for _, rule in ipairs(rules) do
    lists_clients = rule:lower() == "+client|list" or lists_clients and not DENIES_CLIENT_LIST[rule:lower()]
  end
  fixed[#fixed + 1] = lists_clients and "+client|list" or nil
  fixed[#fixed + 1] = may_write(rules, call) and ("(+incr +incrby ~%s)"):format(marks.COUNTER) or nil
  return call(set_user(name, "reset", user.passwords, rules, confining_rules(rules), fixed, select_rules(rules)))
end

-- A replica logs in with its own agent's password, which differs from ours during a rotation.
---@param name string
---@return string[]
function access.replica_command(name)
  return set_user(name, "reset", passwords_of("default"), { "+psync", "+replconf", "+ping" })
end

-- A client for one of the agent's servers. It uses `default` only to create a user with all rights, whose password
-- only this process knows. Nothing that the agent does then depends on the operator's ACL.
---@param addr string
---@param timeout_s number?
---@param name string? of the user; a colon keeps it apart from those of applications and replicas
---@return redis.Client
function access.own_client(addr, timeout_s, name)
  local client, user = net.client(addr, timeout_s), name or "veena:agent"
  client.own_user = { login = { "AUTH", user, OWN_PASSWORD },
    create = { "ACL", "SETUSER", user, "reset", "on", ">" .. OWN_PASSWORD, table.unpack(ALL_DATA) } }
  return client
end

return access
