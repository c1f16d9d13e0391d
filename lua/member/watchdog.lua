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
    pipe:write(("%s %s\n"):format(word, value))
  end
end

---@param driver member.Driver
function watchdog.run(driver)
  local modes, busy, lease_until, rest = {}, {}, 0, ""
  local input, changed, orphaned = uv.new_pipe(), loop.signal(), false
  loop.on_terminate(function() end) -- It must outlive the agent.
  input:open(0)
  input:read_start(function(_, bytes)
    orphaned = not bytes
    rest = (rest .. (bytes or "")):gsub("(%a+) ([^\n]+)\n", function(word, value)
      if word == "lease" then
        lease_until = tonumber(value) or 0
      else
        modes[value] = word ~= "fenced" and word or nil
      end
      return ""
    end)
    changed:notify()
  end)
  repeat
    changed:wait(lease_until > loop.now() and lease_until - loop.now() or REPEAT_S)
    for key, mode in pairs(modes) do
      if not busy[key] and (orphaned or mode == "leased" and loop.now() >= lease_until) then
        busy[key] = true
        loop.spawn(function()
          api.try("fence " .. key .. " from the watchdog", driver.fence, view.name_of(key))
          busy[key] = nil
        end)
      end
    end
  until orphaned
  local deadline = loop.now() + EXIT_TIMEOUT_S
  while next(busy) and loop.now() < deadline do
    loop.sleep(0.01)
  end
  os.exit(true)
end

return watchdog
