-- The broker's view of assignments, members and topics, kept up to date by a watch.
-- The view never moves backwards within one cluster. It is never a reason to delete data.

local api = require "veena.member.api"
local json = require "veena.json"
local loop = require "veena.member.loop"
local topic_cache = require "veena.topic_cache"

local RETRY_S = 0.1

---@class member.View
---@field cluster_id string?
---@field index integer the log index that the view has reached; 0 before the first list
---@field changed_index integer the index of its last change
---@field wanted_index integer the index that the lease waits for
---@field assignments table<string, table> by partition key
---@field members table<string, table> by id
---@field topics table
---@field must_list boolean
local view = {}

---@param cluster_id string?
---@return member.View
function view.new(cluster_id)
  return { cluster_id = cluster_id, index = 0, changed_index = 0, wanted_index = 0, assignments = {}, members = {},
    topics = {}, must_list = true }
end

---@class member.Name
---@field key string TOPIC-TOPICID-PARTITION, which is safe as a file name
---@field topic string
---@field topic_id string
---@field partition integer

---@param a table an assignment
---@return string
function view.key_of(a)
  return ("%s-%s-%d"):format(a.topic, a.topic_id, a.partition)
end

---@param key string
---@return member.Name?
function view.name_of(key)
  local topic, topic_id, partition = key:match("^(.+)%-(%x*)%-(%d+)$")
  return topic and { key = key, topic = topic, topic_id = topic_id, partition = math.tointeger(partition) or 0 }
end

---@param a table? an assignment
---@return boolean
function view.names_us(a)
  for _, replica in ipairs(a and a.replicas or {}) do
    if replica.id == api.member then
      return true
    end
  end
  return a ~= nil and (a.owner_id == api.member or a.target_id == api.member)
end

local function new_topic_cache(v)
  return topic_cache.new(function(name)
    local index = v.index
    local topic, code = api.request("read a topic", "GET", api.path("/v1/topics/" .. name, { min_index = index }))
    assert(topic or code == "topic_not_found")
    return topic, index
  end)
end

local function apply(node, v, events, index)
  if v.must_list then
    v.assignments, v.members, v.keys, v.topics, v.must_list = {}, {}, {}, new_topic_cache(v), false
  end
  for _, event in ipairs(events) do
    local record = event.op == "put" and event.record or nil
    if event.domain == "assignments" then
      -- Adoption after a restore can change a topic's id, and with it the key.
      local key = record and (node.driver.watch_all or view.names_us(record)) and view.key_of(record) or nil
      v.assignments[v.keys[event.key] or ""], v.keys[event.key], v.changed_index = nil, key, index
      if key then
        v.assignments[key] = record
      end
    elseif event.domain == "members" then
      v.members[event.key] = record
    else
      v.topics:changed(event.key:match("^[^/]+"), index)
    end
  end
  v.index = index
  node.changed:notify()
end

-- Returns a consumer of the stream. The events of one index apply together, with the line that has no `more`.
local function read_events(node, v)
  local events, rest, is_live = {}, "", false
  return function(bytes)
    local text, from = rest .. bytes, 1
    for after in text:gmatch("\n()") do
      local event = json.decode(text:sub(from, after - 1))
      from = after
      if type(event) ~= "table" or event.op == "error" then
        v.must_list = v.must_list or type(event) ~= "table" or event.code == "compacted"
        return false
      elseif v.must_list and event.index < v.index then
        return false -- This server lags behind the previous one.
      end
      events[#events + 1] = (event.op == "put" or event.op == "delete") and event or nil
      if not event.more and event.index >= v.index then
        apply(node, v, events, event.index)
        events, is_live = {}, true
      end
    end
    rest = text:sub(from)
    -- The wanted index may have had no event for this broker. A new stream starts with a progress line.
    return node.view == v and not (is_live and bytes == "" and v.index < v.wanted_index)
  end
end

---@param node member.Node
function view.run(node)
  while true do
    local v = node.view
    if v.cluster_id then
      local _, code = api.request("watch", "GET", api.path("/v1/watch", {
        domains = "assignments,members,topics,schemas", cluster = v.cluster_id,
        member = not node.driver.watch_all and node.id or nil,
        initial = v.must_list or nil, since = not v.must_list and v.index or nil,
      }), { on_body = read_events(node, v) })
      v.must_list = v.must_list or code == "compacted"
    end
    if node.view == v then
      loop.sleep(RETRY_S)
    end
  end
end

return view
