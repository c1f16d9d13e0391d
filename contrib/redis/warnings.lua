-- Conditions that health shows, but that are not faults of a replica. Clients and their data follow the primary, so a
-- failover would only repeat a full pool or a full memory on the next host.

local member = require "veena.member"
local shard = require "shard"

local PLAIN_LOGINS = "Redis passwords cross the network in clear; enable TLS on all agents, " ..
  "or set VEENA_ALLOW_PLAIN_LOGINS=1 if you trust the network"

local warnings = {}

local previous_info = {} ---@type table<redis.Process, table> each server's INFO at the last call
local previous_texts = {} ---@type table<string, boolean>

local function has_risen(name, info, before)
  local function count(values) return tonumber((values[name] or "0"):match("%d+")) end
  return count(info) > count(before)
end

local function rejects_clients(info, before)
  return has_risen("rejected_connections", info, before) or
    info.connected_clients + info.connected_slaves >= tonumber(info.maxclients)
end

-- A cache that evicts keys is always at its limit, and works as intended.
local function rejects_writes(info, before)
  local has_hard_limit = info.role == "master" and info.maxmemory ~= "0" and info.maxmemory_policy == "noeviction"
  return has_risen("errorstat_OOM", info, before) or
    has_hard_limit and info.used_memory - info.mem_not_counted_for_evict > tonumber(info.maxmemory)
end

local function add_conditions(texts, name, s)
  local info, before = s.info, previous_info[s.process] or {}
  if rejects_clients(info, before) then
    table.insert(texts, ("%s rejects new clients, because it has reached maxclients (%s)"):format(name,
      s.headroom and s.headroom.configured or info.maxclients))
  end
  if rejects_writes(info, before) then
    table.insert(texts, ("%s rejects writes, because it has reached maxmemory (%s)"):format(name, info.maxmemory_human))
  end
  if s.audited.unmanaged_replica then
    table.insert(texts, ("%s can lose confirmed writes, because WAIT counts an unmanaged replica at %s; detach it")
      :format(name, s.audited.unmanaged_replica))
  end
  -- The risks of --redis-config are the operator's choice, and were logged at the start.
  for _, risk in ipairs(s.audited.risks) do
    if not shard.options.accepted_risks[risk] then
      table.insert(texts, name .. ": " .. risk)
    end
  end
end

-- Logs each new condition, and returns the warning for a load report.
---@param node member.Node
---@return string?
function warnings.collect(node)
  local texts, infos, is_current = {}, {}, {}
  for key, p in pairs(node.partitions) do
    local s = shard.all[key]
    if s and s.audited and s.stream then
      add_conditions(texts, p.topic .. "-" .. p.partition, s)
      infos[s.process] = s.info
    elseif s and s.process then
      infos[s.process] = previous_info[s.process] -- Otherwise old rejections would count again after a handover.
    end
  end
  table.sort(texts)
  if shard.options.warns_of_plain_logins then
    table.insert(texts, PLAIN_LOGINS) -- It comes last, because it lasts and would hide the others.
  end
  for _, text in ipairs(texts) do
    is_current[text] = true
    if not previous_texts[text] then
      member.log("warning: %s", text)
    end
  end
  previous_info, previous_texts = infos, is_current
  if #texts > 1 then
    return ("%s; the agent's log has %d more"):format(texts[1], #texts - 1)
  end
  return texts[1]
end

return warnings
