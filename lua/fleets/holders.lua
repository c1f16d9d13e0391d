-- Convert between an assignment and its form in files: the ids of the members that hold it, the leader first.

local holders = {}

local REPLICAS_MAX = 16

---Returns the members that hold a partition once its moves have finished.
---@param a table assignment
---@return string[]
function holders.of(a)
  local ids, is_leaving = {}, {}
  for _, r in ipairs(a.replicas or {}) do
    is_leaving[r.replaces or ""] = true
  end
  for _, r in ipairs(a.replicas or { { id = a.target_id or a.owner_id } }) do
    if r.id ~= "" and not is_leaving[r.id] then
      table.insert(ids, r.id == a.owner_id and 1 or #ids + 1, r.id)
    end
  end
  return ids
end

---@param topic string
---@param partition integer
---@param ids string[]
---@param is_replicated boolean
---@return table assignment for veena.cluster; it keeps the list
function holders.assignment(topic, partition, ids, is_replicated)
  local a = { topic = topic, partition = partition, owner_id = ids[1] }
  if is_replicated then
    a.replicas = ids
  end
  return a
end

---@param ids any
---@param is_member table<string, boolean>
---@return string? problem
function holders.validate(ids, is_member)
  if type(ids) ~= "table" or not ids[1] or #ids > REPLICAS_MAX then
    return ("a partition must have 1 to %d replicas"):format(REPLICAS_MAX)
  end
  for i = 1, #ids do
    local id = ids[i]
    for earlier = 1, i - 1 do
      if ids[earlier] == id then
        return ("broker %s is listed twice"):format(id)
      end
    end
    if not is_member[id] then
      return ("broker %s is not in the list of members"):format(id)
    end
  end
  return nil
end

return holders
