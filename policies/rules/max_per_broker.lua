--!veena 2
-- No member holds more than a given number of one topic's replicas. A topic label can override that number.

local rule = {}

local NO_LIMIT = 0
local HIGHEST_LIMIT = 999999
local MOST_DIGITS = 6

-- Anyone who can alter a topic can mistype its label, so an invalid one is only a warning.
local function limit_of(partition, options)
  local label = options.max_per_broker_label
  local text = partition.labels[label]
  if text == nil then
    return options.max_per_broker
  end
  if #text > MOST_DIGITS or not text:find("^%d+$") then
    veena.warn(("the label %s of %s is not a valid limit, so the topic has none"):format(label, partition.topic))
    return NO_LIMIT
  end
  return tonumber(text)
end

---@param options { max_per_broker: integer, max_per_broker_label: string }
---@return table goal
function rule.goal(options)
  local goal = { name = "max_per_broker", problem = "has too many replicas of the topic" }

  -- The cost is the number of replicas above the limit. The count leaves out the replica that the hook is asked about.
  function goal.cost(plan, partition, member)
    local limit = limit_of(partition, options)
    if limit <= NO_LIMIT then
      return 0
    end
    local replicas = plan:count(member, partition.topic) + 1
    return math.max(0, replicas - limit)
  end

  -- Only a new replica is forbidden. Forbidding an existing one would move it even into a site that already has a
  -- replica, whereas a cost yields to the earlier goal `sites`.
  function goal.forbids(plan, partition, member, from)
    local is_new_here = member ~= from
    return is_new_here and goal.cost(plan, partition, member) > 0
  end

  -- This hook is optional. The core finds these partitions faster than calls of `cost` would.
  function goal.suspects(plan)
    local limit = ("%d"):format(options.max_per_broker)
    return plan.cluster:find{ rule = "over_limit", value = limit, label = options.max_per_broker_label }
  end

  return goal
end

---@type fun(params: table): boolean, string?
function rule.check_params(params)
  local limit = params.max_per_broker or NO_LIMIT
  if limit < 0 or limit > HIGHEST_LIMIT then
    return false, "max_per_broker must be 0 to " .. HIGHEST_LIMIT
  end
  return true
end

return rule
