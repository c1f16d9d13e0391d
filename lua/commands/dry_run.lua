-- What verbs share that change something: a partition's name, the dry run, and how either is shown.

local client = require "veena.client"
local output = require "veena.output"
local term = require "veena.term"

local change = {}

change.DRY_RUN = { name = "dry-run", kind = "flag", help = "Show the effect without changing anything" }

-- "orders/3" as topic and partition; the partition is nil for a topic alone.
function change.split_partition(text)
  local topic, partition = text:match("^(.+)/(%d+)$")
  return topic or text, partition
end

---@param body table a response or a dry run
function change.show_warnings(body)
  for _, warning in ipairs(body.affected_partitions and body.warnings or {}) do
    io.stderr:write("warning: ", output.clean(warning), "\n")
  end
end

---At a terminal, previews a request and asks before it takes partitions out of service. A script gets only the warning.
---@param c table
---@param call table
---@param request { method: string, path: string, body: any }
---@param confirm fun(call: table, question: string)
function change.confirm_outage(c, call, request, confirm)
  if call.global.yes or call.options["dry-run"] or not (term.is_terminal("stdin") and term.is_terminal("stderr")) then
    return
  end
  -- If the preview fails, the request itself reports why. An older server has no preview.
  local ok, preview = pcall(c.call, c, request.method, client.path(request.path, { dry_run = "true" }), request.body)
  if ok and (preview.affected_partitions or {}).below_min_in_sync then
    confirm(call, output.clean(table.concat(preview.warnings, "; ")) .. "; continue?")
  end
end

function change.show_would(body, what)
  for _, reason in ipairs(body.reasons) do
    print(("%s would %s: %s (%s)"):format(what, body.would and "wait" or "be refused", output.clean(reason.message),
      reason.code))
  end
  if body.would and #body.reasons == 0 then
    print(what .. " would succeed")
  end
end

-- A function that asks for a change: its answer is shown as JSON, by `show`, or (a dry run) by `show_would`. It returns
-- the answer.
function change.asker(show_would)
  return function(c, call, method, path, body, what, show)
    local dry = call.options["dry-run"]
    local answer_body, answer = c:call(method, client.path(path, { dry_run = dry and "true" or nil }), body)
    change.show_warnings(answer_body or {})
    output.answer(call, answer_body, answer, function()
      if dry then
        show_would(answer_body, what)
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

local function show_fallout(body, what)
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
  change.asker(show_fallout)(c, call, "DELETE", path, nil, how.what, function()
    print(how.done)
  end)
end

return change
