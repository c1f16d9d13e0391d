-- Find the interpreter of Lua 5.4, whose name differs between distributions.

local lua_programs = {}

local SUFFIXES = { "5.4", "-5.4", "54", "" }

---@type table<string, string>
local found = {}

local function is_lua_5_4(program)
  local pipe <close> = assert(io.popen(program .. " -v 2>/dev/null </dev/null"))
  return (pipe:read("l") or ""):find("^Lua 5%.4") ~= nil
end

---@param name "lua"|"luac"
---@return string? program nil if none is installed
function lua_programs.find(name)
  for _, suffix in ipairs(found[name] and {} or SUFFIXES) do
    if is_lua_5_4(name .. suffix) then
      found[name] = name .. suffix
      break
    end
  end
  return found[name]
end

return lua_programs
