-- What verbs share that change something: a partition's name, the dry run, and how either is shown.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local contexts = require "veena.client.contexts"
local json = require "veena.json"
local maps = require "veena.spec.maps"
local output = require "veena.text.output"
local progress = require "veena.progress"
local question = require "veena.text.question"
local term = require "veena.term"

local change = {}

change.DRY_RUN = { name = "dry-run", kind = "flag", help = "Show the effect without changing anything" }

-- The server's predictions that are shown as warnings. A guarded command does that itself, among its `effects`.
change.IS_SIDE_EFFECT = { pause = true, aborts = true, moves = true }

-- "orders/3" as topic and partition; the partition is nil for a topic alone.
function change.split_partition(text)
  local topic, partition = text:match("^(.+)/(%d+)$")
  return topic or text, partition
end

---@param body table a response or a dry run
---@param subject string? for a command that changes several things
function change.show_warnings(body, subject)
  for _, warning in ipairs(body.affected_partitions and body.warnings or {}) do
    io.stderr:write("warning: ", output.clean(subject and subject .. ": " .. warning or warning), "\n")
  end
end

---@param body table the response to a change of a policy
function change.show_settings(body)
  for name, value in pairs(body.settings or {}) do
    print(("the cluster setting %s is now %s"):format(name, json.encode(value)))
  end
end

---Asks at a terminal, and needs --yes elsewhere. A dry run needs neither.
---@param call table
---@param text string
function change.confirm(call, text)
  if call.global.yes or call.options["dry-run"] then
    return
  end
  if not (term.is_terminal("stdin") and term.is_terminal("stderr")) then
    client.fail(EXIT.USAGE, "this command needs --yes when not run from a terminal, where it would ask: " .. text)
  end
  local label = contexts.label(call.global)
  local consents = question.ask(label and ("[%s] %s"):format(label, text) or text)
  if call.global.clock then
    call.global.clock.deadline = nil -- The time spent at the prompt does not count towards --timeout.
  end
  if not consents then
    client.fail(EXIT.FAILED, "nothing was done")
  end
end

---@param call table
---@return boolean asks whether a confirmation would be a question to a person
function change.is_interactive(call)
  return not (call.global.yes or call.options["dry-run"]) and term.is_terminal("stdin") and term.is_terminal("stderr")
end

---Returns the warnings of a request's dry run. If that fails, the request itself reports why.
---@param c table
---@param request { method: string, path: string, body: any }
---@return { warnings: string[], affected_partitions: table<string, integer> }
function change.preview(c, request)
  local ok, body = pcall(c.call, c, request.method, client.path(request.path, { dry_run = "true" }), request.body)
  if not ok and type(body) == "table" and body.interrupted then
    error(body, 0)
  end
  return ok and body and body.affected_partitions and body or { warnings = {}, affected_partitions = {} }
end

---@param method string
---@param body table of a request that creates or alters a topic
---@return boolean
function change.may_stop_writes(method, body)
  return (tonumber(body.min_in_sync) or 0) > 1 or body.partitions ~= nil and method == "PATCH"
end

function change.show_would(body, what)
  for _, reason in ipairs(body.reasons) do
    print(("%s would %s: %s (%s)"):format(what, body.would and "wait" or "be refused", output.clean(reason.message),
      reason.code))
  end
  if body.would and #body.reasons == 0 then
    print(what .. " would succeed")
  end
  for _, intent in ipairs(body.intents or {}) do
    local settings = intent.kind == "placement" and intent.settings or {}
    for _, name in ipairs(maps.sorted_keys(settings)) do
      print(("  the cluster setting %s would become %s"):format(name, json.encode(settings[name])))
    end
  end
  for _, prediction in ipairs(body.predictions or {}) do
    if not change.IS_SIDE_EFFECT[prediction.code] then
      if output.is_for_terminal() then -- Scripts may compare piped output.
        print("  " .. output.clean(prediction.message))
      end
    elseif not body.effects then
      io.stdout:flush()
      io.stderr:write("warning: ", output.clean(prediction.message), "\n")
    end
  end
end

---The leader may plan for seconds before it responds to a dry run.
---@type fun(c: table, method: string, path: string, body: any, is_dry_run: boolean?): any, table
function change.send(c, method, path, body, is_dry_run)
  if not is_dry_run then
    return c:call(method, client.path(path, {}), body)
  end
  local _ <close> = setmetatable({}, { __close = progress.finish })
  progress.begin("planning")
  return c:call(method, client.path(path, { dry_run = "true" }), body)
end

-- A function that asks for a change: its answer is shown as JSON, by `show`, or (a dry run) by `show_would`. It returns
-- the answer.
function change.asker(show_would)
  return function(c, call, method, path, body, what, show)
    local dry = call.options["dry-run"]
    local answer_body, answer = change.send(c, method, path, body, dry)
    change.show_warnings(answer_body or {})
    output.answer(call, answer_body, answer, function()
      if dry then
        show_would(answer_body, what, c, call)
      else
        show(answer_body, answer)
      end
    end)
    return answer
  end
end

-- Lists in the intents of a dry run, by what they mean for people.
local FALLOUT = {
  { "children_detached", "children that would be detached" }, { "topics_without_owner",
    "topics that would lose their owner" },
  { "links", "children that use the remote" },
}

function change.show_fallout(body, what)
  change.show_would(body, what)
  for _, intent in ipairs(body.intents) do
    for _, kind in ipairs(FALLOUT) do
      if intent[kind[1]] and #intent[kind[1]] > 0 then
        print(("  %s: %s"):format(kind[2], table.concat(intent[kind[1]], ", ")))
      end
    end
  end
end

-- Removes what stands at `path`. `how`: confirm (the function that asks) and question, or neither; what ("deleting a");
-- done, what to say of it.
function change.remove(c, call, path, how)
  if how.question and not call.options["dry-run"] then
    how.confirm(call, how.question)
  end
  change.asker(change.show_fallout)(c, call, "DELETE", path, nil, how.what, function()
    print(how.done)
  end)
end

return change
