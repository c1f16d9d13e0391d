-- Admission requests for specs, trial runs and the checker.

local requests = {}

local USED = 3 -- topics and members of a cluster that get requests

---@param ... table
---@return table
local function merge(...)
  local out = {}
  for _, t in ipairs{ ... } do
    for key, value in pairs(t) do
      out[key] = value
    end
  end
  return out
end

-- The record of a topic that is created with all defaults, overlaid with `fields`.
---@param c table cluster
---@param fields? table
---@return table
function requests.new_topic(c, fields)
  return merge({
    name = "veena-sample", id = "0123456789abcdef", partitions = 3, retention_ms = 604800000,
    visibility_timeout_ms = 30000, max_in_flight_per_partition = 1024, max_acked_ahead_per_partition = 1024,
    created_at = c.now // 1 | 0, role = "standalone", replicas = 1, unclean = false, schema_version = 0, labels = {},
  }, fields or {})
end

---@param record table
---@param body table
---@return table
local function patched(record, body)
  for key, value in pairs(body) do
    if key == "labels" then
      for name, label in pairs(value) do
        record.labels[name] = type(label) == "string" and label or nil
      end
    elseif type(value) == type(record[key]) and (value ~= 0 or key == "retention_ms") then
      record[key] = value
    end
  end
  return record
end

-- Adds the fields that the daemon always sends to a request that was written by hand.
---@param c table cluster
---@param request table
---@return table
function requests.complete(c, request)
  local r = merge({ user = "anonymous", body = {}, dry_run = false }, request)
  local before
  if r.op == "topic.create" then
    local parent = r.body.parent and c:topic(r.body.parent)
    before = requests.new_topic(c, { name = r.topic, parent = r.body.parent,
      partitions = parent and parent.partitions })
  elseif r.op == "topic.alter" and r.topic then
    before = c:topic(r.topic)
  end
  r.after = r.after or before and patched(before, r.body)
  return r
end

-- Requests of every operation, with and without their optional fields.
---@param case table from clusters.draw
---@param hints { topics?: string[], users?: string[] } names that the policy's rules depend on
---@return table[]
function requests.samples(case, hints)
  local list, users, member = {}, hints.users or { "ann" }, case.members[1].id
  local function add(op, subject, body)
    list[#list + 1] = merge(subject, { op = op, body = body, user = users[(case.seed + #list) % #users + 1] })
  end
  for _, name in ipairs{ "new", "team.new", table.unpack(hints.topics or {}) } do
    add("topic.create", { topic = name }, { name = name })
    add("topic.create", { topic = name }, { name = name, partitions = 108, replicas = 3, labels = { env = "test" } })
  end
  for _, t in ipairs{ table.unpack(case.topics, 1, USED) } do
    local topic, partition = { topic = t.name }, { topic = t.name, partition = 0 }
    add("topic.alter", topic, { partitions = t.partitions + 1 })
    add("topic.alter", topic, { labels = { env = "test" } })
    add("topic.delete", topic)
    add("topic.restart", topic)
    add("schema.put", topic, { type = "object" })
    add("children.attach", topic, { child = case.topics[#case.topics].name })
    add("children.detach", { topic = t.name, child = case.topics[#case.topics].name })
    add("move.set", partition, { target = member })
    add("move.abort", partition)
    add("leader.set", partition, { leader = member })
    add("replicas.set", partition, { add = member })
    add("replicas.set", partition, { remove = member })
  end
  for _, m in ipairs{ table.unpack(case.members, 1, USED) } do
    add("member.patch", { member = m.id }, { placeable = false })
    add("member.decommission", { member = m.id })
    add("member.lost", { member = m.id })
    add("member.maintenance", {}, { members = { m.id } })
  end
  add("move.abort", {})
  return list
end

return requests
