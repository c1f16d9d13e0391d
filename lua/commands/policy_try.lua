-- `veena policy try`: run a policy once on the live cluster, without any effect.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local directory = require "veena.directory"
local fanout = require "veena.commands.children_and_schemas"
local folder = require "veena.policy.folder"
local output = require "veena.text.output"
local plural = require "veena.spec.plural"
local results = require "veena.commands.policy_results"
local push = require "veena.commands.policy_push"
local review = require "veena.commands.policy_review"
local spec = require "veena.spec"
local stored = require "veena.policy.stored"
local warnings = require "veena.spec.warnings"

local trial = {}

-- For a folder, the first of these options that is given selects the policy: the first of its kinds in the folder.
local KINDS_BY_OPTION = {
  { "request", "admission" }, { "new", "schema" }, { "assignment", "failover", "layout" },
  { "member", "liveness", "drain" }, { "topic", "placement", "layout" }, { "partitions", "placement", "layout" },
  { "replicas", "placement", "layout" }, { "labels", "placement", "layout" }, { "dead", "rebalance", "layout" },
  { "draining", "rebalance", "layout" }, { "passes", "rebalance", "layout" },
}
local COOPERATING = { layout = true, placement = true, rebalance = true, failover = true }

---@param intent table
---@return string what
---@return string does
function trial.describe_intent(intent)
  local what = intent.topic and ("%s/%s"):format(intent.topic, intent.partition) or intent.member
  local does = intent.from and intent.to and ("from %s to %s"):format(intent.from, intent.to)
    or intent.replicas and "to " .. table.concat(intent.replicas, ", ")
    or intent.to and "to " .. intent.to or intent.from and "remove from " .. intent.from
    or intent.leader and "led by " .. intent.leader or intent.abort and "abort the move"
    or intent.dead and "mark dead" or intent.remove and "remove" or intent.measure or ""
  return what or "the request", does
end

local function show(kind, r)
  local rows = {}
  for _, intent in ipairs(r.intents) do
    local what, does = trial.describe_intent(intent)
    rows[#rows + 1] = { intent.pass, what, does, "yes", intent.reason }
  end
  for _, refused in ipairs(r.refused) do
    local what, does = trial.describe_intent(refused.intent)
    rows[#rows + 1] = { refused.pass, what, does, refused.code, refused.rule or refused.intent.reason }
  end
  local summary = { output.is_for_terminal() and r.summary or r.reason }
  if #rows > 0 then
    output.table({ "PASS", "WHAT", "DOES", "ALLOWED", "REASON" }, rows)
  else
    table.insert(summary, 1, spec.kinds[kind] and spec.kinds[kind].idle or "nothing to do")
  end
  if r.offline then
    print("the partition goes offline: its leader is down and has no successor")
  end
  if r.not_called and not r.intents[1] then -- With intents, it is among the warnings.
    print(output.clean(r.not_called))
  end
  results.show_warnings(warnings.read(r))
  for _, line in ipairs(r.logs) do
    print("log: " .. output.clean(line))
  end
  print(("%s; %s, %d refused, %d instructions, %d ms: nothing was changed"):format(
    summary[1] and output.clean(table.concat(summary, ": ")) or "no reason given", plural(#r.intents, "intent"),
    #r.refused, r.instructions, r.ms))
end

local function read_options(o)
  local body = { topic = o.topic, assignment = o.assignment, passes = o.passes, member = o.member }
  if o.dead or o.draining then
    body.member = { id = o.dead or o.draining, status = o.dead and "dead" or nil,
      draining = o.draining and true or nil }
  end
  if o.partitions or o.replicas or o.labels then
    body.topic = { name = o.topic, partitions = o.partitions, replicas = o.replicas,
      labels = o.labels and fanout.read_labels(o.labels) }
  end
  return body
end

-- Returns nil if the options name no subject, and the folder has no policy that plans for the whole cluster.
local function choose_kind(read, options)
  for _, row in ipairs(KINDS_BY_OPTION) do
    if options[row[1]] then
      for i = 2, #row do
        if read.texts[row[i]] then
          return row[i]
        end
      end
      client.fail(EXIT.USAGE, ("try: --%s needs a %s policy, which %s lacks"):format(row[1],
        table.concat(row, " or ", 2), read.dir))
    end
  end
  return read.texts.rebalance and "rebalance" or read.texts.layout and "layout" or nil
end

-- Returns the kind to run, and the files to use in place of the active policies.
---@return string?, veena.PolicyFiles?
local function read_arguments(c, call)
  local kind, words = call.args[1], table.move(call.args, 2, #call.args, 1, {})
  folder.check_kind_or_path(kind, EXIT.FAILED)
  if not words[1] and not spec.kinds[kind] and directory.exists(kind) then
    local read = folder.require_policies(folder.read(kind))
    return choose_kind(read, call.options), read
  elseif not words[1] and folder.kind_of(kind) then
    kind, words = folder.kind_of(kind) --[[@as string]], { kind }
  elseif not words[1] then
    return kind, nil
  end
  local read = folder.require_policies(folder.read_arguments(words))
  if read.dir then
    return kind, read
  elseif #read.unnamed ~= 1 or next(read.texts) then
    client.fail(EXIT.USAGE, "try: specify one FILE, and lib/NAME=FILE for each module that is not in lib/ beside it")
  end
  local text = table.remove(read.unnamed)
  read.texts[kind], text.name = text, kind .. ".lua"
  if text.lib and not read.lib then
    folder.inherit_modules(text, (stored.read_pushed(c, kind)))
  end
  return kind, read
end

local function send(c, call, kind, body)
  local o, request = call.options, body
  if o.request or o.new then
    local name = o.request and "request" or "new"
    request = fanout.with_document(body, fanout.read_document(o[name], o.request and "request" or nil), name)
  end
  changes.asker(changes.show_would)(c, call, "POST", stored.path(kind, "try"), request, nil, function(result)
    show(kind, result)
  end)
end

-- The layout and the policies that follow it affect each other, so those of one folder run together.
local function add_sources(body, kind, read)
  local own, others = read.texts[kind], {}
  for name, text in pairs(COOPERATING[kind] and read.texts or {}) do
    others[name] = name ~= kind and COOPERATING[name] and text.source or nil
  end
  body.source, body.lib = own and own.source, own and own.lib
  if next(others) then
    body.kinds, body.lib = others, read.lib
  end
end

-- Files that are tried on the cluster as it is also get the review that their push would get.
local function run(c, call)
  local kind, read = read_arguments(c, call)
  local body, o = read_options(call.options), call.options
  if not kind then
    o["dry-run"] = true
    call.returns = "policy_change"
    return push.run(c, call)
  elseif read then
    add_sources(body, kind, read)
  end
  send(c, call, kind, body)
  if read then
    local has_subject = body.topic or body.member or o.assignment or o.passes or o.request or o.new
    review.advise(c, call, { candidates = not has_subject and read.texts or nil, reported = warnings.read(call.value),
      warnings = read.warnings, notes = not has_subject and stored.warn_of_missing(c, read) or nil })
  end
end

trial.command = {
  name = "policy try",
  args = { "KIND|DIR", "[FILE...]" },
  returns = "policy_trial",
  options = {
    { name = "topic", kind = "text", help = "Topic to use; it need not exist" },
    { name = "partitions", kind = "integer", help = "Assume this partition count" },
    { name = "replicas", kind = "integer", help = "Assume this replica count" },
    { name = "labels", kind = "list", help = "Assume these topic labels, as K=V,K=V" },
    { name = "member", kind = "text", is_member = true, help = "Member to evaluate (liveness, drain)" },
    { name = "assignment", kind = "text", help = "TOPIC/P to evaluate (failover)" },
    { name = "dead", kind = "text", is_single = true, is_member = true, help = "Assume that this member is dead" },
    { name = "draining", kind = "text", is_single = true, is_member = true,
      help = "Assume that this member is draining" },
    { name = "passes", kind = "integer", help = "Number of consecutive passes to simulate" },
    { name = "new", kind = "text", help = "New schema: JSON, @FILE or - (schema)" },
    { name = "request", kind = "text", help = "Request: JSON, @FILE or - (admission)" },
    review.NO_CHECK,
  },
  about = "Preview a policy, or a folder of them, on the live cluster",
  example = "veena policy try rebalance my.lua --draining b7",
  run = run,
}

return trial
