-- Read the options --since and --until, and download that period from a server.

local EXIT = require "veena.exit_codes"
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

local DAY_S = 86400

---@param ms number Unix time
---@return string
function period.format_time(ms)
  return os.date("!%Y-%m-%dT%H:%M:%SZ", math.floor(ms / 1000)) --[[@as string]]
end

---os.time would read the date in the local time zone.
---@param year integer
---@param month integer
---@param day integer
---@return integer days since 1970-01-01
local function count_days(year, month, day)
  if month <= 2 then -- A year that starts in March ends with its leap day.
    year = year - 1
    month = month + 12
  end
  return 365 * year + year // 4 - year // 100 + year // 400 + (153 * (month - 3) + 2) // 5 + day - 719469
end

---@param text string such as 2027-01-02T03:04:05Z; the seconds are optional
---@return integer? ms
local function parse_time(text)
  local full = text:gsub("(T%d%d:%d%d)Z$", "%1:00Z")
  local fields = { full:match("^(%d%d%d%d)%-(%d%d)%-(%d%d)T(%d%d):(%d%d):(%d%d)Z$") }
  if not fields[1] then
    return nil
  end
  for i, field in ipairs(fields) do
    fields[i] = tonumber(field)
  end
  local days = count_days(fields[1], fields[2], fields[3])
  local ms = 1000 * (days * DAY_S + fields[4] * 3600 + fields[5] * 60 + fields[6])
  if period.format_time(ms) ~= full then -- There is no such date.
    return nil
  end
  return ms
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
  if response.status == 404 then
    client.fail(EXIT.FAILED,
      ("%s runs a release before 0.7.0, which cannot replay its log; upgrade that server first"):format(response.url))
  elseif response.status ~= 200 then
    c:refuse(response)
  end
  return spec.json(response.body)
end

return period
