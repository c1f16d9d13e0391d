-- Select the members of a scenario, by id, by a worker's name or as TAG=VALUE.

local selectors = {}

local WORKER_ID = "^(.+)%-" .. ("%x"):rep(12) .. "$"

---Returns the name in a worker's id, or nil for any other word.
---@param id string
---@return string?
function selectors.worker_name(id)
  return id:match(WORKER_ID)
end

---Finds the only worker with that name. A worker may be listed more than once.
---@param members { id: string, kind: string }[]
---@param name string
---@return string? id
---@return string? problem several workers have the name
function selectors.find_worker(members, name)
  local ids = {}
  local is_listed = {}
  for _, m in ipairs(members) do
    if m.kind == "worker" and selectors.worker_name(m.id) == name and not is_listed[m.id] then
      is_listed[m.id] = true
      table.insert(ids, m.id)
    end
  end
  if #ids > 1 then
    return nil, ("%d workers have the name %s; use one of their ids: %s"):format(#ids, name, table.concat(ids, ", "))
  end
  return ids[1], nil
end

---Returns a member's tag, or else its label of that name. The policies read a member's site in the same way.
---@param member table
---@param name string
---@return string?
function selectors.tag(member, name)
  return member.tags[name] or member.labels[name]
end

---@param c table cluster
---@param selector string
---@return string[] ids
function selectors.match(c, selector)
  local name, value = selector:match("^([^=]+)=(.*)$")
  local ids = {}
  for _, m in ipairs(c:members()) do
    if m.id == selector or (name and selectors.tag(m, name) == value) then
      table.insert(ids, m.id)
    end
  end
  return ids
end

---Returns the id that a selector stands for if it is only a worker's name, and otherwise the selector.
---@param selector string
---@param clusters table[] all fleets, since an id in any of them wins
---@return string
function selectors.resolve_name(selector, clusters)
  local members = {}
  for _, c in ipairs(clusters) do
    if selectors.match(c, selector)[1] then
      return selector
    end
    local own = c:members()
    table.move(own, 1, #own, #members + 1, members)
  end
  local id, problem = selectors.find_worker(members, selector)
  if problem then
    error(problem, 0)
  end
  return id or selector
end

---Raises the error for a selector that matches no member. A worker's id starts with its name, so that id is a hint.
---@param selector string
---@param clusters table[]
function selectors.reject(selector, clusters)
  for _, c in ipairs(clusters) do
    for _, m in ipairs(c:members()) do
      if m.id:sub(1, #selector + 1) == selector .. "-" then
        error(("no member matches '%s'; did you mean %s?"):format(selector, m.id), 0)
      end
    end
  end
  error(("no member matches '%s'; expected a member's id or TAG=VALUE"):format(selector), 0)
end

---Returns each selected member once. A selector that matches no member is an error.
---@param c table cluster
---@param list? string[]|string
---@return string[] ids
function selectors.select(c, list)
  local ids, is_selected = {}, {}
  for _, selector in ipairs(type(list) == "string" and { list } or list --[[@as string[] ]] or {}) do
    local matches = selectors.match(c, selector)
    if not matches[1] then
      selectors.reject(selector, { c })
    end
    for _, id in ipairs(matches) do
      if not is_selected[id] then
        is_selected[id] = true
        table.insert(ids, id)
      end
    end
  end
  return ids
end

return selectors
