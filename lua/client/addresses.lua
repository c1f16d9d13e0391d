-- The IP addresses of the servers' host names, in the order to try. The last good ones are kept for a DNS outage.

local http = require "veena.http"
local term = require "veena.term"

local REFRESH_S = 10
local LOOKUP_WAIT_S = 0.25 -- After this, a request uses the last known addresses and the lookup goes on.
local POLL_S = 0.002

local addresses = {}

---@class addresses.Name
---@field looked_up number
---@field wait_until number
---@field ranks table<string, number> by IP address: when it last failed; an address that never has goes first

local names = {} ---@type table<string, addresses.Name> by URL

---@return addresses.Name
local function name_of(url)
  names[url] = names[url] or { looked_up = -math.huge, wait_until = -math.huge, ranks = {} }
  return names[url]
end

-- Resolves the URLs in the background, unless that was done recently.
---@param urls string[]
function addresses.refresh(urls)
  local now = term.monotonic()
  for _, url in ipairs(urls) do
    local name = name_of(url)
    local age = now - name.looked_up
    if age >= REFRESH_S then
      name.looked_up = now
      name.wait_until = age >= 2 * REFRESH_S and now + LOOKUP_WAIT_S or name.wait_until
      http.lookup(url)
    end
  end
end

-- Call when a server has failed. Any server may have moved, so the next request waits briefly for a new lookup.
function addresses.distrust()
  for _, name in pairs(names) do
    name.looked_up = -math.huge
  end
end

-- Waits briefly for a lookup, if the known addresses are old or distrusted.
---@param url string
---@param sleep fun(seconds: number)
function addresses.await(url, sleep)
  local deadline = name_of(url).wait_until
  while term.monotonic() < deadline and select(2, http.addresses(url)) do
    sleep(POLL_S)
  end
end

---@param url string
---@return string[] ips empty if the URL needs no DNS, or has never been resolved; IPv6 addresses have brackets
---@return string? host_port
function addresses.list(url)
  local host_port, text = (http.addresses(url) or ""):match("^([^:]+:%d+):(.+)$")
  local ranks, ips, positions = name_of(url).ranks, {}, {}
  for ip in (text or ""):gmatch("[^,]+") do
    table.insert(ips, ip)
    positions[ip] = #ips
  end
  table.sort(ips, function(a, b)
    if ranks[a] ~= ranks[b] then
      return (ranks[a] or -math.huge) < (ranks[b] or -math.huge)
    end
    return positions[a] < positions[b]
  end)
  return ips, host_port
end

-- Returns the `resolve` field of a request.
---@param url string
---@param only string? the one IP address to use
---@return string?
function addresses.resolve(url, only)
  local ips, host_port = addresses.list(url)
  return host_port and host_port .. ":" .. (only or table.concat(ips, ","))
end

-- Makes an address of the URL the last one to try.
---@param url string
---@param ip string? as http.remote_ip returns it; by default the first address
function addresses.demote(url, ip)
  ip = ip and (ip:find(":", 1, true) and "[" .. ip .. "]" or ip) or addresses.list(url)[1]
  if ip then
    name_of(url).ranks[ip] = term.monotonic()
  end
end

-- Makes an address of the URL the first one to try.
---@param url string
---@param ip string
function addresses.promote(url, ip)
  local ranks = name_of(url).ranks
  for _, other in ipairs((addresses.list(url))) do
    ranks[other] = ranks[other] or term.monotonic()
  end
  ranks[ip] = nil
end

return addresses
