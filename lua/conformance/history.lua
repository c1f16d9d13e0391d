-- The record of a partition's writes, and the check of a log against it. No two writes have the same value.

---@class conformance.Write: conformance.Call
---@field value string
---@field name string the value, shortened for messages
---@field copies integer? how often the write repeats its value; 1 by default
---@field epoch integer? the highest in which it can have been acknowledged
---@field lowest_epoch integer? the lowest
---@field may_be_lost boolean? a scenario has given it up, so its acknowledgement does not count
---@field shown_at integer? the position at which a consumer read it
---@field broker string
---@field acknowledged number? when; without it the value may be in the log or not

local history = {}

---@param value string?
---@return string
function history.name_of(value)
  value = value or "nothing"
  return #value > 40 and ("%s... (%d bytes)"):format(value:sub(1, 16), #value) or value
end

---@param writes conformance.Write[]
---@param log string[]
---@return string? problem
---@return conformance.Write? write the first that is missing
function history.find_lost(writes, log)
  local counts, lost, total, first = {}, 0, 0, nil
  for _, value in ipairs(log) do
    counts[value] = (counts[value] or 0) + 1
  end
  for _, write in ipairs(writes) do
    total = total + (write.acknowledged and 1 or 0)
    if write.acknowledged and (counts[write.value] or 0) < (write.copies or 1) then
      lost, first = lost + 1, first or write
    end
  end
  return first and ("lost %d of %d acknowledged values, first %s")
    :format(lost, total, history.name_of(first.value)), first
end

-- Returns what is wrong with the log, or nil.
---@param writes conformance.Write[]
---@param log string[]
---@return string? problem
---@return conformance.Write? write the one concerned
function history.check(writes, log)
  local by_value, offsets, counts, latest, name_of = {}, {}, {}, nil, history.name_of
  for _, write in ipairs(writes) do
    by_value[write.value] = write
  end
  for i, value in ipairs(log) do
    local write = by_value[value]
    if not write then
      return ("has the value %q at position %d, which was never written to it"):format(name_of(value), i)
    elseif counts[value] == (write.copies or 1) then
      return ("has %s twice, at positions %d and %d"):format(name_of(value), offsets[value], i), write
    elseif latest and write.acknowledged and write.acknowledged < latest.started then
      return ("has %s after %s, which was sent only after the first was acknowledged")
        :format(name_of(value), name_of(latest.value)), write
    end
    counts[value] = (counts[value] or 0) + 1
    offsets[value], latest = i, latest and latest.started > write.started and latest or write
  end
  return history.find_lost(writes, log)
end

-- The first position at which two logs differ, or nil.
---@param a string[]
---@param b string[]
---@return integer?
function history.first_difference(a, b)
  for i = 1, math.max(#a, #b) do
    if a[i] ~= b[i] then
      return i
    end
  end
end

-- The number of acknowledged writes, and the longest time between two of them.
---@param writes conformance.Write[]
---@return integer acknowledged
---@return number pause_s
function history.summarize(writes)
  local times, pause = {}, 0
  for _, write in ipairs(writes) do
    times[#times + 1] = write.acknowledged
  end
  table.sort(times)
  for i = 2, #times do
    pause = math.max(pause, times[i] - times[i - 1])
  end
  return #times, pause
end

return history
