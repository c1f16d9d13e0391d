-- The record of a partition's writes, and the check of a log against it. Every value is sent only once.

---@class conformance.Write
---@field value string
---@field broker string
---@field started number
---@field acknowledged number? when; without it the value may be in the log or not

local history = {}

-- Returns what is wrong with the log, or nil.
---@param writes conformance.Write[]
---@param log string[]
---@return string? problem
---@return conformance.Write? write the one concerned
function history.check(writes, log)
  local by_value, offsets, latest = {}, {}, nil
  for _, write in ipairs(writes) do
    by_value[write.value] = write
  end
  for i, value in ipairs(log) do
    local write = by_value[value]
    if not write then
      return ("has the value %q at position %d, which was never written to it"):format(value, i)
    elseif offsets[value] then
      return ("has %s twice, at positions %d and %d"):format(value, offsets[value], i), write
    elseif latest and write.acknowledged and write.acknowledged < latest.started then
      return ("has %s after %s, which was sent only after the first was acknowledged"):format(value, latest.value),
        write
    end
    offsets[value], latest = i, latest and latest.started > write.started and latest or write
  end
  local lost, total, first = 0, 0, nil
  for _, write in ipairs(writes) do
    total = total + (write.acknowledged and 1 or 0)
    if write.acknowledged and not offsets[write.value] then
      lost, first = lost + 1, first or write
    end
  end
  return first and ("lost %d of %d acknowledged values, first %s"):format(lost, total, first.value), first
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
