-- Read, print and combine lists of grants. The server decides which grants are valid.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local json = require "veena.json"

local grants = {}

---@class veena.Grant
---@field action string
---@field patterns? string[] names, or prefixes that end with `*`

---"create:a*,b" is { action = "create", patterns = { "a*", "b" } }.
---@param texts? string[]
---@return veena.Grant[]
function grants.parse(texts)
  local list = json.array{}
  for i, text in ipairs(texts or {}) do
    local action, patterns = text:match("^([^:]+):?(.*)$")
    if not action then
      client.fail(EXIT.USAGE, ("invalid --grant %q; expected ACTION or ACTION:PATTERN[,PATTERN...]"):format(text))
    end
    list[i] = { action = action }
    for pattern in patterns:gmatch("[^,]+") do
      list[i].patterns = list[i].patterns or {}
      table.insert(list[i].patterns, pattern)
    end
  end
  return list
end

---@param list veena.Grant[]
---@return string[] texts as `parse` takes them
function grants.describe(list)
  local texts = {}
  for i, grant in ipairs(list) do
    texts[i] = grant.action
    if grant.patterns and grant.patterns[1] then
      texts[i] = grant.action .. ":" .. table.concat(grant.patterns, ",")
    end
  end
  return texts
end

---Returns whether a grant has this action, with this pattern or a prefix that covers it.
---@param list veena.Grant[]
---@param action string
---@param pattern? string nil for a grant without patterns
---@return boolean
function grants.covers(list, action, pattern)
  for _, grant in ipairs(list) do
    if grant.action == action and not pattern then
      return grant.patterns == nil
    elseif grant.action == action and pattern then
      for _, granted in ipairs(grant.patterns or {}) do
        local prefix = granted:match("^(.*)%*$")
        if granted == pattern or prefix and pattern:sub(1, #prefix) == prefix then
          return true
        end
      end
    end
  end
  return false
end

---@param held veena.Grant[]
---@param added veena.Grant[]
---@return veena.Grant[]
function grants.add(held, added)
  local list = json.array{ table.unpack(held) }
  for _, grant in ipairs(added) do
    if not grant.patterns and not grants.covers(list, grant.action) then
      table.insert(list, grant)
    end
    for _, pattern in ipairs(grant.patterns or {}) do
      if not grants.covers(list, grant.action, pattern) then
        table.insert(list, { action = grant.action, patterns = { pattern } })
      end
    end
  end
  return list
end

---An action without patterns removes all grants of that action. Fails if a wider pattern would still allow what is
---removed, because the caller would believe that the permission is gone.
---@param held veena.Grant[]
---@param removed veena.Grant[]
---@return veena.Grant[]
function grants.remove(held, removed)
  local loses_action = {}
  for _, grant in ipairs(removed) do
    loses_action[grant.action] = loses_action[grant.action] or not grant.patterns
  end
  local list = json.array{}
  for _, grant in ipairs(held) do
    local kept = {}
    for _, pattern in ipairs(grant.patterns or {}) do
      if not grants.covers(removed, grant.action, pattern) then
        table.insert(kept, pattern)
      end
    end
    if loses_action[grant.action] == nil then
      table.insert(list, grant)
    elseif kept[1] and not loses_action[grant.action] then
      table.insert(list, { action = grant.action, patterns = kept })
    end
  end
  for _, grant in ipairs(removed) do
    for _, pattern in ipairs(grant.patterns or {}) do
      for _, wider in ipairs(list) do
        if grants.covers({ wider }, grant.action, pattern) then
          client.fail(EXIT.FAILED, ("%s:%s is part of the grant %s; remove that, and add what should stay")
            :format(grant.action, pattern, grants.describe{ wider }[1]))
        end
      end
    end
  end
  return list
end

return grants
