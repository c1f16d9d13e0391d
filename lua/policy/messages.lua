-- Recognises the whole message of a warning, as users store it in accepted-warnings.txt. These texts are released, so
-- the patterns never change.

local messages = {}

-- A code, a pattern, and the field that each capture becomes.
local PATTERNS = {
  { "rule_unmet", "^the rule (.-) cannot be met for (%d+) of the partitions", "rule", "count" },
  { "rule_unmet_for_shards", "^the rule (.-) cannot be met for (%d+) of the workers' shards", "rule", "count" },
  { "rule_binds_workers", "^the rule (.-) also binds workers, and (%d+) of their shards break it", "rule", "count" },
  { "fewer_sites", "^the replicas of (%d+) of the partitions would be in fewer sites", "count" },
  { "property_violated", "^(%l+), seed (%d+):", "property", "seed" },
  { "layout_drops_goals", "^this layout drops the goals" },
  { "unknown_metric", ": no partition reports a number" },
  { "unknown_tag", ": no member has the tag" },
  { "hook_failed", "^the goal (.-): (.-) for ", "goal", "hook" },
}

---@param message string
---@return string code
---@return table<string, string|integer> fields
function messages.parse(message)
  local fields = { message = message }
  for _, row in ipairs(PATTERNS) do
    local captures = { message:match(row[2]) }
    if captures[1] then
      for i = 3, #row do
        fields[row[i]] = captures[i - 2]
      end
      if fields.count then
        fields.count = math.tointeger(tonumber(fields.count)) or 1
      end
      return row[1], fields
    end
  end
  return "other", fields
end

---Removes the advice from a message, and the partitions, members and line numbers that vary between runs.
---@param message string one line
---@return string
function messages.generalize(message)
  local cause = message:gsub("; .*", "")
  return (cause:gsub(" for %S+/%d+ on [^:%s]+", ""):gsub("(%S):%d+: ", "%1: "):gsub("[:%s]+$", ""))
end

return messages
