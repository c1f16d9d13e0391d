-- The warnings of a push, a trial or a check, as records with a code.
--
-- Code that depends on the kind of a warning reads its code and fields, and never its message. A response lists the
-- records in `warning_details`. Its `warnings` has only the messages.

local warnings = {}

---Further fields depend on the code.
---@class veena.Warning
---@field code string
---@field message string
---@field advisory? true It is printed, but does not count for --strict.
---@field rule? string
---@field count? integer The number of partitions or shards concerned.
---@field goal? string
---@field hook? string
---@field parameter? string

---@class veena.WarningCode
---@field message? string A template, in which `{name}` stands for a field. Without one, the producer has the message.
---@field key? string A template for its line in accepted-warnings.txt. Users store these lines, so it never changes.
---@field is_advisory? boolean Set this for every new code, so that an upgrade fails no job that uses --strict.
---@field is_about_cluster? boolean It says nothing about a policy if the cluster is a random one.
---@field is_from_sandbox? boolean Built-in policy code raises it, with `veena.warn(message, { code = CODE })`.

---@type table<string, veena.WarningCode>
warnings.CODES = {
  rule_unmet = {
    message = "the rule {rule} cannot be met for {count} of the partitions, such as {example}",
    key = "the rule {rule} cannot be met for some of the partitions",
  },
  rule_unmet_for_shards = {
    message = "the rule {rule} cannot be met for {count} of the workers' shards, such as {example}",
    key = "the rule {rule} cannot be met for some of the workers' shards",
  },
  rule_binds_workers = {
    message = "the rule {rule} also binds workers, and {count} of their shards break it, such as {example}; "
      .. "a shard that no worker may take stops with its present worker",
    key = "the rule {rule} also binds workers, and some of their shards break it",
  },
  fewer_sites = {
    message = "the replicas of {count} of the partitions would be in fewer sites than they could be; "
      .. "that is true of {count_now} now",
    key = "the replicas of some of the partitions would be in fewer sites than they could be",
  },
  property_violated = {
    message = "{property}, seed {seed}: {problem}; --strict makes this a failure",
    key = "{property}, seed {seed}",
  },
  layout_drops_goals = { message = "this layout drops the goals: {goals}" },
  placement_drops_goals = { message = "this placement policy drops the goals: {goals}" },
  liveness_drops_rule = { message = "this liveness policy drops the rule {rule}, which the active one has" },
  rules_fail_on_workers = { message = "the rules fail on the workers of {topic}: {problem}" },
  topic_not_placed = { message = "a new topic without labels would not be placed: {reason}" },
  placements_refused = {
    message = "all of this policy's placements are currently refused ({refusal}); run `veena policy try placement`",
  },
  misspelt_function = { message = "the function '{name}' is never called; did you mean '{expected}'?" },
  private_module = {
    message = "{file}:{line}: {module} is private to the engine, and any release can change or remove it; "
      .. "use only what `require \"engine\"` returns",
    is_advisory = true,
  },
  unset_global = {
    message = "{file}:{line}: the global variable {name} is read but set nowhere, so it is nil; "
      .. "check its spelling, or quote it if it is a string",
    is_advisory = true,
  },
  never_dead = {
    message = "{member} would not be dead after 30 days of silence ({reason}); `dead = false` overrules the later "
      .. "rules, so return nil for the members that a rule does not concern",
    is_advisory = true,
  },

  accepts_nil = { is_from_sandbox = true, is_advisory = true },
  slow_rule = { is_from_sandbox = true, is_advisory = true, is_about_cluster = true },
  hook_failed = { is_from_sandbox = true },
  unused_parameter = { is_from_sandbox = true, is_advisory = true },
  unknown_metric = { is_from_sandbox = true, is_about_cluster = true },
  unknown_tag = { is_from_sandbox = true, is_about_cluster = true },

  depends_on_servers = {},
  fault_trial = {},
  ignores_layout = {},
  missing_reports = {},
  not_called = {},
  parameter = {},
  split_module = {},
  unused_goal_part = {},
  verdict_held = {},
  verdict_missing = {},
  other = {}, -- from a policy's own `veena.warn`
}

local function fill(template, fields)
  return (template:gsub("{([%w_]+)}", function(name)
    return tostring(assert(fields[name], name))
  end))
end

---Completes `fields` to a warning. They must include `message` if the code has no template.
---@param code string
---@param fields table<string, string|number>
---@return veena.Warning
function warnings.new(code, fields)
  local about = assert(warnings.CODES[code], code)
  local warning = fields --[[@as veena.Warning]]
  warning.code = code
  warning.message = warning.message or fill(about.message, fields)
  warning.advisory = about.is_advisory or nil
  return warning
end

---Appends a warning for each message.
---@param list veena.Warning[]
---@param code string
---@param messages string[]
function warnings.add(list, code, messages)
  for _, message in ipairs(messages) do
    table.insert(list, warnings.new(code, { message = message }))
  end
end

---Returns the warning's line for accepted-warnings.txt if its code has one, and otherwise its message.
---@param warning veena.Warning
---@return string
function warnings.key(warning)
  local about = warnings.CODES[warning.code] -- A newer server can send other codes.
  if about and about.key then
    return fill(about.key, warning)
  end
  return warning.message
end

---@param list veena.Warning[]
---@return string[]
function warnings.messages(list)
  local messages = {}
  for i, warning in ipairs(list) do
    messages[i] = warning.message
  end
  return messages
end

---@class veena.HasWarnings
---@field warnings? string[]
---@field warning_details? veena.Warning[]

---Returns the warnings of a response, or of a result of the test kit, as a new list.
---@param result veena.HasWarnings?
---@return veena.Warning[]
function warnings.read(result)
  local details = result and result.warning_details or {}
  return table.move(details, 1, #details, 1, {})
end

---Appends the warnings to a result, each only once. A client may count every entry of `warnings` as a failure, so
---an advisory warning is only in `warning_details`.
---@param result veena.HasWarnings with an empty list in `warnings`
---@param list veena.Warning[]
function warnings.write(result, list)
  local seen = {}
  for _, warning in ipairs(list) do
    if not seen[warning.message] then
      seen[warning.message] = true
      result.warning_details = result.warning_details or {}
      table.insert(result.warning_details, warning)
      if not warning.advisory then
        table.insert(result.warnings, warning.message)
      end
    end
  end
end

local function from_sandbox(line)
  local fields = { message = line:match("^[^\31]*") }
  for name, value in line:gmatch("\31([^\31]*)\31([^\31]*)") do
    fields[name] = fields[name] or value
  end
  local about = warnings.CODES[fields.code]
  if about and about.is_from_sandbox then
    return warnings.new(fields.code, fields)
  end
  return warnings.new("other", { message = fields.message })
end

---Does the same for the lines that a policy's runs have left; see `struct sandbox_context` for their form.
---@param result veena.HasWarnings
---@param lines string[]
function warnings.write_lines(result, lines)
  local list = {}
  for i, line in ipairs(lines) do
    list[i] = from_sandbox(line)
  end
  warnings.write(result, list)
end

return warnings
