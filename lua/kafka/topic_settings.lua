-- Read the heading of a topic in the output of `kafka-topics --describe`.

local text = require "veena.kafka.text"

---@class veena.KafkaSettings
---@field min_in_sync? integer
---@field is_unclean? boolean a replica that is not in sync may be elected
---@field has_constraints? boolean Confluent's placement constraints say where its replicas may be
---@field id? string differs if the topic is deleted and created again
---@field throttles? { leader: string?, follower: string? } its standing lists of throttled replicas

-- The settings that begin like this affect neither elections nor where a replica may be.
local HARMLESS = { "cleanup.", "compression.", "delete.", "file.", "flush.", "index.", "local.retention.", "max.",
  "message.", "min.cleanable.", "min.compaction.", "preallocate", "remote.", "retention.", "segment.",
  "follower.replication.throttled.", "leader.replication.throttled.", "confluent.key.", "confluent.value.",
  "confluent.tier." }

local function is_harmless(name)
  for _, prefix in ipairs(HARMLESS) do
    if name:sub(1, #prefix) == prefix then
      return true
    end
  end
  return false
end

---@param configs string
---@param side "leader"|"follower"
---@return string?
local function read_throttle(configs, side)
  local name = side .. "%.replication%.throttled%.replicas="
  local list = configs:match(name .. "(none)") or configs:match(name .. "([*%d:, ]*)")
  return list and (list:gsub(" ", ""):gsub(",$", ""))
end

---A value may contain commas, so only what precedes a `=` counts as a name.
---@param heading string
---@param number integer of the line
---@return veena.KafkaSettings
---@return string[] unknown the names of the settings that are not understood
return function(heading, number)
  local configs = heading:match("Configs:(.*)") or ""
  local settings = { id = heading:match("TopicId: *([%w_-]+)%f[^%w_:-]") }
  local unknown = {}
  if configs:find(".throttled.", 1, true) then
    settings.throttles = { leader = read_throttle(configs, "leader"), follower = read_throttle(configs, "follower") }
  end
  for name, value in configs:gmatch("%f[%w._]([%w._]+)=([^,;%s]*)") do
    if name == "min.insync.replicas" then
      settings.min_in_sync = tonumber(value:match('^([1-9]%d?%d?%d?)"?$') or "")
        or text.fail(number, "min.insync.replicas must be a positive number")
    elseif name == "unclean.leader.election.enable" then
      settings.is_unclean = value:lower():find("^true") ~= nil
    elseif not is_harmless(name) then
      table.insert(unknown, name)
    end
    if name == "confluent.placement.constraints" and value:find('[^"]') then
      settings.has_constraints = true
    end
  end
  return settings, unknown
end
