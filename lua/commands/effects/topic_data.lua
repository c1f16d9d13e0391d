-- Name the data that a topic's new replica count or retention copies or deletes. That is the purpose of such a change,
-- so only a dry run reports it.

local output = require "veena.output"

---@param topic table
---@param replicas any
---@return veena.Effect?
local function find_replica_change(topic, replicas)
  if math.type(replicas) ~= "integer" then
    return nil
  end
  local added = topic.partitions * (replicas - (topic.replicas or 1))
  if added > 0 then
    return { code = "adds_replicas", message = ("this change copies data to new replicas, %d in all"):format(added) }
  elseif added < 0 then
    return { code = "deletes_data", message = ("this change deletes replicas, %d in all"):format(-added) }
  end
  return nil
end

---A retention of 0 keeps records forever.
---@param topic table
---@param retention_ms any
---@return veena.Effect?
local function find_shorter_retention(topic, retention_ms)
  if math.type(retention_ms) ~= "integer" or retention_ms <= 0 or not topic.retention_ms then
    return nil
  elseif topic.retention_ms ~= 0 and topic.retention_ms <= retention_ms then
    return nil
  end
  local message = ("after this change, brokers delete records older than %s"):format(output.duration_ms(retention_ms))
  return { code = "deletes_data", message = message }
end

---@type veena.Reviewer
return {
  subject = "which data would be copied or deleted",
  find = function(c, call, request)
    local fields = request.topic_fields or {}
    if not (call.options["dry-run"] and (fields.replicas or fields.retention_ms)) then
      return {}
    end
    local topic = c:call("GET", request.path)
    local effects = { find_replica_change(topic, fields.replicas) }
    effects[#effects + 1] = find_shorter_retention(topic, fields.retention_ms)
    return effects
  end,
}
