-- Requests to veena, with the URLs, credentials and CA certificate that `veena run` was given.
--
-- Each request is tried once, with a short timeout, so that a hung server does not cost the lease. After a failure the
-- next request goes to the next server.

local client = require "veena.client"
local http = require "veena.http"
local json = require "veena.json"

local TIMEOUT_S = 3

---@class datanode.Api
---@field member string the broker's id
---@field session string? sent with every request
local api = { member = "", path = client.path }

local last_failure = {} -- by action; a repeated failure is logged once

---@param format string
function api.log(format, ...)
  io.stderr:write(("%s %s: %s\n"):format(os.date("!%H:%M:%S"), api.member, format:format(...)))
end

---@class datanode.Request
---@field body table?
---@field timeout_s number?
---@field on_body? fun(bytes: string): boolean receives a stream, and returns false to end it

---@param action string what the request is for, as the log names it
---@param method string
---@param path string
---@param options datanode.Request?
---@return table? body of a 2xx response
---@return string? code of a failure
---@return table? response
function api.request(action, method, path, options)
  options = options or {}
  local c = client.current
  local headers = { "X-Veena-Client: datanode" }
  headers[#headers + 1] = options.body and "Content-Type: application/json" or nil
  headers[#headers + 1] = api.session and ("X-Veena-Session: %s:%s"):format(api.member, api.session) or nil
  local response, kind, message = http.request{
    method = method, url = c.urls[c.at] .. path, headers = headers, body = options.body and json.encode(options.body),
    user = c.global.user, password = c:password(), cacert = c.global.cacert,
    timeout_ms = math.ceil((options.timeout_s or TIMEOUT_S) * 1000), on_body = options.on_body,
  }
  local body = response and json.decode(response.body)
  body = type(body) == "table" and body or {}
  if (response and response.status < 300) or (options.on_body and kind == "broken") then
    last_failure[action] = nil
    return body, nil, response
  end
  local code = body.code or "unreachable"
  if code ~= last_failure[action] then
    api.log("cannot %s: %s (%s)", action, body.error or message or "unexpected response", code)
  end
  last_failure[action] = code
  if not response or response.status >= 500 or response.status == 401 or code == "other_cluster" then
    c.at = c.at % #c.urls + 1
  end
  return nil, code, response
end

return api
