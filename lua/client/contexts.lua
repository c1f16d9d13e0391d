-- Named contexts, and the choice of URLs, CA and credentials from flags, the environment and a context.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local credentials = require "veena.client.credentials"
local files = require "veena.client.files"
local json = require "veena.json"
local json_errors = require "veena.text.json_errors"

local DEFAULT_URL = "http://127.0.0.1:7942"
local VARIABLES = { url = "VEENA_URL", cacert = "VEENA_CACERT", user = "VEENA_USER", password = "VEENA_PASSWORD",
  token = "VEENA_TOKEN", ["token-file"] = "VEENA_TOKEN_FILE", ["password-file"] = "VEENA_PASSWORD_FILE" }

local contexts = { FIELDS = { "url", "cacert", "user", "password-file", "token-file" } }

---@class contexts.File
---@field current string?
---@field contexts table<string, table<string, string>>

local function getenv(name)
  local value = os.getenv(name)
  return value ~= "" and value or nil
end

local function file_path()
  local base = getenv("XDG_CONFIG_HOME") or getenv("HOME") and getenv("HOME") .. "/.config"
  return base and base .. "/veena/contexts.json"
end

local function find_problem(saved)
  if type(saved) ~= "table" or type(saved.contexts) ~= "table" or type(saved.current or "") ~= "string" then
    return 'expected {"current": NAME, "contexts": {NAME: {"url": URL, ...}}}'
  end
  local known = " " .. table.concat(contexts.FIELDS, " ") .. " "
  for name, context in pairs(saved.contexts) do
    if type(name) ~= "string" or type(context) ~= "table" or not context.url then
      return ("context %q needs a url"):format(name)
    end
    for field, value in pairs(context) do
      if type(value) ~= "string" or not known:find(" " .. field .. " ", 1, true) then
        return ("context %q: invalid field %q; expected strings named%s"):format(name, field, known:sub(1, -2))
      end
    end
  end
end

---@return contexts.File
function contexts.read()
  local path = file_path()
  local text = path and files.exists(path) and files.read(path)
  if not (text and text:find("%S")) then
    return { contexts = {} }
  end
  local saved, problem = json.decode(text)
  problem = json_errors.describe(text) or problem or find_problem(saved)
  if problem then
    client.fail(EXIT.USAGE, ("%s: %s"):format(path, problem))
  end
  return saved
end

---@param saved contexts.File
function contexts.write(saved)
  local path = file_path() or client.fail(EXIT.USAGE, "cannot save contexts; set HOME or XDG_CONFIG_HOME")
  local part = ("%s.%x"):format(path, math.random(0))
  files.make_directory(tostring(path):match("^(.*)/"), true)
  files.write(part, json.encode(saved) .. "\n")
  local ok, problem = os.rename(part, tostring(path))
  if not ok then
    os.remove(part)
    client.fail(EXIT.FAILED, ("cannot replace %s: %s"):format(path, problem))
  end
end

---@param saved contexts.File
---@param name string
---@return table<string, string>
function contexts.find(saved, name)
  if not saved.contexts[name] then
    client.fail(EXIT.USAGE, ("no context %q; `veena contexts` lists them"):format(name))
  end
  return saved.contexts[name]
end

---@param context { url: string, cacert: string? }
---@param urls string
---@return boolean
function contexts.has_urls(context, urls)
  local own = "," .. table.concat(client.split_urls(context.url, context.cacert), ",") .. ","
  for _, url in ipairs(client.split_urls(urls, context.cacert)) do
    if not own:find("," .. url .. ",", 1, true) then
      return false
    end
  end
  return true
end

-- Only --context sends a context's credentials to a URL outside that context.
local function choose_context(flags, env)
  local named = flags.context or getenv("VEENA_CONTEXT")
  local url = not flags.context and (flags.url or not named and env.url)
  if url and not pcall(contexts.read) then
    return nil
  end
  local saved = contexts.read()
  local name = named or saved.current
  if name and (not url or saved.contexts[name] and contexts.has_urls(saved.contexts[name], url)) then
    return name, contexts.find(saved, name), named ~= nil
  end
end

local function decode_percent(text)
  return (text:gsub("%%(%x%x)", function(hex) return string.char(tonumber(hex, 16)) end))
end

-- A slash, comma or space in a password would turn its first part into a port, which messages show.
local function check_logins(urls)
  for _, url in ipairs(urls:find("@") and client.split_urls(urls) or {}) do
    local authority, path = url:match("://([^/]*)(.*)$")
    if path:find("[^/]@") or authority:match("[^]@]*$"):find(":%d*%D") then
      client.fail(EXIT.USAGE, "invalid URL; in a password, write / as %2F and a comma as %2C, or use --password-file")
    end
  end
end

-- A copy of `source` whose URL and user name hold no password, so that messages can show them.
local function separate_password(source)
  local layer = setmetatable({}, { __index = source })
  check_logins(source.url or "")
  layer.url = source.url and source.url:gsub("([^/,%s]+)@", function(login)
    layer.user = layer.user or decode_percent(login)
    return ""
  end)
  if layer.user and layer.user:find(":") then
    layer.user, layer.password = layer.user:match("^(.-):(.*)$")
  end
  return layer
end

-- Copies `fields` from the first layer that has any of them.
local function inherit(global, layers, ...)
  for _, layer in ipairs(layers) do
    local found = false
    for _, field in ipairs{ ... } do
      global[field], found = layer[field], found or layer[field] ~= nil
    end
    if found then
      return
    end
  end
end

-- Returns the options that a printed command needs to reach the same cluster with the same login. None is a secret.
---@param flags table the global options as typed, without a password in the URL or the user
---@return string[] words the options and their values
local function list_connection_words(flags)
  local words = {}
  for _, field in ipairs{ "context", table.unpack(contexts.FIELDS) } do
    if flags[field] then
      table.insert(words, "--" .. field)
      table.insert(words, flags[field])
    end
  end
  return words
end

-- Returns the global options with the connection settings filled in.
---@param flags table the global options as typed
---@return table global
function contexts.resolve(flags)
  local global, env = {}, {}
  for name, value in pairs(flags) do
    global[name] = value
  end
  for field, variable in pairs(VARIABLES) do
    env[field] = getenv(variable)
  end
  env.url = os.getenv("VEENA_URL") -- An empty one is an error, not a reason to use another cluster.
  local name, context, is_named = choose_context(flags, env)
  local layers = { separate_password(flags), is_named and {} or separate_password(env),
    separate_password(context or {}), { url = DEFAULT_URL, password = env.password } }
  global.context = name
  global.typed_connection = list_connection_words(layers[1])
  inherit(global, layers, "url")
  inherit(global, layers, "cacert")
  if flags["password-file"] or flags["password-stdin"] then
    inherit(global, layers, "user")
  else
    inherit(global, layers, "user", "token", "token-file")
  end
  if global.user ~= layers[3].user or not global.user then
    table.remove(layers, 3)
  end
  inherit(global, layers, "password", "password-file", "password-stdin")
  if not global.url:find("[^,%s]") then
    client.fail(EXIT.USAGE, "--url (or VEENA_URL) is empty; use http://HOST:PORT")
  end
  global["learn-servers"] = flags["learn-servers"] or getenv("VEENA_LEARN_SERVERS") or "on"
  if global["learn-servers"] ~= "on" and global["learn-servers"] ~= "off" then
    client.fail(EXIT.USAGE, "VEENA_LEARN_SERVERS must be on or off")
  end
  local ok, problem = credentials.load(global)
  if not ok then
    -- A missing file may be on a late mount, and the units do not restart after a usage error.
    local path = global["token-file"] or global["password-file"]
    client.fail(path and not files.exists(path) and EXIT.FAILED or EXIT.USAGE, problem)
  end
  return global
end

-- "ann@prod", for prompts; nil without a context.
---@param global table
---@return string?
function contexts.label(global)
  return global.context and (global.user and global.user .. "@" or "") .. global.context
end

return contexts
