--!veena 2
-- Translates the options of lib.spread, lib.balance and the failover policy of 0.3.0 into arguments of the engine.

local fleet = require "engine.fleet"

local options = {}

local SHARED = { "params", "goals", "site", "site_tag", "subsite_tags", "weight_tag", "pool_tag", "max_disk",
  "leader_site", "leader_site_label", "leader_metric", "max_per_broker", "max_per_broker_label", "keep_apart" }
local CALLBACKS = { params = true, goals = true, weight = true, site = true, pool = true, fits = true, strays = true,
  calm = true }

-- A callback need not cope with members that receive nothing.
local function ask(callback, m)
  if m.eligible then
    return callback(m.record) or nil
  end
  local ok, value = pcall(callback, m.record)
  return ok and value or nil
end

-- With the callback `pool`, members are balanced only within their pool.
local function pool_cost(_, p, m, from)
  return (p.pool or p.stray or m.pool == (from or p.leader).pool) and 0 or 1
end

local function describe_unfit(unfit)
  return "the filter `fits` excludes every available member: " .. table.concat(unfit, ", ", 1, math.min(#unfit, 3))
    .. (#unfit > 3 and (" and %d more"):format(#unfit - 3) or "")
end

local function apply_callbacks(plan, given)
  local eligible, unfit, tag = {}, {}, plan.options.weight_tag
  for _, m in ipairs(plan.members) do
    m.record = plan.cluster:member(m.id)
    if m.eligible and given.fits and not given.fits(m.record) then
      m.eligible, unfit[#unfit + 1] = false, m.id
    end
    if given.site then
      m.site, m.lacks_site, plan.lacks_sites = ask(given.site, m), nil, false
    end
    m.pool = given.pool and (ask(given.pool, m) or "") or m.pool
    m.last_resort, eligible[#eligible + 1] = not given.fits and m.last_resort or nil, m.eligible and m or nil
  end
  plan.eligible, plan.why_empty = eligible, not eligible[1] and unfit[1] and describe_unfit(unfit)
  plan.weighted = (given.weight or tag ~= "") and fleet.set_weights(eligible, function(m)
    return given.weight and (given.weight(m.record) or 1) or m.tags[tag]
  end)
  plan.goals[1].cost = given.pool and pool_cost or nil
end

-- Strays that wait for a slot will leave too, so targets are chosen by the load that will remain.
local function move_strays(strays, plan, queue, move)
  local leaving = {}
  for _, a in ipairs(strays) do
    local m, name = plan.by_id[a.owner_id], a.topic .. "/" .. a.partition
    if m and not (a.replicas or a.pinned or a.target_id or leaving[name]) then
      m.singles, leaving[name] = m.singles - 1, m
    end
  end
  local function restore(name)
    if leaving[name] then
      leaving[name].singles, leaving[name] = leaving[name].singles + 1, nil
    end
  end
  queue.lookahead = #strays
  require("engine.needs").each_listed(plan, queue, strays, function(p)
    restore(p.topic .. "/" .. p.partition)
    move(p)
  end)
  queue.lookahead = nil
  for name in pairs(leaving) do
    restore(name)
  end
end

---Returns the engine's `params` and `extra`. `own` lists the options that only this caller has.
---@type fun(caller: string, given: table?, own: string[]): table, table
function options.translate(caller, given, own)
  given = given or {}
  local known, params = {}, {}
  local extra = { options = {}, calm = given.calm, uses_sites = given.site ~= nil,
    move_strays = given.strays and function(...) move_strays(given.strays, ...) end }
  for _, names in ipairs{ SHARED, own } do
    for _, name in ipairs(names) do
      known[name], params[name] = true, (given.params or {})[name]
    end
  end
  for name, value in pairs(given) do
    if not known[name] then
      veena.misuse(("%s has no option '%s'"):format(caller, name))
    elseif not CALLBACKS[name] then
      extra.options[name] = value
    end
  end
  params.goals = given.goals or caller == "balance.plan" and params.goals or nil
  if given.site or given.weight or given.pool or given.fits then
    function extra.adjust(plan) apply_callbacks(plan, given) end
  end
  return params, extra
end

---@type fun(cluster: table, given: table): engine.Ranking?
function options.ranking(cluster, given)
  local plan = require("engine.goals").new_plan(cluster, "elect", options.translate("failover.elect", given, {}))
  return plan and require("engine.successor").ranking(plan)
end

return options
