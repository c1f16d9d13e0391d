-- The password or bearer token that requests carry, and the files that they come from.

local secrets = require "veena.secrets"

local FILE_MAX = 4096
local PASSWORD_MAX = 72

local credentials = {}

local function first_line(text)
  return secrets.clean(text):match("^[^\n]*")
end

-- Without a path, or for "-", reads one line of standard input and leaves the rest for the command.
---@param path string?
---@return string? text
---@return string? problem
---@return boolean? seekable false for a pipe, which can be read only once
local function read(path)
  if not path or path == "-" then
    return io.read("L") or ""
  end
  local file <close>, problem = io.open(path, "rb")
  if not file then
    return nil, problem
  end
  local seekable = file:seek("cur") ~= nil
  local text, failure = file:read(seekable and FILE_MAX or "L")
  if failure then
    return nil, path .. ": " .. failure
  end
  return text or "", nil, seekable
end

-- Reads the first line that is not blank, without a BOM or line end.
---@param path string? nil for standard input
---@return string? password
---@return string? raw the file's bytes, or the problem
function credentials.read_password(path)
  local text, problem = read(path)
  if not text then
    return nil, problem
  end
  local password = first_line(text)
  if password == "" or password:find("\0", 1, true) then
    return nil, (path or "standard input") .. (password == "" and " is empty" or " is not UTF-8 text; save it as UTF-8")
  end
  return password, text
end

-- Release 0.1.0 hashed a file's BOM and CR as part of the password, and its daemon also hashed further lines. The raw
-- line goes first: newer servers compare it both as it is and cleaned, so it costs no failed login.
local function password_forms(password, text)
  local forms, seen = {}, {}
  for _, form in ipairs{ text:match("^[^\n]*"), password, (text:gsub("\n$", "")) } do
    local is_usable = #form <= PASSWORD_MAX and not form:find("\0", 1, true) and first_line(form) == password
    if not seen[form] and (is_usable or form == password) then
      forms[#forms + 1], seen[form] = form, true
    end
  end
  return forms
end

-- The result goes into a header, so it is limited to the characters of RFC 6750.
local function parse_token(text)
  return first_line(text):match("^%s*([%w._~+/=-]+)%s*$")
end

local function load_token(global, path)
  local text, problem, seekable = global.token, nil, nil
  if path then
    text, problem, seekable = read(path)
  end
  global.token, global.token_path = text and parse_token(text), seekable and path or nil
  if global.token then
    return true
  end
  return nil, problem and "--token-file: " .. problem
    or (path or "VEENA_TOKEN") .. " does not contain a token; create one with `veena tokens create`"
end

-- Sets global.token or global.password. contexts.resolve has chosen between flags, environment and context.
---@param global table the global options
---@return boolean? ok
---@return string? problem
function credentials.load(global)
  local reads_password = global["password-file"] or global["password-stdin"]
  if global["token-file"] or global.token then
    global.user = nil
    return load_token(global, global["token-file"])
  elseif not reads_password then
    return true
  end
  local password, text = credentials.read_password(global["password-file"])
  if not password then
    return nil, (global["password-file"] and "--password-file: " or "--password-stdin: ") .. text
  end
  global.password_forms, global.password_form = password_forms(password, text), 1
  global.password = global.password_forms[1]
  return true
end

-- Keeps the last token while the file is missing or empty, as it is during a replacement.
local function reload_token(global)
  local before = global.token
  global.token = global.token_path and parse_token(read(global.token_path) or "") or before
  return global.token ~= before
end

-- Adds the credentials to the argument of http.request or http.start, and returns it.
---@param global table
---@param request table
---@return table request
function credentials.apply(global, request)
  if global.token then
    reload_token(global)
    request.headers = { "Authorization: Bearer " .. global.token, table.unpack(request.headers or {}) }
  else
    request.user, request.password = global.user, global.password
  end
  return request
end

-- Call after a rejected login. True: there are other credentials to try, so send the request again.
---@param global table
---@return boolean
function credentials.retry(global)
  if not global.password_forms then
    return reload_token(global)
  end
  global.password_form = global.password_form % #global.password_forms + 1
  global.password = global.password_forms[global.password_form]
  return global.password_form > 1
end

-- The message for a 401.
---@param global table
---@return string
function credentials.rejected(global)
  if global.token then
    return "the token is unknown, revoked or expired; an admin can create one with `veena tokens create`"
  elseif not global.user then
    return "authentication required; log in with --user NAME or --token-file FILE"
  elseif (global.password or "") == "" then
    return ("no password was given for %q; use --password-file or VEENA_PASSWORD"):format(global.user)
  end
  return ("wrong password, or no user %q"):format(global.user)
end

return credentials
