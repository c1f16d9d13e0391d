-- DIR/only_copies lists the unreplicated logs in which this broker has had records.
--
-- A crash leaves no marker of a clean stop, so nothing else distinguishes a log that has vanished from a new one. The
-- list only raises an alarm, so it is saved in the background, and a failure to save it stops nothing.

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local storage = require "veena.member.storage"

local SAVE_S = 1

---@class member.OnlyCopies
---@field keys table<string, boolean>
---@field is_dirty boolean?

local only_copies = {}

local function path_of(node)
  return node.options.dir .. "/only_copies"
end

---@param node member.Node
function only_copies.load(node)
  local ok, text = api.try("read the list of only copies", storage.read, path_of(node))
  for key in (ok and text or ""):gmatch("%S+") do
    node.only_copies.keys[key] = true
  end
end

---@param node member.Node
---@param key string
---@param has_records true?
function only_copies.set(node, key, has_records)
  local list = node.only_copies
  if list.keys[key] ~= has_records then
    list.keys[key], list.is_dirty = has_records, true
  end
end

local function save(node)
  local list, lines = node.only_copies, {}
  for key in pairs(list.keys) do
    table.insert(lines, key .. "\n")
  end
  list.is_dirty = false
  if not api.try("save the list of only copies", storage.rewrite, path_of(node), table.concat(lines)) then
    list.is_dirty = true
  end
end

---@param node member.Node
function only_copies.run(node)
  while true do
    loop.sleep(SAVE_S)
    if node.only_copies.is_dirty then
      save(node)
    end
  end
end

return only_copies
