-- Decide when a running command no longer does its work.

local checks = require "veena.worker.checks"
local loop = require "veena.member.loop"

local FIRST_RETRY_S = 0.25 -- after an early round of tests that has failed; it doubles
local NEVER_PASSED = "; it has never passed, so check that it is right, and that a --ready option covers the start"

---@class worker.Liveness the tests, all of which must pass
---@field host string? where the shard's port must be served
---@field path string? what to request there with HTTP
---@field check string? a shell command that must succeed
---@field interval_s number from the start of one round of tests to the next
---@field timeout_s number for each test
---@field failures integer how many rounds in a row must fail

local liveness = {}

-- Whether the worker has a live check.
---@param tests worker.Liveness
---@return boolean
function liveness.has_tests(tests)
  return tests.host ~= nil or tests.check ~= nil
end

---@return string? problem
---@return string? output
local function test(tests, command, port)
  if tests.host then
    local problem, output = checks.test_port(tests.host, port, tests.timeout_s, tests.path)
    if problem then
      return problem, output
    end
  end
  if tests.check then
    return checks.run_script(tests.check, command, tests.timeout_s)
  end
end

-- A command that was asked to stop may refuse its check.
---@param command worker.Command
---@return boolean
local function is_ending(command)
  return command.is_stopping or command.overdue_at ~= nil
end

---@param failures integer
---@param problem string
---@param has_passed boolean
---@return string
local function describe_failure(failures, problem, has_passed)
  local count = failures .. " times in a row"
  if failures == 1 then
    count = "once"
  end
  local text = ("the live check failed %s: %s"):format(count, problem)
  if has_passed then
    return text
  end
  return text .. NEVER_PASSED
end

-- Waits until the command begins to stop, or has failed its tests.
--
-- The regular rounds begin after one interval. A deploy waits for the first pass, so until then there are also early
-- rounds, the first of them at once. Their failures do not count, because a program may need that interval to warm up.
---@param tests worker.Liveness
---@param command worker.Command
---@param port integer?
---@param on_first_pass function
---@return string? failure
---@return string? output that of the last test
function liveness.await(tests, command, port, on_first_pass)
  local failures = 0
  local has_passed = false
  local regular_at = loop.now() + tests.interval_s
  local early_at = loop.now()
  local retry_s = FIRST_RETRY_S
  while liveness.has_tests(tests) do
    local is_early = not has_passed and early_at < regular_at
    if is_early then
      checks.sleep_until(command, early_at)
    else
      checks.sleep_until(command, regular_at)
      regular_at = loop.now() + tests.interval_s
    end
    if is_ending(command) then
      break
    end
    local problem, output = test(tests, command, port)
    if is_ending(command) then
      break
    end
    if not problem then
      failures = 0
      if not has_passed then
        has_passed = true
        on_first_pass()
      end
    elseif is_early then
      early_at = loop.now() + retry_s
      retry_s = 2 * retry_s
    else
      failures = failures + 1
      early_at = math.huge -- Early rounds would now only delay the verdict.
      if failures >= tests.failures then
        return describe_failure(failures, problem, has_passed), output
      end
    end
  end
  while not command.is_stopping do
    command.changed:wait()
  end
end

return liveness
