-- Read the size of each broker's disks from its tag `capacity`.
--
-- A table may use that name for something else, such as a weight, so a value that is not clearly a size is only a tag.

local maps = require "veena.spec.maps"
local term = require "veena.term"

---@param value string
---@return integer? bytes
local function parse_size(value)
  local has_unit = value:find("%a$")
  local may_be_thousands = value:find("^[1-9]%d?%d?%.%d%d%d%D") -- A spreadsheet may write 1000 GB as "1.000 GB".
  if not has_unit or may_be_thousands then
    return nil
  end
  local bytes = term.quantity("bytes", value)
  if bytes == 0 then
    return nil
  end
  return bytes
end

---Returns the tag `capacity` in any spelling, or else one that may be meant as it, such as `capacity_gb`.
---@param broker veena.KafkaBroker
---@return string? name
local function find_tag(broker)
  local similar
  for _, name in ipairs(maps.sorted_keys(broker.tags)) do
    if name:lower() == "capacity" then
      return name
    elseif name:lower():find("capacity") and broker.tags[name]:find("^%d") then
      similar = name
    end
  end
  return similar
end

---Sets the `capacity` of the brokers.
---@param fleet veena.KafkaFleet
---@param warn veena.Warn
return function(fleet, warn)
  local unknown = {}
  local has_capacity = false
  local unread
  for _, broker in ipairs(fleet.brokers) do
    local name = find_tag(broker)
    local bytes = name and name:lower() == "capacity" and parse_size(broker.tags[name])
    if bytes then
      has_capacity = true
      if fleet.has_sizes then
        broker.capacity = bytes
      end
    elseif name then
      unread = unread or ("the %s '%s' of broker %s"):format(name, broker.tags[name], broker.id)
    elseif not broker.is_down then
      table.insert(unknown, broker.id)
    end
  end
  if has_capacity and not fleet.has_sizes then
    warn("the capacities count only with --sizes")
  elseif unread then
    warn("%s is only a tag; to limit a disk, give `capacity` a size with a unit, such as 1.5TB or 900GiB", unread)
  elseif has_capacity and unknown[1] then
    warn("%d of %d brokers have no capacity, such as broker %s, so max_disk does not limit them", #unknown,
      #fleet.brokers, unknown[1])
  end
end
