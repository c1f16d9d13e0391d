-- Keep the end of a check's output, which the worker logs if the check fails the run.

local uv = require "luv"

local KEPT_BYTES = 1024
local PIPE_BYTES = 64 << 10 -- what a pipe holds

local capture = {}

-- Returns the last KEPT_BYTES of the text and the new bytes, with "..." in place of what came before.
---@param text string
---@param bytes string
---@return string
function capture.append(text, bytes)
  if #text + #bytes <= KEPT_BYTES then
    return text .. bytes
  end
  return "..." .. (text .. bytes:sub(-KEPT_BYTES)):sub(-KEPT_BYTES)
end

-- Escapes the bytes that are not valid UTF-8, which the supervisor's JSON cannot carry. The log escapes control
-- characters itself.
---@param bytes string
---@return string? text nil if the bytes are blank
function capture.to_text(bytes)
  local text = bytes:match("^.*%S")
  while text do
    local length, invalid_at = utf8.len(text)
    if length then
      return text
    end
    text = text:sub(1, invalid_at - 1) .. ("\\x%02x"):format(text:byte(invalid_at)) .. text:sub(invalid_at + 1)
  end
end

-- Reads a pipe in the background, so that a check never blocks on it.
---@param source integer the pipe's read end
---@return fun(): string? finish closes the pipe and returns the text. Call it when the writers have exited.
function capture.read(source)
  local pipe = uv.new_pipe()
  local kept = ""
  assert(pipe:open(source))
  assert(pipe:read_start(function(_, bytes)
    kept = capture.append(kept, bytes or "")
  end))
  return function()
    -- The exit can be noticed before the last output. libuv has made the descriptor non-blocking.
    kept = capture.append(kept, uv.fs_read(source, PIPE_BYTES) or "")
    pipe:close()
    return capture.to_text(kept)
  end
end

return capture
