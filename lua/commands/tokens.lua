-- `veena tokens`: create, list and revoke bearer tokens.

local cells = require "veena.records.cells"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

---@param ms integer?
local function format_time(ms)
  return ms and os.date("!%Y-%m-%d %H:%M:%S UTC", ms // 1000) or "never"
end

local EXPIRES = { name = "expires", read = function(record) return format_time(record.expires_at_ms) end }

local TOKEN = kinds.columns("token", {
  { name = "id" },
  cells.renamed("user", "username"),
  { name = "state", read = function(token) return token.expired and "expired" or "active" end },
  { name = "created", read = function(token) return format_time(token.created_at_ms) end },
  EXPIRES,
  { name = "note" },
})

local LOGIN = kinds.columns("login", {
  cells.renamed("broker", "member"),
  { name = "live", show = output.yes_no },
  cells.renamed("user", "username"),
  { name = "token", read = function(login) return login.token_id end, placeholder = "(password)" },
  EXPIRES,
  { name = "problem" },
})

---@param c table
---@param call table
local function create(c, call)
  local ttl_ms = call.options.ttl
  local token, response = c:call("POST", "/v1/tokens",
    { username = call.args[1], note = call.options.note, ttl_s = ttl_ms and (ttl_ms + 999) // 1000 })
  output.answer(call, token, response, function()
    print(token.token)
    io.stderr:write(("created token %s for %s; it is shown only once; expires: %s\n")
      :format(token.id, token.username, format_time(token.expires_at_ms)))
  end)
end

---@param c table
---@param call table
local function list(c, call)
  local tokens, pages = c:pages("/v1/tokens", { username = call.args[1] }, "tokens")
  output.pages(call, tokens, pages, function()
    table.sort(tokens, function(a, b) return a.created_at_ms < b.created_at_ms end)
    output.table(cells.table(TOKEN, tokens))
  end)
end

---@param c table
---@param call table
local function list_logins(c, call)
  local body, response = c:call("GET", "/v1/logins")
  output.answer(call, body.logins, response, function()
    output.table(cells.table(LOGIN, body.logins))
  end)
end

---A whole token must stay out of URLs and logs.
---@param token_or_id string
---@return string
local function id_of(token_or_id)
  return token_or_id:match("veena_(%x+)_") or token_or_id
end

---@param verb fun(command: table)
return function(verb)
  verb{
    name = "tokens list",
    alias = "tokens",
    args = { "[USER]" },
    returns = "token[]",
    about = "List bearer tokens",
    example = "veena tokens list brokers",
    run = list,
  }

  verb{
    name = "logins",
    returns = "login[]",
    about = "List the user and token that each broker uses",
    example = "veena logins",
    run = list_logins,
  }

  verb{
    name = "tokens create",
    args = { "USER" },
    returns = "token|new_token",
    options = {
      { name = "ttl", kind = "duration", help = "Lifetime, such as 90d; by default the token does not expire" },
      { name = "note", kind = "text", help = "What the token is for" },
    },
    about = "Create a bearer token with a user's permissions, and print it",
    example = "veena tokens create brokers --ttl 90d --note rack-a",
    run = create,
  }

  verb{
    name = "tokens revoke",
    args = { "ID" },
    returns = "dry_run",
    about = "Revoke a token and end its watches",
    example = "veena tokens revoke 5f0c2a9d41be7e63",
    request = function(_, call)
      local id = id_of(call.args[1])
      return { method = "DELETE", path = "/v1/tokens/" .. http.escape(id), what = "revoking token " .. id,
        question = ("revoke token %s?"):format(id) }
    end,
    run = function(c, call, request)
      guard.send(c, request)
      if not call.global.json then
        print("revoked " .. id_of(call.args[1]))
      end
    end,
  }
end
