-- Find a command by the words that people type: singular nouns, `ls`, `rm`, `describe`, or the action first.

local verbs = require "veena.shell.verbs"

local NOUNS = { policies = "policy", child = "children", node = "members", nodes = "members", broker = "members",
  brokers = "members", partitions = "assignments", logs = "log", ctx = "contexts" }

-- What to try if a group has no action of the typed name.
local ACTIONS = {
  ls = { "list" }, rm = { "delete", "remove", "revoke" }, delete = { "remove", "revoke" }, remove = { "delete" },
  describe = { "get", "show" }, show = { "get" }, get = { "show" }, add = { "create" }, create = { "add" },
  update = { "alter", "set" }, drain = { "decommission" },
}
local LISTS = { ls = true, list = true, get = true, show = true, describe = true }

local spellings = {}

-- The first word of the commands that `word` stands for.
---@param word string?
---@return string?
function spellings.group(word)
  for _, name in ipairs{ word, word and (NOUNS[word] or word .. "s") } do
    if verbs.has_group(name) then
      return name
    end
  end
end

local function is_argument(word)
  return word ~= nil and not word:find("^%-.")
end

local function find_action(group, action)
  if group == "contexts" and (action == "add" or action == "create") then
    action = "set"
  end
  for _, name in ipairs{ action, table.unpack(ACTIONS[action] or {}) } do
    local verb = verbs.find(group .. " " .. name)
    if verb then
      return verb
    end
  end
end

-- The command that a group's name runs by itself, such as `topics list`.
local function default_of(group)
  local verb = verbs.find(group)
  return verb and verb.alias == group and verb or nil
end

-- Returns the command that the leading words name, and how many words its name took.
---@param words string[]
---@return table? verb
---@return integer count
function spellings.find(words)
  local group, action = spellings.group(words[1]), words[2]
  if group then
    local verb = find_action(group, action) or LISTS[action] and default_of(group)
    if verb then
      return verb, 2
    end
    return not (default_of(group) and is_argument(action)) and verbs.find(group) or nil, 1
  end
  group, action = spellings.group(words[2]), words[1]
  if not group then
    return nil, 0
  end
  -- As in kubectl, `get topics` lists them and `get topics orders` shows one.
  local whole = LISTS[action] and (default_of(group) or group:find("s$") and verbs.find(group)) or nil
  return not is_argument(words[3]) and whole or find_action(group, action) or whole, 2
end

return spellings
