-- Previews for workers. The policies run once for the brokers, and once for each group of stateless topics that have
-- the same workers. A preview must therefore run them on each of those clusters too.

local labels = require "veena.spec.labels"
local selectors = require "veena.spec.selectors"
local veena = require "veena.spec"
local warning_records = require "veena.spec.warnings"

local workers = {}

---@param group table
---@return string[]
function workers.topics(group)
  local names = {}
  for topic in group:topics() do
    table.insert(names, topic.name)
  end
  return names
end

---Returns a copy of a group of the leader's state, which can then be changed like any test cluster.
---@param group table
---@param settings? table those that the copy changes
---@return table
function workers.copy(group, settings)
  local description = veena.json(veena.describe(group))
  for name, value in pairs(settings or {}) do
    description.settings[name] = value
  end
  return veena.cluster(description)
end

---Returns the group that has the topic or the member. Each is given by name or as a record.
---@param groups table[]
---@param topic any
---@param member any
---@return table?
function workers.find_group(groups, topic, member)
  local name = type(topic) == "table" and topic.name or topic
  local id = type(member) == "table" and member.id or member
  for _, group in ipairs(groups) do
    for _, own in ipairs(workers.topics(group)) do -- group:topic also finds the topics of other groups.
      if own == name then
        return group
      end
    end
    if type(id) == "string" and group:member(id) then
      return group
    end
  end
end

---Returns the layout as the leader runs it, where an error in a hook costs one choice. A push accepts a hook that fails
---only for workers, so a preview must show the effect of that push instead of failing.
---@param layout userdata
---@return userdata
function workers.tolerate_errors(layout)
  local info = veena.inspect(layout)
  return veena.policy{ source = info.source, name = info.name, lib = info.lib, tolerates_errors = true,
    params = info.overrides and veena.json(info.overrides) }
end

-- Shards that the rebalance can move to a permitted worker are in the preview, and need no warning. If that cannot be
-- predicted, every shard that breaks a rule counts.
local function find_lasting_violations(policies, group)
  local violations = veena.audit(policies, group)
  if not violations[1] then
    return violations
  end
  local ok, lasting = pcall(function() return veena.audit(policies, (veena.settle(policies, workers.copy(group)))) end)
  return ok and lasting or violations
end

---A rule that no worker meets moves nothing at first, so its push would be silent until the next deploy.
---@param policies table<string, userdata> by kind
---@param groups table[]
---@return veena.Warning[]
function workers.check_rules(policies, groups)
  local warnings = {}
  for _, group in ipairs(groups) do
    local ok, result = pcall(find_lasting_violations, policies, group)
    if ok then
      for _, v in ipairs(result) do
        table.insert(warnings, warning_records.new("rule_binds_workers",
          { rule = v.goal, count = v.partitions, example = v.example }))
      end
    else
      table.insert(warnings, warning_records.new("rules_fail_on_workers", { topic = workers.topics(group)[1],
        problem = type(result) == "table" and result.message or tostring(result) }))
    end
  end
  return warnings
end

-- Gives each group's scenario the selectors that match its workers, and returns those that are left for the brokers.
local function share_selectors(list, brokers, groups, scenarios, field)
  local left = {}
  for _, selector in ipairs(list or {}) do
    local is_used = false
    for i, group in ipairs(groups) do
      if selectors.match(group, selector)[1] then
        table.insert(scenarios[i][field], selector)
        is_used = true
      end
    end
    if selectors.match(brokers, selector)[1] then
      table.insert(left, selector)
    elseif not is_used then
      selectors.reject(selector, { brokers, table.unpack(groups) })
    end
  end
  return left
end

---Explains why an event that is only for brokers does not find a worker.
local function reject_workers(brokers, groups, scenario)
  for _, field in ipairs{ "crash", "slow", "mute" } do
    for _, selector in ipairs(scenario[field] or {}) do
      for _, group in ipairs(groups) do
        if selectors.match(group, selector)[1] and not selectors.match(brokers, selector)[1] then
          error(("`%s` selects only brokers, but '%s' matches only workers"):format(field, selector), 0)
        end
      end
    end
  end
end

---@param c table cluster
---@param name string
---@return boolean
function workers.has_topic(c, name)
  local first = c:topics(name)() -- c:topic also finds the topics of other fleets.
  return first ~= nil and first.name == name
end

---Returns the brokers and the groups, each with those of the scenario's labels that concern it.
---@return table brokers, table[] groups
local function share_labels(brokers, groups, scenario)
  local clusters = { brokers, table.unpack(groups) }
  local shares = {}
  for i = 1, #clusters do
    shares[i] = { labels = {}, topic_labels = {} }
  end
  for _, field in ipairs{ "labels", "topic_labels" } do
    labels.validate(field, scenario[field])
    for name, change in pairs(scenario[field] or {}) do
      local is_used = false
      for i, c in ipairs(clusters) do
        local is_member = field == "labels" and selectors.match(c, name)[1]
        if is_member or field == "topic_labels" and workers.has_topic(c, name) then
          shares[i][field][name] = change
          is_used = true
        end
      end
      if not is_used and field == "labels" then
        selectors.reject(name, clusters)
      elseif not is_used then
        error(("the cluster has no topic '%s', or no worker runs it"):format(name), 0)
      end
    end
    scenario[field] = nil
  end
  for i, c in ipairs(clusters) do
    clusters[i] = labels.apply(c, shares[i])
  end
  return table.remove(clusters, 1), clusters
end

---Replaces the workers' names in a scenario with their ids.
---@param scenario veena.Scenario
---@param clusters table[]
local function resolve_names(scenario, clusters)
  for _, field in ipairs{ "drain", "fail", "stop", "restart", "crash", "slow", "mute" } do
    local ids = {}
    for i, selector in ipairs(scenario[field] or {}) do
      ids[i] = selectors.resolve_name(selector, clusters)
    end
    if ids[1] then
      scenario[field] = ids
    end
  end
  if type(scenario.labels) == "table" then
    local by_id = {}
    for selector, change in pairs(scenario.labels) do
      by_id[selectors.resolve_name(selector, clusters)] = change
    end
    scenario.labels = by_id
  end
end

---Like veena.simulate, but the report also has `workers`: one report for each group, with its `topics`.
---@param policies table<string, userdata> by kind
---@param brokers table
---@param groups table[] test clusters
---@param scenario veena.Scenario loses its labels, and the selectors that match only workers
---@return table report, table cluster, table? later
function workers.simulate(policies, brokers, groups, scenario)
  if groups[1] then
    resolve_names(scenario, { brokers, table.unpack(groups) })
  end
  brokers, groups = share_labels(brokers, groups, scenario)
  reject_workers(brokers, groups, scenario)
  local scenarios = {}
  for i = 1, #groups do
    scenarios[i] = { drain = {}, fail = {}, stop = {}, restart = {}, down_s = scenario.down_s,
      passes = scenario.passes, wait_s = scenario.wait_s, warm_s = scenario.warm_s, deadline_ms = scenario.deadline_ms }
  end
  for _, field in ipairs{ "drain", "fail", "stop", "restart" } do
    scenario[field] = scenario[field] and share_selectors(scenario[field], brokers, groups, scenarios, field)
  end
  local report, final, later = veena.simulate(policies, brokers, scenario)
  if groups[1] and report.quorum then
    local tolerant = {}
    for kind, policy in pairs(policies) do
      tolerant[kind] = kind == "layout" and workers.tolerate_errors(policy) or policy
    end
    report.workers = {}
    for i, group in ipairs(groups) do
      report.workers[i] = veena.simulate(tolerant, group, scenarios[i])
      report.workers[i].topics = workers.topics(group)
    end
  end
  return report, final, later
end

return workers
