-- veena.check: test the properties of policies on random clusters.
--
--   local r = veena.check(p, { seed = 1, clusters = 200, properties = { "twice" }, all = false })
--   -- { ok =, ran =, warnings =, failures = { { property =, about =, seed =, message = } } }
--
-- `p` is a policy or a table of them; a missing placement or rebalance policy is the shipped one. Seeds are
-- consecutive, so `{ seed = S, clusters = 1 }` replays one cluster. The check stops at the first broken property,
-- unless `all` is set. The option `found(failure)` is called before the failure is shrunk, and `progress(ran, count)`
-- after each cluster. With the option `fork`, which is that of veena.forks, other processes run the seeds.
--
-- The properties of load_trial.lua assume that a policy cares about load, so they are warnings unless the option
-- `strict` or the policy's `check.strict` is set, or `properties` names them.

local advice = require "veena.spec.advice"
local clusters = require "veena.spec.clusters"
local controller = require "veena.spec.controller"
local leader = require "veena.spec.leader"
local load_trial = require "veena.spec.load_trial"
local maps = require "veena.spec.maps"
local shard_trial = require "veena.spec.shard_trial"
local shrink = require "veena.spec.shrink"
local tell = require "veena.spec.tell"
local trial = require "veena.spec.trial"
local veena = require "veena.spec"
local warning_records = require "veena.spec.warnings"

local CLUSTERS = 200
local LOAD_EVERY = 25 -- clusters for each one with realistic brokers

local WORK = 100000000 -- instructions for shrinking a failure; a hundredth of it for each later cluster

-- A layout may forbid any member, and outrank any balance, so only these properties apply to it.
local OF_LAYOUTS = { answers = true, targets = true, allowed = true, budget = true, determinism = true,
  convergence = true, leaders = true }

-- The parameters of a placement policy can switch on rules of the built-in layout, which then count as a layout.
local function has_rules(placement)
  for _, params in ipairs(placement and { veena.shared_params(placement),
    veena.json(veena.inspect(placement).overrides or "{}") } or {}) do
    for name in pairs(params) do
      if veena.rule_params[name] then
        return true
      end
    end
  end
  return false
end

local function complete(p)
  local policies, simulates = {}, false
  for kind, policy in pairs(type(p) == "table" and p or { p }) do
    if type(kind) == "number" then
      kind = leader.kind_of(policy) or error("check: the file has none of the functions of a policy", 0)
    end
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
  policies.failover = policies.failover or policies.layout and veena.shipped("failover")
  return policies, given
end

-- Returns the tags or labels that a source reads, with the strings that it compares them to.
local function find_names(source, field)
  local names = {}
  local pattern = "%." .. field .. '%.([%a_][%w_]*)%s*[=~]?=?%s*"?([%w_.-]*)"?'
  for name, value in source:gsub("%-%-[^\n]*", ""):gmatch(pattern) do
    names[name] = names[name] or { "1", "2" }
    table.insert(names[name], source:find('"' .. value .. '"', 1, true) and value ~= "" and value or nil)
  end
  names.rack = field == "tags" and next(names) and (names.rack or { "r1", "r2", "r3" }) or names.rack
  return next(names) and names or nil
end

-- Returns the sources of the layout, the liveness policy and a rebalance policy with rules, and of their modules.
local function join_rule_sources(policies)
  local sources = {}
  local kinds = { "layout", "liveness" }
  if policies.rebalance and controller.repair_params(policies.rebalance) then
    table.insert(kinds, "rebalance")
  end
  for _, kind in ipairs(kinds) do
    local info = policies[kind] and veena.inspect(policies[kind]) or { lib = {} }
    sources[#sources + 1] = info.source
    for name, source in pairs(info.lib) do
      sources[#sources + 1] = advice.requires(info, name) and source or nil
    end
  end
  table.sort(sources)
  return table.concat(sources, "\n")
end

-- Which tags and labels the policies speak of.
local function hints_of(policies, given)
  local hints = { replicated = policies.failover and 40 }
  for _, policy in pairs(policies) do
    local check = veena.fields(policy).check or {}
    hints.tags, hints.labels = hints.tags or check.tags, hints.labels or check.labels
  end
  local source = join_rule_sources(policies)
  for _, field in ipairs{ "tags", "labels" } do
    hints[field] = hints[field] or given and given[field] or find_names(source, field)
  end
  return hints
end

local function wanted(known, properties)
  local all = {}
  for _, name in ipairs(properties or {}) do
    if not (trial.PROPERTIES[name] or load_trial.PROPERTIES[name]) then
      error(("check: unknown property '%s'"):format(name), 0)
    end
    all[name] = known[name] and true
  end
  for name in pairs(properties and properties[1] and {} or known) do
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

-- Returns the failures with realistic brokers, and takes their properties out of `left`.
local function check_load(policies, seed, hints, left)
  local broken, failures = load_trial.run(policies, seed, hints, left), {}
  for _, property in ipairs{ "disks", "goals", "rest" } do
    if broken[property] then
      failures[#failures + 1] = { property = property, about = load_trial.PROPERTIES[property], seed = seed,
        message = broken[property] }
      left[property] = nil
    end
  end
  return failures
end

local function is_given(given, name)
  for _, kind in ipairs(given) do
    if kind.name == name then
      return true
    end
  end
  return false
end

---Counts the warnings that calls of the policies have caused so far, and that the check reports.
---@param policies table<string, userdata> by kind
---@return integer
local function count_warnings(policies)
  local count = 0
  for _, policy in pairs(policies) do
    for _, warning in ipairs(warning_records.read(veena.inspect(policy))) do
      if not warning_records.CODES[warning.code].is_about_cluster then
        count = count + 1
      end
    end
  end
  return count
end

---Lets other processes run the clusters after `ran`, for as long as they pass. The caller repeats the first that
---does not, so its failure, and everything after it, is the same as without those processes.
---@param fork fun(first: integer, last: integer, job: fun(number: integer): string?): table
---@param ran integer
---@param count integer
---@param try fun(number: integer): string? returns nil unless that cluster passes
---@param on_pass fun(result: string) is called in the order of the clusters
local function skip_passing(fork, ran, count, try, on_pass)
  local copies <close> = fork(ran + 1, count, try)
  local results = {}
  for number, result in copies.read, copies do
    results[number] = result
    while results[ran + 1] do
      ran = ran + 1
      on_pass(results[ran])
      results[ran] = nil
    end
    if results[ran + 1] == false then
      return
    end
  end
end

return function(p, options)
  options = options or {}
  local policies, given = complete(p)
  local is_named = options.properties and options.properties[1]
  local is_ruled = policies.layout or not is_named and has_rules(policies.placement)
  local left, called, warnings = wanted(is_ruled and OF_LAYOUTS or trial.PROPERTIES, options.properties), {}, {}
  local left_load = policies.rebalance and (is_named or is_given(given, "rebalance") or policies.layout)
    and wanted(load_trial.PROPERTIES, options.properties) or {}
  local is_strict = options.strict or is_named
    or next(left_load) and (veena.fields(policies.layout or policies.rebalance).check or {}).strict
  local has_ideal = next(left) ~= nil
  local hints = hints_of(policies, options.hints)
  local first, count = options.seed or 1, options.clusters or CLUSTERS
  local failures, ran = {}, 0
  local function count_cluster()
    ran = ran + 1
    if options.progress then
      options.progress(ran, count)
    end
  end
  local function run_ideal(case)
    return next(left) and trial.run(policies, case, left, failures[1] and { left = WORK // 100 }, called)
  end
  local function is_load_due(number)
    return next(left_load) and (count == 1 or number % LOAD_EVERY == 0 or not has_ideal)
      and (options.all or not failures[1])
  end
  -- A policy keeps its warnings in its own process, so the caller also repeats a cluster that causes a new one.
  local function try(number)
    local seed = first + number - 1
    local warned = count_warnings(policies)
    if run_ideal(clusters.draw(seed, hints))
      or is_load_due(number) and next(load_trial.run(policies, seed, hints, left_load))
      or count_warnings(policies) > warned then
      return nil
    end
    return table.concat(maps.sorted_keys(called), " ")
  end
  local function on_pass(called_kinds)
    for kind in called_kinds:gmatch("%S+") do
      called[kind] = true
    end
    count_cluster()
  end
  while ran < count and (next(left) or next(left_load)) and (options.all or not failures[1]) do
    if options.fork then
      skip_passing(options.fork, ran, count, try, on_pass)
      if ran == count then
        break
      end
    end
    local case = clusters.draw(first + ran, hints)
    local broken = run_ideal(case)
    while broken do
      if options.found then
        options.found{ property = broken.property, about = trial.PROPERTIES[broken.property], seed = case.seed,
          message = broken.message }
      end
      failures[#failures + 1] = explain(policies, case, broken.property, left)
      left[broken.property] = nil
      broken = options.all and trial.run(policies, case, left, { left = WORK // 100 })
    end
    for _, f in ipairs(is_load_due(ran + 1) and check_load(policies, case.seed, hints, left_load) or {}) do
      if not is_strict then
        table.insert(warnings, warning_records.new("property_violated",
          { property = f.property, seed = f.seed, problem = f.message }))
      elseif options.all or not failures[1] then
        failures[#failures + 1] = f
        if options.found then
          options.found(f)
        end
      end
    end
    count_cluster()
  end
  local shard_problem = left.answers and is_given(given, "liveness") and (options.all or not failures[1])
    and shard_trial.run(policies.liveness)
  if shard_problem then
    table.insert(failures,
      { property = "answers", about = trial.PROPERTIES.answers, seed = first, message = shard_problem })
    if options.found then
      options.found(failures[#failures])
    end
  end
  for _, kind in ipairs(has_ideal and not (failures[1] or options.may_be_uncalled) and given or {}) do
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
  for _, kind in ipairs(veena.kinds) do
    for _, warning in ipairs(policies[kind.name] and advice.warnings(policies[kind.name]) or {}) do
      if not warning_records.CODES[warning.code].is_about_cluster then
        table.insert(warnings, warning)
      end
    end
  end
  local is_in_review = options.may_be_uncalled -- A review probes the real members instead.
  if is_given(given, "liveness") and not is_in_review then
    local members = clusters.draw(first, hints).members
    table.insert(warnings, advice.never_dead(veena.cluster{ members = members }, policies.liveness))
  end
  local result = { ok = #failures == 0, ran = ran, warnings = {}, failures = failures }
  warning_records.write(result, warnings)
  return result
end
