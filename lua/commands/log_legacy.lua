-- What `veena log` needs for servers that do not describe their entries, and for the released form of its JSON output.

local json = require "veena.json"

local legacy = {}

-- Without these, an uncordon would read like a cordon, and a resume like a pause.
local SHOWN_ARGS = { "partition", "target", "owner_id", "leader", "value", "cordoned", "draining", "paused" }

---Returns a filter that rejects heartbeats. A server's heartbeat is stored as a join that says nothing new.
---@return fun(entry: table): boolean
function legacy.new_heartbeat_filter()
  local last_joins = {}
  return function(entry)
    local commands = entry.commands or {}
    local last = commands[#commands] or {}
    if last.name == "member heartbeat" or last.name == "broker heartbeat" then
      return false
    elseif #commands ~= 1 or last.name ~= "member join" or not last.args then
      return true
    end
    local m = last.args
    local join = table.concat({ m.addr, m.cluster_addr, m.build or "", m.entry_types or "" }, " ")
    local is_new = last_joins[m.id] ~= join
    last_joins[m.id] = join
    return is_new
  end
end

---Names an entry after its first command that is not a guard.
---@param entry table
---@return string
function legacy.describe(entry)
  for _, command in ipairs(entry.commands or {}) do
    if command.name ~= "member session" then
      local args = command.args or {}
      local topic = type(args.topic) == "table" and args.topic.name or args.topic
      local subject = topic or args.id or args.username or args.name or args.kind
      local words = { command.name .. (subject and ": " .. subject or "") }
      for _, name in ipairs(SHOWN_ARGS) do
        if args[name] ~= nil and args[name] ~= json.null and type(args[name]) ~= "table" then
          table.insert(words, ("%s=%s"):format(name, args[name]))
        end
      end
      return table.concat(words, " ")
    end
  end
  return entry.kind == "noop" and "leader elected" or entry.kind
end

return legacy
