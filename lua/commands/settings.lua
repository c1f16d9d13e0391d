-- Commands that show and change the cluster settings.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local guard = require "veena.commands.guard"
local json = require "veena.json"
local options = require "veena.options"
local output = require "veena.output"
local spec = require "veena.spec"
local watch = require "veena.commands.watch"

local settings = {}

local NAMES = { "site_tag", "subsite_tags", "pool_tag", "weight_tag", "max_disk" }
table.move(NAMES, 1, #NAMES, #spec.settings + 1)
table.move(spec.settings, 1, #spec.settings, 1, NAMES)
settings.NAMES = NAMES

local DEFAULT_REPLICA_LAG = 4096

---The API shows the default of `replica_lag` also while that limit is off. Only the stored settings tell the two apart.
---@param c table
---@return boolean? is_set nil if the login may not read them
local function has_stored_lag(c)
  local is_set = false
  local ok = pcall(watch.follow, c, { initial = "true", domains = "settings", is_snapshot = true }, function(event)
    is_set = is_set or event.record ~= nil and event.record.name == "replica_lag"
    return event.op ~= "synced"
  end)
  if not ok then
    return nil
  end
  return is_set
end

---@param c table
---@param body table<string, number|string>
---@return table<string, string> words for the limits that are off
local function describe_limits(c, body)
  local words = { max_copy_rate = body.max_copy_rate == 0 and "off" or nil }
  if body.replica_lag == DEFAULT_REPLICA_LAG then
    local is_set = has_stored_lag(c)
    if is_set == nil then
      words.replica_lag = ("off, or %d if it was set"):format(DEFAULT_REPLICA_LAG)
    elseif not is_set then
      words.replica_lag = "off"
    end
  end
  return words
end

---@param c table
---@return fun(body: table<string, number|string>)
local function show_settings(c)
  return function(body)
    local words = output.is_for_terminal() and describe_limits(c, body) or {}
    local facts = {}
    for i, name in ipairs(NAMES) do
      facts[i] = { name, words[name] or body[name] ~= "" and body[name] or nil }
    end
    output.facts(facts)
  end
end

settings.get = {
  name = "settings get",
  alias = "settings",
  args = { "[NAME]" },
  names = false,
  about = "Show the cluster settings, or one value",
  example = "veena settings get",
  run = function(c, call)
    local body, answer = c:call("GET", "/v1/settings")
    local name = call.args[1] and call.args[1]:gsub("-", "_")
    if not name then
      return output.answer(call, body, answer, show_settings(c))
    elseif not body[name] then
      client.fail(EXIT.USAGE, ("unknown setting %q; expected %s"):format(name, table.concat(NAMES, ", ")))
    end
    local one = { [name] = body[name] }
    output.answer(call, one, { method = "GET", body = json.encode(one) .. "\n" }, function() print(body[name]) end)
  end,
}

settings.set = {
  name = "settings set",
  args = { "NAME=VALUE..." },
  about = "Change cluster settings; an empty VALUE resets one",
  example = "veena settings set max_moves=4 dead_after_s=",
  request = function(_, call)
    local patch = {}
    for _, word in ipairs(call.args) do
      local name, value = word:match("^([%w_-]+)=(.*)$")
      local default = name and spec.fleet_defaults[name:gsub("-", "_")]
      local number = type(default) == "string" and (value == '""' and "" or value) or default and tonumber(value)
        or not default and value and (math.tointeger(tonumber(value)) or options.integer(name, value))
      if name and name:find("^max.copy.rate$") and value ~= "" and not number then
        client.fail(EXIT.USAGE, ("settings set: invalid rate %q; expected bytes per second, such as 20MB/s, or 0 for "
          .. "no limit"):format(value))
      elseif not name or (value ~= "" and not number) then
        client.fail(EXIT.USAGE, ("settings set: invalid argument %q; expected NAME=NUMBER, or a duration such as "
          .. "dead_after_s=2m"):format(word))
      end
      patch[(name:gsub("-", "_"))] = value == "" and json.null or number
    end
    return { method = "PATCH", path = "/v1/settings", body = patch, what = "setting " .. table.concat(call.args, " "),
      state = { settings = patch } }
  end,
  effects = { "moves" },
  run = function(c, call, request)
    local body, answer = guard.send(c, request)
    output.answer(call, body, answer, show_settings(c))
  end,
}

return settings
