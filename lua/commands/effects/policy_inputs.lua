-- Decide from the text of the active policies whether they can read a label or a setting. That takes a few small
-- requests, whereas a simulation downloads the cluster's state. In doubt, they can.

local json = require "veena.json"
local stored = require "veena.policy.stored"

local policy_inputs = {}

local KINDS = { layout = true, rebalance = true, placement = true, liveness = true, failover = true }
-- The labels that the engine reads by name. Settings and parameters name the others.
local ENGINE_LABELS = "data_version veena.allow-fewer-replicas"

---@class veena.PolicyInputs
---@field settings table<string, number|string>
---@field code string the users' sources and modules
---@field values string the parameters and settings, which may name labels
---@field has_unknown_code boolean

---@param c table
---@param listed table a record of GET /v1/policies
---@param sources string[] receives the policy's source and modules
---@return boolean is_complete
local function read_sources(c, listed, sources)
  if listed.source == "file" then -- Its modules come only with the cluster's state.
    table.insert(sources, stored.source(c, listed.kind))
    return not sources[#sources]:find("[\"']lib[./]")
  end
  local text = listed.source == "pushed" and stored.read_pushed(c, listed.kind)
  if text then
    table.insert(sources, text.source)
    for _, module in pairs(text.lib) do
      table.insert(sources, module)
    end
  end
  return true
end

---@param c table
---@return veena.PolicyInputs
function policy_inputs.read(c)
  local policies = c:call("GET", "/v1/policies").policies
  local settings = c:call("GET", "/v1/settings")
  local sources = { "" }
  local values = { ENGINE_LABELS }
  local has_unknown_code = false
  for _, listed in ipairs(policies) do
    if KINDS[listed.kind] then
      has_unknown_code = not read_sources(c, listed, sources) or has_unknown_code
      table.insert(values, json.encode(listed.params or {}))
    end
  end
  for _, value in pairs(settings) do
    table.insert(values, tostring(value))
  end
  local code = table.concat(sources, "\n"):gsub("\n%s*%-%-[^\n]*", "") -- A line of comment reads nothing.
  return { settings = settings, code = code, values = table.concat(values, "\n"), has_unknown_code = has_unknown_code }
end

---@param text string
---@param word string
---@return boolean
local function mentions(text, word)
  return (" " .. text .. " "):find("[^%w_]" .. word:gsub("%p", "%%%0") .. "[^%w_]") ~= nil
end

---Returns true if the code uses a map in any other way than `map.key` or `map["key"]`.
---@param code string
---@param map string
---@return boolean
local function reads_any_key(code, map)
  for position in code:gmatch("%f[%w_]" .. map .. "%f[^%w_]()") do
    local after = position --[[@as integer]]
    if not (code:find("^%.[%a_]", after) or code:find("^%[([\"'])[^\"']*%1%]", after)) then
      return true
    end
  end
  return false
end

---@param inputs veena.PolicyInputs
---@param key string
---@param is_of_member boolean the engine adds a member's labels to its tags
---@return boolean
function policy_inputs.has_label(inputs, key, is_of_member)
  if inputs.has_unknown_code or mentions(inputs.code, key) or mentions(inputs.values, key) then
    return true
  end
  return reads_any_key(inputs.code, "labels") or is_of_member and reads_any_key(inputs.code, "tags")
end

---Covers only the users' policies. Returns true also for a setting whose name they compute.
---@param inputs veena.PolicyInputs
---@param name string
---@return boolean
function policy_inputs.has_setting(inputs, name)
  return inputs.has_unknown_code or mentions(inputs.code, name) or inputs.code:find(":setting%s*%(%s*[%a_]") ~= nil
end

return policy_inputs
