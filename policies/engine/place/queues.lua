--!veena 2
-- The order in which members take the replicas of a new topic.
--
-- Members take turns, the least loaded first, so a balanced fleet stays balanced and an empty member does not get a
-- whole topic. Each site has a queue of its members, and `order` lists the queues by their first members.
--
-- Both hold integers, which sort many times faster than tables. From the highest bit down, a member's key has:
--
--   LAST     set for a last choice, such as a full disk
--   round    the turns that it has had in this topic
--   load     its count, by weight
--   leads    fewer leaderships come first; for a small topic last, so that they are left to be substituted as leaders
--   shuffle  varies with the count; ties by id would form fixed groups, which fail over only to each other
--   index

local queues = {}

local LAST, ROUND_MAX, LOAD_MAX, INDEX = 1 << 62, (1 << 12) - 1, (1 << 22) - 1, (1 << 15) - 1

queues.LAST, queues.INDEX, queues.RANK_SHIFT = LAST, INDEX, 28

---@class engine.Queues: { [string]: any }
---@field members engine.Member[] by the index in a key
---@field order integer[]

---Returns true for a topic whose replicas are chosen with leadership in mind.
---@type fun(partitions: integer, copies: integer): boolean
function queues.is_small(partitions, copies)
  return copies > 1 and partitions <= 16
end

---With mixed disks, every member first gets the whole part of its share, and all advance at the same pace. The
---fractions then have one round together, in which the counts decide. That keeps their rounding from adding up.
---@type fun(placed: integer, share: number?): integer
local function find_round_by_share(placed, share)
  if not share or share <= 0 then
    return placed
  end
  local steps = ROUND_MAX >> 4 -- for one share
  if placed + 1 <= share + 1e-9 then
    return math.ceil((placed + 1) / share * steps - 1e-6)
  elseif placed < share - 1e-9 then
    return steps + 1
  end
  return steps + 2 + math.floor(math.min(placed / share - 1 + 1e-9, ROUND_MAX) * steps)
end

---Returns the function that computes a member's key. With weights, a round gives each member its share of the topic.
---@type fun(plan: table, targets: engine.Member[], total: integer, first: integer): fun(m: engine.Member): integer
function queues.new_key(plan, targets, total, first)
  local size, order, weight, most, copies = plan.fleet_size, plan.is_small and -1 or 1, 0, 1, plan.copies
  local counter = copies > 1 and "replicas" or "singles"
  local shares = plan.shares
  local is_weighted = plan.weighted or shares
  for _, m in ipairs(is_weighted and targets or {}) do
    weight = weight + m.weight
    most = math.max(most, m.has_zero_weight and 0 or (m[counter] + total + 1) / m.engine_weight)
  end
  local scale = is_weighted and LOAD_MAX / most
  return function(m)
    local count, round, key = m[counter], m.placed, m.index
    if copies == 1 then
      key = (key - first) % size + 1
    else
      key = ((m.leads - count // copies) * order + 128 & 255) << 20 | key * count * 0x9e3779b97f4a7c15 >> 59 << 15 | key
    end
    if scale then
      if shares then
        round = find_round_by_share(round or 0, shares[m])
      else
        local share = total * m.weight / weight
        round = m.has_zero_weight and ROUND_MAX or round and share > 1 and round // (math.ceil(share) + 1) or round
      end
      count = math.min(LOAD_MAX, (count + 1) / m.engine_weight * scale) // 1 | 0
    end
    if round then
      key = key | (round < ROUND_MAX and round or ROUND_MAX) << 50
    end
    return (m.is_last_choice or 0) | count << 28 | key
  end
end

---Returns the first position from `low` on whose key is above `key`.
---@type fun(list: integer[], key: integer, low: integer): integer
local function bisect(list, key, low)
  local high = #list + 1
  while low < high do
    local middle = (low + high) // 2
    if key < list[middle] then
      high = middle
    else
      low = middle + 1
    end
  end
  return low
end

---Returns the position of the last member in the queue that has the rank of `key`, or an earlier one.
---@type fun(queue: table, key: integer): integer
function queues.last_due(queue, key)
  return bisect(queue, key | (1 << 28) - 1, queue.head) - 1
end

-- Among equals, the site with the most members still due goes first. Otherwise a round could end with only members of
-- one site, which cannot share a partition.
local function reorder(q, queue)
  local order, head, old = q.order, queue[queue.head], queue.key
  if old then
    table.remove(order, old == order[1] and 1 or bisect(order, old, 1) - 1)
  end
  queue.key = nil
  if head then
    if not queue.due_until or queue[queue.due_until] >> 28 ~= head >> 28 then
      queue.due_until = queues.last_due(queue, head)
    end
    local due = queue.site and queue.due_until - queue.head + (queue.omitted[head >> 28] or 0) or 0
    queue.key = head & ~(255 << 20) | (due < 255 and 255 - due or 0) << 20
    table.insert(order, bisect(order, queue.key, 1), queue.key)
  end
end

---Takes the key at a position out of its queue.
---@type fun(q: engine.Queues, queue: table, position: integer): integer
function queues.remove(q, queue, position)
  local key = queue[position]
  if position > queue.head then
    table.move(queue, queue.head, position - 1, queue.head + 1)
    queue.due_until = nil
  end
  queue.head = queue.head + 1
  reorder(q, queue)
  return key
end

---Puts a member, which is in no queue, into its own.
---@type fun(q: engine.Queues, m: engine.Member)
function queues.insert(q, m)
  local queue, key = q.by_site[q.copies > 1 and m.site or false], q.key_of(m)
  local position = key > queue[#queue] and #queue + 1 or bisect(queue, key, queue.head)
  table.insert(queue, position, key)
  if key >> 28 <= queue[queue.head] >> 28 then
    queue.due_until = nil
    reorder(q, queue)
  end
end

---Returns a member's queue, and its position there unless it has been taken out.
---@type fun(q: engine.Queues, m: engine.Member): table, integer?
function queues.find(q, m)
  local queue = q.by_site[q.copies > 1 and m.site or false]
  for i = #queue, queue.head, -1 do
    if q.members[queue[i] & INDEX] == m then
      return queue, i
    end
  end
  return queue
end

---Unreplicated partitions take equal members in the order of their ids, from the member `first` on.
---@type fun(plan: engine.Placement, targets: engine.Member[], total: integer, first: engine.Member): engine.Queues
function queues.new(plan, targets, total, first)
  local members, copies, by_site, list = {}, plan.copies, {}, {}
  local counter = copies > 1 and "replicas" or "singles"
  local key_of = queues.new_key(plan, targets, total, first.index)
  for i = 1, #targets do
    local m = targets[i]
    local site, key = copies > 1 and m.site or false, key_of(m)
    local queue = by_site[site]
    if not queue then
      queue = { site = site, head = 1, omitted = {} }
      by_site[site], list[#list + 1] = queue, queue
    end
    if m.omitted then -- The members that a shortlist leaves out are still due.
      queue.omitted[m.tie_count] = m.omitted_ties
    end
    queue[#queue + 1], members[key & INDEX] = key, m
  end
  for i = 1, #list do
    table.sort(list[i])
  end
  return { members = members, by_site = by_site, list = list, copies = copies, counter = counter, key_of = key_of }
end

---Orders the queues, which the functions above keep up.
---@type fun(q: engine.Queues)
function queues.start(q)
  q.order = {}
  for _, queue in ipairs(q.list) do
    reorder(q, queue)
  end
end

return queues
