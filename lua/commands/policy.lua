-- The commands that show policies and their decisions, explain a partition, and pause a policy. The commands that
-- change policies have their own files, and are registered here.

local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.command_line"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.output"
local rollback = require "veena.commands.policy_rollback"
local stored = require "veena.policy.stored"
local sync = require "veena.commands.policy_sync"
local topic_kinds = require "veena.commands.topic_kinds"
local trial = require "veena.commands.policy_try"

local POLICIES = "/v1/policies"
local KIND = "KIND"

local function when(at)
  return at and os.date("!%Y-%m-%d %H:%M:%S", at) or nil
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
    rows[i] = { d.id, when(d.at), d.kind, d.topic, did, output.is_for_terminal() and d.summary or d.reason }
  end
  output.table({ "ID", "AT", "KIND", "TOPIC", "INTENTS", "REASON" }, rows)
end

local function show_decision(d)
  output.facts{
    { "id", d.id }, { "kind", d.kind }, { "at", when(d.at) }, { "index", d.index }, { "trigger", d.trigger },
    { "policy", d.policy_version > 0 and ("%s, version %d"):format(d.source, d.policy_version) or d.source },
    { "took", ("%.1f ms"):format(d.duration_ms) }, { "reason", output.is_for_terminal() and d.summary or d.reason },
    { "view", d.saw and "kept" or "not kept" },
  }
  local rows = {}
  for i, intent in ipairs(d.intents) do
    local what, does = trial.describe_intent(intent)
    local reason = intent.rule and ("rule %s%s"):format(intent.rule, intent.reason and ": " .. intent.reason or "")
    rows[i] = { what, does, intent.outcome, intent.code, intent.index, reason or intent.reason }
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

---@param wait { cause: string?, reason: string }
---@return string
local function describe_wait(wait)
  if wait.cause then
    return ("waiting (%s): %s"):format(wait.cause, wait.reason)
  end
  return "waiting: " .. wait.reason
end

---The goal that evens out the counts is named `replicas`, which a shard does not have.
---@type fun(change: { message: string }?, kind: veena.TopicKind): string?
local function describe_last_change(change, kind)
  if change and kind.is_stateless then
    return (change.message:gsub(" for: replicas$", " to even out the numbers of shards"))
  end
  return change and change.message
end

-- Partitions of which the same is said are said once: a topic has many, and few stories.
local function show_why(c, topic)
  return function(body)
    local kind = topic_kinds.read(c, topic)
    local stories, by_text = {}, {}
    for _, p in ipairs(body.partitions) do
      -- The server names only a member that blocks. What keeps a rule broken is in the rebalance's reason.
      local hint = p.code == "placed" and p.violations and p.violations[1] and "see `veena policy try rebalance`" or nil
      local facts = {
        { "state", p.state }, { "condition", p.condition and p.condition.state }, { "since", when(p.since) },
        { "why", p.reason ~= "" and p.reason or p.code },
        { "blocked by", p.blocked_by and describe_blocker(p.blocked_by, p.blocker_condition) or hint },
        { "next", p.next }, { "cause", describe_last_change(p.last_change, kind) },
      }
      if kind.is_stateless and p.condition then -- The condition is the state that the other views show.
        table.remove(facts, 1)
        facts[1] = { "state", p.condition.state }
      end
      if p.records_lost_on and p.code ~= "records_lost" then
        facts[#facts + 1] = { "loss", ("the only complete replica, on %s, has lost records"):format(p.records_lost_on) }
      end
      if p.waiting_move then
        table.insert(facts, { "move", describe_wait(p.waiting_move) })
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
      table.insert(story.facts, 1, { kind.partition, topic .. "/" .. ranges(story.partitions) })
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
        show_why(c, topic))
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
      local source = stored.source(c, call.args[1], call.args[2], call.options.lib)
      output.answer(call, source, { method = "GET", body = source }, io.write)
    end,
  }

  verb{
    name = "policy history",
    args = { KIND },
    about = "List pushed versions, newest first",
    example = "veena policy history placement",
    run = function(c, call)
      get(c, call, stored.path(call.args[1], "history"), show_history)
    end,
  }

  verb(sync.diff)
  verb(sync.pull)
  verb((require "veena.commands.policy_push"))
  verb((require "veena.commands.policy_edit"))
  verb((require "veena.commands.policy_set"))
  verb(trial.command)
  verb(rollback.rollback)
  verb(rollback.undo)

  verb{
    name = "decisions",
    names = "many",
    args = { "[ID]" },
    options = {
      { name = "kind", kind = "text", help = "Filter by policy kind" },
      { name = "topic", kind = "text", help = "Filter by topic" },
      { name = "partition", kind = "integer", help = "Filter by partition; requires --topic" },
      { name = "member", kind = "text", is_member = true, help = "Filter by member" },
      { name = "since", kind = "text", help = "Show decisions after this log index, or since this long ago (1h)" },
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
      local since, start_ms = require("veena.commands.log_pages").read_since("decisions", o.since)
      local body, answer = c:call("GET", client.path("/v1/decisions", { kind = o.kind, topic = o.topic,
        partition = o.partition, member = o.member, since = since, limit = o.limit }))
      if start_ms then -- Only an admin may look the time up in the log.
        local recent = json.array{}
        for _, decision in ipairs(body.decisions) do
          if decision.at >= start_ms // 1000 then
            table.insert(recent, decision)
          end
        end
        body.decisions = recent
        answer.body = json.encode(body) .. "\n"
      end
      output.answer(call, body, answer, show_decisions)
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
      { name = "for-s", kind = "integer", help = "Resume automatically after this long, such as 30m" },
      { name = "abort-moves", kind = "flag", help = "Also abort the moves in flight (rebalance)" },
    },
    about = "Pause a policy on all servers",
    example = "veena control pause rebalance 'disk swap' --for-s 3600",
    request = function(_, call)
      local kind = call.args[1]
      local body = { reason = call.args[2], for_s = call.options["for-s"], abort_moves = call.options["abort-moves"] }
      return { method = "POST", path = "/v1/control/" .. http.escape(kind) .. "/pause", body = body,
        what = "pausing " .. kind }
    end,
    effects = { "pause" },
    run = function(c, call, request)
      local kind = call.args[1]
      local body, response = guard.send(c, request)
      output.answer(call, body, response, function(answer)
        print(("%s is paused; undo with %s"):format(kind, command_line.hint("control", "resume", kind)))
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
    request = function(_, call)
      local kind = call.args[1]
      return { method = "POST", path = "/v1/control/" .. http.escape(kind) .. "/resume", body = {},
        what = "resuming " .. kind, state = { resume = kind } }
    end,
    effects = { "moves" },
    run = function(c, call, request)
      local body, response = guard.send(c, request)
      output.answer(call, body, response, function()
        print(call.args[1] .. " resumed")
      end)
    end,
  }
end
