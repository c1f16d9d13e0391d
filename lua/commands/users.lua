-- The verbs about users: who there is, what they may do, their passwords. verbs.lua hands in how verbs are made.
--
-- A password is never a word of the command line, where others on the machine could read it: it is asked for on the
-- terminal, or comes from a file or from standard input.

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local credentials = require "veena.credentials"
local http = require "veena.http"
local json = require "veena.json"
local logins = require "veena.commands.logins"
local output = require "veena.output"
local term = require "veena.term"

local PASSWORD_OPTIONS = {
  { name = "user-password-file", kind = "text", help = "Read the new password from a file" },
  { name = "user-password-stdin", kind = "flag", help = "Read that password from standard input" },
}
local GRANT_OPTION = {
  name = "grant", kind = "list", help =
    "ACTION or ACTION:PATTERN[,...]; repeatable. Actions: admin, observe, member, work, create, produce, consume",
}

local function user_path(name, what)
  return "/v1/users/" .. http.escape(name) .. (what and "/" .. what or "")
end

-- ---- grants ----

-- "create:a*,b" -> { action = "create", patterns = { "a*", "b" } }; what is allowed is the node's to say.
local function read_grants(texts)
  local grants = json.array{}
  for i, text in ipairs(texts or {}) do
    local action, list = text:match("^([^:]+):?(.*)$")
    if not action then
      client.fail(EXIT.USAGE, ("invalid --grant %q; expected ACTION or ACTION:PATTERN[,PATTERN...]"):format(text))
    end
    local patterns = {}
    for pattern in list:gmatch("[^,]+") do
      patterns[#patterns + 1] = pattern
    end
    grants[i] = { action = action, patterns = #patterns > 0 and patterns or nil }
  end
  return grants
end

local function show_grants(user)
  local texts = {}
  for i, grant in ipairs(user.grants or {}) do
    local patterns = table.concat(grant.patterns or {}, ",")
    texts[i] = patterns == "" and grant.action or grant.action .. ":" .. patterns
  end
  if user.root then
    table.insert(texts, 1, "root")
  end
  return #texts > 0 and table.concat(texts, " ") or nil
end

-- Whether a grant has this action, with this pattern or a prefix that covers it.
---@param grants table[]
---@param action string
---@param pattern string? nil for an action without patterns
---@return boolean
local function has_grant(grants, action, pattern)
  for _, grant in ipairs(grants) do
    if grant.action == action then
      if not pattern then
        return grant.patterns == nil
      end
      for _, granted in ipairs(grant.patterns or {}) do
        local prefix = granted:match("^(.*)%*$")
        if granted == pattern or prefix and pattern:sub(1, #prefix) == prefix then
          return true
        end
      end
    end
  end
  return false
end

-- Returns the part of `grants` that `others` lack, with one grant for each pattern.
---@param grants table[]
---@param others table[]
---@return table[]
local function subtract_grants(grants, others)
  local rest = {}
  for _, grant in ipairs(grants) do
    if not grant.patterns and not has_grant(others, grant.action) then
      table.insert(rest, grant)
    end
    for _, pattern in ipairs(grant.patterns or {}) do
      if not has_grant(others, grant.action, pattern) then
        table.insert(rest, { action = grant.action, patterns = { pattern } })
      end
    end
  end
  return rest
end

-- The API replaces all grants, so the write is conditional. Otherwise it could bring back a grant that another admin
-- has just removed.
---@param c table
---@param user table
---@param etag string of the response that had the user
---@param added table[]
---@return table user
---@return table response
local function add_grants(c, user, etag, added)
  local grants = json.array{ table.unpack(user.grants or {}) }
  for _, grant in ipairs(subtract_grants(added, grants)) do
    table.insert(grants, grant)
  end
  return c:if_match(etag):call("PUT", user_path(user.username, "grants"), { grants = grants })
end

local function time_of(ms)
  return ms and ms > 0 and os.date("!%Y-%m-%d %H:%M:%S UTC", ms // 1000) or nil
end

-- ---- passwords ----

local function ask_twice(name)
  local one, why = term.secret(("new password for %s: "):format(name))
  if not one then
    client.fail(EXIT.USAGE, (why or "no password was given")
      .. "; use --user-password-file or --user-password-stdin")
  end
  if one ~= term.secret("repeat the password: ") then
    client.fail(EXIT.FAILED, "the two passwords differ; nothing was done")
  end
  return one
end

-- One's own comes first, if it must be asked for: in the order in which people think of them.
local function read_password(c, call, name)
  c:password()
  local path = call.options["user-password-file"]
  if path and call.options["user-password-stdin"] then
    client.fail(EXIT.USAGE, "use --user-password-file or --user-password-stdin, not both")
  end
  if call.options["user-password-stdin"] and call.global["password-stdin"] then
    client.fail(EXIT.USAGE, "use only one of --password-stdin and --user-password-stdin")
  end
  if not path and not call.options["user-password-stdin"] then
    return ask_twice(name)
  end
  local password, problem = credentials.read_password(path)
  return password or client.fail(EXIT.USAGE, (path and "--user-password-file: " or "") .. problem)
end

-- ---- the verbs ----

return function(verb, kit)
  verb{
    name = "users list",
    alias = "users",
    about = "List users and their grants",
    example = "veena users",
    run = function(c, call)
      local users, answer = c:call("GET", "/v1/users")
      output.answer(call, users, answer, function()
        local rows = {}
        for i, u in ipairs(users) do
          rows[i] = { u.username, show_grants(u), time_of(u.created_at_ms) }
        end
        output.table({ "NAME", "GRANTS", "CREATED" }, rows)
      end)
    end,
  }

  verb{
    name = "users get",
    args = { "NAME" },
    about = "Show a user",
    example = "veena users get ann",
    run = function(c, call)
      local user, answer = c:call("GET", user_path(call.args[1]))
      output.answer(call, user, answer, function(u)
        output.facts{
          { "name", u.username }, { "grants", show_grants(u) }, { "created", time_of(u.created_at_ms) },
          { "changed", time_of(u.updated_at_ms) },
        }
      end)
    end,
  }

  verb{
    name = "users create",
    args = { "NAME" },
    options = { GRANT_OPTION, table.unpack(PASSWORD_OPTIONS) },
    about = "Create a user",
    example = "veena users create ann --grant 'create:orders*' --grant observe",
    run = function(c, call)
      local name = call.args[1]
      local grants = read_grants(call.options.grant)
      local body = { username = name, password = read_password(c, call, name), grants = grants }
      local user, answer = c:call("POST", "/v1/users", body)
      output.answer(call, user, answer, function(u)
        print(("created %s: %s"):format(u.username, show_grants(u) or "no grants"))
      end)
    end,
  }

  verb{
    name = "users grant",
    args = { "NAME" },
    options = {
      GRANT_OPTION,
      { name = "add", kind = "flag", help = "Keep the user's other grants" },
      { name = "none", kind = "flag", help = "Remove all grants" },
    },
    about = "Replace all of a user's grants, or add to them",
    example = "veena users grant ann --grant 'produce:orders' --grant 'consume:*'",
    run = function(c, call)
      local given = call.options.grant
      if call.options.add and (call.options.none or not given) then
        client.fail(EXIT.USAGE, "users grant: --add needs --grant, and cannot be combined with --none")
      elseif (given == nil) == (call.options.none == nil) then
        client.fail(EXIT.USAGE, "users grant: list all of the user's grants with --grant, or use --none")
      end
      local grants = read_grants(given)
      local user, answer = c:call("GET", user_path(call.args[1]) .. "?consistency=leader")
      local before = show_grants(user)
      if call.options.add then
        user, answer = add_grants(c, user, answer.headers.etag, grants)
      else
        user, answer = c:call("PUT", user_path(call.args[1], "grants"), { grants = grants })
      end
      logins.warn_of_lockout(c, call.args[1])
      output.answer(call, user, answer, function(u)
        print(("%s now has: %s"):format(u.username, show_grants(u) or "no grants"))
        if before and before ~= show_grants(u) and not call.options.add then
          io.stderr:write("this replaced: ", output.clean(before), "\n")
        end
      end)
    end,
  }

  verb{
    name = "users passwd",
    args = { "NAME" },
    options = PASSWORD_OPTIONS,
    about = "Change a user's password",
    example = "veena --user ann users passwd ann",
    run = function(c, call)
      local name = call.args[1]
      -- Of oneself the old one is needed; it is the one that the command was given, or asks for now.
      local current = call.global.user == name and c:password() or nil
      local body = { new_password = read_password(c, call, name), current_password = current }
      if current then -- Afterwards, this command's own login would be refused.
        logins.warn_of_users(c, "password", function(login) return login.username == name and not login.token_id end)
      end
      c:call("PUT", user_path(name, "password"), body)
      if not current then
        logins.warn_of_lockout(c, name)
      end
      if not call.global.json then
        print("changed the password of " .. name)
      end
    end,
  }

  verb{
    name = "users delete",
    args = { "NAME" },
    options = { changes.DRY_RUN },
    about = "Delete a user; only admins can then change their topics",
    example = "veena users delete ann",
    run = function(c, call)
      local name = call.args[1]
      logins.warn_of_users(c, "user", function(login) return login.username == name end)
      changes.remove(c, call, user_path(name), {
        confirm = kit.confirm, question = ("delete user %q?"):format(name),
        what = "deleting user " .. name, done = "deleted " .. name,
      })
    end,
  }
end
