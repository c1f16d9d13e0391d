-- A simulated fleet under the shipped policies, and measures of its balance that do not use the library.

local veena = require "veena.spec"

local Fleet = {}
Fleet.__index = Fleet

local failover = veena.shipped("failover")

-- `racks` has one letter per broker: its rack, or "-" for none.
function Fleet.new(racks, options)
  options = options or {}
  local f = setmetatable({ ids = {}, rack = {}, topics = {}, instructions = 0,
    c = veena.cluster{ settings = { max_moves = options.max_moves or 64, max_transfers = options.max_transfers } },
    placement = veena.shipped("placement", options.placement),
    rebalance = veena.shipped("rebalance", options.rebalance) }, Fleet)
  f:add(racks)
  return f
end

-- Returns the id of the last broker added.
function Fleet:add(racks, tags)
  local members = {}
  for rack in racks:gmatch(".") do
    local m = { id = ("b%04d"):format(#self.ids + 1), tags = { rack = rack ~= "-" and rack or nil } }
    for name, value in pairs(tags or {}) do
      m.tags[name] = value
    end
    self.ids[#self.ids + 1], self.rack[m.id], members[#members + 1] = m.id, m.tags.rack or m.id, m
  end
  self.c:with({ members = members }, true)
  return self.ids[#self.ids]
end

function Fleet:create(count, partitions, replicas, labels)
  for _ = 1, count do
    local t = { name = ("t%05d"):format(#self.topics + 1), partitions = partitions, replicas = replicas,
      labels = labels }
    self.topics[#self.topics + 1] = t.name
    self.c:with({ topics = { t } }, true)
    self.placed = veena.try(self.placement, self.c, { topic = t.name })
    assert(#self.placed.intents == partitions and #self.placed.refused == 0, self.placed.reason)
    self.c:apply(self.placed.intents, true)
  end
  return self
end

function Fleet:plan()
  local r = veena.try(self.rebalance, self.c, { placement = self.placement })
  assert(#r.refused == 0, r.refused[1] and r.refused[1].code)
  self.reason, self.instructions = r.reason or "", math.max(self.instructions, r.instructions)
  return r.intents
end

-- Returns the number of moves and of leadership transfers. Passes are an hour apart by default, so that no waiting
-- period hides a move.
function Fleet:settle(seconds)
  local moves, transfers = 0, 0
  for _ = 1, 2000 do
    self.c:after({ seconds = seconds or 3600, complete = true }, true)
    local intents = self:plan()
    if #intents == 0 and not self.reason:match("^searching") then
      return moves, transfers
    end
    for _, intent in ipairs(intents) do
      moves, transfers = moves + (intent.to and 1 or 0), transfers + (intent.leader and 1 or 0)
    end
    self.c:apply(intents, true)
  end
  error("the plan does not converge: " .. self.reason)
end

function Fleet:kill(id)
  self.c:after({ dead = { id }, seconds = 60 }, true)
  for a in self.c:owned(id) do
    if a.replicas then
      self.c:apply(veena.try(failover, self.c, { assignment = a.topic .. "/" .. a.partition }).intents, true)
    end
  end
end

-- Returns the number of leadership transfers made for balance.
function Fleet:restart(id)
  self:kill(id)
  local _, while_down = self:settle(1)
  self.c:after({ alive = { id } }, true)
  return while_down + select(2, self:settle(1))
end

-- ---- measures ----

function Fleet:held(id)
  local n = self.c:counts(id)
  return n.owned - n.leads + n.replicas
end

-- Calls visit(ids, assignment) for each partition.
function Fleet:each(visit)
  for _, topic in ipairs(self.topics) do
    for _, a in ipairs(self.c:assignments(topic)) do
      local ids = { a.owner_id }
      for i, r in ipairs(a.replicas or {}) do
        ids[i] = r.id
      end
      visit(ids, a)
    end
  end
end

-- Returns the number of values in a table, the lowest and the highest.
function Fleet.range(counts)
  local n, least, most = 0, math.huge, 0
  for _, count in pairs(counts) do
    n, least, most = n + 1, math.min(least, count), math.max(most, count)
  end
  return n, least, most
end

function Fleet:rack_violations()
  local violations = 0
  self:each(function(ids)
    local racks = {}
    for _, id in ipairs(ids) do
      racks[self.rack[id]] = 1
    end
    violations = violations + (Fleet.range(racks) < #ids and 1 or 0)
  end)
  return violations
end

-- Returns the range of one topic's replicas on one broker.
function Fleet:per_topic()
  local counts = {}
  self:each(function(ids, a)
    for _, id in ipairs(ids) do
      counts[a.topic .. id] = (counts[a.topic .. id] or 0) + 1
    end
  end)
  return Fleet.range(counts)
end

-- Returns the range of partitions that two brokers share.
function Fleet:per_pair()
  local counts = {}
  self:each(function(ids)
    table.sort(ids)
    for i = 1, #ids do
      for k = i + 1, #ids do
        counts[ids[i] .. ids[k]] = (counts[ids[i] .. ids[k]] or 0) + 1
      end
    end
  end)
  return Fleet.range(counts)
end

-- Returns the number of brokers that can take over a leadership of `id`.
function Fleet:successors(id)
  local seen = {}
  for a in self.c:owned(id) do
    for _, r in ipairs(a.replicas) do
      seen[r.id] = 1
    end
  end
  return Fleet.range(seen) - 1
end

-- Returns a broker's feasible share of the replicas: an even one, given that a rack holds at most one per partition.
function Fleet:share(id, partitions, replicas)
  local size, sizes, brokers, total = {}, {}, #self.ids, partitions * replicas
  for _, rack in pairs(self.rack) do
    size[rack] = (size[rack] or 0) + 1
  end
  for _, n in pairs(size) do
    sizes[#sizes + 1] = n
  end
  table.sort(sizes)
  while total / brokers * sizes[#sizes] > partitions + 1e-6 do
    total, brokers = total - partitions, brokers - table.remove(sizes)
  end
  return math.min(total / brokers, partitions / size[self.rack[id]])
end

return Fleet
