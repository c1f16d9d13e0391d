-- A second process that calls the driver's `fence` when the lease runs out, even if the agent is blocked or dead.
--
-- The agent writes lines to its standard input: "lease TIME" on the shared monotonic clock, and "MODE KEY" when a
-- partition starts or stops accepting writes. MODE is leased, unleased (write_without_lease) or fenced.

local api = require "veena.member.api"
local client = require "veena.client"
local loop = require "veena.member.loop"
local uv = require "luv"
local view = require "veena.member.view"

local VARIABLE = "AGENT_IS_WATCHDOG"
local REPEAT_S = 0.2 -- A blocked callback may still enable writes after the first fence.
local EXIT_TIMEOUT_S = 5

local watchdog = {}

local pipe

---@return boolean
function watchdog.is_this_process()
  return os.getenv(VARIABLE) ~= nil
end

---@param file string
---@param args string[]
---@param on_exit function
function watchdog.start(file, args, on_exit)
  pipe = uv.new_pipe()
  uv.os_setenv(VARIABLE, "1")
  -- Without a URL, the watchdog would load the user's current context, which may be for another cluster.
  local argv = { "--url", client.current.global.url, "agent", file, table.unpack(args) }
  assert(uv.spawn(uv.exepath(), { args = argv, stdio = { pipe, 1, 2 }, detached = true }, on_exit))
  uv.os_unsetenv(VARIABLE)
end

---@param word string
---@param value string|number
function watchdog.send(word, value)
  if pipe then
    pipe:write(("%s %s\n"):format(word, value)) -- It fails only if the watchdog has ended, which stops the agent.
  end
end

-- Like `send`, but returns false if the line would wait in the agent, which may block before it is delivered.
---@param word string
---@param value string
---@return boolean delivered
function watchdog.deliver(word, value)
  if not pipe then
    return true
  end
  local line = ("%s %s\n"):format(word, value)
  local written = pipe:try_write(line)
  if written and written < #line then
    pipe:write(line:sub(written + 1))
  end
  return written == #line
end

-- Applies the complete lines of `state.rest .. bytes`.
---@param state { modes: table<string, string>, lease_until: number, rest: string }
---@param bytes string
function watchdog.parse(state, bytes)
  local lines, rest = (state.rest .. bytes):match("^(.*\n)(.*)$")
  state.rest = rest or state.rest .. bytes
  for line in (lines or ""):gmatch("([^\n]*)\n") do
    local word, value = line:match("^(%a+) (.+)$")
    if word == "lease" then
      state.lease_until = tonumber(value) or 0
    elseif word then
      state.modes[value] = word ~= "fenced" and word or nil
    end
  end
end

---@param driver member.Driver
function watchdog.run(driver)
  local state, busy = { modes = {}, lease_until = 0, rest = "" }, {}
  local input, changed, orphaned = uv.new_pipe(), loop.signal(), false
  local function fence(key)
    busy[key] = true
    api.try("fence " .. key .. " from the watchdog", driver.fence, view.name_of(key))
    busy[key] = nil
  end
  local function must_fence(key)
    local mode = state.modes[key]
    return mode and not busy[key] and (orphaned or mode == "leased" and loop.now() >= state.lease_until)
  end
  loop.on_terminate(function() end) -- It must outlive the agent.
  assert(input:open(0))
  assert(input:read_start(function(_, bytes)
    orphaned = not bytes
    watchdog.parse(state, bytes or "")
    changed:notify()
  end))
  repeat
    local left_s = state.lease_until - loop.now()
    if not orphaned then
      changed:wait(left_s > 0 and left_s or REPEAT_S)
    end
    local keys, is_last = {}, orphaned
    for key in pairs((orphaned or loop.now() >= state.lease_until) and state.modes or {}) do
      keys[#keys + 1] = key
    end
    for _, key in ipairs(keys) do
      if must_fence(key) then
        loop.start(fence, key)
        loop.pause()
      end
    end
  until is_last
  local deadline = loop.now() + EXIT_TIMEOUT_S
  while next(busy) and loop.now() < deadline do
    loop.sleep(0.01)
  end
  os.exit(true)
end

return watchdog
