--!veena 2
-- Up to 0.7.0, a goal's `plan` had no field `params`, so a stored goal may keep notes of its own under that name. It
-- begins them with `plan.params = plan.params or {}`, and must still find the field nil. Only its source shows that.

---Returns true if the source assigns to the field `params` of a function's first parameter, outside a comment.
---@type fun(source: string): boolean
local function assigns_params(source)
  local at = source:find(".params", 1, true)
  while at do
    if source:find("^%.params%s*=[^=]", at) then
      local line = source:sub(math.max(1, at - 120), at - 1):match("[^\n]*$")
      local name = not line:find("--", 1, true) and line:match("[%w_]+$")
      if name and (name == "plan" or source:find("function[%s%w_.]*%(%s*" .. name .. "%s*[,)]")) then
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
