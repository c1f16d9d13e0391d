-- Find the data that a change of a topic copies, deletes, hides or protects less.
--
-- The guard runs this review for every request, and the change is read from the request itself.

local client = require "veena.client"
local output = require "veena.text.output"

---@type fun(code: string, format: string, ...: any): veena.Effect
local function harm(code, format, ...)
  return { code = code, message = format:format(...), asks = "always" }
end

---@type fun(c: table, topic: table, replicas: number): veena.Effect?
local function review_replicas(_, topic, replicas)
  local added = topic.partitions * (replicas - (topic.replicas or 1))
  if added > 0 then
    return { code = "adds_replicas", message = ("this change copies data to new replicas, %d in all"):format(added) }
  elseif added < 0 then
    return harm("deletes_data", "this change deletes replicas of %s, %d in all", topic.name, -added)
  end
  return nil
end

---@type fun(c: table, topic: table, minimum: number): veena.Effect?
local function review_minimum(_, topic, minimum)
  local current = topic.min_in_sync_wanted or topic.min_in_sync or 1
  if math.max(minimum, 1) >= current then
    return nil
  end
  return harm("lowers_minimum", "this change lowers the min_in_sync of %s from %d to %d, so fewer failed disks "
    .. "can lose an acknowledged record", topic.name, current, minimum)
end

---A retention of 0 keeps records forever.
---@type fun(c: table, topic: table, retention_ms: number): veena.Effect?
local function review_retention(_, topic, retention_ms)
  if retention_ms <= 0 or topic.retention_ms ~= 0 and topic.retention_ms <= retention_ms then
    return nil
  end
  return harm("deletes_data", "after this change, brokers delete the records of %s that are older than %s", topic.name,
    output.duration_ms(retention_ms))
end

---Returns nil if the user may not list the members.
---@param c table
---@param topic table
---@return boolean?
local function is_stored_by_redis(c, topic)
  local query = { tag = "driver=redis", consistency = "leader" }
  local agents, failure = client.try(c.call, c, "GET", client.path("/v1/cluster/members", query))
  if not agents then
    if failure and failure.answer and failure.answer.status == 403 then
      return nil
    end
    error(failure, 0)
  end
  local is_agent = {}
  for _, member in ipairs(agents.members) do
    is_agent[member.id] = true
  end
  local path = client.path(client.topic_path(topic.name, "assignments"), { consistency = "leader" })
  for _, assignment in ipairs(next(is_agent) and c:call("GET", path).assignments or {}) do
    for _, holder in ipairs(assignment.replicas or { { id = assignment.owner_id } }) do
      if is_agent[holder.id] then
        return true
      end
    end
  end
  return false
end

---A log is still read from its old partitions, but a client of Redis looks for a key only where it hashes to.
---@type fun(c: table, topic: table, partitions: number): veena.Effect?
local function review_partitions(c, topic, partitions)
  if partitions <= topic.partitions then
    return nil
  end
  local is_redis = is_stored_by_redis(c, topic)
  if is_redis == false then
    return nil
  end
  local message = ("after this change, clients no longer find most Redis keys of %s, and the topic cannot shrink again")
    :format(topic.name)
  if is_redis == nil then
    message = "you may not check whether Redis stores this topic; if it does, then " .. message
  end
  return harm("hides_keys", "%s", message)
end

local REVIEWS = {
  { field = "replicas", review = review_replicas },
  { field = "min_in_sync", review = review_minimum },
  { field = "retention_ms", review = review_retention },
  { field = "partitions", review = review_partitions },
}

---@param c table
---@param step veena.Request|veena.LoadStep
---@param effects veena.Effect[] gets those that are found
local function review_step(c, step, effects)
  local path = step.method == "PATCH" and step.path:match("^(/v1/topics/[^/?]+)%f[?\0]")
  local fields = step.topic_fields or step.body
  if not path or type(fields) ~= "table" then
    return
  end
  local topic
  for _, row in ipairs(REVIEWS) do
    local value = type(fields[row.field]) == "number" and math.tointeger(fields[row.field])
    if value then
      topic = topic or c:call("GET", client.path(path, { consistency = "leader" }))
      effects[#effects + 1] = not topic.stateless and row.review(c, topic, value) or nil
    end
  end
end

---@type veena.Reviewer
return {
  subject = "which data would be copied or deleted",
  is_required = true,
  find = function(c, call, request)
    local is_dry_run = call.options["dry-run"]
    if call.global.yes and not is_dry_run then
      return {}
    end
    local found = {}
    for _, step in ipairs(request.steps or { request }) do
      review_step(c, step, found)
    end
    -- Copying data is the purpose of adding replicas, so only a dry run reports it.
    local effects = {}
    for _, effect in ipairs(found) do
      if effect.asks or is_dry_run then
        table.insert(effects, effect)
      end
    end
    return effects
  end,
}
