-- Explain a failure whose cause is that the server runs a release which this command no longer supports.

local json = require "veena.json"

local FIRST_SUPPORTED = { release = "0.8.0", last_entry_type = 169 }
local UNKNOWN_TO_SERVER = { no_such_path = true, method_not_allowed = true, bad_parameter = true, unknown_field = true }

local old_server = {}

---An older server rejects a request, or omits a field that the command then reads. Only these failures cost a request.
---@param c table the client
---@param failure any what the command has raised
---@return string? explanation nil unless the server is too old
function old_server.explain(c, failure)
  local is_refusal = type(failure) == "table" and UNKNOWN_TO_SERVER[failure.code]
  local is_crash = type(failure) == "string" and next(c.heard) ~= nil
  if not (is_refusal or is_crash) then
    return nil
  end
  local ok, response = pcall(c.exchange, c, "GET", "/v1/status")
  local status = ok and response and response.status == 200 and json.decode(response.body)
  if type(status) ~= "table" or not status.build then
    return nil
  end
  local types = status.entry_types or {}
  if (types.build_max or 0) >= FIRST_SUPPORTED.last_entry_type then
    return nil
  end
  return ("%s runs %s, and this command needs %s or later; use the command of the server's release, or upgrade: "
    .. "docs/operations/upgrading.md#upgrade-from-an-older-release"):format(status.id, status.build,
    FIRST_SUPPORTED.release)
end

return old_server
