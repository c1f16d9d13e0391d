-- Finds the oldest storage format whose servers can run a policy. The leader refuses a push until every server supports
-- that format, because any of them may become the leader. A feature that only the text shows is assumed to be in use.

local advice = require "veena.spec.advice"
local controller = require "veena.spec.controller"
local liveness_rules = require "veena.spec.rules"
local veena = require "veena.spec"

local needed_format = {}

---@class spec.PushedPolicy
---@field kind string
---@field policy userdata
---@field text { source: string, lib: table<string, string>? }

---@param text { source: string, lib: table<string, string>? }
---@param words string[]
---@return boolean
local function mentions_any(text, words)
  for _, word in ipairs(words) do
    if advice.mentions(text, word) then
      return true
    end
  end
  return false
end

-- A policy that logs whether the engine leaves the field `plan.params` to the layout.
local OWN_PARAMS = [[--!veena 2
return { plan = function(cluster)
  print(require("compat.own_params")(cluster))
  return {}
end }]]

---@param layout userdata
---@return boolean
local function has_own_params(layout)
  local c = veena.cluster{ members = { { id = "b1" } } }
  return veena.try(veena.policy{ source = OWN_PARAMS }, c, { layout = layout }).logs[1] == "true"
end

-- By kind, how a rule usually names a member.
local MEMBER_NAMES = { rebalance = { ".from.", ".to.", ".source." }, liveness = { "member." } }

---@param pushed spec.PushedPolicy
---@return boolean
local function needs_format_8(pushed)
  local text = pushed.text
  if pushed.kind == "layout" then -- An older layout may keep a value of its own under that name.
    return advice.mentions(text, "plan.params") and not has_own_params(pushed.policy)
  end
  local has_rules = pushed.kind == "rebalance" and controller.repair_params(pushed.policy) ~= nil
  local sets_rates = text.source:find("%f[%w_]copy_rate%s*=") or advice.mentions(text, "copy_rate = function")
  if has_rules and (sets_rates or advice.mentions(text, ".recent(")) then
    return true
  elseif mentions_any(text, { '"max_copy_rate"', "'max_copy_rate'" }) then
    return true
  end
  for _, member in ipairs(MEMBER_NAMES[pushed.kind] or {}) do
    for _, count in ipairs{ "replicas", "singles", "leads" } do
      if text.source:find(member .. count, 1, true) and not text.source:find(member .. count .. " = ", 1, true) then
        return true
      end
    end
  end
  return false
end

---@param pushed spec.PushedPolicy
---@return boolean
local function needs_format_7(pushed)
  return pushed.kind == "rebalance" and controller.repair_params(pushed.policy) ~= nil
end

---@param pushed spec.PushedPolicy
---@return boolean
local function needs_format_6(pushed)
  local text = pushed.text
  if pushed.kind == "liveness" and liveness_rules.needs_format_6(pushed.policy, text) then
    return true
  elseif pushed.kind == "layout" and text.source:find("balances%s*=%s*[\"']returns[\"']") then
    return true
  end
  -- An older layout may keep a value of its own under that name.
  return advice.mentions(text, "plan.brokers") and not text.source:find("plan%.brokers%s*=[^=]")
end

---@param pushed spec.PushedPolicy
---@return boolean
local function needs_format_5(pushed)
  local text = pushed.text
  if pushed.kind == "liveness" then -- An older leader would ignore `review`, and reject the parameter.
    local has_review = veena.fields(pushed.policy).use_review and advice.mentions(text, "review")
    if has_review or (veena.inspect(pushed.policy).overrides or ""):find('"set_aside_slow"', 1, true) then
      return true
    end
  end
  for _, module in ipairs{ "rules.keep_apart", "rules.leader_site", "rules.max_per_broker" } do
    if mentions_any(text, { '"' .. module, "'" .. module }) then
      return true
    end
  end
  return mentions_any(text, { ".begin_placement", ".begin_rebalance", ".with_shared_params", ".extend_layout" })
end

---@param pushed spec.PushedPolicy
---@return boolean
local function needs_format_4(pushed)
  local declared = veena.params(pushed.policy)
  for name in pairs(veena.json(veena.inspect(pushed.policy).overrides or "{}")) do
    if declared[name] == nil then
      return true
    end
  end
  return pushed.kind == "layout" or mentions_any(pushed.text, { '"engine"', "'engine'", "shipped.layout" })
end

---@param pushed spec.PushedPolicy
---@return boolean
local function needs_format_2(pushed)
  local info = veena.inspect(pushed.policy)
  return info.api > 1 or info.overrides ~= nil or pushed.text.source:find("[\"']shipped%.") ~= nil
end

local NEWEST_FIRST = {
  { format = 8, is_needed = needs_format_8 },
  { format = 7, is_needed = needs_format_7 },
  { format = 6, is_needed = needs_format_6 },
  { format = 5, is_needed = needs_format_5 },
  { format = 4, is_needed = needs_format_4 },
  { format = 2, is_needed = needs_format_2 },
}

---@param kind string
---@param policy userdata
---@param text { source: string, lib: table<string, string>? }
---@return integer
function needed_format.find(kind, policy, text)
  local pushed = { kind = kind, policy = policy, text = text }
  for _, row in ipairs(NEWEST_FIRST) do
    if row.is_needed(pushed) then
      return row.format
    end
  end
  return 1
end

return needed_format
