-- `veena policy edit`: open the active source in an editor, check it, preview its effect, and push it.
--
-- The draft is a file that is removed only after the push, so no failure loses the edit.

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local files = require "veena.files"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.output"
local review = require "veena.commands.policy_review"

local ADMISSION = [[
--!veena 2
-- Accepts or rejects each write before it takes effect.

return {
  admit = function(cluster, request)
    return true
  end,
}
]]

local function path_of(kind)
  return "/v1/policies/" .. http.escape(kind)
end

local function read_source(c, kind, query)
  local answer = c:send("GET", client.path(path_of(kind), query))
  if answer.status == 404 and kind == "admission" then
    return ADMISSION
  elseif answer.status ~= 200 then
    c:refuse(answer)
  end
  return answer.body
end

-- Returns the active source, its modules and the newest version. `policy set` stores only a reference to a built-in
-- policy, which would be no use in an editor.
local function read_active(c, kind)
  local newest, lib = c:from_leader(path_of(kind) .. "/history").versions[1], {}
  local pushed = newest and newest.source == "pushed" and newest.version or 0
  local source = read_source(c, kind, { version = pushed })
  for _, name in ipairs(pushed > 0 and newest.lib or {}) do
    lib[name] = read_source(c, kind, { version = pushed, lib = name })
  end
  if source == ('--!veena 2\nreturn (require "shipped.%s")\n'):format(kind) then
    source = read_source(c, kind, { version = 0 })
  end
  return source, lib, newest and newest.version or 0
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
local function review_edit(c, call, body, lib)
  local kind = call.args[1]
  local result = c:call("PUT", client.path(path_of(kind), { dry_run = "true" }), body)
  if not result.would then
    client.fail(EXIT.FAILED, result.reasons[1].message)
  end
  review.require_sound(c, call, { candidates = { [kind] = { source = body.source, name = kind .. ".lua", lib = lib } },
    reported = result.intents[1].warnings })
  return result.intents[1]
end

local function asks_to_edit_again(call, problem)
  if not changes.is_interactive(call) or type(problem) ~= "table" or problem.interrupted then
    return false
  end
  io.stderr:write(problem.message, "\nedit it again? [Y/n] ")
  local answer = io.read("l")
  return answer and not answer:lower():find("^n")
end

local function edit(c, call, draft, source, lib)
  local kind, body = call.args[1], { note = call.options.note, expected_version = draft.version }
  local is_valid, result
  repeat
    run_editor(call, draft.path)
    is_valid, result = pcall(function()
      body.source = files.read_policy(draft.path)
      if body.source ~= source then
        files.show_difference({ kind .. ", active", source }, { draft.path, body.source })
        print("the edit is saved in " .. draft.path) -- Ctrl-C ends the process without a further message.
        return review_edit(c, call, body, lib)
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
  output.warnings(result.warnings)
  changes.confirm(call, ("push this %s policy?"):format(kind))
  call.value = c:call("PUT", path_of(kind), body)
  draft.is_done = true
  print(("%s is at version %d; undo with `veena policy rollback %s`"):format(kind, call.value.version, kind))
end

---@param c table
---@param call table
local function run(c, call)
  local kind, given = call.args[1], call.args[2]
  if given == "-" then
    client.fail(EXIT.USAGE, "edit: standard input cannot be edited; name a file, or use `veena policy push`")
  end
  local source, lib, version = read_active(c, kind)
  local draft = { path = given or files.temporary(("-%s.lua"):format(kind)).path,
    version = call.options.over or version }
  if not (given and files.exists(given)) then
    files.write(draft.path, source)
  end
  local ok, problem = pcall(edit, c, call, draft, source, lib)
  if not given and (draft.is_done or select(2, pcall(files.read, draft.path)) == source) then
    os.remove(draft.path)
  elseif not draft.is_done then
    local has_newest, _, _, newest = pcall(read_active, c, kind)
    if has_newest and newest ~= draft.version then
      io.stderr:write(("someone else has pushed version %d meanwhile; compare with `veena policy diff %s %s`\n")
        :format(newest, kind, files.quoted(draft.path)))
    end
    io.stderr:write(("your edit is kept; continue with `veena policy edit %s %s --over %d`\n"):format(kind,
      files.quoted(draft.path), has_newest and newest or draft.version))
  end
  if not ok then
    error(problem, 0)
  end
end

return {
  name = "policy edit",
  args = { "KIND", "[FILE]" },
  options = {
    { name = "note", kind = "text", help = "Note to record in the policy history" },
    { name = "over", kind = "integer", help = "Push only if this is still the newest version; 0 for none" },
    { name = "no-check", kind = "flag", help = "Skip the test on random clusters" },
    { name = "all", kind = "flag", help = "Show every move in the preview" },
  },
  about = "Edit a policy in $EDITOR, preview its effect, and push it",
  example = "veena policy edit layout",
  run = run,
}
