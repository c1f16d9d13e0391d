-- Requests to veena, with the URLs, credentials and CA certificate that the command was given.
--
-- Each request is tried once, with a short timeout, so that a hung server does not cost the lease. After a failure the
-- next request goes to the next server. Each priority has its own few requests in flight, so a heartbeat never queues
-- behind those of partitions.

local client = require "veena.client"
local credentials = require "veena.client.credentials"
local failover = require "veena.client.failover"
local http = require "veena.http"
local json = require "veena.json"
local loop = require "veena.member.loop"
local output = require "veena.text.output"
local servers = require "veena.member.servers"

local TIMEOUT_S = 3
local IN_FLIGHT_MAX = 8 -- per priority
local HEDGED_SENDS = 6 -- within one timeout
local STREAM_POLL_S = 0.2
local STREAM_SILENCE_S = 15 -- A server sends a progress line every 10 s.

---@class member.Api
---@field member string the broker's id
---@field session string|false|nil sent with every request; false once a broker's has ended
local api = { member = "", path = client.path }

local last_failure = {} -- by action; a repeated failure is logged once
local take_slot = { urgent = loop.semaphore(IN_FLIGHT_MAX), normal = loop.semaphore(IN_FLIGHT_MAX),
  bulk = loop.semaphore(IN_FLIGHT_MAX) }

-- Where the log goes. `veena worker` replaces this with a function that never blocks.
---@type fun(line: string)
api.write_log = function(line) io.stderr:write(line) end

---@param format string
---@param ... any
function api.log(format, ...)
  api.write_log(("%s %s: %s\n"):format(os.date("!%H:%M:%S"), api.member, output.clean(format:format(...))))
end

local function note_result(action, code, message)
  if code and code ~= last_failure[action] then
    api.log("cannot %s: %s", action, message or code)
  end
  last_failure[action] = code
end

-- pcall that logs the error.
---@param action string
---@param fn function
---@param ... any
---@return boolean ok
---@return any result
function api.try(action, fn, ...)
  local ok, result = pcall(fn, ...)
  note_result(action, not ok and tostring(result) or nil)
  return ok, result
end

-- A stream also ends when another request has given up on its server.
local function read_stream(transfer, on_body, target)
  local heard = loop.now()
  repeat
    local result, problem = loop.read_http(transfer, true, STREAM_POLL_S)
    if type(result) == "string" then
      heard = loop.now()
    elseif result ~= nil or loop.now() - heard > STREAM_SILENCE_S then
      return result, problem or "the server is silent"
    end
  until not on_body(result or "") or client.current.links ~= target.links
  return { status = 200, body = "" }
end

---@return string? problem why the response does not count as veena's
local function check_origin(response, target, is_stream)
  if not response.headers["x-veena-node"] then
    return ("HTTP %d from %s, which is not a veena node"):format(response.status, target.url)
  elseif is_stream and response.status == 200 then
    return "the stream has ended"
  elseif failover.is_cut_off(response) then
    return "the response was cut off"
  end
end

---@class member.Request
---@field body table?
---@field timeout_s number?
---@field is_registration boolean? no other POST is sent after the session has ended
---@field keeps_lease boolean? a registration, a heartbeat or its probe; they have their own connection
---@field expected string|table<string, boolean>|nil error codes that are not worth logging
---@field on_body? fun(bytes: string): boolean receives a stream, or "" while it is idle; false ends it

---@param options member.Request
local function send(action, method, path, options)
  if method == "POST" and api.session == false and not options.is_registration then
    return nil, "unreachable", "the session has ended", {}
  end
  local c = client.current
  local headers = { "X-Veena-Client: agent" }
  headers[#headers + 1] = options.body and "Content-Type: application/json" or nil
  headers[#headers + 1] = api.session and ("X-Veena-Session: %s:%s"):format(api.member, api.session) or nil
  headers[#headers + 1] = options.keeps_lease and servers.learns and "X-Veena-Learns: true" or nil
  -- The request belongs to the session in which it was made, however long it waits for a slot.
  local _ <close> = take_slot[loop.priority()]()
  local target, password = servers.pick(c), c:password()
  local transfer <close> = http.start(credentials.apply(c.global, {
    method = method, url = target.url .. path, headers = headers, body = options.body and json.encode(options.body),
    cacert = c.global.cacert, resolve = target.resolve, no_proxy = target.no_proxy,
    pool = options.keeps_lease and target.links.heartbeats or target.links.requests,
    timeout_ms = options.on_body and 0 or math.ceil((options.timeout_s or TIMEOUT_S) * 1000),
  }))
  local response, message
  if options.on_body then
    response, message = read_stream(transfer, options.on_body, target)
  else
    response, message = loop.read_http(transfer, false)
  end
  target.ip = http.remote_ip(transfer)
  local problem = response and response.headers and check_origin(response, target, options.on_body)
  if problem then
    response, message = nil, problem
  end
  local body = response and json.decode(response.body)
  if response and response.status < 300 and type(body) ~= "table" and response.body ~= "" then
    body = { code = "bad_response", error = "the response is not a JSON object" }
  elseif response and response.status < 300 then
    note_result(action, nil)
    if options.keeps_lease and method == "POST" then
      servers.note_connection(c, target, http.remote_port(transfer))
      servers.learn(c, response.headers["x-veena-cluster"], body and body.servers)
    end
    return body or {}
  end
  body = type(body) == "table" and body or {}
  local code = type(body.code) == "string" and body.code or "unreachable"
  message = body.error or response and "HTTP status " .. response.status or message
  local expected = options.expected
  local is_expected = code == expected or type(expected) == "table" and expected[code]
  note_result(action, not is_expected and code or nil, ("%s (%s)"):format(message, code))
  if (code == "unauthenticated" or code == "throttled") and password == c.global.password then
    credentials.retry(c.global) -- The next request tries another reading of the password file.
  end
  if not response or failover.is_unusable(code) then
    servers.leave(c, target)
  elseif response.status == 401 or response.status >= 500 and code ~= "not_confirmed" then
    servers.advance(c, target)
  end
  return nil, code, message, body, response and response.status or nil
end

-- A load balancer may choose a server for each request, and keeps choosing a frozen one until its checks have failed.
-- This repeats the request while it waits, and returns the first success, or else the result of the original. The
-- others run to their end, so that a slow server costs no connections, and a frozen one is still left.
---@param options member.Request
local function send_hedged(action, method, path, options)
  local result, settled = nil, loop.signal()
  for count = 1, HEDGED_SENDS do
    loop.spawn(function()
      local own = { send(action, method, path, options) }
      if not result and (own[1] or count == 1) then
        result = own
        settled:notify()
      end
    end)
    settled:wait(count < HEDGED_SENDS and (options.timeout_s or TIMEOUT_S) / HEDGED_SENDS or nil)
    if result then
      return result[1], result[2], result[3], result[4], result[5]
    end
  end
end

---@param action string what the request is for, as the log names it
---@param method string
---@param path string
---@param options member.Request?
---@return table? body of a 2xx response
---@return string? code of a failure
---@return string? message
---@return table? refusal the body of a failure
---@return integer? status of a failure; nil without a response
function api.request(action, method, path, options)
  options = options or {}
  local is_heartbeat = options.keeps_lease and api.session and not options.is_registration
  if is_heartbeat and servers.may_be_balanced(client.current) then
    return send_hedged(action, method, path, options)
  end
  return send(action, method, path, options)
end

return api
