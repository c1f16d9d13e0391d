-- `veena agent`: run a driver under veena.member.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local files = require "veena.client.files"

---@param file string
---@return member.Driver
local function load_driver(file, ...)
  package.path = (file:match("^(.*/)") or "./") .. "?.lua;" .. package.path
  local chunk, problem = loadfile(file, "t")
  local driver = chunk and chunk(...)
  if not chunk and not files.exists(file) then
    client.fail(EXIT.FAILED, problem) -- It may be on a late mount, and the unit does not restart after a usage error.
  elseif type(driver) ~= "table" then
    client.fail(EXIT.USAGE, problem or file .. " must return a table of callbacks; see docs/brokers/driver.md")
  end
  return driver --[[@as member.Driver]]
end

---@param global table
---@param file string?
local function run(global, file, ...)
  if not file then
    return client.fail(EXIT.USAGE, "DRIVER.lua is missing")
  end
  client.current = client.new(global)
  local member = require "veena.member"
  member.run(load_driver(file, ...), { ... }, file)
end

---@param file string?
local function print_options(file)
  local help = require "veena.shell.help" -- Not at the top: help requires the commands.
  print("\nOptions of every driver:")
  help.print_options(require("veena.member").OPTIONS)
  if not file or file:find("^%-") then
    return
  end
  client.current = client.current or client.new{ url = "" }
  local ok, driver = pcall(load_driver, file)
  if not ok then
    local problem = driver --[[@as any]]
    client.fail(EXIT.USAGE, "agent: " .. tostring(type(problem) == "table" and problem.message or problem))
  elseif driver.options then
    print(("\nOptions of %s:"):format(file))
    help.print_options(driver.options)
  end
end

return {
  name = "agent",
  args = { "DRIVER.lua", "[ARG...]" },
  about = "Run a broker from a Lua driver",
  example = "veena agent contrib/redis/redis.lua --id r1 --dir /srv/r1 --tag rack=a",
  more_help = print_options,
  raw = function(global, words)
    local _, problem = pcall(run, global, table.unpack(words))
    local failure = type(problem) == "table" and problem or { message = problem }
    io.stderr:write("veena: agent: ", tostring(failure.message), "\n")
    require("veena.shell.manual").point_from(tostring(failure.message))
    return failure.exit or EXIT.FAILED
  end,
}
