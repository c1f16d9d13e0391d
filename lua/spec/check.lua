-- veena.check: test the properties of policies on random clusters.
--
--   local r = veena.check(p, { seed = 1, clusters = 200, properties = { "twice" }, all = false })
--   -- { ok =, ran =, warnings =, failures = { { property =, about =, seed =, message = } } }
--
-- `p` is a policy or a table of them; a missing placement or rebalance policy is the shipped one. Seeds are
-- consecutive, so `{ seed = S, clusters = 1 }` replays one cluster. The check stops at the first broken property,
-- unless `all` is set. The option `found(failure)` is called before the failure is shrunk, and `progress(ran, count)`
-- after each cluster.

local clusters = require "veena.spec.clusters"
local shrink = require "veena.spec.shrink"
local tell = require "veena.spec.tell"
local trial = require "veena.spec.trial"
local veena = require "veena.spec"

local CLUSTERS = 200

local WORK = 100000000 -- instructions for shrinking a failure; a hundredth of it for each later cluster

local function kind_of(policy)
  local fields = veena.fields(policy)
  for _, kind in ipairs(veena.kinds) do
    if fields[kind.fn] then
      return kind.name
    end
  end
  error("check: the file has none of the functions of a policy", 0)
end

local function complete(p)
  local policies, simulates = {}, false
  for kind, policy in pairs(type(p) == "table" and p or { p }) do
    kind = type(kind) == "number" and kind_of(policy) or kind
    if policies[kind] then
      error("check: there are two policies for " .. kind, 0)
    elseif not veena.kinds[kind] or kind == "schema" then
      error(("check: a %s policy cannot be checked; write a spec for it"):format(kind), 0)
    end
    policies[kind], simulates = policy, simulates or kind ~= "admission"
  end
  local given = {}
  for _, kind in ipairs(veena.kinds) do
    given[#given + 1] = policies[kind.name] and kind or nil
  end
  for _, kind in ipairs((simulates or not policies.admission) and { "placement", "rebalance" } or {}) do
    policies[kind] = policies[kind] or veena.shipped(kind)
  end
  return policies, given
end

-- Which tags and labels the policies speak of.
local function hints_of(policies)
  local hints = { replicated = policies.failover and 40 }
  for _, policy in pairs(policies) do
    local check = veena.fields(policy).check or {}
    hints.tags, hints.labels = hints.tags or check.tags, hints.labels or check.labels
  end
  return hints
end

local function wanted(properties)
  local all = {}
  for _, name in ipairs(properties or {}) do
    if not trial.PROPERTIES[name] then
      error(("check: unknown property '%s'"):format(name), 0)
    end
    all[name] = true
  end
  for name in pairs(next(all) and {} or trial.PROPERTIES) do
    all[name] = true
  end
  return all
end

-- The failure of a case, told on the smallest that shows it.
local function explain(policies, case, property, looked_at)
  local budget = { left = WORK }
  local least = shrink(case, function(smaller)
    local broken = budget.left > 0 and trial.run(policies, smaller, looked_at, budget)
    return broken and broken.property == property
  end)
  local broken, story = trial.run(policies, least, looked_at)
  return { property = property, about = trial.PROPERTIES[property], seed = case.seed,
    message = tell(broken, least, story) }
end

return function(p, options)
  options = options or {}
  local policies, given = complete(p)
  local left, called = wanted(options.properties), {}
  local hints = hints_of(policies)
  local first, count = options.seed or 1, options.clusters or CLUSTERS
  local failures, ran = {}, 0
  while ran < count and next(left) and (options.all or not failures[1]) do
    local case = clusters.draw(first + ran, hints)
    local broken = trial.run(policies, case, left, failures[1] and { left = WORK // 100 }, called)
    while broken do
      if options.found then
        options.found{ property = broken.property, about = trial.PROPERTIES[broken.property], seed = case.seed }
      end
      failures[#failures + 1] = explain(policies, case, broken.property, left)
      left[broken.property] = nil
      broken = options.all and trial.run(policies, case, left, { left = WORK // 100 })
    end
    ran = ran + 1
    if options.progress then
      options.progress(ran, count)
    end
  end
  for _, kind in ipairs(failures[1] and {} or given) do
    if not called[kind.name] then
      local failure = { property = "answers", about = trial.PROPERTIES.answers, seed = first,
        message = ("`%s` was never called on %d clusters, so nothing is known about it; check more clusters, or " ..
          "write a spec"):format(kind.fn, ran) }
      failures[#failures + 1] = failure
      if options.found then
        options.found(failure)
      end
    end
  end
  local warnings = {}
  for _, kind in ipairs(veena.kinds) do
    local found = policies[kind.name] and veena.inspect(policies[kind.name]).warnings or {}
    table.move(found, 1, #found, #warnings + 1, warnings)
  end
  return { ok = #failures == 0, ran = ran, warnings = warnings, failures = failures }
end
