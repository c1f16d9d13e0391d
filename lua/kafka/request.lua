-- What an operator asks of the Kafka planner, resolved against the cluster's brokers and topics.

local selectors = require "veena.spec.selectors"
local spec = require "veena.spec"
local text = require "veena.kafka.text"

---@class veena.KafkaRequest
---@field drained string[]
---@field failed string[]
---@field stopped string[]
---@field restarted string[] down for a while, and up again when the plan runs
---@field is_drained veena.IdSet
---@field is_excluded veena.IdSet they keep their replicas, but get no more
---@field is_accepted table<string, boolean> the values of --accept
---@field is_strict? boolean
---@field is_preview boolean it asks for no change and for no file
---@field counts table<string, integer> new numbers of replicas, by topic
---@field min_in_sync? integer for the topics that state none
---@field minimal? engine.MinimalRequest

local REPLICAS_MAX = 16

local function fail(format, ...)
  error(format:format(...), 0)
end

local function concat(first, second)
  local list = table.move(first or {}, 1, #(first or {}), 1, {})
  return table.move(second or {}, 1, #(second or {}), #list + 1, list)
end

local function matches(pattern, name)
  local prefix = pattern:match("^(.*)%*$")
  return name == pattern or prefix ~= nil and name:sub(1, #prefix) == prefix
end

-- A later word overrides an earlier one, so `*=3 logs=2` makes an exception.
local function read_counts(fleet, words)
  local counts = {}
  for _, word in ipairs(words or {}) do
    local pattern, digits = word:match("^([^=]+)=(%d+)$")
    local count, is_used = math.tointeger(tonumber(digits or "")), false
    if not count then
      fail("invalid --replicas '%s'; expected TOPIC=COUNT", word)
    elseif count < 1 or count > REPLICAS_MAX then
      fail("--replicas: %s must have 1 to %d replicas", pattern, REPLICAS_MAX)
    end
    for _, topic in ipairs(fleet.topics) do
      if matches(pattern, topic.name) then
        counts[topic.name], is_used = count, true
      end
    end
    if not is_used then
      fail("--replicas: no topic matches '%s'", pattern)
    end
  end
  return counts
end

local function check_counts(fleet, request)
  for _, topic in ipairs(fleet.topics) do
    local count, minimum = request.counts[topic.name], topic.settings.min_in_sync or request.min_in_sync or 1
    if count and count < minimum and count < topic.replicas then
      fail("--replicas: with %s, %s would be below its min.insync.replicas of %d; lower that first. From Kafka 3.7 " ..
        "on, it would acknowledge writes with fewer copies than that, and earlier versions reject writes with acks=all",
        text.count(count, "replica"), topic.name, minimum)
    end
  end
end

local function read_minimal(o, brokers, is_excluded)
  local fill = selectors.select(brokers, o.fill)
  for _, id in ipairs(fill) do
    if brokers:member(id).status ~= "alive" then
      fail("--fill: broker %s is down, so it can take no replicas; plan again once it is up", id)
    elseif is_excluded[id] then
      fail("--fill: broker %s is also in --exclude, or its state is in doubt, so it can take no replicas", id)
    end
  end
  local has_changes = o.drain or o.replicas
  for i = 1, not has_changes and o.add or 0 do -- With a drain, the new brokers are there to take its replicas.
    table.insert(fill, "new-" .. i)
  end
  return { goals = o.goal or {}, fill = fill, meets_rules = not (has_changes or o.goal or fill[1]) }
end

---Raises a message if the options do not fit the cluster.
---@param fleet veena.KafkaFleet
---@param o table the options of `veena simulate`
---@param replaces_dead boolean the rebalance policy rebuilds the replicas of dead brokers, which is what a drain does
---@return veena.KafkaRequest
return function(fleet, o, replaces_dead)
  local members, dead = {}, concat(o.fail, o.stop)
  for i, broker in ipairs(fleet.brokers) do
    if broker.is_down then
      table.insert(dead, broker.id)
    end
    members[i] = { id = broker.id, kind = "broker", tags = broker.tags, status = broker.is_down and "dead" or nil }
  end
  local brokers = spec.cluster{ members = members }
  local is_excluded = text.set_of(selectors.select(brokers, o.exclude))
  for _, broker in ipairs(fleet.brokers) do
    is_excluded[broker.id] = is_excluded[broker.id] or broker.is_doubtful
  end
  local request = { drained = selectors.select(brokers, concat(o.drain, replaces_dead and dead or nil)),
    failed = selectors.select(brokers, o.fail), stopped = selectors.select(brokers, o.stop),
    restarted = selectors.select(brokers, concat(o.restart, o.crash)),
    is_accepted = text.set_of(o.accept or {}), is_excluded = is_excluded, is_strict = o.strict,
    is_preview = not (o.out or o.batches or o.drain or o.replicas or o.fill or o.goal),
    is_drained = {}, counts = read_counts(fleet, o.replicas), min_in_sync = o["min-in-sync"],
    minimal = (o.minimal or o.goal or o.fill) and read_minimal(o, brokers, is_excluded) or nil }
  for _, id in ipairs(request.drained) do
    request.is_drained[id] = true
  end
  check_counts(fleet, request)
  return request
end
