-- The verbs about users: who there is, what they may do, their passwords. verbs.lua hands in how verbs are made.
--
-- A password is never a word of the command line, where others on the machine could read it: it is asked for on the
-- terminal, or comes from a file or from standard input.

local EXIT = require "veena.client.exit_codes"
local cells = require "veena.records.cells"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local credentials = require "veena.client.credentials"
local grants = require "veena.commands.grants"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local question = require "veena.text.question"
local term = require "veena.term"

local PASSWORD_OPTIONS = {
  { name = "user-password-file", kind = "text", help = "Read the new password from a file" },
  { name = "user-password-stdin", kind = "flag", help = "Read that password from standard input" },
}
local UNUSED_PASSWORD = "dry run" -- A dry run does not ask for the new password.
local GRANT_OPTION = {
  name = "grant", kind = "list", help =
    "ACTION or ACTION:PATTERN[,...]; repeatable. Actions: admin, observe, member, work, create, produce, consume",
}

local function user_path(name, what)
  return "/v1/users/" .. http.escape(name) .. (what and "/" .. what or "")
end

local function show_grants(user)
  local texts = grants.describe(user.grants or {})
  if user.root then
    table.insert(texts, 1, "root")
  end
  return #texts > 0 and table.concat(texts, " ") or nil
end

local function time_of(ms)
  return ms and ms > 0 and os.date("!%Y-%m-%d %H:%M:%S UTC", ms // 1000) or nil
end

local NAME = cells.renamed("name", "username")
local GRANTS = { name = "grants", read = function(user) return rawget(user, "grants") or {} end,
  show = function(_, user) return show_grants(user) end }
local CREATED = { name = "created", read = function(user) return time_of(user.created_at_ms) end }
local CHANGED = { name = "changed", read = function(user) return time_of(user.updated_at_ms) end }
local USER_ROW = { NAME, GRANTS, CREATED }
local USER_FACTS = kinds.columns("user", { NAME, GRANTS, CREATED, CHANGED })

-- ---- passwords ----

local function ask_twice(name)
  local one, why = question.ask_password(("new password for %s: "):format(name))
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
    if call.options["dry-run"] then
      return UNUSED_PASSWORD
    end
    return ask_twice(name)
  end
  local password, problem = credentials.read_password(path)
  return password or client.fail(EXIT.USAGE, (path and "--user-password-file: " or "") .. problem)
end

-- ---- the verbs ----

---@param options table
local function check_grant_options(options)
  if options.add and options.remove then
    client.fail(EXIT.USAGE, "users grant: use --add or --remove, not both")
  end
  for _, name in ipairs{ "add", "remove" } do
    if options[name] and (options.none or not options.grant) then
      client.fail(EXIT.USAGE, ("users grant: --%s needs --grant, and cannot be combined with --none"):format(name))
    end
  end
  if (options.grant == nil) == (options.none == nil) then
    client.fail(EXIT.USAGE, "users grant: list all of the user's grants with --grant, or use --none")
  end
end

---The API replaces all grants, so --add and --remove write conditionally. Otherwise they could bring back a grant that
---another admin has just removed, or drop one that was just added.
---@param c table
---@param call table
---@return veena.Request
local function request_grants(c, call)
  check_grant_options(call.options)
  local name = call.args[1]
  local wanted = grants.parse(call.options.grant)
  local user, response = c:call("GET", user_path(name) .. "?consistency=leader")
  local request = { method = "PUT", path = user_path(name, "grants") }
  if call.options.add then
    wanted = grants.add(user.grants or {}, wanted)
    request.etag = response.headers.etag
  elseif call.options.remove then
    wanted = grants.remove(user.grants or {}, wanted)
    request.etag = response.headers.etag
  end
  call.old_grants = show_grants(user)
  request.body = { grants = wanted }
  request.what = ("changing the grants of %s from %s to %s"):format(name, call.old_grants or "none",
    show_grants{ grants = wanted } or "none")
  return request
end

return function(verb)
  verb{
    name = "users list",
    alias = "users",
    returns = "user[]",
    about = "List users and their grants",
    example = "veena users",
    run = function(c, call)
      local users, answer = c:call("GET", "/v1/users")
      output.answer(call, users, answer, function()
        output.table(cells.table(USER_ROW, users))
      end)
    end,
  }

  verb{
    name = "users get",
    args = { "NAME" },
    returns = "user",
    about = "Show a user",
    example = "veena users get ann",
    run = function(c, call)
      local user, answer = c:call("GET", user_path(call.args[1]))
      output.answer(call, user, answer, function(u)
        output.facts(cells.facts(USER_FACTS, u))
      end)
    end,
  }

  verb{
    name = "users create",
    args = { "NAME" },
    returns = "user",
    options = { GRANT_OPTION, table.unpack(PASSWORD_OPTIONS) },
    about = "Create a user",
    example = "veena users create ann --grant 'create:orders*' --grant observe",
    run = function(c, call)
      local name = call.args[1]
      local given = grants.parse(call.options.grant)
      local body = { username = name, password = read_password(c, call, name), grants = given }
      local user, answer = c:call("POST", "/v1/users", body)
      output.answer(call, user, answer, function(u)
        print(("created %s: %s"):format(u.username, show_grants(u) or "no grants"))
      end)
    end,
  }

  verb{
    name = "users grant",
    args = { "NAME" },
    returns = "user",
    options = {
      GRANT_OPTION,
      { name = "add", kind = "flag", help = "Keep the user's other grants" },
      { name = "remove", kind = "flag", help = "Remove these grants, and keep the others" },
      { name = "none", kind = "flag", help = "Remove all grants" },
    },
    about = "Replace all of a user's grants, or add or remove some",
    example = "veena users grant ann --grant 'produce:orders' --grant 'consume:*'",
    request = request_grants,
    run = function(c, call, request)
      local user, answer = guard.send(c, request)
      local before = call.old_grants
      output.answer(call, user, answer, function(u)
        print(("%s now has: %s"):format(u.username, show_grants(u) or "no grants"))
        if call.options.remove and before == show_grants(u) then
          io.stderr:write("the user had none of these grants\n")
        elseif before and before ~= show_grants(u) and not request.etag then
          io.stderr:write("this replaced: ", output.clean(before), "\n")
        end
      end)
    end,
  }

  verb{
    name = "users passwd",
    args = { "NAME" },
    returns = "dry_run",
    options = PASSWORD_OPTIONS,
    about = "Change a user's password",
    example = "veena --user ann users passwd ann",
    request = function(c, call)
      local name = call.args[1]
      -- Of oneself the old one is needed; it is the one that the command was given, or asks for now.
      local current = call.global.user == name and c:password() or nil
      return { method = "PUT", path = user_path(name, "password"), what = "changing the password of " .. name,
        body = { new_password = read_password(c, call, name), current_password = current } }
    end,
    run = function(c, call, request)
      guard.send(c, request)
      if not call.global.json then
        print("changed the password of " .. call.args[1])
      end
    end,
  }

  verb{
    name = "users delete",
    args = { "NAME" },
    returns = "dry_run",
    about = "Delete a user; only admins can then change their topics",
    example = "veena users delete ann",
    request = function(_, call)
      local name = call.args[1]
      return { method = "DELETE", path = user_path(name), what = "deleting user " .. name,
        question = ("delete user %q?"):format(name), show_dry_run = changes.show_fallout }
    end,
    run = function(c, call, request)
      local body, answer = guard.send(c, request)
      output.answer(call, body, answer, function()
        print("deleted " .. call.args[1])
      end)
    end,
  }
end
