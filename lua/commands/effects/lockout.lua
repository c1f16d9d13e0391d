-- Find the live brokers and workers that a change of credentials would lock out.
--
-- The guard runs this review for every request, and the change is read from the request itself. A command therefore
-- cannot forget to declare one.

local client = require "veena.client"
local grants = require "veena.commands.grants"
local http = require "veena.http"

local NAMES_SHOWN = 5

---@class veena.CredentialChange
---@field kind "grants"|"password"|"user"|"token" what is replaced or removed
---@field username? string
---@field token_id? string
---@field grants? veena.Grant[] the new ones

---@class veena.Login a record of GET /v1/logins
---@field member string
---@field live boolean
---@field username string
---@field token_id? string
---@field problem? string
---@field topics? string[] those with which a worker has registered, if it has a pattern

---@param segment string? of a path
---@return string?
local function unescape(segment)
  return segment and (segment:gsub("%%(%x%x)", function(hex) return string.char(tonumber(hex, 16)) end))
end

---@param request { method: string?, path: string?, body: any }
---@return veena.CredentialChange?
local function change_of(request)
  local route = ("%s %s"):format(request.method, request.path):match("^[^?]*")
  local token_id = unescape(route:match("^DELETE /v1/tokens/([^/]+)$"))
  local deleted = unescape(route:match("^DELETE /v1/users/([^/]+)$"))
  local username, part = route:match("^PUT /v1/users/([^/]+)/(%a+)$")
  if token_id then
    return { kind = "token", token_id = token_id }
  elseif deleted then
    return { kind = "user", username = deleted }
  elseif part == "password" then
    return { kind = "password", username = unescape(username) }
  elseif part == "grants" then
    return { kind = "grants", username = unescape(username), grants = request.body.grants }
  end
  return nil
end

---A token outlives its user's password. A login that is already refused loses nothing by new grants.
---@param login veena.Login
---@param change veena.CredentialChange
---@return boolean
local function is_concerned(login, change)
  if change.kind == "token" then
    return login.token_id == change.token_id
  elseif login.username ~= change.username then
    return false
  elseif change.kind == "password" then
    return login.token_id == nil
  end
  return change.kind == "user" or login.problem == nil
end

---@param given veena.Grant[]
---@param pattern string
---@return boolean
local function has_grant_within(given, pattern)
  local wanted = { { action = "work", patterns = { pattern } } }
  for _, grant in ipairs(given) do
    for _, granted in ipairs(grant.patterns or {}) do
      if grants.covers(wanted, grant.action, granted) then
        return true
      end
    end
  end
  return false
end

---A worker needs each topic that it names, and any part of its patterns. The server's rule is find_missing_grant in
---src/service/auth/logins.c.
---@param given veena.Grant[]
---@param member table
---@param login veena.Login
---@return boolean
local function may_serve(given, member, login)
  if grants.covers(given, "admin") then
    return true
  elseif member.kind ~= "worker" then
    return grants.covers(given, "member", member.id)
  end
  local has_work = false
  for _, topic in ipairs(login.topics or member.topics or {}) do
    if grants.covers(given, "work", topic) or has_grant_within(given, topic) then
      has_work = true
    elseif topic:sub(-1) ~= "*" then
      return false
    end
  end
  return has_work
end

---@param ids string[]
---@param noun string
---@return string such as "2 live brokers (b1, b2)"
local function describe(ids, noun)
  local names = table.concat(ids, ", ", 1, math.min(#ids, NAMES_SHOWN))
  if #ids > NAMES_SHOWN then
    names = names .. ", ..."
  end
  if #ids > 1 then
    noun = noun .. "s"
  end
  return ("%d live %s (%s)"):format(#ids, noun, names)
end

---A server of 0.8.0 lists logins only to an admin, yet users may change their own password. Only a dry run
---reports that.
---@param c table
---@param call table
---@return veena.Login[]
local function read_logins(c, call)
  local body, failure = client.try(c.call, c, "GET", client.path("/v1/logins", { consistency = "leader" }))
  if body then
    return body.logins
  end
  local status = failure and failure.answer and failure.answer.status
  if call.options["dry-run"] or call.options["exit-code"] or status ~= 403 then
    error(failure, 0)
  end
  return {}
end

---A user who may not list the members knows them only from the logins.
---@param c table
---@param logins veena.Login[]
---@return table[]
local function read_members(c, logins)
  local body, failure = client.try(c.call, c, "GET", client.path("/v1/cluster/members", { consistency = "leader" }))
  if body then
    return body.members
  elseif not (failure and failure.answer and failure.answer.status == 403) then
    error(failure, 0)
  end
  local members = {}
  for _, login in ipairs(logins) do
    table.insert(members, { id = login.member, kind = "member" })
  end
  return members
end

---The server refuses to change the root user's grants.
---@param c table
---@param change veena.CredentialChange
---@return boolean
local function is_refused(c, change)
  if change.kind ~= "grants" then
    return false
  end
  local path = client.path("/v1/users/" .. http.escape(change.username), { consistency = "leader" })
  return c:call("GET", path).root == true
end

---@param c table
---@param logins veena.Login[]
---@param change veena.CredentialChange
---@return string? members such as "2 live brokers (b1, b2) and 1 live worker (w-...)"
local function describe_locked_out(c, logins, change)
  local concerned = {}
  for _, login in ipairs(logins) do
    if login.live and is_concerned(login, change) then
      concerned[login.member] = login
    end
  end
  if not next(concerned) or is_refused(c, change) then
    return nil
  end
  local ids = { broker = {}, worker = {}, member = {} }
  for _, member in ipairs(read_members(c, logins)) do
    local login = concerned[member.id]
    if login and not (change.grants and may_serve(change.grants, member, login)) then
      table.insert(ids[member.kind] or ids.broker, member.id)
    end
  end
  local parts = {}
  for _, noun in ipairs{ "broker", "worker", "member" } do
    if ids[noun][1] then
      table.insert(parts, describe(ids[noun], noun))
    end
  end
  return parts[1] and table.concat(parts, " and ")
end

---@param change veena.CredentialChange
---@param members string
---@return veena.Effect
local function effect_of(change, members)
  local message = ("after this change, %s can no longer log in, and will stop serving; see `veena logins`")
    :format(members)
  if change.kind == "user" or change.kind == "token" then
    message = ("this %s is in use by %s; without a new login, they stop serving"):format(change.kind, members)
  end
  return { code = "lockout", message = message, asks = "always" }
end

---@type veena.Reviewer
return {
  subject = "which members would be locked out",
  is_required = true,
  find = function(c, call, request)
    local effects = {}
    local logins
    for _, step in ipairs(request.steps or { request }) do
      local change = change_of(step)
      if change then
        logins = logins or read_logins(c, call)
        local members = describe_locked_out(c, logins, change)
        if members then
          table.insert(effects, effect_of(change, members))
        end
      end
    end
    return effects
  end,
}
