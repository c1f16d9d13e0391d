-- Commands that show and change the cluster settings.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local guard = require "veena.commands.guard"
local json = require "veena.json"
local options = require "veena.shell.options"
local output = require "veena.text.output"
local spec = require "veena.spec"

local settings = {}

local NAMES = { "site_tag", "subsite_tags", "pool_tag", "weight_tag", "max_disk" }
table.move(NAMES, 1, #NAMES, #spec.settings + 1)
table.move(spec.settings, 1, #spec.settings, 1, NAMES)
settings.NAMES = NAMES

local IS_OFF_AT_ZERO = { max_copy_rate = true, replica_lag = true }

---@param body table
---@param only? string a setting's name
local function report_inherited(body, only)
  for _, name in ipairs(body.from_placement or {}) do
    if name == (only or name) then
      local command = command_line.hint("settings", "set", name .. "=VALUE")
      io.stderr:write(("veena: %s comes from the placement policy; %s replaces it\n"):format(name, command))
    end
  end
end

---@param body table<string, number|string>
local function show_settings(body)
  local facts = {}
  for i, name in ipairs(NAMES) do
    facts[i] = { name, body[name] }
    if body[name] == "" then
      facts[i] = { name }
    elseif body[name] == 0 and IS_OFF_AT_ZERO[name] and output.is_for_terminal() then
      facts[i] = { name, "off" }
    end
  end
  output.facts(facts)
  report_inherited(body)
end

---An empty value would reset a setting, so one that differs from its default is printed as `settings set` takes it.
---@param name string
---@param value number|string
---@return number|string
local function format_value(name, value)
  if value == "" and spec.fleet_defaults[name] ~= "" then
    return '""'
  end
  return value
end

settings.get = {
  name = "settings get",
  alias = "settings",
  args = { "[NAME]" },
  returns = "settings",
  names = false,
  about = "Show the cluster settings, or one value",
  example = "veena settings get",
  run = function(c, call)
    local body, answer = c:call("GET", "/v1/settings")
    local name = call.args[1] and call.args[1]:gsub("-", "_")
    if not name then
      return output.answer(call, body, answer, show_settings)
    elseif not body[name] then
      client.fail(EXIT.USAGE, ("unknown setting %q; expected %s"):format(name, table.concat(NAMES, ", ")))
    end
    local one = { [name] = body[name] }
    output.answer(call, one, { method = "GET", body = json.encode(one) .. "\n" },
      function() print(format_value(name, body[name])) end)
    report_inherited(body, name)
  end,
}

settings.set = {
  name = "settings set",
  args = { "NAME=VALUE..." },
  returns = "settings",
  about = "Change cluster settings; an empty VALUE resets one",
  example = "veena settings set max_moves=4 dead_after_s=",
  request = function(_, call)
    local patch = {}
    for _, word in ipairs(call.args) do
      local name, value = word:match("^([%w_-]+)=(.*)$")
      if value == "off" and IS_OFF_AT_ZERO[name:gsub("-", "_")] then
        value = "0"
      end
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
    output.answer(call, body, answer, show_settings)
  end,
}

return settings
