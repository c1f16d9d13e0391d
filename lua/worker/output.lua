-- The output of `veena worker`: its own log, and that of its commands, line by line with a prefix.
--
-- Writes run in libuv's thread pool. A reader that stalls therefore blocks the commands, as it would without
-- `veena worker`, but never the worker or the supervisor, which have to stop them.

local loop = require "veena.member.loop"
local process = require "veena.process"
local queue = require "veena.member.queue"
local uv = require "luv"

local LINE_MAX = 64 << 10 -- bytes; a longer line is split
local BACKLOG_MAX = 1 << 20 -- bytes
local RETRY_S = 0.02
local FLUSH_S = 2

local output = {}

local backlog, backlog_bytes = queue.new(), 0 -- of { fd, text }
local paused = {} -- the read callbacks of the pipes that wait for the backlog, by pipe
local open_pipes = 0
local changed = loop.signal()

-- Returns the complete lines of `text`, each with the prefix, and the incomplete rest.
---@param prefix string
---@param text string
---@return string lines
---@return string rest
function output.split(prefix, text)
  local lines, from = {}, 1
  while true do
    local line_end = text:find("\n", from, true)
    local length = (line_end or #text + 1) - from
    if length > LINE_MAX then
      lines[#lines + 1], from = prefix .. text:sub(from, from + LINE_MAX - 1) .. "\n", from + LINE_MAX
    elseif line_end then
      lines[#lines + 1], from = prefix .. text:sub(from, line_end), line_end + 1
    else
      return table.concat(lines), text:sub(from)
    end
  end
end

local function enqueue(fd, text)
  backlog:push{ fd = fd, text = text }
  backlog_bytes = backlog_bytes + #text
  changed:notify()
end

-- Writes to standard error without waiting. The text is dropped while the backlog is full.
---@param text string
function output.log(text)
  if backlog_bytes <= BACKLOG_MAX then
    enqueue(2, text)
  end
end

-- Forwards a pipe until its last writer has closed it.
---@param source integer the pipe's read end
---@param target integer 1 or 2
---@param prefix string
function output.forward(source, target, prefix)
  local pipe, rest = uv.new_pipe(), ""
  local function on_read(_, bytes)
    local lines
    lines, rest = output.split(prefix, rest .. (bytes or rest ~= "" and "\n" or ""))
    enqueue(target, lines)
    if not bytes then
      pipe:close()
      open_pipes = open_pipes - 1
    elseif backlog_bytes > BACKLOG_MAX then
      pipe:read_stop()
      paused[pipe] = on_read
    end
  end
  open_pipes = open_pipes + 1
  assert(pipe:open(source))
  assert(pipe:read_start(on_read))
end

-- Text that cannot be written, as after the reader has gone, is dropped.
local function write(fd, text)
  while text ~= "" do
    local problem, count = loop.await(function(done) return uv.fs_write(fd, text, -1, done) end)
    if not problem then
      text = text:sub(count + 1)
    elseif problem:find("^EAGAIN") then
      loop.sleep(RETRY_S)
    else
      return
    end
  end
end

local function write_backlog()
  while true do
    local item = backlog:pop()
    if item then
      write(item.fd, item.text)
      backlog_bytes = backlog_bytes - #item.text
    else
      for pipe, on_read in pairs(paused) do
        paused[pipe] = nil
        pipe:read_start(on_read)
      end
      changed:wait()
    end
  end
end

function output.start()
  -- Start libuv's threads now. It would abort later if the commands had reached the limit of processes.
  assert(uv.fs_stat("/", function() end))
  loop.spawn(write_backlog)
end

-- Ends the process once all output is written, or after a short time if the reader has stalled.
---@param status integer
function output.exit(status)
  local limit = loop.now() + FLUSH_S
  while (open_pipes > 0 or backlog_bytes > 0) and loop.now() < limit do
    loop.sleep(0.005)
  end
  process.exit_now(status)
end

return output
