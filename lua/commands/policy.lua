-- The verbs about policies: what is in force, pushing, trying, what they decided, why a partition is as it is, brakes.
-- verbs.lua hands in how verbs are made.

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local fanout = require "veena.commands.children_and_schemas"
local files = require "veena.files"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.output"
local review = require "veena.commands.policy_review"
local spec = require "veena.spec"
local term = require "veena.term"

local POLICIES = "/v1/policies"
local DRY_RUN = changes.DRY_RUN
local NOTE = { name = "note", kind = "text", help = "Note to record in the policy history" }
local KIND = "KIND"

local ask = changes.asker(function(body, what)
  changes.show_would(body, what)
  output.warnings(body.intents[1] and body.intents[1].warnings)
end)

local function path_of(kind, action)
  return POLICIES .. "/" .. http.escape(kind) .. (action and "/" .. action or "")
end

local function when(at)
  return at and os.date("!%Y-%m-%d %H:%M:%S", at) or nil
end

-- A text of the server: the one in force, or of one version.
local function text_of(c, kind, version, module)
  local answer = c:send("GET", client.path(path_of(kind), { version = version, lib = module }))
  if answer.status ~= 200 then
    c:refuse(answer)
  end
  return answer.body, answer.headers.etag
end

-- ---- list, show, history ----

local function show_list(body)
  local rows, there, faults = {}, {}, {}
  for i, p in ipairs(body.policies) do
    rows[i] = { p.kind, p.source, p.version > 0 and p.version or nil, p.state, p.author, when(p.at), p.engine, p.note }
    there[p.kind] = true
    if p.fault then
      local instead = ({ fallback = " (using the fallback)", disabled = " (disabled until its next retry)" })[p.state]
      faults[#faults + 1] = ("%s failed%s: %s%s"):format(p.kind, instead or "", output.clean(p.fault.message),
        output.fault_details(p.fault))
    end
  end
  for _, kind in ipairs(body.kinds) do
    if not there[kind] then
      rows[#rows + 1] = { kind, "none" }
    end
  end
  output.table({ "KIND", "SOURCE", "VERSION", "STATE", "BY", "AT", "ENGINE", "NOTE" }, rows)
  for _, line in ipairs(faults) do
    print(line)
  end
end

local function show_history(body)
  local rows = {}
  for i, v in ipairs(body.versions) do
    rows[i] = { v.version, v.source == "file" and "reset to the file or built-in policy" or v.copy_of and
      "rollback to version " .. v.copy_of
      or "pushed", v.author, when(v.at), #v.lib > 0 and table.concat(v.lib, " ") or nil, v.note }
  end
  output.table({ "VERSION", "WHAT", "BY", "AT", "LIB", "NOTE" }, rows)
end

-- ---- rollback ----

-- Where in a history, the newest first, the text of entry `i` was pushed; nil: that is no longer kept.
local function push_of(versions, i)
  local copy_of = versions[i].copy_of
  if not copy_of then
    return i
  end
  for k = i + 1, #versions do
    if versions[k].version == copy_of then
      return push_of(versions, k)
    end
  end
end

-- The version that was in force when the text in force was pushed; nil: it was the file. So, asked twice it goes back
-- twice, and never forth to what was taken back.
local function version_before(c, kind)
  local versions = c:call("GET", path_of(kind, "history")).versions
  if not versions[1] then
    client.fail(EXIT.FAILED, ("rollback: no %s policy was pushed, so there is nothing to roll back"):format(kind))
  elseif versions[1].source == "file" then
    client.fail(EXIT.FAILED, ("rollback: %s already uses the file or built-in policy; specify a version from " ..
      "`veena policy history %s`"):format(kind, kind))
  end
  local pushed = push_of(versions, 1)
  if not pushed then
    client.fail(EXIT.FAILED, ("rollback: the previous version is no longer kept; specify one from `veena policy " ..
      "history %s`, or use --file"):format(kind))
  end
  local before = versions[pushed + 1]
  return before and before.source ~= "file" and versions[push_of(versions, pushed + 1) or pushed + 1].version or nil
end

-- ---- push, try ----

local function read_several(call)
  local kinds, lib, alone = files.policies(call.args)
  if alone[1] then
    client.fail(EXIT.USAGE, ("push: invalid argument %q; expected KIND=FILE"):format(alone[1]))
  end
  return { kinds = kinds, lib = next(lib) and lib or nil }
end

-- Whoever names members that are not there, or not to be given anything, learns it now and not from the next topic.
local function warn_if_refused(c)
  local ok, r = pcall(c.call, c, "POST", path_of("placement", "try"), {})
  if ok and #r.intents == 0 and r.refused[1] then
    print(("warning: all of this policy's placements are currently refused (%s); run `veena policy " ..
      "try placement`"):format(
      r.refused[1].code))
  end
end

-- Returns the intent of a request's dry run, or nil if the request will be refused, and so report why.
local function read_dry_run(c, method, path, body)
  local result = c:call(method, client.path(path, { dry_run = "true" }), body)
  return result.would and result.intents[1] or nil
end

-- A layout replaces the active one whole, so a rule that it lacks is gone.
local function confirm_dropped_goals(call, dropped)
  if dropped and not (call.options["dry-run"] or call.global.yes) then
    io.stderr:write("this layout drops the goals: ", output.clean(table.concat(dropped, ", ")),
      "; `veena policy edit layout` adds to the active one\n")
    changes.confirm(call, "push it anyway?")
  end
end

local function review_push(c, call, path, body)
  local intent, candidates = read_dry_run(c, "PUT", path, body), {}
  if not intent then
    return
  end
  for kind, source in pairs(body.kinds or { [call.args[1]] = body.source }) do
    candidates[kind] = { source = source, name = kind .. ".lua", lib = body.kinds and (body.lib or {}) }
  end
  local checks = changes.is_interactive(call) and not (call.options["no-check"] or call.global.json)
  review.advise(c, call, { candidates = candidates, reported = intent.warnings, checks = checks }, "push it anyway?")
  if candidates.layout then
    confirm_dropped_goals(call, intent.dropped_goals)
  end
end

local function push(c, call)
  local kind, file = call.args[1], call.args[2]
  local function done(body)
    output.warnings(body.warnings)
    changes.show_settings(body)
    for _, p in ipairs(body.policies) do
      print(("%s is at version %d; undo with `veena policy rollback %s`"):format(p.kind, p.version, p.kind))
      if p.kind == "placement" then
        warn_if_refused(c)
      end
    end
  end
  local path, body
  if kind:find("=", 1, true) then
    path, body = POLICIES, read_several(call)
  elseif file and #call.args == 2 then
    path, body = path_of(kind), { source = files.read_policy(file) }
  else
    client.fail(EXIT.USAGE, "push: specify KIND FILE, or several KIND=FILE and lib/NAME=FILE pairs")
  end
  body.note, body.expected_version = call.options.note, call.options.over
  review_push(c, call, path, body)
  ask(c, call, "PUT", path, body, "the push", done)
end

local function show_params(body)
  local rows = {}
  for name, value in pairs(body.params) do
    rows[#rows + 1] = { name, json.encode(value) }
  end
  table.sort(rows, function(a, b) return a[1] < b[1] end)
  output.warnings(body.warnings)
  output.table({ "PARAMETER", "VALUE" }, rows)
  changes.show_settings(body)
  for _, p in ipairs(body.policies) do
    print(("%s is at version %d; undo with `veena policy rollback %s`"):format(p.kind, p.version, p.kind))
  end
end

-- A value is JSON, unless the parameter is a string: zone=1 must stay "1".
local function set_params(c, call)
  local path, texts, params = path_of(call.args[1]), {}, {}
  for i = 2, #call.args do
    local name, text = call.args[i]:match("^([^=]+)=(.*)$")
    if not name then
      client.fail(EXIT.USAGE, ("policy set: expected NAME=VALUE, not %q"):format(call.args[i]))
    end
    texts[name], params[name] = text, text
  end
  local current = next(params) and c:call("PATCH", path, { params = {} }).params
  for name, text in pairs(params) do
    local value = term.quantity(name, text) or json.decode(text)
    if text == "" then
      params[name] = json.null
    elseif value ~= nil and type(current[name] or spec.fleet_defaults[name]) ~= "string" then
      params[name] = value
    end
  end
  local body = { params = params, note = call.options.note, expected_version = call.options.over }
  local intent = next(params) and read_dry_run(c, "PATCH", path, body)
  if intent then
    review.advise(c, call, { params = { [call.args[1]] = texts }, reported = intent.warnings }, "change it anyway?")
  end
  ask(c, call, "PATCH", path, body, "the change", show_params)
end

local function intent_text(intent)
  local what = intent.topic and ("%s/%s"):format(intent.topic, intent.partition) or intent.member
  local does = intent.from and intent.to and ("from %s to %s"):format(intent.from, intent.to)
    or intent.replicas and "to " .. table.concat(intent.replicas, ", ")
    or intent.to and "to " .. intent.to or intent.from and "remove from " .. intent.from
    or intent.leader and "led by " .. intent.leader or intent.abort and "abort the move"
    or intent.dead and "mark dead" or intent.remove and "remove" or intent.measure or ""
  return what or "the request", does
end

local function show_try(kind, r)
  local rows, said = {}, { r.reason }
  for _, intent in ipairs(r.intents) do
    local what, does = intent_text(intent)
    rows[#rows + 1] = { intent.pass, what, does, "yes", intent.reason }
  end
  for _, refused in ipairs(r.refused) do
    local what, does = intent_text(refused.intent)
    rows[#rows + 1] = { refused.pass, what, does, refused.code, refused.rule or refused.intent.reason }
  end
  if #rows > 0 then
    output.table({ "PASS", "WHAT", "DOES", "ALLOWED", "REASON" }, rows)
  else
    table.insert(said, 1, spec.kinds[kind] and spec.kinds[kind].idle or "nothing to do")
  end
  if r.offline then
    print("the partition goes offline: its leader is down and has no successor")
  end
  output.warnings(r.warnings)
  for _, line in ipairs(r.logs) do
    print("log: " .. output.clean(line))
  end
  print(("%s; %d intents, %d refused, %d instructions, %d ms: nothing was changed"):format(
    said[1] and output.clean(table.concat(said, ": ")) or "no reason given", #r.intents, #r.refused, r.instructions,
    r.ms))
end

-- The options of a try as its body.
local function try_body(call)
  local o = call.options
  local body = { topic = o.topic, assignment = o.assignment, passes = o.passes, member = o.member }
  if o.dead or o.draining then
    body.member = { id = o.dead or o.draining, status = o.dead and "dead" or nil,
      draining = o.draining and true or nil }
  end
  if o.partitions or o.replicas or o.labels then
    body.topic = { name = o.topic, partitions = o.partitions, replicas = o.replicas,
      labels = o.labels and fanout.read_labels(o.labels) }
  end
  if call.args[2] then
    local kinds, lib, alone = files.policies(table.move(call.args, 2, #call.args, 1, {}))
    if #alone ~= 1 or next(kinds) then
      client.fail(EXIT.USAGE, "try: specify one FILE, and lib/NAME=FILE for each module it requires")
    end
    body.source, body.lib = files.read_policy(alone[1]), next(lib) and lib or nil
  end
  if o.request then
    return fanout.with_document(body, fanout.read_document(o.request, "request"), "request")
  end
  if o.new then
    return fanout.with_document(body, fanout.read_document(o.new), "new")
  end
  return body
end

-- A file that is tried on the cluster as it is also gets the review that its push would get.
local function try(c, call)
  local kind, body, o = call.args[1], try_body(call), call.options
  ask(c, call, "POST", path_of(kind, "try"), body, nil, function(answer)
    show_try(kind, answer)
  end)
  if type(body) == "table" and body.source and not (body.topic or body.member or o.assignment or o.passes) then
    local candidate = { source = body.source, name = kind .. ".lua", lib = body.lib }
    review.advise(c, call, { candidates = { [kind] = candidate }, reported = call.value.warnings })
  end
end

-- ---- decisions, why ----

local function show_decisions(body)
  local rows = {}
  for i, d in ipairs(body.decisions) do
    local outcomes = {}
    for _, intent in ipairs(d.intents) do
      outcomes[intent.outcome] = (outcomes[intent.outcome] or 0) + 1
    end
    local parts = {}
    for _, name in ipairs{ "applied", "refused", "dropped", "pending" } do
      parts[#parts + 1] = outcomes[name] and ("%d %s"):format(outcomes[name], name) or nil
    end
    local did = #parts > 0 and table.concat(parts, ", ") or "nothing to do"
    rows[i] = { d.id, when(d.at), d.kind, d.topic, did, d.reason }
  end
  output.table({ "ID", "AT", "KIND", "TOPIC", "INTENTS", "REASON" }, rows)
end

local function show_decision(d)
  output.facts{
    { "id", d.id }, { "kind", d.kind }, { "at", when(d.at) }, { "index", d.index }, { "trigger", d.trigger },
    { "policy", d.policy_version > 0 and ("%s, version %d"):format(d.source, d.policy_version) or d.source },
    { "took", ("%.1f ms"):format(d.duration_ms) }, { "reason", d.reason },
    { "view", d.saw and "kept" or "not kept" },
  }
  local rows = {}
  for i, intent in ipairs(d.intents) do
    local what, does = intent_text(intent)
    rows[i] = { what, does, intent.outcome, intent.code, intent.index, intent.reason }
  end
  if #rows > 0 then
    print()
    output.table({ "WHAT", "DOES", "OUTCOME", "CODE", "INDEX", "REASON" }, rows)
  end
  for _, line in ipairs(d.logs or {}) do
    print("log: " .. output.clean(line))
  end
end

-- { 0, 1, 2, 5 } -> "0-2, 5"
local function ranges(numbers)
  local parts, first = {}, numbers[1]
  for i, n in ipairs(numbers) do
    if numbers[i + 1] ~= n + 1 then
      parts[#parts + 1] = first == n and tostring(n) or ("%d-%d"):format(first, n)
      first = numbers[i + 1]
    end
  end
  return table.concat(parts, ", ")
end

local function describe_blocker(blocker, condition)
  return ("%s (%s)"):format(blocker.member, condition and condition.state or blocker.status)
end

-- Partitions of which the same is said are said once: a topic has many, and few stories.
local function show_why(topic)
  return function(body)
    local stories, by_text = {}, {}
    for _, p in ipairs(body.partitions) do
      -- The server names only a member that blocks. What keeps a rule broken is in the rebalance's reason.
      local hint = p.code == "placed" and p.violations and p.violations[1] and "see `veena policy try rebalance`" or nil
      local facts = {
        { "state", p.state }, { "condition", p.condition and p.condition.state }, { "since", when(p.since) },
        { "why", p.reason ~= "" and p.reason or p.code },
        { "blocked by", p.blocked_by and describe_blocker(p.blocked_by, p.blocker_condition) or hint },
        { "next", p.next }, { "cause", p.last_change and p.last_change.message },
      }
      if p.records_lost_on and p.code ~= "records_lost" then
        facts[#facts + 1] = { "loss", ("the only complete replica, on %s, has lost records"):format(p.records_lost_on) }
      end
      for _, v in ipairs(p.violations or {}) do
        facts[#facts + 1] = { "breaks", ("%s: %s"):format(v.goal, v.message) }
      end
      facts[#facts + 1] = { "decision", p.decision_id }
      local text = ""
      for _, fact in ipairs(facts) do
        text = text .. tostring(fact[2]) .. "\n"
      end
      if not by_text[text] then
        by_text[text] = { facts = facts, partitions = {} }
        stories[#stories + 1] = by_text[text]
      end
      table.insert(by_text[text].partitions, p.partition)
    end
    for i, story in ipairs(stories) do
      if i > 1 then
        print()
      end
      table.insert(story.facts, 1, { "partition", topic .. "/" .. ranges(story.partitions) })
      output.facts(story.facts)
    end
  end
end

-- ---- control ----

local function show_control(body)
  local rows = {}
  for i, k in ipairs(body.control) do
    rows[i] = { k.kind, k.paused and "paused" or "runs", k.author, when(k.since), when(k["until"]), k.reason }
  end
  output.table({ "KIND", "STATE", "BY", "SINCE", "UNTIL", "REASON" }, rows)
end

return function(verb)
  local function get(c, call, path, show)
    local body, answer = c:call("GET", path)
    output.answer(call, body, answer, show)
  end

  verb{
    name = "why",
    args = { "TOPIC[/P]" },
    about = "Explain a partition's state and what happens next",
    example = "veena why orders/3",
    run = function(c, call)
      local topic, partition = changes.split_partition(call.args[1])
      get(c, call, "/v1/why/topics/" .. http.escape(topic) .. (partition and "/partitions/" .. partition or ""),
        show_why(topic))
    end,
  }

  verb{
    name = "policy list",
    alias = "policy",
    about = "List the active policies",
    example = "veena policy",
    run = function(c, call)
      get(c, call, POLICIES, show_list)
    end,
  }

  verb{
    name = "policy show",
    args = { KIND, "[VERSION]" },
    options = { { name = "lib", kind = "text", help = "Show this module, pushed with the policy" } },
    about = "Print the source of the active policy, or of a version",
    example = "veena policy show placement > placement.lua",
    run = function(c, call)
      local source = text_of(c, call.args[1], call.args[2], call.options.lib)
      output.answer(call, source, { method = "GET", body = source }, io.write)
    end,
  }

  verb{
    name = "policy history",
    args = { KIND },
    about = "List pushed versions, newest first",
    example = "veena policy history placement",
    run = function(c, call)
      get(c, call, path_of(call.args[1], "history"), show_history)
    end,
  }

  verb{
    name = "policy diff",
    args = { KIND, "[FILE]" },
    options = { { name = "against", kind = "integer", help = "Compare against this version" } },
    about = "Compare the active policy with FILE or an older version",
    example = "veena policy diff placement my.lua",
    run = function(c, call)
      local kind, file, version = call.args[1], call.args[2], call.options.against
      if not file and not version then
        client.fail(EXIT.USAGE, "diff: specify a FILE, or --against VERSION")
      end
      files.show_difference({ version and ("%s, version %d"):format(kind, version) or kind .. ", active",
        (text_of(c, kind, version)) },
        { file or kind .. ", active", file and files.read(file) or (text_of(c, kind)) })
    end,
  }

  verb{
    name = "policy push",
    args = { KIND, "[FILE...]" },
    options = { NOTE, DRY_RUN,
      { name = "over", kind = "integer", help = "Push only if this is still the newest version; 0 for none" },
      { name = "no-check", kind = "flag", help = "At a terminal, skip the test on random clusters" } },
    about = "Activate a policy on all servers",
    example = "veena policy push layout ssd.lua --note 'SSDs for payments'",
    run = push,
  }

  verb((require "veena.commands.policy_edit"))

  verb{
    name = "policy set",
    args = { KIND, "[NAME=VALUE...]" },
    options = { NOTE, DRY_RUN, { name = "over", kind = "integer", help = "Only if this version is still the newest" } },
    about = "Show or change parameters; NAME= resets one",
    example = "veena policy set schema widening=true",
    run = set_params,
  }

  verb{
    name = "policy try",
    args = { KIND, "[FILE...]" },
    options = {
      { name = "topic", kind = "text", help = "Topic to use; it need not exist" },
      { name = "partitions", kind = "integer", help = "Assume this partition count" },
      { name = "replicas", kind = "integer", help = "Assume this replica count" },
      { name = "labels", kind = "list", help = "Assume these topic labels, as K=V,K=V" },
      { name = "member", kind = "text", help = "Member to evaluate (liveness, drain)" },
      { name = "assignment", kind = "text", help = "TOPIC/P to evaluate (failover)" },
      { name = "dead", kind = "text", help = "Assume that this member is dead" },
      { name = "draining", kind = "text", help = "Assume that this member is draining" },
      { name = "passes", kind = "integer", help = "Number of consecutive passes to simulate" },
      { name = "new", kind = "text", help = "New schema: JSON, @FILE or - (schema)" },
      { name = "request", kind = "text", help = "Request: JSON, @FILE or - (admission)" },
    },
    about = "Preview a policy on the live cluster",
    example = "veena policy try rebalance my.lua --draining b7",
    run = try,
  }

  verb{
    name = "policy rollback",
    args = { KIND, "[VERSION]" },
    options = { NOTE, DRY_RUN, { name = "file", kind = "flag", help = "Return to the file or built-in policy" } },
    about = "Activate an older version; default: the previous one",
    example = "veena policy rollback placement",
    run = function(c, call)
      local kind, version = call.args[1], math.tointeger(tonumber(call.args[2]))
      if call.args[2] and not version then
        client.fail(EXIT.USAGE, ("rollback: %q is not a version number"):format(call.args[2]))
      elseif version == 0 then
        client.fail(EXIT.USAGE, "rollback: versions start at 1; use --file to return to the file or built-in policy")
      end
      local function done(body)
        local p = body.policies[1]
        changes.show_settings(body)
        print(p.source == "file" and ("rolled %s back to the file or built-in policy"):format(kind)
          or ("%s is at version %d, a rollback to version %d"):format(kind, p.version, version))
      end
      if not version and not call.options.file then
        version = version_before(c, kind)
      end
      local method, path, body = "DELETE", path_of(kind), nil
      if version then
        method, path, body = "POST", path_of(kind, "rollback"), { version = version, note = call.options.note }
      end
      local intent = read_dry_run(c, method, path, body)
      if intent then
        review.advise(c, call, { restored = { [kind] = version or 0 }, settings = intent.settings },
          "roll back anyway?")
      end
      ask(c, call, method, path, body, "the rollback", done)
    end,
  }

  verb{
    name = "decisions",
    names = "many",
    args = { "[ID]" },
    options = {
      { name = "kind", kind = "text", help = "Filter by policy kind" },
      { name = "topic", kind = "text", help = "Filter by topic" },
      { name = "partition", kind = "integer", help = "Filter by partition; requires --topic" },
      { name = "member", kind = "text", help = "Filter by member" },
      { name = "since", kind = "integer", help = "Show decisions after this log index" },
      { name = "limit", kind = "integer", help = "Maximum number of decisions; default 100" },
    },
    about = "List policy decisions and their outcomes",
    example = "veena decisions --kind rebalance",
    run = function(c, call)
      if call.args[1] then
        get(c, call, "/v1/decisions/" .. http.escape(call.args[1]), show_decision)
        return
      end
      local o = call.options
      get(c, call, client.path("/v1/decisions", { kind = o.kind, topic = o.topic, partition = o.partition,
        member = o.member, since = o.since, limit = o.limit }), show_decisions)
    end,
  }

  verb{
    name = "control show",
    alias = "control",
    about = "Show which policies are paused",
    example = "veena control",
    run = function(c, call)
      get(c, call, "/v1/control", show_control)
    end,
  }

  verb{
    name = "control pause",
    args = { KIND, "REASON" },
    options = {
      { name = "for-s", kind = "integer", help = "Resume automatically after this many seconds" },
      { name = "abort-moves", kind = "flag", help = "Also abort the moves in flight (rebalance)" },
    },
    about = "Pause a policy on all servers",
    example = "veena control pause rebalance 'disk swap' --for-s 3600",
    run = function(c, call)
      local kind = call.args[1]
      local body = { reason = call.args[2], for_s = call.options["for-s"], abort_moves = call.options["abort-moves"] }
      ask(c, call, "POST", "/v1/control/" .. http.escape(kind) .. "/pause", body, nil, function(answer)
        print(("%s is paused; undo with `veena control resume %s`"):format(kind, kind))
        if answer.aborted then
          print(("aborted %d moves%s"):format(answer.aborted,
            answer.more and "; more remain, so run the command again" or ""))
        end
      end)
    end,
  }

  verb{
    name = "control resume",
    args = { KIND },
    about = "Resume a paused policy",
    example = "veena control resume rebalance",
    run = function(c, call)
      ask(c, call, "POST", "/v1/control/" .. http.escape(call.args[1]) .. "/resume", {}, nil, function()
        print(call.args[1] .. " resumed")
      end)
    end,
  }
end
