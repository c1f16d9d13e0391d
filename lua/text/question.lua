-- Ask a question on the terminal, without taking the input that is meant for the shell or the REPL.

local audience = require "veena.text.audience"
local edit = require "veena.edit"
local term = require "veena.term"

local question = {}

-- A line that arrived while a shell was editing its own ends with a carriage return. main.lua has turned off the
-- buffer, which would take the following lines too.
---@return string? line nil at the end of the input, and after Ctrl-C
local function read_line()
  local bytes = {}
  local byte = io.stdin:read(1)
  while byte and byte ~= "\n" and byte ~= "\r" do
    table.insert(bytes, byte)
    byte = io.stdin:read(1)
  end
  if not byte and #bytes == 0 then
    return nil
  end
  return table.concat(bytes)
end

-- Lines that were pasted at the REPL's prompt run after the question.
local function keep_pasted_lines()
  if audience.has_prompt and not audience.is_fed then
    edit.set_aside()
  end
end

---@param prompt string
---@return string? password
---@return string? problem
function question.ask_password(prompt)
  keep_pasted_lines()
  return term.secret(prompt)
end

---@param text string
---@param is_yes_by_default? boolean
---@return boolean consents
function question.ask(text, is_yes_by_default)
  keep_pasted_lines()
  local was_waiting = term.has_input()
  io.stderr:write(text, is_yes_by_default and " [Y/n] " or " [y/N] ")
  local line = read_line()
  if not line then
    return false
  elseif was_waiting then -- It may be the next command of a script, such as one that calls yq.
    return line == "y" or line == "yes"
  elseif is_yes_by_default then
    return not line:find("^[nN]")
  end
  return line:find("^[yY]") ~= nil
end

return question
