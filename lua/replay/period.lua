-- Read the options --since and --until, and download that period from a server.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local progress = require "veena.progress"
local spec = require "veena.spec"
local term = require "veena.term"

local period = {}

---@class veena.Period
---@field since_ms integer Unix time
---@field until_ms? integer

period.SINCE = { name = "since", kind = "text", help = "Replay the log from this long ago (12h), or from a UTC time" }
period.UNTIL = { name = "until", kind = "text", help = "End the replay this long ago, or at a UTC time; default: now" }

local TIME_FORMAT = "%Y-%m-%dT%H:%M:%SZ"

---@param ms number Unix time
---@return string
function period.format_time(ms)
  return os.date("!" .. TIME_FORMAT, math.floor(ms / 1000)) --[[@as string]]
end

---@param text string such as 2027-01-02T03:04:05Z; the seconds are optional
---@return integer? ms
local function parse_time(text)
  local full = text:gsub("(T%d%d:%d%d)Z$", "%1:00Z")
  local seconds = full:find("^%d%d%d%d%-") and term.parse_time(full, TIME_FORMAT) -- %Y also takes a year such as 27.
  if not seconds or period.format_time(1000 * seconds) ~= full then -- The C library turns 30 February into March.
    return nil
  end
  return 1000 * seconds
end

---@param command string
---@param option string
---@param text string
---@param now_ms integer
---@return integer ms
local function read_time(command, option, text, now_ms)
  local ms = parse_time(text)
  local age_ms = not tonumber(text) and term.quantity("ms", text)
  if not ms and age_ms then
    ms = now_ms - age_ms
  end
  if not ms then
    client.fail(EXIT.USAGE, ("%s: invalid --%s %q; expected a duration such as 12h, or a UTC time such as %s")
      :format(command, option, text, period.format_time(now_ms)))
  end
  return math.max(math.floor(ms --[[@as number]]), 1)
end

---@param command string for error messages
---@param options table
---@return veena.Period
function period.read(command, options)
  if not options.since then
    client.fail(EXIT.USAGE, command .. ": --until is the end of a replay; use it with --since")
  end
  local now_ms = math.floor(term.now() * 1000)
  local wanted = { since_ms = read_time(command, "since", options.since, now_ms) }
  if options["until"] then
    wanted.until_ms = read_time(command, "until", options["until"], now_ms)
  end
  if wanted.since_ms >= math.min(wanted.until_ms or now_ms, now_ms) then
    client.fail(EXIT.USAGE, command .. ": --since must be in the past, and before --until")
  end
  return wanted
end

---@param c table the client
---@param wanted veena.Period
---@return table history the response of GET /v1/replay
function period.download(c, wanted)
  local _ <close> = setmetatable({}, { __close = progress.finish })
  progress.begin("reading the log")
  progress.show(0, 0)
  local response = c:send("GET", client.path("/v1/replay", wanted))
  if response.status ~= 200 then
    c:refuse(response)
  end
  return spec.json(response.body)
end

return period
