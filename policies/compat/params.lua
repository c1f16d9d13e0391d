--!veena 2
-- Up to 0.3.0, the fleet settings and the built-in rules were parameters of the placement policy. Operators still set
-- them there, and wrappers read them from its `params`.

-- Names and defaults, in a list because `pairs` is slow in the sandbox.
local DEFAULTS = {
  "site_tag", "rack", "subsite_tags", "", "pool_tag", "", "weight_tag", "", "max_disk", 0.85,
  "max_per_broker", 0, "max_per_broker_label", "", "leader_site", "", "leader_site_label", "", "leader_metric", "",
}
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

---Declares and validates those parameters in a placement policy. A value in the policy's source stays.
---@type fun(policy: table): table
return function(policy)
  local params, check_own = policy.params or {}, policy.check_params
  for i = 1, #DEFAULTS, 2 do
    local name = DEFAULTS[i]
    params[name] = params[name] or DEFAULTS[i + 1]
  end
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
