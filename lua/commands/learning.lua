-- Notes for an operator who stops, adds or removes a server: which members depend on their configured addresses.

local client = require "veena.client"
local output = require "veena.text.output"

local NAMES_SHOWN = 10

local learning = {}

---@param ids string[]
---@return string
local function list_names(ids)
  local text = table.concat(ids, ", ", 1, math.min(#ids, NAMES_SHOWN))
  return #ids > NAMES_SHOWN and ("%s and %d more"):format(text, #ids - NAMES_SHOWN) or text
end

-- Returns no notes for a cluster without running brokers or workers.
---@param c table the client
---@return veena.HealthReason[] notices
function learning.fetch_notes(c)
  local notes = {}
  local function add(code, message)
    table.insert(notes, { code = code, severity = "notice", message = message })
  end
  local found = client.try(c.call, c, "GET", "/v1/cluster/learning?consistency=leader")
  if not found then
    return notes
  end
  if #found.not_learning > 0 then
    add("not_learning", "these members do not learn the servers, and need a running one among their configured "
      .. "addresses: " .. list_names(found.not_learning))
  end
  if #found.unknown > 0 then
    add("learning_unknown", "the leader has had no heartbeat from these members yet, and they may not learn the "
      .. "servers: " .. list_names(found.unknown))
  end
  if #found.learning + #found.not_learning + #found.unknown > 0 then
    add("configured_addresses", "a member that restarts knows only its configured addresses; keep VEENA_URL current")
  end
  return notes
end

---@param notes veena.HealthReason[]
function learning.show(notes)
  for _, note in ipairs(notes) do
    io.stderr:write("note: ", output.clean(note.message), "\n")
  end
end

return learning
