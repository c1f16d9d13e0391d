-- Tell from the columns of a list of brokers which are down, and which may not be fit for new replicas.

local maps = require "veena.spec.maps"
local text = require "veena.kafka.text"

local broker_states = {}

---@alias veena.BrokerState "up"|"down"|"doubtful"

---@param words string
---@param state veena.BrokerState
---@param map? table<string, veena.BrokerState>
---@return table<string, veena.BrokerState>
local function add_words(words, state, map)
  map = map or {}
  for word in words:gmatch("%S+") do
    map[word] = state
  end
  return map
end

-- A word can be a value, as in `state: dead`, or the name of a column of yes and no, as in `dead: true`.
local STATES = add_words("up alive live online active running started healthy ok ready available reachable " ..
  "connected unfenced enabled normal inservice new", "up")
add_words("down dead fenced offline inactive stopped failed crashed lost gone missing unhealthy unavailable " ..
  "unreachable disconnected disabled off shutdown terminated removed decommissioned retired notrunning notready " ..
  "notalive outofservice exited deallocated", "down", STATES)
add_words("maintenance draining drained decommissioning cordoned demoted degraded baddisks starting stopping " ..
  "shuttingdown restarting recovering pending unknown paused schedulingdisabled", "doubtful", STATES)

local IS_YES = text.set_of{ "true", "yes", "y", "t", "1", "on" }
local IS_NO = text.set_of{ "false", "no", "n", "f", "0" }
-- A column is about the state if its name has only these words. `backup status` is about something else.
local STATE_WORDS = { "state", "status", "health", "membership", "liveness", "condition", "phase", "lifecycle",
  "availability", "connectivity" }
local OTHER_WORDS = { "broker", "node", "server", "host", "instance", "pod", "vm", "kafka", "service", "power",
  "current", "name", "check", "mode" }
local IS_NO_COLUMN = text.set_of{ "new", "started", "off", "normal", "missing", "pending", "unknown" }
local IS_NOTE = text.set_of{ "note", "notes", "comment", "comments", "remark", "remarks" }
local SEVERITY = { up = 1, doubtful = 2, down = 3 }

---@param word string
---@return string
local function simplify(word)
  return (word:lower():gsub("%W", ""))
end

---@param name string
---@param words string[]
---@return string
local function remove_words(name, words)
  for _, word in ipairs(words) do
    name = name:gsub(word, "")
  end
  return name
end

---Returns what a yes in that column says about the broker, or nil if the column is not about its state.
---@param name string
---@return veena.BrokerState?
function broker_states.meaning_of_column(name)
  name = remove_words(simplify(name), OTHER_WORDS)
  if name ~= "" and remove_words(name, STATE_WORDS) == "" then
    return "up"
  end
  if IS_NO_COLUMN[name] then
    return nil
  end
  return STATES[name] or STATES[name:match("^is(.*)")] or STATES[name:match("^in(.*)")]
end

---Reads a phrase such as `Up 3 days` or `down (disk)` by its worst word.
---@param value string
---@return veena.BrokerState? nil if no word is familiar
local function read_phrase(value)
  local worst = STATES[simplify(value)]
  local previous
  for word in value:lower():gmatch("%a+") do
    local state = STATES[word]
    if state == "up" and previous == "not" then
      state = "down"
    end
    previous = word
    if state and SEVERITY[state] > (SEVERITY[worst] or 0) then
      worst = state
    end
  end
  return worst
end

---@param meaning veena.BrokerState that of the column
---@param value string
---@return veena.BrokerState? nil if it is unfamiliar
local function read_value(meaning, value)
  local word = simplify(value)
  if IS_YES[word] then
    return meaning
  elseif meaning == "up" and value:find("^%d") and not IS_NO[word] then -- a measure, such as 2/2, 98% or 12d
    return read_phrase(value) or value:find("^0[^.,]") and "doubtful" or "up"
  elseif meaning == "up" then
    return IS_NO[word] and "down" or read_phrase(value)
  elseif IS_NO[word] or word == "off" or value == "" then
    return "up"
  end
  return read_phrase(value)
end

---@class veena.StateCell
---@field column string
---@field value string
---@field state? veena.BrokerState

---An unfamiliar value means that a broker is up only if no other value in the column could mean that.
---@param cells veena.StateCell[]
local function decide_unfamiliar(cells)
  local only = ""
  local is_ambiguous = false
  for _, cell in ipairs(cells) do
    if cell.state == "up" then
      is_ambiguous = true
    elseif not cell.state and cell.value ~= "" then
      is_ambiguous = is_ambiguous or only ~= "" and only ~= cell.value
      only = cell.value
    end
  end
  for _, cell in ipairs(cells) do
    cell.state = cell.state or not is_ambiguous and cell.value == only and "up" or "doubtful"
  end
end

---@param note string
---@return boolean
local function sounds_down(note)
  local last = note:reverse():match("^%A*(%a*)"):reverse()
  return STATES[simplify(note:match("^%A*(%a*)"))] == "down" or STATES[simplify(last)] == "down"
    or STATES[simplify(note)] == "down"
end

---@param rows table[]
---@param column string
---@return veena.StateCell[] one for each row; none if the column is not about the brokers' state
local function read_column(rows, column)
  local meaning = broker_states.meaning_of_column(column)
  local is_note = IS_NOTE[simplify(column)]
  local cells = {}
  for i, row in ipairs((meaning or is_note) and rows or {}) do
    local value = text.has_value(row[column]) and tostring(row[column]) or ""
    cells[i] = { column = column, value = value, state = "up" }
    if meaning then
      cells[i].state = read_value(meaning, value)
    elseif sounds_down(value) then
      cells[i].state = "doubtful"
    end
  end
  decide_unfamiliar(cells)
  return cells
end

---Returns the worst cell of each row that is not up.
---@param rows table[]
---@return table<table, veena.StateCell>
function broker_states.read(rows)
  local columns = {}
  for _, row in ipairs(rows) do
    for column in pairs(row) do
      if type(column) == "string" then
        columns[column] = true
      end
    end
  end
  local worst = {}
  for _, column in ipairs(maps.sorted_keys(columns)) do
    for i, cell in ipairs(read_column(rows, column)) do
      local row = rows[i]
      if SEVERITY[cell.state] > SEVERITY[worst[row] and worst[row].state or "up"] then
        worst[row] = cell
      end
    end
  end
  return worst
end

return broker_states
