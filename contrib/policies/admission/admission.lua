--!veena 2
-- Example admission rules: protected topics, naming and quotas. Keep the ones that you need.
--
-- Each rule returns a reason to reject the request, or nothing. The rules bind the user admin too, who can still
-- replace or pause them.

local admission = {
  params = { -- change them with `veena policy set admission NAME=VALUE`
    teams = { pay = true, shop = true }, -- allowed topic name prefixes
    quota = 500, -- partitions per team
  },
}
local params = admission.params

local function team_of(name)
  local dot = string.find(name, ".", 1, true)
  return dot and string.sub(name, 1, dot - 1) or ""
end

-- A topic labelled protected=yes cannot be deleted or lose that label.
local function protected(cluster, request)
  local topic, labels = request.topic and cluster:topic(request.topic), request.body.labels
  if not topic or topic.labels.protected ~= "yes" then
    return nil
  elseif request.op == "topic.delete" then
    return topic.name .. " is protected"
  elseif request.op == "topic.alter" and type(labels) == "table" and labels.protected ~= nil then
    return "the protection of " .. topic.name .. " cannot be changed"
  end
end

local function well_named(_, request)
  if request.op == "topic.create" and not params.teams[team_of(request.topic)] then
    return "topic names must start with a team prefix, such as pay.orders or shop.carts"
  end
end

-- Limits a team's total partitions, including those in this request.
local function quota(cluster, request)
  if not request.after or request.op == "topic.alter" and not request.body.partitions then
    return nil
  end
  local team, sum = team_of(request.topic), request.after.partitions
  for topic in cluster:topics(team .. ".") do
    sum = sum + (topic.name == request.topic and 0 or topic.partitions)
  end
  if sum > params.quota then
    return string.format("%s would have %d partitions; the quota is %d", team, sum, params.quota)
  end
end

function admission.admit(cluster, request)
  for _, rule in ipairs{ protected, well_named, quota } do
    local why = rule(cluster, request)
    if why then
      return false, why
    end
  end
  return true
end

return admission
