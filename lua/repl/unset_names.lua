-- Catch a global that is read but was never set. In `topics{ label = wnated }`, its nil would select every topic.

local terminal = require "veena.terminal"

local unset_names = {}

---@class repl.UnsetName the error at the prompt
---@field unset_name string
---@field message string

---@param name string
---@param source debuginfo of the code that reads the name
local function warn(name, source)
  local place = ("%s:%d"):format(source.short_src, source.currentline)
  terminal.complain(("warning: %s: %s was never set, so it is nil"):format(place, name))
end

---Makes `env` fall back to Lua's globals. Any other name gets one warning, because a script may rely on an unset
---switch. Once `session.is_at_prompt` is set, it raises an error instead. Assigning nil counts as setting a name.
---@param env table
---@param session table
function unset_names.watch(env, session)
  local is_known = {}
  local function read(_, name)
    local value = _G[name]
    if value ~= nil or is_known[name] or type(name) ~= "string" then
      return value
    end
    if session.is_at_prompt then
      error({ unset_name = name, message = ("%s was never set"):format(name) }, 0)
    end
    is_known[name] = true
    warn(name, debug.getinfo(2, "Sl"))
    return nil
  end
  -- A variable that has a value is stored in `env`, so setting it to nil later does not come here.
  local function write(_, name, value)
    is_known[name] = true
    rawset(env, name, value)
  end
  setmetatable(env, { __index = read, __newindex = write })
end

return unset_names
