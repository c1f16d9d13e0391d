-- Read Kafka's brokers from a table, from JSON, or from the output of kafka-broker-api-versions.

local broker_states = require "veena.kafka.broker_states"
local json = require "veena.json"
local json_errors = require "veena.text.json_errors"
local read_table = require "veena.kafka.broker_table"
local text = require "veena.kafka.text"

local TAG_VALUE_MAX = 256

-- A broker's line is `HOST:PORT (id: 1 rack: Rack 1 isFenced: false) -> (`. Kafka 3 omits isFenced.
local function read_api_versions(content)
  local brokers = {}
  for _, line in ipairs(text.lines(content)) do
    local id, rest = line:match("^%s*%S*%s*%(id: (%d+) rack: (.*)")
    if id then
      local rack = rest:match("^(.-) isFenced: ") or rest:match("^(.-)%) %->") or rest:match("^(.*)%)")
      table.insert(brokers, { id = id, rack = rack, state = rest:find(" isFenced: true") and "fenced" })
    end
  end
  return brokers
end

-- Accepts a list of objects, a list of ids, or a map from ids to racks.
local function read_json(content)
  local document = json.decode(content) --[[@as table]]
  if not document then
    text.fail(nil, "%s", json_errors.describe(content) or "invalid JSON")
  end
  local items, brokers = document.brokers or document, {}
  for key, value in pairs(type(items) == "table" and items or {}) do
    if type(value) == "table" then
      table.insert(brokers, value)
    elseif text.is_list(items) then
      table.insert(brokers, { id = value })
    else
      table.insert(brokers, { id = key, rack = value })
    end
  end
  if not text.is_list(items) then -- A map has no order, and the same files must give the same plan.
    table.sort(brokers, function(a, b) return (tonumber(a.id) or -1) < (tonumber(b.id) or -1) end)
  end
  return brokers
end

local function read_any(content, warn)
  if content:find("%(id: %d+ rack: ") then
    return read_api_versions(content)
  elseif content:find("^%s*[%[{]") then
    return read_json(content)
  end
  return read_table(content, warn)
end

local function tags_of(broker)
  local tags = {}
  for name, value in pairs(broker) do
    if name ~= "id" and type(value) ~= "boolean" and text.has_value(value) then
      tags[name] = tostring(value)
      if #tags[name] > TAG_VALUE_MAX or not utf8.len(tags[name]) then
        text.fail(nil, "the %s of broker %s must be UTF-8 text of at most %d bytes", name, broker.id, TAG_VALUE_MAX)
      end
    end
  end
  return tags
end

---@param id string
---@param cell veena.StateCell
---@param warn veena.Warn
local function warn_about_state(id, cell, warn)
  if cell.state == "doubtful" then
    warn("broker %s has '%s' in the column `%s`, so it gets no new replicas; if it is up, write `up` there, or " ..
      "rename the column", id, cell.value, cell.column)
  elseif cell.value == "fenced" then
    warn("broker %s is fenced, so it counts as down", id)
  else
    warn("broker %s has '%s' in the column `%s`, so it counts as down; rename the column if it means something else",
      id, cell.value, cell.column)
  end
end

---@param content string
---@param warn veena.Warn
---@return veena.KafkaBroker[]
return function(content, warn)
  local members, is_listed, without_rack = {}, {}, {}
  local rows = read_any(content, warn)
  local states = broker_states.read(rows)
  for _, broker in ipairs(rows) do
    local id, tags = text.broker_id(broker.id), tags_of(broker)
    local state = states[broker] and states[broker].state
    if not text.is_broker_id(id) then
      text.fail(nil, "the broker id '%s' is not a number", id)
    elseif is_listed[id] then
      text.fail(nil, "the broker id '%s' is listed twice", id)
    elseif state then
      warn_about_state(id, states[broker], warn)
    end
    if not tags.rack then
      table.insert(without_rack, id)
    end
    is_listed[id] = true
    table.insert(members, { id = id, tags = tags, is_down = state == "down", is_doubtful = state == "doubtful" or nil })
  end
  if #members == 0 then
    text.fail(nil, "no broker is listed; expected lines such as `1 rack-a`")
  elseif #without_rack > 0 then
    warn("%d of %d brokers have no rack, such as broker %s", #without_rack, #members, without_rack[1])
  end
  return members
end
