-- Decide which gaps of a plan for Kafka make it fail, and name the option that accepts each.

local command_line = require "veena.text.command_line"
local text = require "veena.kafka.text"

local acceptance = {}

---Something that a plan leaves undone or makes worse, or a reason to doubt it.
---@class veena.KafkaGap
---@field code string one of acceptance.CODES
---@field subject? string the broker, topic or rule, if the code can concern several
---@field message string
---@field is_tolerable? boolean the cluster has this fault anyway, or it only explains another gap

local DOUBTS = { "unlisted", "failed-disk", "constraints", "rack-names" }
local IS_DOUBT = text.set_of(DOUBTS)

---The values of --accept. Each may be followed by `=` and a subject.
acceptance.CODES = { "drain", "fill", "replicas", "goal", "lost-rack", "rule", "max-disk", "full-disk", "no-space",
  "unchangeable", "down-broker", "reassigning", "large-batch", table.unpack(DOUBTS) }

---A preview changes nothing, but it too is wrong if one rack counts as two.
---@param gap veena.KafkaGap
---@param request veena.KafkaRequest
---@return boolean
local function is_failure(gap, request)
  if request.is_strict or gap.code == "rack-names" then
    return true
  end
  return not (gap.is_tolerable or request.is_preview)
end

---An accepted doubt has been checked, and is dropped. Any other gap remains a fact about the plan.
---@param gaps veena.KafkaGap[]
---@param request veena.KafkaRequest
---@param has_converged boolean no option helps a plan that has not
---@return string[] incomplete for the report
---@return boolean has_failed
function acceptance.evaluate(gaps, request, has_converged)
  local incomplete = {}
  local has_failed = false
  for _, gap in ipairs(gaps) do
    local value = gap.code
    if gap.subject then
      value = gap.code .. "=" .. gap.subject
    end
    local is_accepted = request.is_accepted[gap.code] or request.is_accepted[value]
    if has_converged and not is_accepted and is_failure(gap, request) then
      has_failed = true
      table.insert(incomplete,
        ("%s (to go ahead as it is, add --accept %s)"):format(gap.message, command_line.quote(value)))
    elseif not (is_accepted and IS_DOUBT[gap.code]) then
      table.insert(incomplete, gap.message)
    end
  end
  return incomplete, has_failed
end

return acceptance
