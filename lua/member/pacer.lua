-- Paces the copies of moves to this broker, as rule 33 of the protocol describes.
--
-- A copy is charged for what it gains: the bytes by which its backlog falls below its lowest so far. The partition's
-- new writes are therefore free, however fast they come. After a gain, the copy waits until time has paid for all that
-- was charged up to then, so the copies take turns. Nothing here sleeps: a copy that must wait asks again on each tick.

local loop = require "veena.member.loop"
local replicas = require "veena.member.replicas"
local view = require "veena.member.view"

local TURN_S = 0.1 -- A copy that has its turn may gain this much of the rate.
local CREDIT_MAX_S = 1 -- Unused time is saved up to this much, so that slow ticks do not lower the rate.
local DEBT_MAX_S = 30 -- What copies take beyond the rate is owed up to this much.
local JOIN_MARGIN_S = 1 -- A copy runs freely this long before its leader could start to wait for it.
local GAIN_MAX = 2 ^ 53

---@class member.CopyBudget the rate that a broker's copies share
---@field rate number bytes per second; 0 without a limit
---@field charged number bytes, ever
---@field paid number
---@field paid_at number

---@class member.PacedCopy
---@field backlog integer
---@field lowest integer
---@field turn number the value of `paid` at which the copy may gain again
---@field gained_at number
---@field inflow integer written during the last round trip, if that was spent on catching up with writes
---@field recent { at: number, bytes: integer }[] the last responses, oldest first
---@field is_ending boolean? writes may be waiting for it; it is still charged, so the other copies make up for it

local pacer = {}

-- Brings the broker's budget up to date. A lower rate never makes a wait longer: a turn at a high rate would take hours
-- to pay for at a low one.
---@param node member.Node
---@return member.CopyBudget
local function budget_of(node)
  local now = loop.now()
  local rate = node.session and node.session.terms.max_copy_rate or 0
  local b = node.copy_budget or { rate = rate, charged = 0.0, paid = 0.0, paid_at = now }
  node.copy_budget = b
  b.paid = math.min(b.paid + b.rate * (now - b.paid_at), b.charged + b.rate * CREDIT_MAX_S)
  b.paid_at = now
  if rate < b.rate then
    b.paid = b.charged - (b.charged - b.paid) * rate / b.rate
  end
  b.rate = rate
  return b
end

---@param a table an assignment with replicas
---@return integer
local function count_in_sync(a)
  local count = 0
  for _, replica in ipairs(a.replicas) do
    if replica.in_sync then
      count = count + 1
    end
  end
  return count
end

---@param p member.Partition
---@return boolean
local function is_copy_of_move(p)
  if p.role ~= "follow" then
    return p.role == "copy" and not p.move.final
  end
  local is_coming = false
  for _, replica in ipairs(p.assignment.replicas) do
    if replica.eligible then
      return false
    elseif replica.id == p.node.id then
      is_coming = replica.coming == true
    end
  end
  local topic = is_coming and view.topic(p.node.view, p.topic)
  return is_coming and count_in_sync(p.assignment) >= (topic and topic.min_in_sync or 1)
end

-- The bytes per second that all copies to this broker share, if that limit applies to the partition now.
---@param p member.Partition
---@return integer?
function pacer.rate(p)
  local session = p.node.session
  local rate = p.node.driver.copy_rate and session and session.terms.max_copy_rate
  if rate and is_copy_of_move(p) then
    return rate
  end
end

-- How many bytes the driver may request from the source now.
---@param p member.Partition
---@return integer? bytes nil without a limit, and 0 if the copy must wait
function pacer.quota(p)
  local copy = p.paced_copy
  local is_limited = pacer.rate(p) ~= nil
  local b = budget_of(p.node)
  if not is_limited or not p.node.session or copy and copy.is_ending then
    return nil
  end
  local gain = 1 -- The source sends at least one record.
  if b.paid >= (copy and copy.turn or b.charged) then
    gain = gain + b.rate * TURN_S + math.max(0, b.paid - b.charged)
  elseif copy and loop.now() < copy.gained_at + p.node.session.terms.heartbeat_ms / 1000 then
    return 0
  end
  local bytes = math.floor(math.min(gain, GAIN_MAX))
  if not copy then
    return bytes
  end
  -- More than a turn's bytes can be written during each round trip. Without the inflow, that copy would never gain.
  return copy.backlog - copy.lowest + copy.inflow + bytes
end

-- A follower whose lag is short enough for writes to wait for it has received a whole backlog within that time, and so
-- at least its lowest.
---@param p member.Partition
---@param copy member.PacedCopy
---@return boolean
local function may_be_awaited(p, copy)
  local from = loop.now() - replicas.longest_join_lag(count_in_sync(p.assignment)) - JOIN_MARGIN_S
  while copy.recent[1] and copy.recent[1].at < from do
    table.remove(copy.recent, 1)
  end
  local total = 0
  for _, response in ipairs(copy.recent) do
    total = total + response.bytes
  end
  return copy.lowest <= total
end

-- Records a response of the source.
---@param p member.Partition
---@param bytes integer of its records
---@param backlog integer the bytes that the source had after those
function pacer.received(p, bytes, backlog)
  if not (p.node.driver.copy_rate and is_copy_of_move(p)) then
    p.paced_copy = nil
    return
  end
  local b = budget_of(p.node)
  local copy = p.paced_copy or
    { backlog = backlog, lowest = backlog + bytes, turn = b.charged, gained_at = -math.huge, inflow = 0, recent = {} }
  p.paced_copy = copy
  local written = backlog + bytes - copy.backlog
  local was_catching_up = copy.backlog > copy.lowest
  copy.backlog = backlog
  if backlog < copy.lowest then
    local gain = math.min(copy.lowest - backlog, bytes) -- Retention at the source has removed the rest.
    b.charged = math.max(b.charged, math.min(b.charged + gain, b.paid + b.rate * DEBT_MAX_S))
    copy.lowest = backlog
    copy.turn = b.charged
    copy.gained_at = loop.now()
    copy.inflow = 0
  elseif was_catching_up and written > 0 then
    copy.inflow = written
  end
  if copy.lowest == 0 then
    copy.is_ending = true
  elseif p.role == "follow" and not copy.is_ending then
    table.insert(copy.recent, { at = loop.now(), bytes = bytes })
    copy.is_ending = may_be_awaited(p, copy)
  end
end

return pacer
