-- Run one HTTP request, and abandon it if the server hangs.
--
-- A timeout alone cannot tell a slow request from a frozen server. So while a request is silent, a second connection
-- probes /healthz, and the request continues for as long as the probes succeed.

local http = require "veena.http"
local term = require "veena.term"

local PROBE_TIMEOUT_MS = 3000
local POLL_MS = 100

local transport = {}

---@param target failover.Target
---@param cacert string?
---@param limit_ms integer? an upper bound on the probe's timeout
---@return table request
function transport.probe(target, cacert, limit_ms)
  return { method = "GET", url = target.url .. "/healthz", cacert = cacert, resolve = target.resolve,
    pool = target.links.requests, no_proxy = target.no_proxy,
    timeout_ms = math.min(PROBE_TIMEOUT_MS, limit_ms or PROBE_TIMEOUT_MS) }
end

---@class transport.Limits
---@field probe table? the request that checks the server
---@field probe_after_s number? the silence before each probe
---@field silence_s number? the silence after which the request fails, even if the server is alive

-- Takes and returns the same values as http.request. It sets `request.ip` to the address that it has connected to.
---@param request table
---@param limits transport.Limits
---@return table? response
---@return "unreachable"|"broken"|nil kind
---@return string? message
function transport.run(request, limits)
  local transfer <close> = http.start(request)

  -- Returns the results of http.read for the request. Returns nil at `deadline`, or with the result of the probe.
  local function await(deadline, probe_request)
    local probe <close> = probe_request and http.start(probe_request)
    while true do
      local result, detail, kind = http.read(transfer, request.on_body)
      request.ip = http.remote_ip(transfer)
      local health = probe and http.read(probe)
      if result ~= nil then
        return result, detail, kind
      elseif health ~= nil or term.monotonic() >= deadline then
        return nil, health
      end
      http.wait(nil, POLL_MS)
    end
  end

  local heard = term.monotonic()
  local headers
  while true do
    local deadline = heard + (limits.silence_s or math.huge)
    local probe_at = limits.probe and term.monotonic() + limits.probe_after_s or deadline
    local result, detail, kind = await(math.min(probe_at, deadline))
    if result == nil and probe_at < deadline then
      result, detail, kind = await(deadline, limits.probe)
    end
    if type(result) == "string" then
      headers = headers or http.headers(transfer)
      if request.on_body(result, detail, headers) == false then
        return nil, "broken", "the stream was closed by its reader"
      end
      heard = term.monotonic()
    elseif result then
      return result
    elseif result == false then
      return nil, kind, detail
    elseif not detail then
      return nil, "broken", ("no response for %.0f s"):format(term.monotonic() - heard)
    end
  end
end

return transport
