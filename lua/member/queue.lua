-- A first-in, first-out queue that holds each item at most once.

---@class member.Queue
---@field private items any[]
---@field private queued table<any, boolean>
---@field private first integer
---@field private last integer
local Queue = {}
Queue.__index = Queue

local queue = {}

---@return member.Queue
function queue.new()
  return setmetatable({ items = {}, queued = {}, first = 1, last = 0 }, Queue)
end

---@param item any
function Queue:push(item)
  if not self.queued[item] then
    self.last = self.last + 1
    self.items[self.last], self.queued[item] = item, true
  end
end

---@return any item nil if the queue is empty
function Queue:pop()
  local item = self.items[self.first]
  if item ~= nil then
    self.items[self.first], self.queued[item], self.first = nil, nil, self.first + 1
    if self.first > self.last then
      self.first, self.last = 1, 0
    end
  end
  return item
end

---@return integer
function Queue:size()
  return self.last - self.first + 1
end

return queue
