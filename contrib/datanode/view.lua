-- The broker's view of its assignments and their topics, kept up to date by a watch.
-- The view never moves backwards within one cluster. It is never a reason to delete data.

local api = require "api"
local json = require "veena.json"
local term = require "veena.term"
local topic_cache = require "veena.topic_cache"

local LIST_TIMEOUT_S = 5

---@class datanode.View
---@field cluster_id string
---@field index integer the log index that the view has reached; 0 before the first list
---@field changed_index integer the index of its last change
---@field assignments table<string, table> those that name this broker
---@field topics table
---@field must_list boolean
---@field load_failed boolean? a topic could not be loaded since the last poll
local view = {}
view.__index = view

---@param cluster_id string
---@return datanode.View
function view.new(cluster_id)
  return setmetatable({ cluster_id = cluster_id, index = 0, changed_index = 0, assignments = {}, topics = {},
    must_list = true }, view)
end

local function names_us(a)
  for _, replica in ipairs(a.replicas or {}) do
    if replica.id == api.member then
      return true
    end
  end
  return a.owner_id == api.member or a.target_id == api.member
end

local function new_topic_cache(self)
  return topic_cache.new(function(name)
    assert(not self.load_failed)
    local topic, code = api.request("read a topic", "GET", api.path("/v1/topics/" .. name, { min_index = self.index }))
    self.load_failed = not topic and code ~= "topic_not_found"
    assert(not self.load_failed)
    return topic, self.index
  end)
end

local function apply(self, events, index)
  if index < self.index then
    return -- This server lags behind the previous one.
  end
  if self.must_list then
    self.assignments, self.topics, self.must_list = {}, new_topic_cache(self), false
  end
  for _, event in ipairs(events) do
    if event.domain == "assignments" then
      self.assignments[event.key] = event.op == "put" and names_us(event.record) and event.record or nil
    else
      self.topics:changed(event.key:match("^[^/]+"), index)
    end
  end
  self.index, self.changed_index = index, #events > 0 and index or self.changed_index
end

-- Returns a consumer of the stream. The events of one index apply together, with the line that has no `more`.
local function read_events(self)
  local listing, events, rest, done = self.must_list, {}, "", false
  return function(bytes)
    local lines, partial = (rest .. bytes):match("^(.*\n)(.*)$")
    rest = partial or rest .. bytes
    for line in (lines or ""):gmatch("[^\n]+") do
      local event = json.decode(line)
      if type(event) ~= "table" or event.op == "error" then
        self.must_list = self.must_list or type(event) ~= "table" or event.code == "compacted"
        return false
      end
      events[#events + 1] = (event.op == "put" or event.op == "delete") and event or nil
      if listing and event.op == "synced" then
        apply(self, events, event.index)
        return false
      elseif not (listing or event.more) then
        apply(self, events, event.index)
        done, events = done or #events > 0, {}
      end
    end
    return not done
  end
end

-- Follows the watch for `wait_s` seconds, or until something changes.
---@param wait_s number
---@param wanted_index integer the view lists again if it is behind this index, which may have had no event for us
function view:poll(wait_s, wanted_index)
  self.must_list, self.load_failed = self.must_list or self.index < wanted_index, false
  local ok, code = api.request("watch", "GET", api.path("/v1/watch", {
    domains = "assignments,topics,schemas", member = api.member, cluster = self.cluster_id,
    initial = self.must_list or nil, since = not self.must_list and self.index or nil,
  }), { timeout_s = self.must_list and LIST_TIMEOUT_S or wait_s, on_body = read_events(self) })
  self.must_list = self.must_list or code == "compacted"
  if not ok or self.must_list or self.index < wanted_index then
    term.sleep(wait_s)
  end
end

---@param name string
---@return table? topic nil if it does not exist or cannot be loaded now
function view:topic(name)
  local ok, topic = pcall(self.topics.get, self.topics, name)
  return ok and topic or nil
end

return view
