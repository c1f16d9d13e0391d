-- What Tab offers for the arguments and options of single commands. completion.lua describes such a source, and has
-- those that go by a name alone.

local options = require "veena.shell.options"
local settings = require "veena.commands.settings"
local spec = require "veena.spec"

---@type fun(map: table<string, any>, suffix: string?, out: string[]?): string[]
local function keys(map, suffix, out)
  out = out or {}
  for name in pairs(map) do
    table.insert(out, name .. (suffix or ""))
  end
  return out
end

---Returns the parameters of the cluster's policy, or those of the built-in one if the cluster cannot be asked.
---@type fun(connect: function, kind: string): table<string, any>
local function read_params(connect, kind)
  local ok, params = pcall(function()
    local active = require("veena.policy.stored").read_active(connect(), { [kind] = true })
    return spec.params(spec.policy(active[kind].text))
  end)
  return ok and params or spec.params(spec.shipped(kind))
end

---@return string[]
local function list_setting_assignments()
  local out = {}
  for i, name in ipairs(settings.NAMES) do
    out[i] = name .. "="
  end
  return out
end

---@type fun(text: string): function
local function fixed_words(text)
  return function() return (options.words(text)) end
end

---@type fun(get: function): string[]
local function list_sites(get)
  local sites = {}
  for _, m in ipairs(get("/v1/cluster/members").members) do
    sites[#sites + 1] = m.site
  end
  return sites
end

---@type table<string, function> by command, and by argument or option
return {
  ["settings set NAME"] = list_setting_assignments,
  ["policy set NAME"] = function(_, _, line) return keys(read_params(line.connect, line.args[1]), "=") end,
  ["simulate --set"] = function(_, _, line)
    local out = list_setting_assignments()
    for _, kind in ipairs{ "layout", "placement", "rebalance", "liveness" } do
      keys(read_params(line.connect, kind), "=", out)
    end
    return out
  end,
  ["simulate --goal"] = function() return spec.params(spec.shipped("rebalance")).goals end,
  ["simulate --accept"] = function() return require("veena.kafka.doubts").CODES end,
  ["simulate --brokers"] = function() return keys(spec.brokers(spec.cluster{}, {}).options, "=") end,
  ["policy check --property"] = function()
    return keys(require("veena.spec.trial").PROPERTIES, "", keys(require("veena.spec.load_trial").PROPERTIES))
  end,
  ["health --scope"] = fixed_words "servers brokers workers partitions policies",
  ["members maintenance --ignore"] = fixed_words "only_replica min_in_sync_at_risk",
  ["members list --state"] = fixed_words "up starting cordoned maintenance draining failing set_aside demoted delayed \z
    avoided down",
  ["members list --site"] = list_sites,
  ["members maintenance --rack"] = list_sites,
  ["assignments --state"] = fixed_words "online starting moving degraded under_replicated below_min_in_sync \z
    records_lost unplaced offline placed owner_dead leaderless",
  ["assignments --health"] = fixed_words "offline under_replicated below_min_in_sync",
  ["topics list --role"] = fixed_words "standalone parent child",
  ["children attach --from"] = fixed_words "attach unconsumed earliest",
  ["remotes create --compression"] = fixed_words "none zstd",
  ["remotes alter --compression"] = fixed_words "none zstd",
}
