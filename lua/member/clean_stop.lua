-- The marker of a clean stop, and the logs that it vouches for.
--
-- DIR/clean_stop holds the session that stopped. DIR/clean_logs holds that session and where each log ended; early
-- releases left only the first. A marker serves one registered start, and must be gone before that start writes.

local api = require "veena.member.api"
local json = require "veena.json"
local loop = require "veena.member.loop"
local storage = require "veena.member.storage"
local view = require "veena.member.view"

local LOST_MAX = 1000 -- in one registration

local clean_stop = {}

---@param node member.Node
---@return string? session
function clean_stop.read(node)
  local marker = storage.read(node.options.dir .. "/clean_stop")
  return marker and #marker == 16 and marker:match("^%x+$") or nil
end

---@param node member.Node
function clean_stop.remove(node)
  local dir = node.options.dir
  if storage.read(dir .. "/clean_stop") then
    assert(os.remove(dir .. "/clean_stop"))
    storage.sync(dir)
  end
  os.remove(dir .. "/clean_logs")
end

local function position_of(node, key)
  loop.pause()
  local ok, epoch, leo = pcall(node.driver.position, view.name_of(key))
  if ok then
    return epoch or 0, leo or 0
  end
  api.log("%s: cannot read the position: %s", key, tostring(epoch))
end

-- Returns where each log ends. Call it after the last write but before `close`, which may close the driver's storage.
---@param node member.Node
---@return table<string, table> logs
function clean_stop.measure(node)
  local logs = {}
  for _, key in ipairs(node.driver.list()) do
    if view.name_of(key) then
      local epoch, leo = position_of(node, key)
      logs[key] = leo ~= 0 and { epoch = epoch, leo = leo, unreadable = not leo or nil } or nil
    end
  end
  return logs
end

-- The driver has flushed its logs.
---@param node member.Node
---@param session string
---@param logs table<string, table> from `measure`
function clean_stop.write(node, session, logs)
  for key in pairs(node.lost_logs) do
    logs[key] = { unreadable = true }
  end
  storage.write(node.options.dir .. "/clean_logs", json.encode{ session = session, logs = logs })
  storage.write(node.options.dir .. "/clean_stop", session)
end

local function is_intact(node, key, mark)
  local epoch, leo = position_of(node, key)
  return leo and not mark.unreadable and epoch >= mark.epoch and leo >= mark.leo
end

-- Returns the logs that are missing, shorter or unreadable, or nil if the marker cannot be trusted at all.
---@param node member.Node
---@return table[]? lost
function clean_stop.find_lost(node)
  local text = storage.read(node.options.dir .. "/clean_logs")
  local marks, lost, stored = json.decode(text or "{}"), {}, {}
  if type(marks) ~= "table" then
    return nil
  elseif marks.session ~= node.previous_session then
    return lost
  end
  for _, key in ipairs(node.driver.list()) do
    stored[key] = true
  end
  for key, mark in pairs(marks.logs) do
    if not (stored[key] and is_intact(node, key, mark)) then
      local name = assert(view.name_of(key))
      api.log("%s: the log is not as the last stop left it", key)
      lost[#lost + 1] = { topic = name.topic, topic_id = name.topic_id, partition = name.partition }
    end
  end
  return #lost <= LOST_MAX and lost or nil
end

return clean_stop
