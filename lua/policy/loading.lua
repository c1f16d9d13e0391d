-- Find the policies that this release cannot load, above all before an upgrade to it.

local spec = require "veena.spec"
local texts = require "veena.policy.texts"

local loading = {}

---@param kind string
---@param text veena.PolicyText
---@return string? problem
local function find_problem(kind, text)
  local loads, fault = pcall(function()
    spec.functions(spec.policy(text), spec.kinds[kind].fn)
  end)
  if loads then
    return nil
  elseif type(fault) ~= "table" or fault.interrupted then
    error(fault, 0)
  end
  return ("the %s policy does not load: %s"):format(kind, fault.message)
end

---Returns a message for each policy that does not load.
---@param by_kind table<string, veena.PolicyText>
---@return string[]
function loading.list_problems(by_kind)
  local problems = {}
  for _, kind in ipairs(texts.sorted_keys(by_kind)) do
    problems[#problems + 1] = find_problem(kind, by_kind[kind])
  end
  return problems
end

---The same for the active policies, each with the modules and parameters that it is stored with.
---@param active table<string, veena.ActivePolicy>
---@return string[]
function loading.list_active_problems(active)
  local problems = {}
  for _, kind in ipairs(texts.sorted_keys(active)) do
    local policy = active[kind]
    local problem = policy.origin ~= "shipped" and spec.kinds[kind] and find_problem(kind, policy.text)
    if problem then
      table.insert(problems, problem)
    elseif policy.uses_old_library then
      table.insert(problems, ("the %s policy runs on the library of 0.3.0, which is gone; remove or rename the modules "
        .. "that select it, and push the policy with --force"):format(kind))
    end
  end
  return problems
end

return loading
