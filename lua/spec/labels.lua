-- The labels that a scenario changes, for members and for topics.

local controller = require "veena.spec.controller"
local maps = require "veena.spec.maps"
local selectors = require "veena.spec.selectors"
local veena = require "veena.spec"

local labels = {}

---@alias veena.LabelChange table<string, string|false> new values by key; false removes a label

---Raises an error unless the scenario's field is missing, or has labels by name.
---@param field string
---@param changes any
function labels.validate(field, changes)
  local problem = ("`%s` must have labels by name, as in { NAME = { rack = \"r2\", old = false } }"):format(field)
  if changes ~= nil and type(changes) ~= "table" then
    error(problem, 0)
  end
  for name, change in pairs(changes or {}) do
    if type(name) ~= "string" or type(change) ~= "table" then
      error(problem, 0)
    end
    for key, value in pairs(change) do
      if type(key) ~= "string" or not (type(value) == "string" or value == false or value == veena.null) then
        error(problem, 0)
      end
    end
  end
end

---@param change veena.LabelChange
local function with_nulls(change)
  local values = {}
  for key, value in pairs(change) do
    values[key] = value or veena.null
  end
  return values
end

---Returns a copy of the cluster with the scenario's labels, or the cluster itself if it has none. The selectors match
---the old labels. Where several set the same label of a member, its id wins over TAG=VALUE.
---@param c table cluster
---@param scenario veena.Scenario
---@return table cluster
function labels.apply(c, scenario)
  local items = {}
  for _, is_by_tag in ipairs{ true, false } do
    for _, selector in ipairs(maps.sorted_keys(scenario.labels or {})) do
      if (selector:find("=", 1, true) ~= nil) == is_by_tag then
        for _, id in ipairs(selectors.select(c, selector)) do
          table.insert(items, { member = id, labels = with_nulls(scenario.labels[selector]) })
        end
      end
    end
  end
  for _, topic in ipairs(maps.sorted_keys(scenario.topic_labels or {})) do
    table.insert(items, { topic = topic, labels = with_nulls(scenario.topic_labels[topic]) })
  end
  if not items[1] then
    return c
  end
  local copy = controller.copy(c)
  local ok, problem = pcall(controller.label, copy, items)
  if not ok then
    error(problem, 0) -- The message is for the user, so it has no position in this file.
  end
  return copy
end

return labels
