-- The consumers, for an adapter that has `consume`, and the checks of what they are shown.

local history = require "veena.conformance.history"
local loop = require "veena.member.loop"
local serving = require "veena.conformance.serving"

local PAUSE_S = 0.25
local REREAD = 5 -- values that a consumer reads again from its next broker

local readers = {}

local function record_values(w, b, p, from, values)
  for i, value in ipairs(values) do
    local before, write = p.shown[from + i], p.by_value[value]
    local missing = write and write.broker == b.id and serving.missing_follower(b, p, write)
    if before and before ~= value then
      w:flag(("%s showed %s at position %d of %s, where a consumer had read %s")
        :format(b.id, history.name_of(value), from + i, p.name, history.name_of(before)), "reads")
    elseif missing then
      w:flag(("%s showed %s of %s to a consumer before %s, which is in sync, had it")
        :format(b.id, write.name, p.name, missing), "reads")
    elseif write then
      write.shown_at = write.shown_at or from + i
    end
    p.shown[from + i] = value
  end
end

-- An empty page claims that the log ends at `from`. Only a linearizable read must have the current epoch's writes.
local function check_end(w, b, p, from, read, epoch)
  for _, write in ipairs(p.writes) do
    if write.acknowledged and write.acknowledged < read.started and (write.shown_at or math.huge) > from and
      (read.is_linearizable or epoch and write.epoch and write.epoch < epoch) then
      return w:flag(("a %sread of %s on %s ended at position %d, without %s, which %s had acknowledged"):format(
        read.is_linearizable and "linearizable " or "", p.name, b.id, from, write.name, write.broker), "reads")
    end
  end
end

-- Reads one page and checks it.
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@param from integer the number of values to skip, at most as many as consumers have seen
---@param is_linearizable boolean?
---@return integer? count nil if the broker refused
function readers.read(w, b, p, from, is_linearizable)
  local read = serving.begin(b, p) --[[@as table]]
  read.is_linearizable = is_linearizable and w.adapter.linearizable
  local ok, values = pcall(w.adapter.consume, b, p, from, read.is_linearizable)
  if not (ok and values) or p.deleted or p.accepts_loss then
    return nil
  end
  local epoch = serving.check_read(b, p, read)
  record_values(w, b, p, from, values)
  if not values[1] then
    check_end(w, b, p, from, read, epoch)
  end
  return #values
end

-- A consumer stays with its broker for as long as that responds, so it finds a deposed leader that still does.
---@param w conformance.World
---@param p conformance.Partition
function readers.follow(w, p)
  local b, from, round = nil, 0, 0
  while w.writing and not (p.deleted or p.accepts_loss) do
    b, round = b or w.by_id[p.route], round + 1
    local count = b and readers.read(w, b, p, from, round % 8 == 0)
    if count then
      from = from + count
    else
      b, from = nil, math.max(0, #p.shown - REREAD)
    end
    loop.sleep(PAUSE_S)
  end
end

-- Fails if the final log lacks what a consumer has read.
---@param w conformance.World
---@param p conformance.Partition
---@param log string[]
---@param count integer how many values consumers had seen when the log was read
function readers.check_log(w, p, log, count)
  for i = 1, p.accepts_loss and 0 or count do
    if log[i] ~= p.shown[i] then
      w:fail(("a consumer read %s at position %d of %s, which now has %s")
        :format(history.name_of(p.shown[i]), i, p.name, history.name_of(log[i])), "reads")
    end
  end
end

-- Reads the final log as a new consumer would, since a broker's index or cache can differ from its disk.
---@param w conformance.World
---@param b conformance.Broker
---@param p conformance.Partition
---@param log string[]
function readers.read_log(w, b, p, log)
  local from = 0
  while w.adapter.consume and from < #log do
    local count = readers.read(w, b, p, from) or 0
    if count == 0 then
      break
    end
    from = from + count
  end
  readers.check_log(w, p, log, math.min(from, #log))
end

return readers
