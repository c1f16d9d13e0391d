-- Commands that manage named contexts, and `whoami`.

local EXIT = require "veena.client.exit_codes"
local cells = require "veena.records.cells"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local contexts = require "veena.client.contexts"
local files = require "veena.client.files"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

local function respond(call, method, value, show)
  output.answer(call, value, { method = method, body = json.encode(value) .. "\n" }, show)
end

kinds.declare("context", { fields = (table.concat(contexts.FIELDS, " "):gsub("-", "_")) })

local CONTEXT = kinds.columns("context", {
  { name = "name" },
  { name = "current", show = function(is_current) return is_current and "yes" or nil end },
  { name = "user", read = function(context) return context.token_file and "(token)" or rawget(context, "user") end },
  { name = "url" },
})

kinds.declare("connection", {
  fields = "context user url node cluster_id",
  columns = { cells.renamed("cluster", "cluster_id") },
})

local function record_of(saved, name)
  local record = { name = name, current = saved.current == name }
  for field, value in pairs(saved.contexts[name] or {}) do
    record[field:gsub("-", "_")] = value
  end
  return record
end

local function save(call, saved, message)
  contexts.write(saved)
  respond(call, "PUT", record_of(saved, call.args[1] or ""), function() print(message) end)
end

local function list(_, call)
  local saved, records = contexts.read(), json.array{}
  for name in pairs(saved.contexts) do
    records[#records + 1] = record_of(saved, name)
  end
  table.sort(records, function(a, b) return a.name < b.name end)
  respond(call, "GET", records, function()
    output.table(cells.table(CONTEXT, records))
  end)
end

local function get(_, call)
  local saved, name = contexts.read(), call.args[1]
  local context, facts = contexts.find(saved, name), { { "name", name } }
  for i, field in ipairs(contexts.FIELDS) do
    facts[i + 1] = { field, context[field] }
  end
  respond(call, "GET", record_of(saved, name), function() output.facts(facts) end)
end

---@param field string
---@param value string
---@return string
local function stored_value(field, value)
  if field == "url" and value:find("@") or field == "user" and value:find(":") then
    client.fail(EXIT.USAGE, "a context does not store passwords; use --user NAME with --password-file")
  elseif field == "url" or field == "user" then
    return value
  elseif value == "-" then
    client.fail(EXIT.USAGE, ("--%s of a context must be a file, not standard input"):format(field))
  end
  return files.absolute(value)
end

local function set(_, call)
  local saved, name = contexts.read(), call.args[1]
  local context = saved.contexts[name] or {}
  if not name:find("^%w[%w._-]*$") or #name > 64 then
    client.fail(EXIT.USAGE, ("invalid context name %q; use up to 64 letters, digits, '.', '_' and '-'"):format(name))
  end
  for _, field in ipairs(contexts.FIELDS) do
    local value = call.options[field] or not call.is_function and call.flags[field]
    if value then
      context[field] = value ~= "" and stored_value(field, value) or nil
    end
  end
  if not (context.url or ""):find("[^,%s]") then
    client.fail(EXIT.USAGE, "a context needs --url")
  elseif context.user and context["token-file"] then
    client.fail(EXIT.USAGE, "a context has a user or a token, not both; remove one with --user '' or --token-file ''")
  end
  saved.contexts[name] = context
  save(call, saved, "saved context " .. name
    .. (saved.current == name and "" or "; select it with " .. command_line.hint("contexts", "use", name)))
end

local function use(_, call)
  local saved, name = contexts.read(), call.args[1]
  if (name == nil) == (call.options.none == nil) then
    client.fail(EXIT.USAGE, "contexts use: specify NAME or --none")
  end
  saved.current = name and contexts.find(saved, name) and name
  if call.switch_context and name then
    call.switch_context(name)
  end
  save(call, saved, name and "the current context is " .. name or "there is no current context")
  for _, variable in ipairs{ "VEENA_CONTEXT", "VEENA_URL" } do
    if name and os.getenv(variable) and not call.switch_context then
      io.stderr:write(("veena: warning: %s overrides the current context; unset it\n"):format(variable))
    end
  end
end

local function delete(_, call)
  local saved, name = contexts.read(), call.args[1]
  contexts.find(saved, name)
  saved.contexts[name], saved.current = nil, saved.current ~= name and saved.current or nil
  save(call, saved, "deleted context " .. name)
end

local function whoami(c, call)
  local _, response = c:call("GET", "/v1/topics?limit=1") -- Every authenticated user may list topics.
  local global = call.global
  local me = { context = global.context, url = c.urls[c.at], node = response.headers["x-veena-node"],
    cluster_id = response.headers["x-veena-cluster"], user = global.user }
  local shown = me.user
  if global.token then
    me.user = c:call("GET", "/v1/whoami").user -- Only the server knows whose a token is.
    shown = me.user and me.user .. " (token)" or "(token)"
  end
  respond(call, "GET", me, function()
    output.facts{ { "context", me.context }, { "user", shown }, { "url", me.url },
      { "node", me.node }, { "cluster", me.cluster_id } }
  end)
end

---@param verb fun(definition: table)
return function(verb)
  verb{ name = "contexts list", alias = "contexts", is_local = true, run = list, returns = "context[]",
    about = "List the saved contexts", example = "veena contexts" }
  verb{ name = "contexts get", args = { "NAME" }, is_local = true, run = get, returns = "context",
    about = "Show a context", example = "veena contexts get prod" }
  verb{
    name = "contexts set", args = { "NAME" }, is_local = true, run = set, returns = "context",
    options = {
      { name = "url", kind = "text", value = "URL[,URL...]", help = "Server URLs" },
      { name = "cacert", kind = "text", value = "F", help = "CA certificates to trust for HTTPS" },
      { name = "user", kind = "text", value = "NAME", help = "User name" },
      { name = "password-file", kind = "text", value = "F", help = "File with the user's password" },
      { name = "token-file", kind = "text", value = "F", help = "File with a bearer token" },
    },
    about = "Create or change a context; an empty value removes a field",
    example = "veena contexts set prod --url https://n1:7942 --cacert ca.pem --user ann",
  }
  verb{ name = "contexts use", args = { "[NAME]" }, is_local = true, run = use, returns = "context",
    options = { { name = "none", kind = "flag", help = "Use no context by default" } },
    about = "Make a context the current one", example = "veena contexts use prod" }
  verb{ name = "contexts delete", args = { "NAME" }, is_local = true, run = delete, returns = "context",
    about = "Delete a context", example = "veena contexts delete prod" }
  verb{ name = "whoami", run = whoami, returns = "connection",
    about = "Test the connection; show its context, user and node", example = "veena whoami" }
end
