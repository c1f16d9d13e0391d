-- Keep control characters in users' text from reaching the terminal.
--
-- While a command runs, `print` and standard error are always escaped, since they carry text for people. Other writes
-- to standard output carry data, such as JSON or a policy's source, and stay exact unless they go to a terminal.

local term = require "veena.term"

local terminal = {}

-- Whether any text for people has named a command. All of that text is escaped, including the server's.
terminal.has_suggested_command = false

-- In UTF-8: DEL, the C1 controls, line separators, and characters that change the direction of text.
local CONTROLS = { "\x7f", "\xc2[\x80-\x9f]", "\xd8\x9c", "\xe2\x80[\x8e\x8f\xa8-\xae]", "\xe2\x81[\xa6-\xa9]" }

local file_methods = getmetatable(io.stdout).__index
local unguarded_print ---@type function?

-- Writes our own escape sequences to a file.
terminal.write_trusted = file_methods.write

-- Prints a line that is already escaped, and may contain our own colours.
---@param line string
function terminal.print_trusted(line)
  (unguarded_print or print)(line)
end

---@param bytes string
---@return string
function terminal.hex(bytes)
  return (bytes:gsub(".", function(c) return ("\\x%02x"):format(c:byte()) end))
end

local function code_point(character)
  return ("\\u%04x"):format(utf8.codepoint(character))
end

-- Keeps tabs and line breaks. By default, valid JSON stays valid and keeps its value.
---@param text string
---@param replace? fun(character: string): string
---@return string
function terminal.escape(text, replace)
  terminal.has_suggested_command = terminal.has_suggested_command or text:find("`veena ", 1, true) ~= nil
  if text:find("^[ -~\n]*$") then
    return text
  end
  for _, pattern in ipairs(CONTROLS) do
    text = text:gsub(pattern, replace or code_point)
  end
  text = text:gsub("[\x80-\xff]+", function(run) return not utf8.len(run) and terminal.hex(run) end)
  return (text:gsub("\r\n", "\n"):gsub("[\0-\8\11-\31]", terminal.hex))
end

-- Lua puts the position of the running function before an error. One in veena's own modules means nothing to a user.
---@param message string
---@return string
function terminal.hide_positions(message)
  return (message:gsub("%f[%w_./-]lua/([%w_/]+)%.lua:%d+: ", function(module)
    return package.loaded["veena." .. module:gsub("/", ".")] and ""
  end))
end

-- The line that `print` would write, without its line break.
---@param ... any
---@return string
function terminal.line(...)
  local parts = table.pack(...)
  for i = 1, parts.n do
    parts[i] = tostring(parts[i])
  end
  return table.concat(parts, "\t")
end

-- Sets t[key] until the end of the block: `local _ <close> = terminal.override(t, key, value)`.
---@param t table
---@param key string
---@param value any
---@return table
function terminal.override(t, key, value)
  local previous = rawget(t, key)
  t[key] = value
  return setmetatable({}, { __close = function() t[key] = previous end })
end

local is_escaped = { [io.stderr] = true, [io.stdout] = term.is_terminal("stdout") }

local function guarded_write(file, ...)
  if is_escaped[file] then
    return terminal.write_trusted(file, terminal.escape(table.concat{ ... }))
  end
  return terminal.write_trusted(file, ...)
end

-- Calls `fn` with its output escaped. A script's own output is not guarded, so scripts can still use colours.
---@param fn function
---@param ... any
---@return any ...
function terminal.guard(fn, ...)
  if unguarded_print then
    return fn(...)
  end
  local write = io.write
  unguarded_print = print
  local _ <close> = setmetatable({}, { __close = function() unguarded_print = nil end })
  local _ <close> = terminal.override(file_methods, "write", guarded_write)
  local _ <close> = terminal.override(io, "write", function(...)
    return write(is_escaped[io.output()] and terminal.escape(table.concat{ ... }) or table.concat{ ... })
  end)
  local _ <close> = terminal.override(_G, "print", function(...)
    terminal.print_trusted(terminal.escape(terminal.line(...)))
  end)
  return fn(...)
end

-- Calls `fn` under guard, and collects what it prints.
---@param fn function
---@param ... any
---@return string text
---@return boolean ok
---@return any result of `fn`, or its error
function terminal.capture(fn, ...)
  local parts, outer = {}, unguarded_print
  local function write(...)
    parts[#parts + 1] = table.concat{ ... }
    return io.stdout
  end
  local _ <close> = terminal.override(io, "write", write)
  local _ <close> = terminal.override(_G, "print", function(line) write(line, "\n") end)
  unguarded_print = nil
  local ok, result = pcall(terminal.guard, fn, ...)
  unguarded_print = outer
  return table.concat(parts), ok, result
end

---@param message string
function terminal.complain(message)
  message = terminal.hide_positions(message)
  terminal.write_trusted(io.stderr, terminal.escape(message), "\n")
end

return terminal
