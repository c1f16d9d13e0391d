--!veena 2
-- Topics that match different entries of a group never share a member.
--
-- In the group { "orders", "backup.*" }, each of the two entries is a *side*. A side that spread over every member
-- would leave none for the other. So each member is reserved for one side, as keep_apart_shares.lua decides, and this
-- goal moves each topic to the members of its side.

local rule = {}

---@class rules.Side
---@field topics table[] the records of the topics that match the entry
---@field held table<string, integer> the number of their replicas, by member id
---@field needs integer the most replicas that one of their partitions has

-- Returns the position of the first entry that matches the topic's name, or nil. An entry that ends in * is a prefix.
local function find_entry(group, topic_name)
  for position, entry in ipairs(group) do
    if entry == topic_name then
      return position
    end
    local is_prefix = entry:sub(-1) == "*"
    if is_prefix and topic_name:sub(1, #entry - 1) == entry:sub(1, -2) then
      return position
    end
  end
  return nil
end

---@return rules.Side
local function read_side(cluster, group, position)
  local side = { topics = {}, held = {}, needs = 1 }
  local prefix = group[position]:gsub("%*$", "")
  for topic in cluster:topics(prefix) do
    if find_entry(group, topic.name) == position then
      table.insert(side.topics, topic)
      side.needs = math.max(side.needs, topic.replicas or 1)
      for id, count in pairs(cluster:holders(topic.name)) do
        side.held[id] = (side.held[id] or 0) + count
      end
    end
  end
  return side
end

-- Returns true if the member holds replicas of another side, and none of this one yet.
local function would_start_sharing(division, side, member)
  if side.held[member.id] then
    return false
  end
  for _, other in ipairs(division.sides) do
    if other.held[member.id] then
      return true
    end
  end
  return false
end

-- Returns true if the side has a replica on a member that is not reserved for it.
local function has_misplaced_replica(division, side)
  for id in pairs(side.held) do
    if division.side_of[id] ~= side then
      return true
    end
  end
  return false
end

local function add_partitions(list, topics)
  for _, topic in ipairs(topics) do
    for number = 0, topic.partitions - 1 do
      table.insert(list, { topic = topic.name, partition = number })
    end
  end
end

---@param groups string[][]
---@param subsite_tags string[]
---@return table goal
function rule.goal(groups, subsite_tags)
  local goal = { name = "keep_apart", problem = "is reserved for a topic that must be kept apart" }
  local divisions = {}

  -- Most decisions concern none of a group's topics, so its members are divided only on first use.
  local function division_of(plan, group)
    if not divisions[group] then
      local sides = {}
      for position = 1, #group do
        sides[position] = read_side(plan.cluster, group, position)
      end
      divisions[group] = require("rules.keep_apart_shares").divide(plan, sides, subsite_tags)
    end
    return divisions[group]
  end

  -- The cost is the number of groups in which the member is not reserved for the topic's side.
  function goal.cost(plan, partition, member)
    local conflicts = 0
    for _, group in ipairs(groups) do
      local position = find_entry(group, partition.topic)
      if position then
        local division = division_of(plan, group)
        if division.side_of[member.id] ~= division.sides[position] then
          conflicts = conflicts + 1
        end
      end
    end
    return conflicts
  end

  -- Only a new replica is forbidden. An existing one has a cost, which yields to the earlier goal `sites`.
  function goal.forbids(plan, partition, member, from)
    if member == from then
      return false
    end
    local is_own_move = plan.goal ~= nil and plan.goal.name == goal.name
    for _, group in ipairs(groups) do
      local position = find_entry(group, partition.topic)
      if position then
        local division = division_of(plan, group)
        local side = division.sides[position]
        if division.side_of[member.id] ~= side then
          return true
        end
        -- Two sides could never trade places if neither might arrive before the other has left. This goal's own moves
        -- may therefore share a member for a while, provided that the other side has somewhere to go.
        local may_share = is_own_move and division.has_enough_members
        if not may_share and would_start_sharing(division, side, member) then
          return true
        end
      end
    end
    return false
  end

  function goal.suspects(plan)
    local suspects = {}
    for _, group in ipairs(groups) do
      local division = division_of(plan, group)
      for _, side in ipairs(division.sides) do
        if has_misplaced_replica(division, side) then
          add_partitions(suspects, side.topics)
        end
      end
    end
    return suspects
  end

  return goal
end

local function is_valid_group(group)
  if type(group) ~= "table" or #group < 2 then
    return false
  end
  for position, entry in pairs(group) do
    if math.type(position) ~= "integer" or type(entry) ~= "string" or not entry:find("^[^*]+%*?$") then
      return false
    end
  end
  return true
end

---@type fun(params: table): boolean, string?
function rule.check_params(params)
  for position, group in pairs(params.keep_apart or {}) do
    if math.type(position) ~= "integer" or not is_valid_group(group) then
      return false, 'keep_apart must be a list of groups, each with at least two topics or prefixes: [["a", "b.*"]]'
    end
  end
  return true
end

return rule
