-- The servers that a member has learned, and its search for a ready one after a failure.
--
-- A lease leaves time for only one timeout. So a member does not try the addresses one after the other, but probes them
-- together. See "Connecting to the servers" in docs/reference/protocol.md.

local addresses = require "veena.client.addresses"
local failover = require "veena.client.failover"
local http = require "veena.http"
local loop = require "veena.member.loop"

local SEARCH_S = 1
local LEARNED_DELAY_S, FAILED_DELAY_S = 0.1, 0.2 -- These give the other configured addresses a head start.
local REPEAT_S = 0.25 -- Behind a load balancer, another connection may reach another server.
local POLL_S = 0.05
local SERVERS_MAX = 64

local servers = {
  learns = false, -- whether the last list was usable in full
}

local cluster ---@type string? the id in the last response to a registration or heartbeat
local learned = {} ---@type string[] URLs
local was_listed = false -- A configured address has been in a list.
local is_proxied = false -- There has been a list, but none with a configured address.
local search ---@type member.Signal? while one runs
local pause_until = -math.huge -- A search that found nothing is not repeated at once.

-- Returns the parts of a URL. An invalid one has empty parts, which match no server.
---@param url string
---@return { scheme: string, host: string, port: string }
local function parse(url)
  local parts = http.parse_url(url)
  return parts and parts.host and parts or { scheme = "", host = "", port = "" }
end

local function host_port_of(url)
  local parts = parse(url)
  return parts.host:lower() .. ":" .. parts.port
end

local function is_loopback(url)
  local ip = addresses.list(url)[1]
  return http.is_loopback(url) or ip ~= nil and http.is_loopback("http://" .. ip)
end

local function is_host_port(text)
  return type(text) == "string" and (text:find("^[%w._-]+:%d+$") or text:find("^%[[%x:.]+%]:%d+$")) ~= nil
end

-- Returns the set of configured addresses, by name and by IP address, with the scheme for learned ones.
local function describe_configured(c)
  local set, scheme, uses_loopback = {}, "http://", false
  for _, url in ipairs(c.urls) do
    local parts = parse(url)
    set[host_port_of(url)] = true
    for _, ip in ipairs((addresses.list(url))) do
      set[ip .. ":" .. parts.port] = true
    end
    scheme = parts.scheme == "https" and "https://" or scheme
    uses_loopback = uses_loopback or is_loopback(url)
  end
  return set, scheme, uses_loopback
end

-- `no_proxy` can name only the addresses that the user knows, so learned ones follow the configured one in use.
-- libcurl evaluates that variable, and the port of the connection shows what it has decided.
---@param c table the client
---@param target failover.Target
---@param port integer
function servers.note_connection(c, target, port)
  if target.url == c.urls[target.at] then
    c.is_direct = port == tonumber(parse(target.url).port)
  end
end

-- Takes the response to a registration or heartbeat.
---@param c table the client
---@param cluster_id string?
---@param list any its field `servers`
function servers.learn(c, cluster_id, list)
  cluster = cluster_id or ""
  if type(list) ~= "table" then
    return
  end
  local may_learn = c.global["learn-servers"] ~= "off"
  local configured, scheme, uses_loopback = describe_configured(c)
  local urls, is_whole = {}, true
  for i = 1, math.min(#list, SERVERS_MAX) do
    local host_port = is_host_port(list[i]) and list[i]:lower()
    if host_port and configured[host_port_of(scheme .. host_port)] then
      was_listed = true
    elseif may_learn and host_port and (uses_loopback or not is_loopback(scheme .. host_port)) then
      table.insert(urls, scheme .. host_port)
    else
      is_whole = false
    end
  end
  -- Without certificates, nothing else shows that these addresses mean the same on this member's network.
  local is_trusted = may_learn and (scheme == "https://" or was_listed)
  learned, servers.learns = is_trusted and urls or {}, is_trusted and is_whole
  is_proxied = not was_listed
  addresses.refresh(learned)
end

-- Returns whether the address in use may be a load balancer's.
---@param c table
---@return boolean
function servers.may_be_balanced(c)
  return is_proxied and not c.learned_url
end

---@class member.Candidate
---@field url string
---@field ip string?
---@field at integer? the position of a configured URL
---@field delay_s number
---@field is_done boolean?

---@param failed failover.Target
---@return member.Candidate[]
local function list_candidates(c, failed)
  local candidates, uses_loopback = {}, select(3, describe_configured(c))
  local function add(url, at)
    local ips = addresses.list(url)
    local count = math.max(1, #ips)
    for i = 1, count do
      local delay_s = at and 0 or LEARNED_DELAY_S
      if url == failed.url and i == count then -- The address that has just failed is the last of its name.
        delay_s = FAILED_DELAY_S
      end
      table.insert(candidates, { url = url, ip = ips[i], at = at, delay_s = delay_s })
    end
  end
  for at, url in ipairs(c.urls) do
    add(url, at)
  end
  for _, url in ipairs(learned) do
    if uses_loopback or not is_loopback(url) then -- It may have been resolved only since it was learned.
      add(url, nil)
    end
  end
  return candidates
end

-- Sends no credentials, since the address may belong to another cluster by now.
---@param candidate member.Candidate
---@return table? response
---@return table? pool with the connection, if the response is from this member's cluster
local function probe(c, candidate, is_over)
  local pool = http.pool()
  local transfer <close> = http.start{ method = "GET", url = candidate.url .. "/readyz", cacert = c.global.cacert,
    resolve = addresses.resolve(candidate.url, candidate.ip), pool = pool,
    no_proxy = not candidate.at and c.is_direct }
  local response
  repeat
    response = loop.read_http(transfer, false, POLL_S)
  until response ~= nil or is_over()
  if response and response.headers["x-veena-node"] and (response.headers["x-veena-cluster"] or "") == cluster then
    return response, pool
  end
  pool:close()
  return response or nil
end

-- Returns the first server that is ready, or else the first that has responded.
---@param candidates member.Candidate[]
---@return { candidate: member.Candidate, pool: table, is_ready: boolean }?
local function race(c, candidates)
  local started, left, progress = loop.now(), #candidates, loop.signal()
  local best, has_returned
  local function is_over()
    return has_returned or left == 0 or best and best.is_ready or loop.now() >= started + SEARCH_S
  end
  local function try(candidate, delay_s)
    loop.sleep(delay_s)
    if is_over() or candidate.is_done then
      return
    elseif candidate.at then
      loop.spawn(try, candidate, REPEAT_S)
    end
    local response, pool = probe(c, candidate, is_over)
    local is_ready = response ~= nil and response.status == 200
    if pool and not is_over() and (is_ready or not best) then
      best, pool = { candidate = candidate, pool = pool, is_ready = is_ready }, best and best.pool
    end
    if pool then
      pool:close()
    end
    if (response or not candidate.at) and not candidate.is_done then
      candidate.is_done, left = true, left - 1
    end
    progress:notify()
  end
  local first_s = math.huge
  for _, candidate in ipairs(candidates) do
    first_s = math.min(first_s, candidate.delay_s)
  end
  for _, candidate in ipairs(candidates) do
    loop.spawn(try, candidate, candidate.delay_s - first_s)
  end
  while not is_over() do
    progress:wait(started + SEARCH_S - loop.now())
  end
  has_returned = true
  return best
end

local function run_search(c, failed, done)
  addresses.refresh(c.urls)
  addresses.refresh(learned)
  addresses.await(failed.url, loop.sleep)
  local best = race(c, list_candidates(c, failed))
  if best then
    local found, links = best.candidate, failover.links(c)
    links.heartbeats:close()
    links.heartbeats = best.pool
    c.at, c.learned_url = found.at or c.at, not found.at and found.url or nil
    if found.ip then
      addresses.promote(found.url, found.ip)
    end
  end
  pause_until = best and best.is_ready and -math.huge or loop.now() + SEARCH_S
  search = nil
  done:notify()
end

local function start_search(c, failed)
  if cluster and not search and loop.now() >= pause_until then
    search = loop.signal()
    loop.spawn_at("urgent", run_search, c, failed, search)
  end
end

-- Leaves an address that has failed, and looks for a better one than the next.
---@param c table
---@param target failover.Target
function servers.leave(c, target)
  if failover.leave(c, target) then
    start_search(c, target)
  end
end

-- Moves on after a refusal. A member that was on a learned address searches, since its configured ones may be gone.
---@param c table
---@param target failover.Target
function servers.advance(c, target)
  if failover.advance(c, target) then
    start_search(c, target)
  end
end

-- Returns where the next request goes, once a search has ended.
---@param c table
---@return failover.Target
function servers.pick(c)
  while true do
    while search do
      search:wait()
    end
    local target = failover.pick(c, loop.sleep)
    if not search then
      return target
    end
  end
end

return servers
