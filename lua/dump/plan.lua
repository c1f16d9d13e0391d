-- Compares a dump with the cluster, and validates the requests that would make them equal. Changes nothing.

local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local cluster = require "veena.dump.cluster"
local format = require "veena.dump.format"
local http = require "veena.http"
local json = require "veena.json"
local rules = require "veena.rules"
local spec = require "veena.spec"

---@class veena.LoadStep
---@field what string
---@field line integer
---@field method string? nil: the request of an earlier step covers it
---@field path string?
---@field body any
---@field topic string? set if the request may stop writes to that topic
---@field relabels string? the topic whose labels the request changes
---@field policy string? the kind, if the request changes a policy
---@field restores (table|integer)? that policy as it will be; see veena.PolicyChange

---@class veena.LoadPlan
---@field c table
---@field current table<string, veena.DumpEntry> by format.key
---@field wanted table<string, veena.DumpEntry>
---@field topic_ids table<string, string>
---@field policy_versions table<string, integer>
---@field settings table<string, integer> as they will be; empty if the user may not read them
---@field folded table<string, string> topic names by their lower case
---@field allows_grown boolean? a topic may have more partitions than its line
---@field largest_topic integer partitions
---@field phases table<string, veena.LoadStep[]>

-- Settings and policies govern the topics that follow. Fleet settings follow the policies, whose parameters can set
-- them too. Admission and grants come last: they could lock the caller out.
local PHASES = { "settings", "policies", "fleet", "topics", "children", "schemas", "limit", "access" }
local IMMUTABLE = { stateless = true, visibility_timeout_ms = true, parent = true, fanout_delay_ms = true }
local EMPTY = { parent = "", fanout_delay_ms = 0, labels = {} }
local NOTE = "veena load"

---@param p veena.LoadPlan
---@param phase string
---@param entry veena.DumpEntry
---@param step table
local function add(p, phase, entry, step)
  step.line = entry.line
  table.insert(p.phases[phase], step)
end

-- A JSON merge patch that turns one map into the other.
---@param have table?
---@param want table?
---@return table
local function merge_patch(have, want)
  local patch = {}
  for key in pairs(have or {}) do
    patch[key] = json.null
  end
  for key, value in pairs(want or {}) do
    patch[key] = value
  end
  return patch
end

-- Sends a request that changes nothing. A 4xx response is a result; other failures end the command.
---@param p veena.LoadPlan
---@return table body, integer status
local function probe(p, method, path, body)
  local response = p.c:send(method, path, body and format.encode(body))
  local decoded = json.decode(response.body)
  if response.status >= 500 or response.status == 401 or type(decoded) ~= "table" then
    p.c:refuse(response)
  end
  return decoded, response.status
end

---@param p veena.LoadPlan
---@param name string
---@return string? problem
local function check_root_topic(p, name)
  local topic = p.current["topic " .. name] or p.wanted["topic " .. name]
  if not topic then
    return ("topic %s is neither in the file nor in the cluster"):format(name)
  end
  return (topic.parent or "") ~= "" and ("topic %s is a child; use its parent %s"):format(name, topic.parent) or nil
end

---@param p veena.LoadPlan
---@param name string
---@return string? problem
local function claim_name(p, name)
  local other = p.folded[name:lower()]
  p.folded[name:lower()] = other or name
  return other and "the name conflicts with the topic " .. other
end

-- A line as `dump` writes it describes the whole topic. A shorter line changes only the fields that it names.
---@param want veena.DumpEntry
local function fill_omitted(want)
  for name in pairs(format.ALWAYS_DUMPED) do
    if want[name] == nil then
      return
    end
  end
  for _, defaults in ipairs{ format.TOPIC_DEFAULTS, EMPTY } do
    for name, value in pairs(defaults) do
      if want[name] == nil then
        want[name] = value
      end
    end
  end
end

-- The rules that depend on the topic as it is, or on the settings.
---@param p veena.LoadPlan
---@param have veena.DumpEntry
---@param body table
---@return string? problem
local function check_topic(p, have, body)
  local after = setmetatable(merge_patch(nil, body), { __index = have })
  local partitions, limit = tonumber(body.partitions) or 0, p.settings.max_partitions
  p.largest_topic = math.max(p.largest_topic, partitions)
  if partitions > 0 and partitions < (have.partitions or 0) then
    return ("partitions cannot shrink from %d to %d; --allow-grown keeps them"):format(have.partitions, partitions)
  elseif limit and partitions > limit and not p.wanted["setting max_partitions"] then
    return ("partitions: %d exceeds the setting max_partitions (%d)"):format(partitions, limit)
  elseif after.stopped == true and not after.stateless then
    return "stopped: only a stateless topic can be stopped"
  elseif after.min_in_sync < 1 or after.min_in_sync > after.replicas then
    return ("min_in_sync: must be between 1 and replicas (%d)"):format(after.replicas)
  end
  return after.write_without_lease and after.unclean and "write_without_lease cannot be combined with unclean" or nil
end

---@param p veena.LoadPlan
---@param want veena.DumpEntry
---@return integer
local function ask_default_replicas(p, want)
  local sample = { name = want.name, labels = want.labels, parent = want.parent }
  local intents = probe(p, "POST", "/v1/topics?dry_run=true", sample).intents or {}
  return (intents[1] or {}).replica_count or 1
end

-- Each planner adds the steps for one entry, and returns what is wrong with it, if anything.
---@type table<string, fun(p: veena.LoadPlan, want: veena.DumpEntry, have: veena.DumpEntry?): string?>
local PLANNERS = {}

---@param p table
---@param want table
---@param have table?
---@return string? problem
function PLANNERS.topic(p, want, have)
  local base, body = have or format.TOPIC_DEFAULTS, {}
  fill_omitted(want)
  for _, field in ipairs(format.FIELDS.topic) do
    if want[field] ~= nil and not format.equal(want[field], base[field] == nil and EMPTY[field] or base[field]) then
      if have and IMMUTABLE[field] then
        return field .. " cannot be changed"
      end
      body[field] = field == "labels" and merge_patch(base.labels, want.labels) or want[field]
    end
  end
  if p.allows_grown and have and math.type(body.partitions) == "integer" and body.partitions > 0
    and body.partitions < have.partitions then
    body.partitions = nil
  end
  if not (have or want.stateless) or body.replicas then
    body.min_in_sync = want.min_in_sync -- Without it, the server would choose the minimum for the new count.
  end
  if not have then
    if want.min_in_sync and not want.replicas then
      base = merge_patch(nil, base)
      base.replicas = ask_default_replicas(p, want)
    end
    body.replicas = want.replicas -- Even the default allows fewer than three partitions.
    add(p, body.parent and "children" or "topics", want,
      { what = "create topic " .. want.name, method = "POST", path = "/v1/topics", body = body,
        topic = changes.may_stop_writes("POST", body) and want.name or nil })
    return rules.check("topic_create", json.encode(body)) or check_topic(p, base, body) or claim_name(p, want.name)
      or body.parent and check_root_topic(p, body.parent)
  elseif next(body) then
    -- The id protects a topic that was recreated in the meantime.
    add(p, "topics", want, { what = ("alter topic %s: %s"):format(want.name, format.encode(body)), method = "PATCH",
      path = client.path(client.topic_path(want.name), { id = p.topic_ids[want.name] }), body = body,
      topic = changes.may_stop_writes("PATCH", body) and want.name or nil, relabels = body.labels and want.name })
    return rules.check("topic_alter", json.encode(body)) or check_topic(p, base, body)
  end
end

---@param p table
---@param want table
---@param have table?
---@return string? problem
function PLANNERS.child(p, want, have)
  if have then
    for _, field in ipairs(format.FIELDS.child) do
      if want[field] ~= nil and want[field] ~= (have[field] or 0) then
        return field .. " cannot be changed"
      end
    end
    return nil
  end
  local body = { child = want.name, remote = want.remote, remote_topic = want.remote_topic, from = want.from,
    lanes = want.lanes, delay_ms = want.delay_ms }
  add(p, "children", want, { what = ("attach %s to %s, on %s"):format(want.name, want.parent, want.remote),
    method = "POST", path = client.topic_path(want.parent, "children"), body = body })
  local problem = rules.check("child_attach", json.encode(body)) or claim_name(p, want.name)
    or check_root_topic(p, want.parent)
  if not problem and select(2, probe(p, "GET", "/v1/remotes/" .. want.remote)) == 404 then
    return ("the remote %s does not exist; create it first"):format(want.remote)
  end
  return problem
end

-- Asks the schema policy as it will be. Only admins may, so for others the load itself finds out.
---@param p veena.LoadPlan
---@param want veena.DumpEntry
---@param previous veena.DumpEntry?
---@return string? problem
local function try_schema(p, want, previous)
  local body = { topic = want.topic, new = want.schema, old = previous and previous.schema }
  local topic = p.wanted["topic " .. want.topic]
  if topic and topic.labels then
    body.topic = { name = want.topic, labels = topic.labels }
  end
  for _, step in ipairs(p.phases.policies) do
    if step.path == "/v1/policies/schema" then
      if not step.body then
        return nil -- The default policy cannot be tried before it is active.
      end
      body.source, body.lib, body.params = step.body.source, step.body.lib, step.body.params
    end
  end
  local result, status = probe(p, "POST", "/v1/policies/schema/try", body)
  local objection = status == 200 and result.refused[1]
  return objection and (objection.intent.reason or result.reason or "rejected by the schema policy") or nil
end

---@param p table
---@param want table
---@param have table?
---@return string? problem
function PLANNERS.schema(p, want, have)
  if have then
    -- A dump of 0.1.0 has rounded numbers.
    local is_same = json.equal(have.schema.text, want.schema.text) or have.schema.rounded == want.schema.text
    return not is_same and "differs and cannot be changed; add a new version" or nil
  end
  local key = format.key{ kind = "schema", topic = want.topic, version = want.version - 1 }
  local previous = p.current[key] or p.wanted[key]
  if want.version ~= 1 and not previous then
    return "versions must start at 1 and have no gaps"
  end
  add(p, "schemas", want, { what = "put " .. format.key(want), method = "PUT", body = want.schema,
    path = ("/v1/topics/%s/schema/%d"):format(http.escape(want.topic), want.version) })
  return rules.check("schema", want.schema.text) or check_root_topic(p, want.topic)
    or try_schema(p, want, previous)
end

-- The settings of a phase share one request, because some are valid only together.
---@param p veena.LoadPlan
---@param phase string
---@param want veena.DumpEntry
---@param value any
local function add_setting(p, phase, want, value)
  add(p, phase, want, { what = ("set %s to %s"):format(want.name, json.encode(value)) })
  local first = p.phases[phase][1]
  first.method, first.path, first.body = "PATCH", "/v1/settings", first.body or {}
  first.body[want.name] = value
end

---@param p table
---@param want table
---@param have table?
---@return string? problem
function PLANNERS.setting(p, want, have)
  local min, max = rules.setting_range(want.name)
  local value = want.value
  if want.name == "replica_lag" and value == 0 and not (have and have.value == 0) then
    value = json.null -- The server stores nothing for a limit that is off.
  end
  if spec.fleet_defaults[want.name] then
    return value ~= json.null and rules.check_fleet(want.name, json.encode(value)) or nil
  elseif not min then
    return "unknown setting; `veena settings` lists them"
  elseif value ~= json.null and not (math.type(value) == "integer" and value >= min and value <= max) then
    return ("must be an integer from %d to %d, or null"):format(min, max)
  elseif value ~= (have and have.value or json.null) then
    add_setting(p, "settings", want, value)
    p.settings[want.name] = tonumber(value)
  end
end

---@param p table
---@param want table
---@param have table?
---@return string? problem
function PLANNERS.policy(p, want, have)
  have = have or p.policy_versions[want.name] and { source = json.null }
  if not have then
    return "unknown policy kind; `veena policy list` lists them"
  elseif want.source == json.null and want.params or want.lib and type(want.source) ~= "string" then
    return "lib needs a source, and a null source takes no params"
  end
  local step = { path = "/v1/policies/" .. want.name, policy = want.name }
  local params = not format.equal(have.params or {}, want.params or {}) and merge_patch(have.params, want.params) or nil
  local body = { params = params, note = NOTE, expected_version = p.policy_versions[want.name] }
  if want.source == json.null and have.source ~= json.null then
    step.what, step.method = "reset policy " .. want.name, "DELETE"
  elseif want.source ~= nil and not (want.source == have.source and format.equal(have.lib or {}, want.lib or {})) then
    body.source, body.lib = want.source, want.lib or {}
    step.what, step.method, step.body = "push policy " .. want.name, "PUT", body
  elseif params and type(have.source) == "string" and (want.name == "placement" or want.name == "layout") then
    -- Only a push restores a value of the layout's or of the fleet's that the placement policy had.
    body.source = have.source
    body.lib = have.lib or {}
    step.what, step.method, step.body = ("alter policy %s: %s"):format(want.name, format.encode(params)), "PUT", body
  elseif params then
    step.what, step.method, step.body = ("alter policy %s: %s"):format(want.name, format.encode(params)), "PATCH", body
  else
    return nil
  end
  step.lost_params = {}
  for name, value in pairs(have.params or {}) do
    if (want.params or {})[name] == nil then
      table.insert(step.lost_params, ("%s=%s"):format(name, format.encode(value)))
    end
  end
  table.sort(step.lost_params)
  step.restores = step.method == "DELETE" and 0
    or { source = body.source, name = want.name .. ".lua", lib = body.lib, params = want.params }
  add(p, want.name == "admission" and "access" or "policies", want, step)
  local result = probe(p, step.method, step.path .. "?dry_run=true", step.body)
  return result.error or not result.would and result.reasons[1].message or nil
end

-- Ignores order, and the difference between no patterns and an empty list.
---@param grants table[]
---@return string
local function describe_grants(grants)
  local words = {}
  for i, grant in ipairs(grants) do
    local patterns = merge_patch(nil, type(grant.patterns) == "table" and grant.patterns or nil)
    table.sort(patterns)
    words[i] = grant.action .. (patterns[1] and ":" or "") .. table.concat(patterns, ",")
  end
  table.sort(words)
  return words[1] and table.concat(words, " ") or "none"
end

---@param p table
---@param want table
---@param have table?
---@return string? problem
function PLANNERS.user(p, want, have)
  if not have then
    return "no such user, or the root user; a dump has no passwords, so run `veena users create` first"
  elseif format.equal(have.grants, want.grants) then
    return nil
  end
  local body = { grants = want.grants }
  local problem = rules.check("user_grants", json.encode(body))
  if not problem and describe_grants(have.grants) ~= describe_grants(want.grants) then
    add(p, "access", want, { what = ("set the grants of %s to %s"):format(want.name, describe_grants(want.grants)),
      method = "PUT", path = ("/v1/users/%s/grants"):format(http.escape(want.name)), body = body })
  end
  return problem
end

---@param p veena.LoadPlan
---@param wanted veena.DumpEntry[]
local function plan_fleet(p, wanted)
  local is_placement_changed = false
  for _, step in ipairs(p.phases.policies) do
    is_placement_changed = is_placement_changed or step.path == "/v1/policies/placement"
  end
  for _, want in ipairs(wanted) do
    local default = want.kind == "setting" and spec.fleet_defaults[want.name]
    local value = want.value == json.null and default or want.value
    if default and (is_placement_changed or p.settings[want.name] ~= value) then
      add_setting(p, "fleet", want, want.value)
    end
  end
end

---@param p veena.LoadPlan
---@param problems veena.DumpProblem[]
local function finish_settings(p, problems)
  local s, limit = p.settings, p.wanted["setting max_partitions"]
  local timeout = p.wanted["setting dead_after_s"] or p.wanted["setting member_heartbeat_ms"]
  if timeout and s.dead_after_s and s.dead_after_s * 1000 < 2 * (s.member_heartbeat_ms or 0) then
    table.insert(problems, { line = timeout.line, message = "dead_after_s must be at least twice member_heartbeat_ms" })
  end
  -- A dump may hold topics from before its max_partitions was lowered.
  if limit and s.max_partitions and p.largest_topic > s.max_partitions then
    add_setting(p, "settings", limit, p.largest_topic)
    add_setting(p, "limit", limit, limit.value)
  end
end

---@param c table
---@param wanted veena.DumpEntry[] sorted
---@param options { all: boolean?, allows_grown: boolean? }
---@return veena.LoadStep[] steps
---@return veena.DumpProblem[] problems
---@return boolean fills_empty_cluster
return function(c, wanted, options)
  local entries, ids, versions = cluster.read(c, options.all)
  ---@type veena.LoadPlan
  local p = { c = c, current = {}, wanted = {}, topic_ids = ids, policy_versions = versions, settings = {}, folded = {},
    largest_topic = 0, phases = {}, allows_grown = options.allows_grown }
  local settings, status = probe(p, "GET", "/v1/settings")
  p.settings = status == 200 and settings or {}
  for _, phase in ipairs(PHASES) do
    p.phases[phase] = {}
  end
  for name in pairs(ids) do
    p.folded[name:lower()] = name
  end
  for _, entry in ipairs(entries) do
    p.current[format.key(entry)] = entry
  end
  for _, entry in ipairs(wanted) do
    p.wanted[format.key(entry)] = entry
  end

  local steps, problems = {}, {}
  for _, kind in ipairs{ "setting", "policy", "topic", "child", "schema", "user" } do
    for _, entry in ipairs(wanted) do
      local problem = entry.kind == kind and PLANNERS[kind](p, entry, p.current[format.key(entry)])
      if problem then
        problems[#problems + 1] = { line = entry.line, message = format.key(entry) .. ": " .. problem }
      end
    end
  end
  finish_settings(p, problems)
  plan_fleet(p, wanted)
  for _, phase in ipairs(PHASES) do
    table.move(p.phases[phase], 1, #p.phases[phase], #steps + 1, steps)
  end
  return steps, problems, next(ids) == nil and #p.phases.topics > 0
end
