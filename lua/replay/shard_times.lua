-- Let the shards of a replay take as long to warm up, start and stop as they really did in the period.

local shard_times = {}

---@class veena.MeasuredTimes the medians of one topic
---@field topic string
---@field start_ms? integer
---@field stop_ms? integer
---@field warm_ms? integer

local DEFAULT_START_S = 2 -- that of `veena worker --ready-after`
local SLOW_START_S = 3 -- beyond the usual time

---@param measured veena.MeasuredTimes[]
---@param topics { name: string }[]
---@param field "start_ms"|"stop_ms"|"warm_ms"
---@return number? seconds the mean of those topics; nil if none of them has the field
local function find_mean_s(measured, topics, field)
  local is_wanted = {}
  for _, topic in ipairs(topics) do
    is_wanted[topic.name] = true
  end
  local total_ms = 0
  local count = 0
  for _, times in ipairs(measured) do
    if is_wanted[times.topic] and times[field] then
      total_ms = total_ms + times[field]
      count = count + 1
    end
  end
  if count == 0 then
    return nil
  end
  return total_ms // count / 1000
end

---@param groups veena.IncidentGroup[] changed in place
---@param measured veena.MeasuredTimes[]
function shard_times.add_to(groups, measured)
  for _, group in ipairs(groups) do
    local topics = group.cluster.topics
    group.shard_times = { start_s = find_mean_s(measured, topics, "start_ms") or DEFAULT_START_S,
      stop_s = find_mean_s(measured, topics, "stop_ms") or 0, warm_s = find_mean_s(measured, topics, "warm_ms") }
  end
end

---The server lists every start of more than a few seconds, but the replay repeats those that are usual for the topic.
---@param events table[] as the server lists them
---@param measured veena.MeasuredTimes[]
---@return table[] events
function shard_times.drop_usual_starts(events, measured)
  local usual_s = {}
  for _, times in ipairs(measured) do
    usual_s[times.topic] = (times.start_ms or 0) // 1000
  end
  local kept = {}
  for _, event in ipairs(events) do
    local is_start = event.event == "other" and event.name == "slow_start" and usual_s[event.topic]
    if not is_start or event.for_s >= usual_s[event.topic] + SLOW_START_S then
      table.insert(kept, event)
    end
  end
  return kept
end

---@param group veena.IncidentGroup
---@return string assumption
function shard_times.describe(group)
  local topics = group.cluster.topics
  local subject = topics[1].name
  if topics[2] then
    subject = subject .. ", or of another topic of its workers,"
  end
  local warmup = ""
  if group.shard_times.warm_s then
    warmup = ("%.1f s to warm up, "):format(group.shard_times.warm_s)
  end
  return ("A shard of %s takes %s%.1f s to start and %.1f s to stop, and never fails.")
    :format(subject, warmup, group.shard_times.start_s, group.shard_times.stop_s)
end

return shard_times
