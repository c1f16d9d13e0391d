-- With --producer, the data node appends its clients' values instead of records of its own. A client creates the file
-- ROOT/ID.clients/KEY+VALUE, and the leader creates VALUE.ack beside it once the record is acknowledged.

local disk = require "disk"
local storage = require "veena.member.storage"
local uv = require "luv"

local producer = {}

local function folder()
  return ("%s/%s.clients/"):format(disk.root, disk.id)
end

-- Takes the values that wait for this partition. They get the offsets after `leo`.
---@param p member.Partition
---@param leo integer
---@return string[] values
function producer.receive(p, leo)
  local values = {}
  p.state.waiting = p.state.waiting or {}
  for _, name in ipairs(uv.fs_stat(folder()) and storage.list(folder()) or {}) do
    local key, value = name:match("^(.+)%+([%w_-]+)$")
    if key == p.key and os.remove(folder() .. name) then
      values[#values + 1] = value
      p.state.waiting[leo + #values] = value
    end
  end
  return values
end

---@param p member.Partition
---@param offset integer the records up to it are safe
function producer.acknowledge(p, offset)
  for at, value in pairs(p.state.waiting or {}) do
    if at <= offset then
      p.state.waiting[at] = nil
      storage.write(folder() .. value .. ".ack", "", true)
    end
  end
end

return producer
