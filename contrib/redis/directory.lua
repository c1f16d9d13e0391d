-- Where every shard of the cluster runs: veena's assignments, joined with the ports that the agents report.

local api = require "veena.member.api"
local json = require "veena.json"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local shard = require "shard"

local PORTS_S = 0.5 -- how often the agents are asked for their ports

---@class redis.Directory
---@field by_name table<string, table> assignments, by TOPIC-PARTITION
---@field version integer rises when anything here may have changed
local directory = { by_name = {}, version = 0 }

local node ---@type member.Node
local ports = {} -- by member id, then by shard key
local ports_version = 0

---@param id string
---@return boolean
local function is_agent(id)
  local record = node.view.members[id]
  return record ~= nil and (record.tags or {}).driver == "redis"
end

-- Whether the member must not get the password. A removed one is not listed, but a takeover may need its data.
---@param id string
---@return boolean
function directory.is_other_broker(id)
  return node.view.members[id] ~= nil and not is_agent(id)
end

-- The ports of the servers that have loaded their data, and have all their users.
---@return table<string, integer>
function directory.own_ports()
  local own = {}
  for key, s in pairs(shard.all) do
    own[key] = s.audited and s.port
  end
  return own
end

---@param a table an assignment
---@return string
function directory.name_of(a)
  return a.topic .. "-" .. a.partition
end

---@param a table an assignment
---@param id string
---@return string? host nil unless that member runs the shard
---@return string port
function directory.locate(a, id)
  local record, port = node.view.members[id], (ports[id] or {})[member.key_of(a)]
  return record and math.type(port) == "integer" and net.split(record.addr) or nil, tostring(port or 0)
end

-- Without a lease the view may be stale, so the client should ask another agent. The exception is a primary that this
-- agent knows to be writable.
---@param a table an assignment
---@return string? host
---@return string port
function directory.locate_primary(a)
  local p, host, port = node.partitions[member.key_of(a)], directory.locate(a, a.owner_id)
  return (member.has_lease(node) or p and p:is_writable()) and host or nil, port
end

---@return { id: string, host: string, port: string }[] agents that run shards, without this one
function directory.other_agents()
  local list = {}
  for id, record in pairs(node.view.members) do
    local host, port = net.split(record.addr)
    if id ~= node.id and host and next(ports[id] or {}) then
      list[#list + 1] = { id = id, host = host, port = tostring(port) }
    end
  end
  return list
end

-- Calls `fn(name, assignment)` for each shard, and lets other work run meanwhile.
---@param fn fun(name: string, a: table)
function directory.each(fn)
  for name, a in pairs(directory.by_name) do
    fn(name, a)
    loop.pause()
  end
end

-- The shards and their servers, for shards.lua.
---@param topic string? all by default
---@return table[]
function directory.list(topic)
  local list = {}
  directory.each(function(name, a)
    if not topic or a.topic == topic then
      local servers = json.array{}
      for _, replica in ipairs(a.replicas or { { id = a.owner_id } }) do
        local host, port = directory.locate(a, replica.id)
        servers[#servers + 1] = host and { id = replica.id, host = host, port = tonumber(port) }
      end
      list[#list + 1] = { name = name, key = member.key_of(a), topic = a.topic, partition = a.partition,
        epoch = a.leader_epoch or 0, owner = directory.locate_primary(a) and a.owner_id, servers = servers,
        agent = is_agent(a.owner_id) and node.view.members[a.owner_id].addr or nil,
        replicas = a.replicas and #a.replicas or 1 }
    end
  end)
  return list
end

local function poll_ports(id)
  local addr, last = (node.view.members[id] or {}).addr, nil
  local link <close> = net.client(addr, 2)
  while is_agent(id) and node.view.members[id].addr == addr do
    local ok, reply = pcall(link.call, link, { "VEENA", "ports" })
    reply = ok and type(reply) == "string" and reply or "{}"
    if reply ~= last then
      local decoded = json.decode(reply)
      ports[id], last, ports_version = type(decoded) == "table" and decoded or {}, reply, ports_version + 1
      node.changed:notify()
    end
    loop.sleep(PORTS_S)
  end
  ports[id] = nil
end

local primaries = {} -- "HOST PORT" as last announced, by shard name

local function update(on_switch)
  -- Only Redis agents are sent the password.
  for id in pairs(node.view.members) do
    if not ports[id] and is_agent(id) then
      ports[id] = {}
      loop.spawn(poll_ports, id)
    end
  end
  local assignments, by_name, previous = {}, {}, primaries
  for _, a in pairs(node.view.assignments) do
    assignments[#assignments + 1] = a
  end
  for _, a in ipairs(assignments) do
    by_name[directory.name_of(a)] = a
    loop.pause()
  end
  directory.by_name, directory.version, primaries = by_name, directory.version + 1, {}
  directory.each(function(name, a)
    local host, port = directory.locate_primary(a)
    primaries[name] = host and host .. " " .. port or previous[name]
    if previous[name] and previous[name] ~= primaries[name] then
      on_switch(table.concat({ name, previous[name], primaries[name] }, " "))
    end
  end)
end

-- Keeps the directory up to date, for ever.
---@param agent member.Node
---@param on_switch fun(message: string) gets "NAME OLD-HOST OLD-PORT NEW-HOST NEW-PORT"
function directory.run(agent, on_switch)
  node = agent
  local seen
  while true do
    local has_lease = member.has_lease(node)
    local state = ("%p %d %d %s"):format(node.view, node.view.index, ports_version, has_lease or loop.now() // PORTS_S)
    if state == seen then
      node.changed:wait(PORTS_S)
    else
      seen = state
      api.try("list the shards", update, on_switch)
    end
  end
end

return directory
