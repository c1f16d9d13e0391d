--!veena 2
-- Up to 0.3.0, the fleet settings and the built-in rules were parameters of the placement policy. Stored overrides and
-- sources still have them there, and wrappers read them from its `params`.

local FLEET = require "engine.read.fleet_params"
-- The built-in rules, each followed by the value that switches it off.
local RULES = { "max_per_broker", 0, "max_per_broker_label", "", "leader_site", "", "leader_site_label", "",
  "leader_metric", "" }
local SUBSITE_TAGS_MAX = 3

local function check_shared(params)
  local _, subsite_tags = (params.subsite_tags or ""):gsub("[^,%s]+", "")
  if not (params.max_disk > 0 and params.max_disk <= 1) then
    return false, "max_disk must be above 0 and at most 1"
  elseif subsite_tags > SUBSITE_TAGS_MAX then
    return false, "subsite_tags can name at most three tags"
  end
  return require("shipped.layout").check_params(params)
end

local function declare(params, defaults)
  for i = 1, #defaults, 2 do
    local name = defaults[i]
    params[name] = params[name] or defaults[i + 1]
  end
end

---Declares and validates those parameters in a placement policy. A value in the policy's source stays.
---@type fun(policy: table): table
return function(policy)
  local params, check_own = policy.params or {}, policy.check_params
  declare(params, FLEET)
  declare(params, RULES)
  params.keep_apart = params.keep_apart or {}
  policy.params = params

  function policy.check_params(values)
    if check_own then
      local is_valid, problem = check_own(values)
      if not is_valid then
        return false, problem
      end
    end
    return check_shared(values)
  end
  return policy
end
