-- A binary heap of tables, ordered by their `due` field. An item is in at most one heap, at position `heap_at`.

local heap = {}

local function settle(items, item, at)
  local due, count = item.due, #items
  while at > 1 and items[at >> 1].due > due do
    local parent = items[at >> 1]
    items[at], parent.heap_at, at = parent, at, at >> 1
  end
  while at * 2 <= count do
    local child_at = at * 2
    local child, right = items[child_at], items[child_at + 1]
    if right and right.due < child.due then
      child, child_at = right, child_at + 1
    end
    if child.due >= due then
      break
    end
    items[at], child.heap_at, at = child, at, child_at
  end
  items[at], item.heap_at = item, at
end

-- Inserts the item, or moves it.
---@param items table[] the heap; its first item is due first
---@param item table
---@param due number
function heap.put(items, item, due)
  local at = item.heap_at or #items + 1
  items[at], item.due = item, due
  settle(items, item, at)
end

---@param items table[]
---@param item table need not be in the heap
function heap.remove(items, item)
  local at = item.heap_at
  if at then
    local last = items[#items]
    items[#items], item.heap_at = nil, false
    if last ~= item then
      settle(items, last, at)
    end
  end
end

return heap
