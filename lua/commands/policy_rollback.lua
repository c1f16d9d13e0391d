-- `veena policy rollback` returns one policy to an earlier version. `veena policy undo` reverses one whole push.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local deploys = require "veena.policy.deploys"
local json = require "veena.json"
local measures = require "veena.policy.measures"
local output = require "veena.text.output"
local review = require "veena.commands.policy_review"
local stored = require "veena.policy.stored"
local texts = require "veena.policy.texts"

local commands = {}

local ROLLBACK = "/v1/policies/rollback"
local NOTE = { name = "note", kind = "text", help = "Note to record in the policy history" }

local function fail(text, ...)
  client.fail(EXIT.FAILED, text:format(...))
end

local function with_dry_run(path)
  return client.path(path, { dry_run = "true" })
end

-- A history lists the newest version first. Returns the position of the push whose text the one at `at` has, or nil if
-- that is no longer kept.
---@param versions veena.PolicyVersion[]
---@param at integer
local function find_push(versions, at)
  while at and versions[at].copy_of do
    at = select(2, stored.find(versions, versions[at].copy_of))
  end
  return at
end

-- Returns the number of the version before position `at`: 0 for the file or built-in policy, nil if it is not kept.
---@param versions veena.PolicyVersion[]
local function find_predecessor(versions, at)
  local before = versions[at + 1]
  if before then
    return before.source == "pushed" and before.version or 0
  end
  return #versions < stored.VERSIONS_KEPT and 0 or nil
end

-- Returns true if the version with this number has the active one's text. 0 is the file or built-in policy.
---@param versions veena.PolicyVersion[]
---@param active veena.PolicyText?
local function is_active(c, kind, versions, active, number)
  if number == 0 or not active then
    return number == 0 and versions[1] ~= nil and not active
  end
  local text = stored.read(c, kind, (stored.find(versions, number)))
  return text ~= nil and texts.is_same_version(text, active)
end

-- The request for one policy, which every release knows.
local function build_request(kind, version, note)
  if version == 0 then
    return "DELETE", client.path(stored.path(kind), { note = note }), nil
  end
  return "POST", stored.path(kind, "rollback"), { version = version, note = note }
end

local function describe(p, restored)
  if p.source == "file" then
    return ("rolled %s back to the file or built-in policy"):format(p.kind)
  end
  return ("%s is at version %d, a rollback to version %d"):format(p.kind, p.version, restored)
end

local function report_unchanged(call, result, text)
  result.unchanged = true
  if call.options["dry-run"] then
    result.would, result.intents, result.reasons = true, json.array{}, json.array{}
  end
  output.answer(call, result, { body = json.encode(result) .. "\n" }, function()
    print(text .. "; nothing was changed")
  end)
end

local function read_number(command, word)
  local number = word:find("^%d+$") and math.tointeger(tonumber(word))
  return number or client.fail(EXIT.USAGE, ("%s: %q is not a version number"):format(command, word))
end

-- ---- rollback ----

-- Returns the version that was active when the active text was pushed. A second rollback thus goes further back, and
-- never forward to what the first one withdrew. Versions that equal the active one are skipped.
---@param versions veena.PolicyVersion[]
---@param active veena.PolicyText?
local function choose_version(c, kind, versions, active)
  if not versions[1] then
    fail("rollback: no %s policy was pushed, so there is nothing to roll back", kind)
  elseif not active then
    fail("rollback: %s already uses the file or built-in policy; specify a version from %s",
      kind, command_line.hint("policy", "history", kind))
  end
  local at = 1
  while true do
    local pushed = find_push(versions, at)
    local number = pushed and find_predecessor(versions, pushed)
    if not number then
      fail("rollback: the previous version is no longer kept; specify one from %s, or use --file",
        command_line.hint("policy", "history", kind))
    elseif number == 0 then
      return 0
    end
    at = pushed + 1
    if not is_active(c, kind, versions, active, number) then
      return versions[find_push(versions, at) or at].version
    end
  end
end

-- The rollback restores the active version. That records it, so the next one concerns the deploy before.
---@param versions veena.PolicyVersion[]
---@param active veena.PolicyText
---@param deploy integer
local function keep_policy(c, call, versions, active, deploy)
  local kind = call.args[1]
  local newest = versions[1].version
  local earlier = client.try(choose_version, c, kind, versions, active)
  local advice = "choose a version from " .. command_line.hint("policy", "history", kind)
  if earlier == 0 then
    advice = "run " .. command_line.hint("policy", "rollback", kind, { "--file" })
  elseif earlier then
    advice = "run " .. command_line.hint("policy", "rollback", kind, earlier)
  end
  local method, path, body = build_request(kind, newest, call.options.note)
  local conditional = c:if_match(('"%016x"'):format(newest))
  changes.asker(changes.show_would)(conditional, call, method, path, body, "the rollback", function(result)
    print(describe(result.policies[1], newest))
  end)
  io.stdout:flush()
  io.stderr:write(("the deploy of version %d left the %s policy unchanged, so its rollback keeps that policy; to go " ..
    "back further, %s\n"):format(deploy, kind, advice))
end

local function run_rollback(c, call)
  local kind, version = call.args[1], call.args[2] and read_number("rollback", call.args[2])
  if version == 0 then
    client.fail(EXIT.USAGE, "rollback: versions start at 1; use --file to return to the file or built-in policy")
  end
  local versions = stored.history(c, kind)
  local active = stored.read(c, kind, versions[1])
  local deploy = active and not (version or call.options.file) and deploys.find_unchanged(c, kind, versions)
  if deploy then
    return keep_policy(c, call, versions, active --[[@as veena.PolicyText]], deploy)
  end
  version = version or call.options.file and 0 or choose_version(c, kind, versions, active)
  local method, path, body = build_request(kind, version, call.options.note)
  local dry = c:call(method, with_dry_run(path), body)
  local intent = dry.would and dry.intents[1]
  -- For the file, the dry run's settings would only redo what the previous withdrawal has undone.
  if intent and (version == 0 or not intent.settings) and is_active(c, kind, versions, active, version) then
    local newest = versions[1]
    return report_unchanged(call,
      { version = newest.version, policies = { { kind = kind, version = newest.version, source = newest.source } } },
      version == 0 and kind .. " already uses the file or built-in policy"
      or ("the active %s policy equals version %d"):format(kind, version))
  elseif intent then
    review.advise(c, call, { restored = { [kind] = version }, settings = intent.settings }, "roll back anyway?")
  end
  changes.asker(changes.show_would)(c, call, method, path, body, "the rollback", function(result)
    changes.show_settings(result)
    print(describe(result.policies[1], version))
  end)
  measures.warn_of_leftovers(c, call.value)
end

commands.rollback = {
  name = "policy rollback",
  args = { "KIND", "[VERSION]" },
  returns = "policy_change",
  options = { NOTE, changes.DRY_RUN, { name = "file", kind = "flag", help = "Return to the file or built-in policy" } },
  about = "Activate an older version of one policy; default: the previous one",
  example = "veena policy rollback placement",
  run = run_rollback,
}

-- ---- undo ----

---@class veena.UndoStep
---@field kind string
---@field version integer to restore, or 0 for the file or built-in policy
---@field newest veena.PolicyVersion
---@field is_undone boolean an earlier rollback has restored that version
---@field is_repeat? boolean the push equals the version before it

-- Returns nil if the push did not include this kind. Fails if the policy has been changed since.
---@return veena.UndoStep?
local function plan_step(c, kind, number)
  local versions = stored.history(c, kind)
  local pushed, at = stored.find(versions, number)
  if not pushed then
    -- Its part of the push may have left the history, and an undo of the rest would mix versions.
    if #versions >= stored.VERSIONS_KEPT and versions[#versions].version > number then
      fail("undo: the history of %s no longer reaches version %d; use `veena policy rollback`", kind, number)
    end
    return nil
  end
  local newest, version = versions[1], find_predecessor(versions, at)
  local active = stored.read(c, kind, newest)
  if not version then
    fail("undo: the %s policy from before version %d is no longer kept", kind, number)
  end
  local step = { kind = kind, version = version --[[@as integer]], newest = newest, is_undone = false }
  if at == 1 or is_active(c, kind, versions, active, pushed.source == "pushed" and number or 0) then
    step.is_repeat = is_active(c, kind, versions, active, version)
    return step
  elseif (newest.copy_of or not active) and is_active(c, kind, versions, active, version) then
    step.is_undone = true
    return step
  end
  fail("undo: %s has been changed since version %d, and is at version %d; nothing was changed, see %s",
    kind, number, newest.version, command_line.hint("policy", "history", kind))
end

---@return veena.UndoStep[]
local function plan_undo(c, number)
  local steps = {}
  for _, kind in ipairs(c:call("GET", "/v1/policies").kinds) do
    steps[#steps + 1] = plan_step(c, kind, number)
  end
  if not steps[1] then
    fail("undo: no policy has a version %d; `veena policy` lists the active ones", number)
  end
  table.sort(steps, function(a, b) return a.kind < b.kind end)
  for _, step in ipairs(steps) do
    if step.is_undone ~= steps[1].is_undone then
      local undone = step.is_undone and step or steps[1]
      fail("undo: %s has been rolled back alone since version %d; nothing was changed, so roll back the others with " ..
        "`veena policy rollback`", undone.kind, number)
    end
  end
  return steps
end

-- A PUT or --force can repeat a version. Its undo must not pass for the end of a bad policy.
---@param steps veena.UndoStep[]
local function refuse_repeat(steps, number)
  for _, step in ipairs(steps) do
    if not step.is_repeat then
      return
    end
  end
  fail("undo: version %d equals the one before it, so an undo would change nothing; undo the version that made the " ..
    "change, from %s", number, command_line.hint("policy", "history", steps[1].kind))
end

local function run_undo(c, call)
  local number = read_number("undo", call.args[1])
  local steps = plan_undo(c, number)
  local body = { policies = {}, expected_version = 0,
    note = call.options.note or ("undo of version %d"):format(number) } -- policy/deploys.lua reads this note.
  local change, restored, current = { restored = {} }, {}, {}
  for i, step in ipairs(steps) do
    body.policies[i] = { kind = step.kind, version = step.version }
    body.expected_version = math.max(body.expected_version, step.newest.version)
    change.restored[step.kind], restored[step.kind] = step.version, step.version
    current[i] = { kind = step.kind, version = step.newest.version, source = step.newest.source }
  end
  if steps[1].is_undone then
    return report_unchanged(call, { version = body.expected_version, policies = current },
      ("version %d is already undone"):format(number))
  end
  local result = c:call("POST", with_dry_run(ROLLBACK), body)
  if result.would then
    for _, intent in ipairs(result.intents) do
      change.settings = intent.settings or change.settings
    end
    if not change.settings then
      refuse_repeat(steps, number)
    end
    review.advise(c, call, change, "undo it anyway?")
  end
  if not call.options["dry-run"] then
    result = c:call("POST", ROLLBACK, body)
  end
  output.answer(call, result, { body = json.encode(result) .. "\n" }, function()
    if call.options["dry-run"] then
      return changes.show_would(result, "the undo")
    end
    changes.show_settings(result)
    for _, p in ipairs(result.policies) do
      print(describe(p, restored[p.kind]))
    end
  end)
  measures.warn_of_leftovers(c, result)
end

commands.undo = {
  name = "policy undo",
  args = { "VERSION" },
  returns = "policy_change",
  options = { NOTE, changes.DRY_RUN },
  about = "Atomically restore every policy that a push changed",
  example = "veena policy undo 7",
  run = run_undo,
}

return commands
