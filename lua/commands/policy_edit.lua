-- `veena policy edit`: open the active source in an editor, check it, preview its effect, and push it.
--
-- The draft is a file that is removed only after the push, so no failure loses the edit.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local directory = require "veena.directory"
local files = require "veena.client.files"
local folder = require "veena.policy.folder"
local json = require "veena.json"
local measures = require "veena.policy.measures"
local question = require "veena.text.question"
local results = require "veena.commands.policy_results"
local review = require "veena.commands.policy_review"
local stored = require "veena.policy.stored"
local texts = require "veena.policy.texts"
local warnings = require "veena.spec.warnings"

local ADMISSION = [[
--!veena 2
-- Accepts or rejects each write before it takes effect.

return {
  admit = function(cluster, request)
    return true
  end,
}
]]

-- Returns the active text and the newest version. `policy set` stores only a reference to a built-in policy, which
-- would be no use in an editor.
local function read_active(c, kind)
  local text, version = stored.read_pushed(c, kind)
  if text and not texts.is_reference(kind, text.source) then
    return text, version
  end
  local source, failure = client.try(stored.source, c, kind, 0)
  if failure and not (kind == "admission" and failure.code == "policy_not_found") then
    error(failure, 0)
  end
  return { source = source or ADMISSION, lib = text and text.lib or {} }, version
end

local function run_editor(call, path)
  io.stdout:flush()
  -- As in git, the variable is a shell command, so it may quote a path that has spaces.
  local ok, how, code = os.execute(([[set -- %s; eval "${VISUAL:-${EDITOR:-vi}}" '"$1"']]):format(files.quoted(path)))
  review.restart_clock(call)
  if not ok then
    client.fail(EXIT.FAILED, ("the editor ended with %s %d; set EDITOR to the one that you use"):format(
      how == "exit" and "status" or how, code))
  end
end

-- Fails if the text must not be pushed. Returns the result of the push's dry run.
local function review_edit(c, call, body, read)
  local kind = call.args[1]
  local result = c:call("PUT", client.path(stored.path(kind), { dry_run = "true" }), body)
  if not result.would then
    client.fail(EXIT.FAILED, result.reasons[1].message)
  end
  review.require_sound(c, call, { candidates = read.texts, reported = warnings.read(result.intents[1]),
    warnings = read.warnings })
  return result.intents[1]
end

local function asks_to_edit_again(call, problem)
  if not changes.is_interactive(call) or type(problem) ~= "table" or problem.interrupted then
    return false
  end
  return question.ask(problem.message .. "\nedit it again?", true)
end

-- Only a file that the user has named has modules beside it. A temporary one lies among other people's files.
local function read_draft(call, draft, active)
  local kind = call.args[1]
  local read = call.args[2] and folder.read_one(kind, draft.path)
    or { texts = { [kind] = { source = files.read_policy(draft.path), name = kind .. ".lua" } } }
  folder.inherit_modules(read.texts[kind], active)
  return read
end

local function edit(c, call, draft, active)
  local kind, body = call.args[1], { note = call.options.note, expected_version = draft.version }
  local is_valid, result
  repeat
    run_editor(call, draft.path)
    is_valid, result = pcall(function()
      local read = read_draft(call, draft, active)
      local text = read.texts[kind]
      local difference = texts.compare({ [kind] = active }, read.texts)[kind]
      body.source, body.lib = text.source, next(text.lib) and text.lib or nil
      if difference then
        io.write(files.difference({ kind .. ", active", active.source }, { draft.path, text.source }))
        for _, name in ipairs(difference.modules) do
          io.write(files.difference({ ("lib.%s, active"):format(name), active.lib[name] or "" },
            { ("lib/%s.lua"):format(name), text.lib[name] or "" }))
        end
        print("the edit is saved in " .. draft.path) -- Ctrl-C ends the process without a further message.
        return review_edit(c, call, body, read)
      end
    end)
    if not is_valid and not asks_to_edit_again(call, result) then
      error(result, 0)
    end
  until is_valid
  if not result then
    draft.is_done = true
    return print("no change; nothing was pushed")
  end
  for name, value in pairs(result.settings or {}) do
    print(("this changes the cluster setting %s to %s"):format(name, json.encode(value)))
  end
  results.show_warnings(warnings.read(result))
  if call.options["dry-run"] then
    return print(("pushing this %s policy would succeed; nothing was pushed"):format(kind))
  end
  changes.confirm(call, ("push this %s policy?"):format(kind))
  call.value = c:call("PUT", stored.path(kind), body)
  draft.is_done = true
  results.show_versions(call.value)
  measures.warn_of_leftovers(c, call.value)
end

---@param c table
---@param call table
local function run(c, call)
  local kind, given = call.args[1], call.args[2]
  if given == "-" then
    client.fail(EXIT.USAGE, "edit: standard input cannot be edited; name a file, or use `veena policy push`")
  elseif given and directory.exists(given) then
    given = folder.join(given, kind .. ".lua")
  end
  local active, version = read_active(c, kind)
  local draft = { path = given or files.temporary(("-%s.lua"):format(kind)).path,
    version = call.options.over or version }
  if not (given and files.exists(given)) then
    files.write(draft.path, active.source)
  end
  local ok, problem = pcall(edit, c, call, draft, active)
  if not given and (draft.is_done or select(2, pcall(files.read_bytes, draft.path)) == active.source) then
    os.remove(draft.path)
  elseif not draft.is_done then
    local has_newest, _, newest = pcall(read_active, c, kind)
    local path = command_line.path(draft.path)
    if has_newest and newest ~= draft.version then
      io.stderr:write(("someone else has pushed version %d meanwhile; compare with %s\n")
        :format(newest, command_line.hint("policy", "diff", kind, path)))
    end
    io.stderr:write(("your edit is kept; continue with %s\n"):format(
      command_line.hint("policy", "edit", kind, path, { "--over", has_newest and newest or draft.version })))
  end
  if not ok then
    error(problem, 0)
  end
end

return {
  name = "policy edit",
  args = { "KIND", "[FILE]" },
  returns = "policy_change",
  options = {
    { name = "note", kind = "text", help = "Note to record in the policy history" },
    { name = "over", kind = "integer", help = "Push only if this is still the newest version; 0 for none" },
    review.NO_CHECK,
    { name = "all", kind = "flag", help = "Show every move in the preview" },
    changes.DRY_RUN,
  },
  about = "Edit a policy in $EDITOR, preview its effect, and push it",
  example = "veena policy edit layout",
  run = run,
}
