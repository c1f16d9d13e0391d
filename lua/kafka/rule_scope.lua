-- Find out how far a change of one partition can affect the rules: only for that partition, for its topic, or for the
-- whole cluster. The answer comes from the names that a layout's source uses. In doubt, it is the wider scope.

local spec = require "veena.spec"

local rule_scope = {}

---@alias veena.RuleScope "partition"|"topic"|"cluster"

local WIDTH = { partition = 1, topic = 2, cluster = 3 }

-- The built-in rules that read nothing beyond one topic.
local IS_TOPIC_PARAM = { max_per_broker = true, max_per_broker_label = true, leader_site = true,
  leader_site_label = true }

-- A layout needs one of these to read what another topic's partitions can change.
local CLUSTER_STATE = { "[.:]count", "[.:]leads", ":partition", "%.cluster", "%.replicas", "%.singles", "%.load",
  "%.bytes", "%.stats", "together", "suspects", "prepare", "rules%.", "keep_apart", '%[%s*["\']%a' }
-- The lists of members lead to changing state only through the names above.
local TOPIC_STATE = { "%.brokers", "%.eligible", "%.members", "%.by_id", "max_per_broker" }

-- A count such as plan:count(m, p.topic) is about the hook's own topic, unless `p` is a table of the layout.
local OWN_TOPIC_COUNTS = { ":count%(%s*[%w_.]+%s*,%s*[%w_]+%.topic%s*%)",
  ":leads%(%s*[%w_.]+%s*,%s*[%w_]+%.topic%s*%)" }
-- A topic is checked without the others, so its rules must neither name another topic nor look one up.
local OTHER_TOPICS = { "%f[%w_]topic%s*=[^=]", "%.topic%s*,[%w_.,%s]*=[^=]", "[\"']topic[\"']", "[.:]topic%s*%(",
  "%.partition%s*%(", "permits" }

---@param source string
---@param patterns string[]
---@return boolean
local function matches_any(source, patterns)
  for _, pattern in ipairs(patterns) do
    if source:find(pattern) then
      return true
    end
  end
  return false
end

---@param a veena.RuleScope
---@param b veena.RuleScope
---@return veena.RuleScope
local function widest(a, b)
  if WIDTH[a] > WIDTH[b] then
    return a
  end
  return b
end

---@param source string
---@return veena.RuleScope
local function scope_of_source(source)
  local rest = source
  for _, pattern in ipairs(OWN_TOPIC_COUNTS) do
    rest = rest:gsub(pattern, "")
  end
  if matches_any(rest, CLUSTER_STATE) then
    return "cluster"
  elseif rest ~= source or matches_any(rest, TOPIC_STATE) then
    return "topic"
  end
  return "partition"
end

---@param overrides table<string, table<string, string>>
---@return veena.RuleScope
local function scope_of_overrides(overrides)
  local scope = "partition"
  for kind, values in pairs(overrides) do
    for name in pairs(values) do
      if spec.rule_params[name] and not IS_TOPIC_PARAM[name] then
        return "cluster"
      elseif spec.rule_params[name] or kind == "layout" or kind == "placement" then
        scope = "topic"
      end
    end
  end
  return scope
end

---@param candidates table<string, veena.PolicyText> by kind
---@param overrides table<string, table<string, string>> by kind
---@return veena.RuleScope
function rule_scope.find(candidates, overrides)
  if candidates.placement then
    return "cluster"
  end
  local layout = candidates.layout or { source = "" }
  local sources = { layout.source }
  for _, source in pairs(layout.lib or {}) do
    table.insert(sources, source)
  end
  local source = table.concat(sources, "\n")
  local scope = widest(scope_of_source(source), scope_of_overrides(overrides))
  if scope == "topic" and matches_any(source, OTHER_TOPICS) then
    return "cluster"
  end
  return scope
end

return rule_scope
