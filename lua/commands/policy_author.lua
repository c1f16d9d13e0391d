-- The verbs of whoever writes policies: specs, the checker, a decision as a spec. Most need no server.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local files = require "veena.client.files"
local folder = require "veena.policy.folder"
local forks = require "veena.forks"
local http = require "veena.http"
local json = require "veena.json"
local literal = require "veena.text.literal"
local loading = require "veena.policy.loading"
local output = require "veena.text.output"
local results = require "veena.commands.policy_results"
local period = require "veena.replay.period"
local spec = require "veena.spec"
local stored = require "veena.policy.stored"
local term = require "veena.term"
local terminal = require "veena.text.terminal"
local testing = require "veena.commands.policy_test"
local warnings = require "veena.spec.warnings"

-- ---- check ----

-- A fault in a policy is {kind, message, line}; a misuse is a text.
local function try(f, ...)
  local ok, result = pcall(f, ...)
  if not ok then
    client.fail(EXIT.FAILED, type(result) == "table" and result.message .. output.fault_details(result)
      or tostring(result))
  end
  return result
end

local function refuse_unloadable(problems)
  if problems[1] then
    client.fail(EXIT.FAILED, (table.concat(problems, "\n"):gsub("[^\n]+", output.clean)))
  end
end

local function read_policies(words)
  local read, policies = folder.require_policies(folder.read_arguments(words)), {}
  for _, text in ipairs(read.warnings) do
    io.stderr:write("warning: ", output.clean(text), "\n")
  end
  refuse_unloadable(loading.list_problems(read.texts))
  for kind, text in pairs(read.texts) do
    policies[kind] = try(spec.policy, text)
  end
  for i, text in ipairs(read.unnamed) do
    policies[i] = try(spec.policy, text)
  end
  if read.dir and policies.schema and (next(policies) ~= "schema" or next(policies, "schema")) then
    policies.schema = nil
    io.stderr:write("note: schema.lua loads, but only a spec can check what it decides\n")
  end
  return policies
end

local function format_reproduction(call, failure)
  local words = { "veena", "policy", "check", table.unpack(call.args) }
  table.insert(words, { "--seed", failure.seed, "--clusters", 1 })
  if call.options.all or call.options.property or call.options.strict then
    table.insert(words, { "--property", failure.property })
  end
  return command_line.format(words)
end

local function show_check(r, call)
  for _, f in ipairs(r.failures) do
    print(("%s%s\nreproduce: %s\n"):format(call.options.all and f.property .. ": " or "",
      f.message:gsub("[^\n]+", output.clean), format_reproduction(call, f)))
  end
  results.show_warnings(warnings.read(r))
  print(("%d random clusters: %s"):format(r.ran, r.ok and "all properties hold"
    or ("%d %s violated"):format(#r.failures, #r.failures == 1 and "property is" or "properties are")))
end

local CLEAR_LINE = "\r\27[K"

local function show_progress(ran, count)
  terminal.write_trusted(io.stderr, CLEAR_LINE, ran < count and ("%d of %d clusters"):format(ran, count) or "")
end

local function show_found(failure)
  terminal.write_trusted(io.stderr, term.width() and CLEAR_LINE or "")
  print(("failed: %s (%s)"):format(failure.about, failure.property))
  io.stdout:flush()
end

local function check_active(c, call)
  refuse_unloadable(loading.list_active_problems(stored.read_active(c)))
  print(call.global.json and json.encode{ ok = true } or "every active policy loads")
end

local function check(c, call)
  local o = call.options
  if (call.args[1] ~= nil) == (o.active == true) then
    client.fail(EXIT.USAGE, "policy check: specify either a folder or files, or --active")
  elseif o.active then
    return check_active(c, call)
  end
  local r = try(spec.check, read_policies(call.args), { seed = o.seed, clusters = o.clusters, properties = o.property,
    all = o.all, strict = o.strict, found = not call.global.json and show_found,
    progress = term.width() and show_progress, fork = forks.start })
  io.stderr:write(term.width() and CLEAR_LINE or "")
  if call.global.json then
    json.array(r.failures)
    json.array(r.warnings)
    io.write(json.encode(r), "\n")
  else
    show_check(r, call)
  end
  return r.ok and 0 or EXIT.FAILED
end

-- ---- fixture ----

local SAID = { "topic", "partition", "member", "from", "to", "leader", "abort", "dead", "remove" }

-- What a decision or a try says, refused or not, in one order.
local function said(intents)
  local lines = {}
  for i, intent in ipairs(intents) do
    local words = {}
    for _, field in ipairs(SAID) do
      words[field] = intent[field]
    end
    words.replicas = intent.replicas and #intent.replicas > 1 and intent.replicas or nil -- a single one is `to`
    lines[i] = literal(words, spec.null)
  end
  table.sort(lines)
  return table.concat(lines, "\n")
end

-- These words become names of files and stand in a program that the author runs: whoever answers in a server's place
-- shall choose neither.
local function check_word(what, word, pattern)
  if type(word) ~= "string" or not word:find(pattern) then
    client.fail(EXIT.FAILED, ("the response contains an invalid %s: %s"):format(what, output.clean(word)))
  end
end

-- The version that was in force at a time, of a history with the newest first; 0: none that was pushed.
local function version_at(versions, at)
  for _, v in ipairs(versions) do
    if v.at <= at then
      return v.source == "pushed" and v.version or 0
    end
  end
  return 0
end

-- The policies that the decision came from: by kind, as veena.policy takes them. Version 0 is the file's, or what is
-- shipped, whatever was pushed since.
local function policies_of(c, decision)
  local function read(kind, query)
    local answer = c:send("GET", client.path("/v1/policies/" .. http.escape(kind), query))
    if answer.status ~= 200 then
      c:refuse(answer)
    end
    return answer.body
  end
  local function history_of(kind)
    return c:call("GET", "/v1/policies/" .. http.escape(kind) .. "/history").versions
  end
  local function text_of(kind, version)
    local lib, params = {}, nil
    for _, v in ipairs(history_of(kind)) do
      params = v.version == version and v.params and spec.json(json.encode(v.params)) or params
      for _, name in ipairs(v.version == version and v.lib or {}) do
        check_word("module", name, "^[%l%d_]+$")
        lib[name] = read(kind, { version = version, lib = name })
      end
    end
    return { source = read(kind, { version = version }), name = kind .. ".lua", lib = lib, params = params }
  end
  local texts = { [decision.kind] = text_of(decision.kind, decision.policy_version) }
  if decision.kind == "rebalance" or decision.kind == "failover" then -- They follow its `allowed` and parameters.
    local placement = text_of("placement", version_at(history_of("placement"), decision.at))
    texts.placement = (placement.params or try(spec.fields, spec.policy(placement)).allowed) and placement or nil
  end
  if texts.placement or decision.kind == "rebalance" or decision.kind == "failover" then
    local version = version_at(history_of("layout"), decision.at)
    texts.layout = version > 0 and text_of("layout", version) or nil
  end
  return texts
end

local HEAD = [[
-- Reproduces the %s policy's result at log index %d: decision %s, %s.
-- `veena policy test` runs this, and fails if %s.lua decides differently.

local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

local saw = %s

describe("decision %s", function()
]]

local CASE = [[
  it(%q, function()
%s    local r = veena.try(%s, veena.cluster(saw), %s)
    assert.same(%s, r.intents)
    assert.same(%s, r.refused)
  end)
]]

-- A failover asks about one partition after the other, and each time counts whom it has chosen until then; what is kept
-- of its view counts them all. `leads` is how many by member.
local function add_leaders(leads, intents, n)
  for _, intent in ipairs(intents) do
    leads[intent.leader] = (leads[intent.leader] or 0) + n
  end
end

local function leads_before(decision)
  local leads = {}
  for _, sum in ipairs(decision.saw.cluster.pending) do
    leads[sum.member] = sum.leads
  end
  add_leaders(leads, decision.intents, -1)
  return leads
end

local function pending_of(leads)
  local pending = {}
  for member, n in pairs(leads) do
    pending[#pending + 1] = n > 0 and { member = member, leads = n } or nil
  end
  table.sort(pending, function(x, y) return x.member < y.member end)
  return pending
end

local function load_expression(text)
  return text.params and ("veena.policy(here .. %q, %s)"):format(text.name, literal(text.params, spec.null))
    or ("veena.policy(here .. %q)"):format(text.name)
end

local function write_case(decision, args, r, texts)
  local about = args.topic and args.topic.name or args.member or args.assignment
  local others = { placement = args.placement, layout = args.layout }
  args.placement, args.layout = nil, nil
  local text = literal(args, spec.null, "    ", 8)
  for _, kind in ipairs{ "layout", "placement" } do
    if others[kind] then
      text = ("{ %s = %s%s"):format(kind, load_expression(texts[kind]), text ~= "{}" and "," .. text:sub(2) or " }")
    end
  end
  local before = decision.kind == "failover"
    and ("    saw.pending = %s\n"):format(literal(decision.saw.cluster.pending, spec.null, "    ", 18)) or ""
  return CASE:format(about and
    "gives the same result for " .. about or "gives the same result", before,
    load_expression(texts[decision.kind]), text,
    literal(r.intents, spec.null, "    ", 28), literal(r.refused, spec.null, "    ", 28))
end

-- What a try says, refused or not.
local function intents_of(r)
  local all = table.move(r.intents, 1, #r.intents, 1, {})
  for _, refused in ipairs(r.refused) do
    all[#all + 1] = refused.intent
  end
  all[#all + 1] = r.offline
  return all
end

-- Makes the decision again, and returns the spec that does so.
local function remake(decision, texts)
  local saw = decision.saw.cluster
  saw.ignore_unknown = true -- The server may be newer than this command.
  local policy, placement = spec.policy(texts[decision.kind]), nil
  if decision.kind ~= "placement" and texts.placement then
    placement = spec.policy(texts.placement)
  end
  local leads = decision.kind == "failover" and leads_before(decision)
  local all, cases = {}, {}
  for i, args in ipairs(decision.saw.calls) do
    args.placement, args.layout = placement, texts.layout and spec.policy(texts.layout)
    saw.pending = leads and pending_of(leads) or saw.pending
    local r = try(spec.try, policy, try(spec.cluster, saw), args)
    local intents = intents_of(r)
    table.move(intents, 1, #intents, #all + 1, all)
    cases[i] = write_case(decision, args, r, texts)
    if leads then
      add_leaders(leads, intents, 1)
    end
  end
  if said(all) ~= said(decision.intents) then
    client.fail(EXIT.FAILED, ("cannot reproduce decision %s: the policy has changed since"):format(
      decision.id))
  end
  return HEAD:format(decision.kind, decision.index, decision.id, os.date("!%Y-%m-%d %H:%M:%S", decision.at // 1),
    decision.kind, literal(saw, spec.null, "", 12), decision.id) .. table.concat(cases, "\n") .. "end)\n"
end

-- Writes a text that the spec needs, unless the author has one of that name.
local function keep(dir, name, source)
  local file = ("%s/%s"):format(dir, name)
  if not files.exists(file) then
    files.write(file, source)
    print(file)
  elseif files.read_bytes(file) ~= source then
    print(file .. " differs from the policy that made the decision; not overwriting it")
  end
end

local function fixture(c, call)
  local options = call.options or {}
  if options.since or options["until"] then
    return require("veena.commands.replay").fixture(c, call)
  elseif not call.args[1] then
    client.fail(EXIT.USAGE, "policy fixture: name a decision from `veena decisions`, or a period with --since")
  end
  local dir = call.args[2] or "."
  local answer = c:send("GET", "/v1/decisions/" .. http.escape(call.args[1]))
  if answer.status ~= 200 then
    c:refuse(answer)
  end
  local decision = spec.json(answer.body)
  check_word("decision", decision.id, "^%d+%-%d+$")
  check_word("policy kind", decision.kind, "^%l+$")
  if not decision.saw then
    client.fail(EXIT.FAILED, ("the input of decision %s was not kept, because inputs are sampled; try a " ..
      "nearby decision"):format(
      decision.id))
  end
  local texts = policies_of(c, decision)
  local case = remake(decision, texts)
  files.make_directory(dir)
  local name = ("%s/%s_%s_spec.lua"):format(dir, decision.kind, decision.id)
  files.write(name, case)
  print(name)
  for kind, text in pairs(texts) do
    keep(dir, kind .. ".lua", text.source)
    for module, source in pairs(text.lib) do
      files.make_directory(dir .. "/lib")
      keep(dir, "lib/" .. module .. ".lua", source)
    end
  end
end

return function(verb)
  verb((require "veena.commands.policy_init"))

  verb(testing.test)

  verb{
    name = "policy check",
    args = { "[DIR|FILE...]" },
    options = {
      { name = "active", kind = "flag", help = "Only check that this release can load the cluster's active policies" },
      { name = "seed", kind = "integer", help = "Seed of the first cluster; default 1" },
      { name = "clusters", kind = "integer", help = "Number of clusters; default 200" },
      { name = "property", kind = "list", help = "Check only this property; repeatable" },
      { name = "all", kind = "flag", help = "Continue after the first violated property" },
      { name = "strict", kind = "flag", help = "Fail, instead of warning, on the properties disks, rest and goals" },
    },
    about = "Test the invariants of a folder's policies, or of files, on random clusters",
    example = "veena policy check my-policies",
    run = check,
  }

  verb(testing.env)

  verb{
    name = "policy fixture",
    args = { "[ID]", "[DIR]" },
    options = { period.SINCE, period.UNTIL },
    about = "Write a spec that reproduces a decision, or replays an incident",
    example = "veena policy fixture 7-12 my-policies",
    run = fixture,
  }
end
