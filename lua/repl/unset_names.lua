-- Refuse a global that is read but was never set. In `topics{ label = wnated }`, its nil would select every topic.

local nearest = require "veena.repl.nearest"

local unset_names = {}

---Adds the local variables of the running functions that come from one source.
---@param names table<string, true>
---@param source string
local function add_locals(names, source)
  for level = 2, math.huge do
    local frame = debug.getinfo(level, "S")
    if not frame then
      return
    end
    local index = 1
    while frame.source == source and debug.getlocal(level, index) do
      names[debug.getlocal(level, index)] = true
      index = index + 1
    end
  end
end

---@param name string
---@param scopes table[] whose keys are names of variables
---@param source string of the code that reads the name
---@return string
local function explain(name, scopes, source)
  local names = {}
  for _, scope in ipairs(scopes) do
    for each in pairs(scope) do
      names[each] = true
    end
  end
  add_locals(names, source)
  names[name] = nil -- It can be a local of another function.
  local meant = nearest(name, names)
  if meant then
    return ("%s was never set; did you mean %s?"):format(name, meant)
  end
  return ("%s was never set; help() lists the functions, and `%s = nil` declares a variable"):format(name, name)
end

---Makes `env` fall back to Lua's globals, and raise an error for any other name. Assigning nil also sets a name.
---@param env table
---@param locals repl.Locals those that earlier inputs have declared
function unset_names.watch(env, locals)
  local is_set = {}
  local function read(_, name)
    local value = _G[name]
    if value ~= nil or is_set[name] or type(name) ~= "string" then
      return value
    end
    error(explain(name, { env, is_set, locals.getters, _G }, debug.getinfo(2, "S").source), 2)
  end
  -- A variable that has a value is stored in `env`, so setting it to nil later does not come here.
  local function write(_, name, value)
    is_set[name] = true
    rawset(env, name, value)
  end
  for name in pairs(env) do
    is_set[name] = true
  end
  setmetatable(env, { __index = read, __newindex = write })
end

return unset_names
