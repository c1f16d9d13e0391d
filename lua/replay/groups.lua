-- Find the timeline of each event. The brokers have one, and so has each group of stateless topics with its workers.
--
-- A topic stays in the group in which it first had a worker. A worker serves every group that has one of its topics.

local maps = require "veena.spec.maps"

---@class veena.ReplayGroups
---@field list veena.IncidentGroup[]
---@field package start table the brokers' description
---@field package topics table<string, table> the records of the stateless topics
---@field package group_of table<string, integer> by topic
---@field package workers table<string, { groups: table<integer, true> }> the running ones
---@field package patterns table<string, { topics: string[], tags: table? }> by the id of a running worker
local Groups = {}
Groups.__index = Groups

---@param history table the response of GET /v1/replay
---@return veena.ReplayGroups
function Groups.new(history)
  local self = setmetatable({ list = {}, start = history.view, topics = {}, group_of = {}, workers = {},
    patterns = {} }, Groups)
  for id, topics in pairs(history.worker_patterns or {}) do
    self.patterns[id] = { topics = topics }
  end
  for _, topic in ipairs(history.stateless_topics) do
    self.topics[topic.name] = topic
  end
  for i, view in ipairs(history.worker_groups) do
    self.list[i] = { cluster = view }
    for _, topic in ipairs(view.topics) do
      self.group_of[topic.name] = i
    end
    for _, member in ipairs(view.members) do
      self.workers[member.id] = self.workers[member.id] or { groups = {} }
      self.workers[member.id].groups[i] = true
    end
  end
  return self
end

---@param name string
---@return boolean
function Groups:has_topic(name)
  return self.group_of[name] ~= nil
end

---@param event table
---@param group integer
---@return table
local function copy_for(event, group)
  local copy = { group = group }
  for name, value in pairs(event) do
    copy[name] = value
  end
  copy.topics = nil
  return copy
end

---Starts a group with its first worker.
---@param self veena.ReplayGroups
---@param join table
---@param topics table[]
---@return integer group
local function add_group(self, join, topics)
  local settings = {}
  for name, value in pairs(self.start.settings) do
    settings[name] = value
  end
  settings.max_moves = settings.max_transfers
  local worker = { id = join.member, kind = "worker", tags = join.tags }
  table.insert(self.list, { start_s = join.at_s, cluster = { now = self.start.now + join.at_s, settings = settings,
    members = { worker }, topics = topics, assignments = {} } })
  for _, topic in ipairs(topics) do
    self.group_of[topic.name] = #self.list
  end
  return #self.list
end

---@param list string[] a worker's names and patterns
---@param topic string
---@return boolean
local function matches_pattern(list, topic)
  for _, pattern in ipairs(list) do
    local prefix = pattern:match("^(.*)%*$")
    if prefix and topic:sub(1, #prefix) == prefix then
      return true
    end
  end
  return false
end

---Returns the names in the list, and the topics that its patterns match.
---@param self veena.ReplayGroups
---@param list string[]
---@return string[]
local function expand(self, list)
  local names = {}
  for _, name in ipairs(list) do
    names[name] = true
  end
  for name in pairs(self.topics) do
    if matches_pattern(list, name) then
      names[name] = true
    end
  end
  return maps.sorted_keys(names)
end

---@param self veena.ReplayGroups
---@param join table
---@return table[] events
local function route_join(self, join)
  local groups = {}
  local unserved = {}
  self.patterns[join.member] = { topics = join.topics, tags = join.tags }
  for _, name in ipairs(expand(self, join.topics)) do
    if self.group_of[name] then
      groups[self.group_of[name]] = true
    elseif self.topics[name] then
      table.insert(unserved, self.topics[name])
    end
  end
  local routed = {}
  for _, group in ipairs(maps.sorted_keys(groups)) do
    table.insert(routed, copy_for(join, group))
  end
  if unserved[1] then
    groups[add_group(self, join, unserved)] = true
  end
  self.workers[join.member] = { groups = groups }
  return routed
end

---Brings a new topic to the workers whose patterns match it. Those that have had no topic yet join only now.
---@param self veena.ReplayGroups
---@param event table
---@return table[] events
local function route_new_topic(self, event)
  local routed = {}
  local joining = {}
  for _, id in ipairs(maps.sorted_keys(self.patterns)) do
    if matches_pattern(self.patterns[id].topics, event.topic) then
      local group = self.workers[id] and maps.sorted_keys(self.workers[id].groups)[1]
      if not group then
        table.insert(joining, id)
      elseif not routed[1] then
        self.group_of[event.topic] = group
        table.insert(routed, copy_for(event, group))
      end
    end
  end
  for _, id in ipairs(joining) do
    local worker = self.patterns[id]
    local joins = route_join(self, { event = "join", kind = "worker", member = id, at_s = event.at_s,
      topics = worker.topics, tags = worker.tags })
    table.move(joins, 1, #joins, #routed + 1, routed)
  end
  return routed
end

---@param self veena.ReplayGroups
---@param event table
---@return table[] events
local function route_topic_event(self, event)
  local group = self.group_of[event.topic]
  if event.event == "put_topic" then
    self.topics[event.topic] = event.record
  elseif event.event == "delete_topic" then
    self.topics[event.topic] = nil
    self.group_of[event.topic] = nil
  end
  if group then
    return { copy_for(event, group) }
  elseif event.event == "put_topic" then
    return route_new_topic(self, event)
  end
  return {} -- Without a worker nothing is decided. The topic's first worker brings it into a group.
end

---Call this for each event in the order of the log.
---@param event table
---@return table[]? events one for each timeline that it concerns; nil if it is of a worker that serves no group
function Groups:route(event)
  local is_stateless = event.topic and (self.topics[event.topic] or event.record and event.record.stateless)
  if is_stateless then
    return route_topic_event(self, event)
  elseif event.event == "join" and event.kind == "worker" then
    local routed = route_join(self, event)
    return next(self.workers[event.member].groups) and routed
  end
  if event.event == "leave" or event.event == "silence" then -- For a worker, a silence ends in its expiry.
    self.patterns[event.member] = nil
  end
  local worker = self.workers[event.member]
  if not worker then
    return { event }
  end
  local routed = {}
  for _, group in ipairs(maps.sorted_keys(worker.groups)) do
    table.insert(routed, copy_for(event, group))
  end
  return routed[1] and routed
end

return Groups
