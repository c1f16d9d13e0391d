-- Which server a client uses, and when it leaves one. See "Connecting to the servers" in docs/reference/protocol.md.

local addresses = require "veena.client.addresses"
local http = require "veena.http"
local json = require "veena.json"

local NOT_READY = { no_leader = true, not_ready = true, stale = true, stopped = true }

local failover = {}

---@class failover.Links the connections of a client between two failures
---@field requests table a pool
---@field heartbeats table a pool, so that no other request takes the connection that has been found to work

---@class failover.Target where one request goes
---@field url string
---@field at integer the position in the configured URLs
---@field resolve string?
---@field no_proxy boolean? it is a learned address, and the configured ones are reached without a proxy
---@field links failover.Links
---@field ip string? the address that it was connected to

---@param c table the client
---@return failover.Links
function failover.links(c)
  c.links = c.links or { requests = http.pool(), heartbeats = http.pool() }
  return c.links
end

-- Closes the client's connections. Streams end when they see that `c.links` has changed.
---@param c table
function failover.drop(c)
  if c.links then
    c.links.requests:close()
    c.links.heartbeats:close()
  end
  c.links = nil
end

---@param c table
---@param sleep fun(seconds: number) waits for a DNS lookup
---@return failover.Target
function failover.pick(c, sleep)
  addresses.refresh(c.urls)
  addresses.await(c.learned_url or c.urls[c.at], sleep)
  local url = c.learned_url or c.urls[c.at]
  return { url = url, at = c.at, resolve = addresses.resolve(url), links = failover.links(c),
    no_proxy = c.learned_url ~= nil and c.is_direct }
end

-- Returns how many requests it takes to try every configured address.
---@param c table
---@return integer
function failover.count(c)
  local most = 1
  for _, url in ipairs(c.urls) do
    most = math.max(most, #addresses.list(url))
  end
  return most * #c.urls
end

-- Returns whether a proxy has passed on only the start of a JSON body, as if that were all.
---@param response table
---@return boolean
function failover.is_cut_off(response)
  local body = response.body
  local is_json = body:find("^[{[]") or response.status == 200 and body == "" and not response.headers["content-length"]
  return is_json and body:sub(-1) ~= "\n" and json.decode(body) == nil or false
end

-- Returns whether an error code of veena means that the server cannot serve this client at all.
---@param code any
---@return boolean
function failover.is_unusable(code)
  return NOT_READY[code] or code == "other_cluster"
end

-- Leaves an address that has failed. Requests that were in flight together count as one failure.
---@param c table
---@param target failover.Target
---@return boolean is_first
function failover.leave(c, target)
  if target.links ~= c.links then
    return false
  end
  failover.drop(c)
  addresses.demote(target.url, target.ip)
  addresses.distrust()
  c.at, c.learned_url = target.at % #c.urls + 1, nil
  return true
end

-- Moves to the next URL after a refusal that another server might not give. The connections stay open.
---@param c table
---@param target failover.Target
---@return boolean has_left_learned whether the client was on a learned address
function failover.advance(c, target)
  if target.links ~= c.links or target.at ~= c.at or target.url ~= (c.learned_url or c.urls[c.at]) then
    return false
  end
  local was_learned = c.learned_url ~= nil
  c.at, c.learned_url = c.at % #c.urls + 1, nil
  return was_learned
end

return failover
