--!veena 2
-- Up to 0.7.0, a goal's `plan` had no field `params`, so a stored goal may keep notes of its own under that name. It
-- begins them with `plan.params = plan.params or {}`, and must still find the field nil. Only its source shows that.

---`before` is the line up to the field, which is at `at`.
---@type fun(source: string, at: integer, before: string): boolean
local function is_assigned(source, at, before)
  if source:find("^%.params%s*=[^=]", at) then
    return true
  end
  local begins_statement = not before:find("[=({,]%s*[%w_]*$")
  return begins_statement and source:find("^%.params *,[%w_., ]+=[^=]", at) ~= nil
end

---Returns true if the source may assign to the field `params` of anything but the layout itself. A doubt counts as yes:
---a new goal then fails at its push, whereas a stored one would change its meaning in silence.
---@type fun(source: string): boolean
local function assigns_params(source)
  for _, quoted in ipairs{ '"params"', "'params'" } do
    -- As in `plan["params"] = {}`, or in `remember(plan, "params")`.
    if source:find(quoted, 1, true)
      and (source:find(quoted .. "%]%s*=[^=]") or source:find("%([%w_]+,%s*" .. quoted)) then
      return true
    end
  end
  local at = source:find(".params", 1, true)
  while at do
    local before = source:sub(math.max(1, at - 120), at - 1):match("[^\n]*$")
    if not before:find("--", 1, true) and is_assigned(source, at, before) then
      local name = before:match("[%w_]*$")
      if name ~= "layout" and not source:find("\nreturn " .. name .. "%s*$") then
        return true
      end
    end
    at = source:find(".params", at + 1, true)
  end
  return false
end

---@type fun(cluster: table): boolean
return function(cluster)
  for _, source in ipairs(cluster:engine_layout_sources()) do
    if assigns_params(source) then
      return true
    end
  end
  return false
end
