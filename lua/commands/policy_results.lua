-- Show the outcome of a command that makes new versions of policies.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local command_line = require "veena.text.command_line"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

local results = {}

kinds.declare("policy_record", { fields = "unchanged adopted withdrawn" })
kinds.declare("policy_change", { fields = "unchanged", inner = function(result) return result.params end })

---Prints the new version of each policy, and the one command that undoes them all.
---@param result table the response to a push
function results.show_versions(result)
  local pushed = {}
  for _, p in ipairs(result.policies) do
    if p.unchanged then
      print(("%s is at version %d already"):format(p.kind, p.version))
    elseif p.adopted then
      print(("%s is unchanged, and its version %d records the commit"):format(p.kind, p.version))
    else
      table.insert(pushed, ("%s is at version %d%s"):format(p.kind, p.version, p.withdrawn and " (withdrawn)" or ""))
    end
  end
  if pushed[1] then
    print(("%s; undo %swith %s"):format(table.concat(pushed, "\n"), pushed[2] and "the push " or "",
      command_line.hint("policy", "undo", result.version)))
  elseif result.unchanged then
    print("nothing was changed")
  end
end

---@param call table
---@param result table
---@param show fun(result: table) unless the call has --json
function results.respond(call, result, show)
  output.answer(call, result, { body = json.encode(result) .. "\n" }, show)
end

---Released commands print a policy's warnings on standard output. An advisory one is newer than the scripts that read
---that, so it goes to standard error.
---@param warnings veena.Warning[]
function results.show_warnings(warnings)
  for _, warning in ipairs(warnings) do
    if warning.advisory then
      io.stdout:flush()
      io.stderr:write("warning: ", output.clean(warning.message), "\n")
    else
      output.warnings{ warning.message }
    end
  end
end

---With --json the leader's warnings are part of the result, unless --strict ends the command before there is one.
---@param call table
---@param warnings veena.Warning[]
function results.show_reported(call, warnings)
  if not call.global.json then
    results.show_warnings(warnings)
  elseif call.options.strict then
    for _, warning in ipairs(warnings) do
      io.stderr:write("warning: ", output.clean(warning.message), "\n")
    end
  end
end

---@param call table
---@param result table the response to a dry run
---@param what string such as "the push"
---@param is_unchanged any
---@return integer status
function results.finish_dry_run(call, result, what, is_unchanged)
  result.unchanged = is_unchanged or nil
  results.respond(call, result, function()
    changes.show_would(result, what)
    if is_unchanged then
      print("it equals what is active, and would change nothing")
    end
  end)
  return call.options.strict and not (result.would or is_unchanged) and EXIT.FAILED or 0
end

return results
