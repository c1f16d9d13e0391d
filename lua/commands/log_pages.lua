-- Read the Raft log in pages, and find the index that a time refers to.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local options = require "veena.shell.options"
local term = require "veena.term"

local log_pages = {}

local PAGE_ENTRIES = 1000
local FIRST_STEP = 100 -- entries back from the end
local STEP_GROWTH = 4
local HEARTBEAT_MAX_MS = 60000 -- the highest member_heartbeat_ms

---@class veena.LogReader
---@field position? integer the index up to which it has read
---@field package c table the client
---@field package topic? string
---@field package detail veena.LogDetail
---@field package joins table<string, string> by server, what its last join up to `position` said
---@field package unsure_index integer the newest join that may repeat one from before the entries that were read
---@field package began_ms? number the time of the oldest of those entries
local Reader = {}
Reader.__index = Reader

---@alias veena.LogDetail "changes"|"no heartbeats"|"all"

---A server's heartbeat is stored as a join that says nothing new, so this must see the entries in order.
---@package
---@param entry table
---@return boolean
function Reader:passes(entry)
  if self.detail ~= "no heartbeats" then
    return true
  end
  local time_ms = entry.change and entry.change.time_ms
  self.began_ms = self.began_ms or time_ms
  local commands = entry.commands or {}
  local last = commands[#commands] or {}
  if last.name == "member heartbeat" or last.name == "broker heartbeat" then
    return false
  elseif #commands ~= 1 or last.name ~= "member join" or not last.args then
    return true
  end
  local m = last.args
  local previous = self.joins[m.id]
  self.joins[m.id] = table.concat({ m.addr, m.cluster_addr, m.build or "", m.entry_types or "" }, " ")
  if not previous and not (time_ms and time_ms > self.began_ms + HEARTBEAT_MAX_MS) then
    self.unsure_index = entry.index
  end
  return self.joins[m.id] ~= previous
end

---Returns the index before the oldest entry that the server keeps, and the index of its newest.
---@param c table the client
---@return integer floor, integer last
local function read_bounds(c)
  local page = c:call("GET", client.path("/v1/log", { limit = 1 }))
  if page.first_index == 0 then
    return page.last_index, page.last_index
  end
  return page.first_index - 1, page.last_index
end

---@param c table the client
---@param detail veena.LogDetail
---@param topic? string
---@param since? integer the index after which to read; by default, the first read returns the newest entries
---@return veena.LogReader
function log_pages.open(c, detail, topic, since)
  return setmetatable({ c = c, detail = detail, topic = topic, position = since, joins = {}, unsure_index = 0 },
    Reader)
end

---Reads on from `position`, until it has `limit` entries or has reached the index `last`.
---@package
---@param limit integer
---@param last integer
---@return table[]
function Reader:read_forwards(limit, last)
  local entries = {}
  local query = { topic = self.topic }
  if self.detail == "changes" then
    query.bookkeeping = false -- After a day, nearly all entries are heartbeats.
  end
  repeat
    query.since = self.position
    query.limit = math.min(last - self.position, PAGE_ENTRIES)
    local page = self.c:call("GET", client.path("/v1/log", query))
    for _, entry in ipairs(page.entries) do
      if entry.index <= last and self:passes(entry) then
        table.insert(entries, entry)
      end
      if #entries == limit then
        self.position = entry.index
        return entries
      end
    end
    self.position = math.max(self.position, page.next_since or page.last_index)
  until not page.next_since or self.position >= last
  return entries
end

---The server reads only forwards, so this steps back from the end.
---@package
---@param limit integer
---@return table[]
function Reader:read_newest(limit)
  local floor, newest = read_bounds(self.c)
  local entries = {}
  local last = newest
  local step = FIRST_STEP
  while last > floor and (#entries < limit or entries[#entries - limit + 1].index <= self.unsure_index) do
    local since = math.max(last - step, floor)
    local newer = entries
    self.position = since
    self.joins = {}
    self.began_ms = nil
    self.unsure_index = 0
    entries = self:read_forwards(math.maxinteger, last)
    for _, entry in ipairs(newer) do
      if self:passes(entry) then
        table.insert(entries, entry)
      end
    end
    last = since
    step = step * STEP_GROWTH
  end
  self.position = newest
  return table.move(entries, math.max(#entries - limit, 0) + 1, #entries, 1, {})
end

---@param limit integer
---@return table[] entries oldest first
function Reader:read(limit)
  if self.position then
    return self:read_forwards(limit, math.maxinteger)
  end
  return self:read_newest(limit)
end

---Reads the option --since, which is a log index or a duration.
---@param command string for the error message
---@param text string?
---@return integer? index
---@return number? start_ms the Unix time at which the duration began
function log_pages.read_since(command, text)
  if not text then
    return nil, nil
  end
  local index = options.integer("since", text)
  if index then
    return index, nil
  end
  local age_ms = options.integer("ms", text)
  if not age_ms then
    client.fail(EXIT.USAGE, ("%s: invalid --since %q; expected an index, or a duration such as 1h")
      :format(command, text))
  end
  return nil, term.now() * 1000 - age_ms
end

---Returns the index that --since means. A duration is the age of the oldest entry to show.
---@param c table the client
---@param command string
---@param text string?
---@return integer?
function log_pages.index_since(c, command, text)
  local index, start_ms = log_pages.read_since(command, text)
  if not start_ms then
    return index
  end
  local floor, last = read_bounds(c)
  local step = FIRST_STEP
  -- The result is from `floor` to `last`. The steps grow until they pass it, and then halve what is left.
  while floor < last do
    local since = math.max(last - step, (floor + last) // 2)
    local entry = c:call("GET", client.path("/v1/log", { since = since, limit = 1 })).entries[1]
    local time_ms = entry and entry.change.time_ms
    if time_ms and time_ms < start_ms then
      floor = since + 1
    else
      last = since
      step = math.min(step * STEP_GROWTH, last)
    end
  end
  return last
end

return log_pages
