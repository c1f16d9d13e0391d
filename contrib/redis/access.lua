-- Passwords, users and certificates. Their files are read again when they change, so they rotate without a restart.

local config = require "config"
local credentials = require "veena.credentials"
local net = require "net"
local storage = require "veena.member.storage"
local tls = require "veena.tls"
local uv = require "luv"

local ALL_DATA = { "~*", "&*", "+@all" }

---@class redis.Access
---@field users table<string, redis.User> of applications; `default` has further passwords of the administrator
---@field version integer rises with each change
local access = { users = {}, version = 0 }

local stamps = {} -- of the files as last loaded, by purpose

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

-- Raises if a file is invalid, and then keeps what it held before.
---@param o table the options
function access.load(o)
  load_changed("password", { o.redis_password_file }, function()
    net.password = check(credentials.read_password(o.redis_password_file))
  end)
  load_changed("tls", { o.redis_tls_ca, o.redis_tls_cert, o.redis_tls_key }, function()
    net.tls = check(tls.context(o.redis_tls_ca, o.redis_tls_cert, o.redis_tls_key))
  end)
  load_changed("users", { o.redis_users }, function()
    local text = check(storage.read(o.redis_users), "cannot read " .. o.redis_users)
    access.users = config.parse_users(o.redis_users, text)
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

-- The command that defines a user of the file, or the administrator.
---@param name string
---@return string[]
function access.user_command(name)
  if name == "default" then
    return set_user(name, "resetpass", passwords_of(name))
  end
  local rules = access.users[name].rules
  -- Sentinel clients check ROLE, which Redis counts as administrative.
  return set_user(name, "reset", passwords_of(name), rules[1] and rules or ALL_DATA,
    { "+@connection", "-@admin", "+role", "+info", "+wait" })
end

-- A replica logs in with its own agent's password, which differs from ours during a rotation.
---@param name string
---@return string[]
function access.replica_command(name)
  return set_user(name, "reset", passwords_of("default"), { "+psync", "+replconf", "+ping" })
end

return access
