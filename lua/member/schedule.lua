-- When each partition is due. Those of one millisecond share a slot, so a tick rarely touches the heap.

local heap = require "veena.member.heap"
local loop = require "veena.member.loop"

---@class member.Schedule
---@field private slots table[] a heap of { due, count, items }, in milliseconds
---@field private by_time table<integer, table>
---@field private changed member.Signal
local Schedule = {}
Schedule.__index = Schedule

local schedule = {}

---@return member.Schedule
function schedule.new()
  return setmetatable({ slots = {}, by_time = {}, changed = loop.signal() }, Schedule)
end

---@private
---@param slot table
function Schedule:close(slot)
  if slot.heap_at then
    heap.remove(self.slots, slot)
    self.by_time[slot.due] = nil
  end
end

-- Makes the item due at this time, unless it is due earlier.
---@param item table its field `slot` belongs to the schedule
---@param time number
function Schedule:put(item, time)
  local due, old = (time * 1000 + 0.5) // 1, item.slot
  if old then
    if old.due <= due then
      return
    end
    old.items[item], old.count = nil, old.count - 1
    if old.count == 0 then
      self:close(old)
    end
  end
  local slot = self.by_time[due]
  if not slot then
    slot = { count = 0, items = {} }
    self.by_time[due] = slot
    heap.put(self.slots, slot, due)
    if self.slots[1] == slot then
      self.changed:notify()
    end
  end
  item.slot, slot.items[item], slot.count = slot, true, slot.count + 1
end

-- Calls `fn(item)` for each item when it is due, for ever.
---@param fn function
function Schedule:run(fn)
  while true do
    local slot = self.slots[1]
    local wait_ms = slot and slot.due - loop.now() * 1000
    if slot and wait_ms < 0.5 then
      self:close(slot)
      for item in pairs(slot.items) do
        item.slot = false
        fn(item)
        loop.pause()
      end
    else
      self.changed:wait(slot and wait_ms / 1000)
    end
  end
end

return schedule
