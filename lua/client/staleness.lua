-- Recognize a read from a server that may lack recent changes, and warn of one that a command has to use.
--
-- The headers of the response are enough, so a read from a healthy server costs no further request.

local output = require "veena.text.output"

local staleness = {}

---@class staleness.Read a response of a server that is not current
---@field url string
---@field at integer the position of that URL
---@field index integer the log index that it reflects
---@field contact_ms integer since the server's last contact with a leader; -1 if it had none since it started
---@field response? table

---A server that has lost its leader still counts as ready for a few seconds, but may already lack changes.
---@param headers table<string, string>
---@return boolean
function staleness.is_stale(headers)
  return headers["x-veena-stale"] ~= nil or headers["x-veena-leader"] == ""
end

---A stale server does not know a new token or password. It has done nothing, so another server can get the request.
---@param response table
---@return boolean
function staleness.may_lack_login(response)
  return response.status == 401 and staleness.is_stale(response.headers)
end

---Returns whichever has applied more: `best`, or the server that the client has just read from.
---@param best staleness.Read?
---@param c table
---@param headers table<string, string>
---@param response? table
---@return staleness.Read
function staleness.newer(best, c, headers, response)
  local index = tonumber(headers["x-veena-index"]) or 0
  if best and best.index >= index then
    return best
  end
  return { url = c.urls[c.at], at = c.at, index = index, contact_ms = tonumber(headers["x-veena-contact-ms"]) or -1,
    response = response }
end

---Warns once for each command. A script has no `clock`, so each of its reads warns.
---@param c table
---@param read staleness.Read
function staleness.warn(c, read)
  local command = c.global.clock or {}
  if command.has_warned_of_stale then
    return
  end
  command.has_warned_of_stale = true
  local cause = "it is not ready, or lags behind the leader"
  if read.contact_ms < 0 then
    cause = "it has had no contact with a leader since it started"
  elseif read.contact_ms >= 1000 then
    cause = ("its last contact with a leader was %d s ago"):format(read.contact_ms // 1000)
  end
  io.stderr:write(output.clean(("veena: warning: found no server that is up to date, so the data from %s may be "
    .. "stale: %s; see `veena health`"):format(read.url, cause)), "\n")
end

return staleness
