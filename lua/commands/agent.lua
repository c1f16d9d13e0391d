-- `veena agent`: run a driver under veena.member.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"

---@param global table
---@param file string?
local function run(global, file, ...)
  if not file then
    return client.fail(EXIT.USAGE, "DRIVER.lua is missing")
  end
  package.path = (file:match("^(.*/)") or "./") .. "?.lua;" .. package.path
  client.current = client.new(global)
  local member = require "veena.member"
  local chunk, problem = loadfile(file, "t")
  local driver = chunk and chunk(...)
  if type(driver) ~= "table" then
    return client.fail(EXIT.USAGE, problem or file .. " must return a table of callbacks; see docs/brokers/driver.md")
  end
  member.run(driver, { ... }, file)
end

return {
  name = "agent",
  args = { "DRIVER.lua", "[ARG...]" },
  about = "Run a broker from a Lua driver",
  example = "veena agent contrib/redis/redis.lua --id r1 --dir /srv/r1 --tag rack=a",
  raw = function(global, words)
    local _, problem = pcall(run, global, table.unpack(words))
    local failure = type(problem) == "table" and problem or { message = problem }
    io.stderr:write("veena: agent: ", tostring(failure.message), "\n")
    return failure.exit or EXIT.FAILED
  end,
}
