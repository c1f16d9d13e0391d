-- Build the commands that veena prints for the user to run. tests/lint/printed_commands.lua finds any other way.

local terminal = require "veena.text.terminal"

local command_line = {}

---@param byte string
---@return string
local function to_octal(byte)
  return ("\\%03o"):format(byte:byte())
end

---Quotes a word for a POSIX shell, if it needs that.
---@param word string|number
---@return string
function command_line.quote(word)
  local text = tostring(word)
  if text:find("^[%w_./@%%+:,-][%w_./@%%+:,=#-]*$") then
    return text
  elseif not text:find("%c") and terminal.escape(text) == text then
    return "'" .. text:gsub("'", "'\\''") .. "'"
  end
  -- Printing would escape these characters, so printf produces them. The shell strips line breaks from the end of that.
  local head, breaks = text:match("^(.-)(\n*)$")
  local quoted = ([["$(printf '%s')"]]):format((head:gsub("[^%w_./ ]", to_octal)))
  if breaks ~= "" then
    return ("%s'%s'"):format(quoted, breaks)
  end
  return quoted
end

---Returns a path that no program takes for an option.
---@param path string
---@return string
function command_line.path(path)
  if path:find("^%-.") then
    return "./" .. path
  end
  return path
end

---Options and their values go into nested lists: `{ "veena", "decommission", id, { "--wait" } }`. An argument that
---looks like an option, such as the topic `-a`, is put after them and after `--`.
---@param words (string|number|(string|number)[])[]
---@return string
function command_line.format(words)
  local line = {}
  local after_dashes = {}
  for _, word in ipairs(words) do
    if type(word) == "table" then
      for _, option in ipairs(word) do
        table.insert(line, command_line.quote(option))
      end
    elseif after_dashes[1] or tostring(word):find("^%-.") then
      table.insert(after_dashes, command_line.quote(word))
    else
      table.insert(line, command_line.quote(word))
    end
  end
  if after_dashes[1] then
    table.insert(line, "-- " .. table.concat(after_dashes, " "))
  end
  return table.concat(line, " ")
end

---Returns a command of veena in backquotes, for use in a sentence.
---@param ... string|number|(string|number)[] the words after `veena`
---@return string
function command_line.hint(...)
  return "`" .. command_line.format{ "veena", ... } .. "`"
end

return command_line
