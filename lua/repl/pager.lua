-- Send output that does not fit the screen through a pager.

local term = require "veena.term"
local terminal = require "veena.text.terminal"

-- Not every system has `less`.
local PAGER = "if command -v less >/dev/null; then exec less -FRX; else exec more; fi"

---@param fn function prints the output
---@param ... any
---@return any result of `fn`
return function(fn, ...)
  local height = term.height()
  if not (height and term.is_terminal("stdin")) then
    return fn(...)
  end
  local text, ok, result = terminal.capture(fn, ...)
  local _, lines = text:gsub("\n", "")
  local pager = lines >= height and io.popen(os.getenv("PAGER") or PAGER, "w")
  terminal.write_trusted(pager or io.stdout, text)
  if pager then
    pager:close()
  end
  if not ok then
    error(result, 0)
  end
  return result
end
