-- veena.check: does a policy keep its promises on clusters that nobody thought of?
--
--   local r = veena.check(p, { seed = 1, clusters = 200, properties = { "twice" } })
--   -- { ok =, ran =, failures = { { property =, about =, seed =, message = } } }
--   `progress(ran, count)`, if it is among the options, is called behind each cluster.
--
-- `p` is a policy or a table of them; of placement and rebalance the one that is missing is the shipped one. Each
-- cluster has the seed before it plus one, so that `{ seed = S, clusters = 1 }` plays one again. A property that broke
-- is reported once, with the smallest case found, and not looked at again. `about` says in words what it is.

local clusters = require "veena.spec.clusters"
local shrink = require "veena.spec.shrink"
local tell = require "veena.spec.tell"
local trial = require "veena.spec.trial"
local veena = require "veena.spec"

local CLUSTERS = 200

local KINDS = { placement = "place", rebalance = "plan", liveness = "judge", drain = "finished" }

-- Which kind a policy is, by the function it has.
local function kind_of(policy)
  local fields = veena.fields(policy)
  for kind, fn in pairs(KINDS) do
    if fields[fn] then
      return kind
    end
  end
  error("check: expected a placement, rebalance, liveness or drain policy", 0)
end

local function complete(p)
  local policies = {}
  for kind, policy in pairs(type(p) == "table" and p or { p }) do
    kind = type(kind) == "number" and kind_of(policy) or kind
    if not KINDS[kind] or policies[kind] then
      error(("check: %s"):format(policies[kind] and "there are two policies for " .. kind
        or "expected a placement, rebalance, liveness or drain policy, not " .. kind), 0)
    end
    policies[kind] = policy
  end
  for _, kind in ipairs{ "placement", "rebalance" } do
    policies[kind] = policies[kind] or veena.shipped(kind)
  end
  return policies
end

-- Which tags and labels the policies speak of.
local function hints_of(policies)
  local hints = {}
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
  local least = shrink(case, function(smaller)
    local broken = trial.run(policies, smaller, looked_at)
    return broken and broken.property == property
  end)
  local broken, story = trial.run(policies, least, looked_at)
  return { property = property, about = trial.PROPERTIES[property], seed = case.seed,
    message = tell(broken, least, story) }
end

return function(p, options)
  options = options or {}
  local policies, left = complete(p), wanted(options.properties)
  local hints = hints_of(policies)
  local first, count = options.seed or 1, options.clusters or CLUSTERS
  local failures, ran = {}, 0
  while ran < count and next(left) do
    local case = clusters.draw(first + ran, hints)
    local broken = trial.run(policies, case, left)
    while broken do
      failures[#failures + 1] = explain(policies, case, broken.property, left)
      left[broken.property] = nil
      broken = trial.run(policies, case, left)
    end
    ran = ran + 1
    if options.progress then
      options.progress(ran, count)
    end
  end
  return { ok = #failures == 0, ran = ran, failures = failures }
end
