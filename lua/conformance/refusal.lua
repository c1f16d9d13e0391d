-- Responds to a request in place of a server, as one does that is overloaded, old or behind.

local http_parser = require "veena.conformance.http_parser"
local json = require "veena.json"

local RESPONSE = "HTTP/1.1 %d Refused\r\nX-Veena-Node: n1\r\nContent-Type: application/json\r\nConnection: close\r\n" ..
  "%sContent-Length: %d\r\n\r\n%s"
local MESSAGE = "refused by the conformance tester"

-- Takes a request's body and first line. Returns the status, the body, and optionally the id of the cluster.
---@alias conformance.Respond fun(body: table, line: string): integer, table|string, string?

local refusal = {}

---@param status integer
---@param code string
---@return conformance.Respond
function refusal.error(status, code)
  return function() return status, { code = code, error = MESSAGE } end
end

-- A fault's `respond` that fails each report of a request that itself succeeds.
---@param body table
---@return integer status
---@return table body
function refusal.each_report(body)
  local results = {}
  for i in ipairs(body.reports or {}) do
    results[i] = { code = "overloaded", error = MESSAGE }
  end
  return 200, { reports = json.array(results) }
end

-- Returns a function that takes the bytes of one request, and calls `send` once it is complete.
---@param respond conformance.Respond?
---@param send fun(response: string)
---@return fun(bytes: string): boolean
function refusal.new(respond, send)
  respond = respond or refusal.error(503, "overloaded")
  local parts, line = {}, ""
  return http_parser.new{
    head = function(head) line = head.line end,
    body = function(bytes) parts[#parts + 1] = bytes end,
    finish = function()
      local request = json.decode(table.concat(parts))
      local status, body, cluster = respond(type(request) == "table" and request or {}, line)
      local text = type(body) == "string" and body or json.encode(body)
      send(RESPONSE:format(status, cluster and "X-Veena-Cluster: " .. cluster .. "\r\n" or "", #text, text))
    end,
  }
end

return refusal
