-- Weigh the settings in the record of a deletion against those of a file, or of a newer topic of the same name.

local dump_format = require "veena.dump.format"

-- An undelete lowers these below the record's only if a file says so.
local PROTECTED = { "replicas", "min_in_sync", "retention_ms" }

local settings = {}

---@class undelete.Shortfall a protected setting that is below the record's
---@field name string
---@field value integer
---@field recorded integer

-- A line as `dump` writes it describes the whole topic. A shorter one gets what it omits from the servers' record.
---@param entries veena.DumpEntry[] changed in place
---@param recorded table<string, any>
function settings.fill_from_record(entries, recorded)
  for _, entry in ipairs(entries) do
    local is_short = false
    for field in pairs(dump_format.ALWAYS_DUMPED) do
      is_short = is_short or entry[field] == nil
    end
    if entry.kind == "topic" and is_short then
      local replicas = tonumber(entry.replicas) or recorded.replicas
      entry.min_in_sync = entry.min_in_sync or math.min(recorded.min_in_sync, replicas)
      for field, value in pairs(recorded) do
        if entry[field] == nil then
          entry[field] = value
        end
      end
    end
  end
end

-- Returns the protected settings that the file sets.
---@param entries veena.DumpEntry[] after planning, which fills in what a complete line omits
---@return string[]
function settings.list_given(entries)
  local given = {}
  for _, entry in ipairs(entries) do
    for _, name in ipairs(PROTECTED) do
      if entry.kind == "topic" and entry[name] ~= nil then
        table.insert(given, name)
      end
    end
  end
  return given
end

---@param name string
---@param value integer
---@return number
local function rank(name, value)
  if name == "retention_ms" and value == 0 then
    return math.huge -- The records are kept forever.
  end
  return value
end

---@param topic table a topic of the API, which omits `replicas` and `min_in_sync` if they are 1
---@param recorded table<string, any>
---@return undelete.Shortfall[]
function settings.list_shortfalls(topic, recorded)
  local shortfalls = {}
  for _, name in ipairs(PROTECTED) do
    local value = topic[name] or 1
    if rank(name, value) < rank(name, recorded[name]) then
      table.insert(shortfalls, { name = name, value = value, recorded = recorded[name] })
    end
  end
  return shortfalls
end

-- Returns the record's values as options of `veena topics alter`.
---@param shortfalls undelete.Shortfall[]
---@return string[] words
function settings.list_options(shortfalls)
  local options = {}
  for _, shortfall in ipairs(shortfalls) do
    table.insert(options, "--" .. shortfall.name:gsub("_", "-"))
    table.insert(options, ("%d"):format(shortfall.recorded))
  end
  return options
end

---@param shortfalls undelete.Shortfall[]
---@return string text such as "replicas from 1 to 3"
function settings.describe_raise(shortfalls)
  local parts = {}
  for _, shortfall in ipairs(shortfalls) do
    local recorded = tostring(shortfall.recorded)
    if shortfall.recorded == 0 then
      recorded = "0 (forever)"
    end
    table.insert(parts, ("%s from %d to %s"):format(shortfall.name, shortfall.value, recorded))
  end
  return table.concat(parts, ", ")
end

return settings
