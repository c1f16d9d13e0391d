-- The broker's view of assignments, members and topics, kept up to date by a watch.
-- The view never moves backwards within one cluster. It is never a reason to delete data.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local stream = require "veena.member.stream"

local RETRY_S = 0.1

---@class member.Topic
---@field keys table<string, boolean> this broker's partitions
---@field record table? with `schema_version` and `schema`; nil if unknown or deleted
---@field index integer the record is at least this new
---@field changed_index integer the record is stale if it is older than this
---@field retry_at number? after a failed request
---@field lock? fun(): table held while the record is fetched

---@class member.View
---@field cluster_id string?
---@field index integer the log index that the view has reached; 0 before the first list
---@field changed_index integer the index of its last change
---@field wanted_index integer the index that the lease waits for
---@field assignments table<string, table> by partition key
---@field members table<string, table> by id
---@field set_aside_index table<string, integer> by id: the last log index at which the member was seen set aside
---@field topics table<string, member.Topic> those in which this broker has a partition, by name
---@field keys table<string, string> partition keys by the watch's key
---@field must_list boolean
local view = {}

---@param cluster_id string?
---@return member.View
function view.new(cluster_id)
  return { cluster_id = cluster_id, index = 0, changed_index = 0, wanted_index = 0, assignments = {}, members = {},
    topics = {}, keys = {}, set_aside_index = {}, must_list = true }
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

local function fetch_topic(v, name, topic)
  topic.lock = topic.lock or loop.mutex()
  local _ <close> = topic.lock()
  while topic.index < topic.changed_index and loop.now() >= (topic.retry_at or 0) do
    local index = math.max(v.index, topic.changed_index)
    local record, code = api.request("read a topic", "GET", api.path("/v1/topics/" .. name, { min_index = index }))
    if not record and code ~= "topic_not_found" then
      topic.retry_at = loop.now() + RETRY_S -- Its other partitions share this failure.
    elseif index > topic.index then
      topic.record, topic.index = record, index
    end
  end
end

-- Returns a topic of this broker. It waits for a request only if the watch does not carry the record.
---@param v member.View
---@param name string
---@return table? record
---@return boolean? is_stale the request failed
function view.topic(v, name)
  local topic = v.topics[name]
  if topic and topic.index < topic.changed_index then
    fetch_topic(v, name, topic)
  end
  return topic and topic.record, topic and topic.index < topic.changed_index
end

local function topic_named(v, name, index)
  v.topics[name] = v.topics[name] or { keys = {}, index = -1, changed_index = index }
  return v.topics[name]
end

local function wake(node, key)
  if node.partitions[key] then
    node.partitions[key]:wake()
  end
end

-- Only a request for the topic returns `partition_stats`.
local function wants_stats(driver)
  return driver.partition_stats or driver.partition_stats == nil and not driver.event_driven
end

local function apply_topic(node, v, event, touched)
  local name = event.key:match("^[^/]*")
  local is_complete = event.domain == "topics" and event.op == "put" and event.record.schema_version ~= nil and
    not wants_stats(node.driver)
  local topic = is_complete and topic_named(v, name, event.index) or v.topics[name]
  if topic then
    topic.changed_index, touched[name] = event.index, true
    if is_complete then
      topic.record, topic.index = event.record, event.index
    end
    for key in pairs(topic.keys) do
      wake(node, key)
    end
  end
end

local function apply_member(node, v, event)
  local before, record = v.members[event.key], event.op == "put" and event.record or nil
  v.members[event.key] = record
  if record and record.withheld and record.withheld.in_sync then
    v.set_aside_index[event.key] = event.index
  end
  if record and record.prompt and event.key == node.id then
    node.prompted:notify()
  end
  if before and record and before.addr ~= record.addr then
    for key in pairs(node.partitions) do
      wake(node, key)
    end
  end
end

-- Adoption after a restore can change a topic's id, and with it the key.
local function apply_assignment(node, v, event, touched)
  local a, old_key = event.op == "put" and event.record or nil, v.keys[event.key]
  local old, is_ours = v.assignments[old_key], view.names_us(a)
  local key = a and (is_ours or node.driver.watch_all) and view.key_of(a) or nil
  if old then
    v.assignments[old_key] = nil
    if view.names_us(old) then
      v.topics[old.topic].keys[old_key], touched[old.topic] = nil, true
      node.unchecked:push(old_key)
    end
  end
  v.keys[event.key] = key
  if a and key then
    v.assignments[key] = a
    if is_ours then
      topic_named(v, a.topic, event.index).keys[key] = true
      node.unchecked:push(key)
    end
  end
end

-- A large change takes several turns of the loop. Topics and members go first, so no partition sees its assignment
-- before them, and `index`, which the lease waits for, moves last.
local function apply_changes(node, v, events, index)
  local touched = {}
  for _, event in ipairs(events) do
    if event.domain == "members" then
      apply_member(node, v, event)
    elseif event.domain == "topics" or event.domain == "schemas" then
      apply_topic(node, v, event, touched)
    end
    loop.pause()
  end
  for _, event in ipairs(events) do
    if event.domain == "assignments" then
      v.changed_index = index
      apply_assignment(node, v, event, touched)
      loop.pause()
    end
  end
  for name in pairs(touched) do
    v.topics[name] = next(v.topics[name].keys) and v.topics[name] or nil
  end
end

-- A new list replaces the view at once, since a partition that is missing from half a list would stop serving.
local function apply(node, v, events, index)
  local target = v.must_list and view.new(v.cluster_id) or v
  target.set_aside_index = v.set_aside_index
  apply_changes(node, target, events, index)
  if target ~= v then
    v.assignments, v.members, v.topics, v.keys = target.assignments, target.members, target.topics, target.keys
    v.changed_index, v.must_list = math.max(v.changed_index, target.changed_index), false
  end
  v.index = index
  node.changed:notify()
end

-- Returns the consumer of one watch's bytes, which applies them to the view.
---@param node member.Node
---@param v member.View
---@return fun(bytes: string): boolean
function view.consumer(node, v)
  local is_live = false
  local parse = stream.parser(function(index, events)
    if v.must_list and index < v.index then
      return false -- This server lags behind the previous one.
    elseif events and index >= v.index then
      apply(node, v, events, index)
      is_live = true
    end
    loop.pause()
    return node.view == v
  end)
  return function(bytes)
    local goes_on, code = parse(bytes)
    if code == "malformed" then
      api.log("cannot watch: the server sent a malformed line")
    end
    v.must_list = v.must_list or code == "compacted" or code == "malformed"
    -- The wanted index may have had no event for this broker. A new stream starts with a progress line.
    return goes_on and node.view == v and not (is_live and bytes == "" and v.index < v.wanted_index)
  end
end

local function watch(node, v)
  local _, code = api.request("watch", "GET", api.path("/v1/watch", {
    domains = "assignments,members,topics,schemas", cluster = v.cluster_id, topics_of = node.id,
    member = not node.driver.watch_all and node.id or nil,
    initial = v.must_list or nil, since = not v.must_list and v.index or nil,
  }), { on_body = view.consumer(node, v) })
  v.must_list = v.must_list or code == "compacted"
end

---@param node member.Node
function view.run(node)
  while true do
    local v = node.view
    if v.cluster_id then
      watch(node, v)
    end
    if node.view == v then
      loop.sleep(RETRY_S)
    end
  end
end

return view
