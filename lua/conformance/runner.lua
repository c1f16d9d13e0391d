-- Runs scenarios or random rounds, each in a cluster of its own, and describes their results.

local history = require "veena.conformance.history"
local kit = require "veena.conformance.kit"
local loop = require "veena.member.loop"
local process = require "veena.conformance.process"
local uv = require "luv"
local world = require "veena.conformance.world"

local TIMELINE_EVENTS = 15

---@class conformance.Suite what is tested: brokers or workers
---@field page string the protocol's page
---@field scenarios conformance.Scenario[]
---@field default_rule string the name of the rule that a failure in a random round breaks, unless it names another
---@field stop_rule string the one that a process breaks by ignoring SIGTERM
---@field failover_s integer the default of --failover-s
---@field anchor fun(scenario: conformance.Scenario): string of its rule on the page
---@field random_round fun(seed: integer, seconds: number): conformance.Scenario
---@field play fun(w: conformance.World, scenario: conformance.Scenario, result: conformance.Result)

---@class conformance.Result
---@field name string
---@field status "passed"|"failed"|"skipped"|"error" an error is the tester's or the adapter's, not the broker's
---@field message string?
---@field rule { number: integer, name: string, title: string, docs: string }?
---@field untested string? a check that did not apply to this broker
---@field timeline string[]?
---@field logs string? the directory that was kept
---@field repeat_with string? a command line
---@field seconds number
---@field acknowledged integer
---@field longest_pause_s number

local runner = {}

-- The page in the source tree or the installation that this program belongs to.
local function protocol_page(page)
  for _, root in ipairs{ "/../", "/../share/doc/veena/" } do
    local path = uv.fs_realpath(uv.exepath():match("^(.*)/") .. root .. page)
    if path then
      return path
    end
  end
  return page
end

local function rule_of(suite, name)
  for _, s in ipairs(suite.scenarios) do
    if s.name == name then
      local docs = protocol_page(suite.page) .. "#" .. suite.anchor(s)
      return { number = s.number, name = s.name, title = s.title, docs = docs }
    end
  end
end

local function describe_gap(c)
  return c.is_opaque and "the conversation with veena: the tester could not parse it" or
    next(c.features) and not c.features.protocol_4 and
    "the lease and in-sync set at each acknowledgement: the broker does not declare protocol_4" or nil
end

local function describe_failure(result, w, scenario, problem)
  local is_broken = type(problem) == "table" and w.is_ready
  result.status, result.message = is_broken and "failed" or "error", tostring(problem.message or problem)
  local suite = w.options.suite
  result.rule = is_broken and rule_of(suite, problem.rule or scenario.rule or suite.default_rule) or nil
  local lines = {}
  for i, event in ipairs(w.timeline) do
    lines[i] = ("%6.1f s  %s"):format(event.at, event.text)
  end
  kit.write_file(w.dir .. "/timeline.log", table.concat(lines, "\n") .. "\n")
  result.timeline = table.move(lines, math.max(1, #lines - TIMELINE_EVENTS + 1), #lines, 1, {})
  result.logs = w.dir
end

---@param adapter conformance.Adapter
---@param options conformance.Options
---@param scenario conformance.Scenario
---@return conformance.Result
function runner.run(adapter, options, scenario)
  local result = { name = scenario.name, status = "passed", seconds = 0, acknowledged = 0, longest_pause_s = 0 }
  local skip = adapter.skip or {}
  if skip[scenario.name] or skip[scenario.rule] then
    result.status, result.message = "skipped", skip[scenario.name] or skip[scenario.rule]
    return result
  end
  local dir, why = uv.fs_mkdtemp(uv.os_tmpdir() .. "/veena-conformance-XXXXXX")
  if not dir then
    result.status, result.message = "error", "cannot create a directory in TMPDIR: " .. why
    return result
  end
  local w = world.new(adapter, options, dir)
  ---@type boolean, any
  local ok, problem = pcall(options.suite.play, w, scenario, result)
  w:close()
  result.untested = w.untested
  for _, b in ipairs(w.brokers) do
    result.untested = result.untested or b.conversation and describe_gap(b.conversation)
  end
  process.kill_all(w)
  result.seconds = (loop.now() - w.started) // 0.1 / 10
  for _, p in ipairs(w.partitions) do
    local count, pause_s = history.summarize(p.writes)
    result.acknowledged = result.acknowledged + count
    result.longest_pause_s = math.max(result.longest_pause_s, pause_s // 0.01 / 100)
  end
  if not ok and (options.interrupted or type(problem) == "table" and problem.skipped) then
    result.status, result.message = "skipped", options.interrupted and "interrupted" or problem.message
  elseif not ok then
    describe_failure(result, w, scenario, type(problem) == "table" and problem or tostring(problem))
  end
  if not result.logs then
    pcall(kit.run, { "rm", "-rf", w.dir }, 60) -- A broker may have left files that cannot be removed.
  end
  return result
end

local function catch_signals(options)
  local function interrupt() options.interrupted = true end
  -- A second Ctrl-C ends the tester even if an adapter blocks it.
  uv.signal_start_oneshot(uv.new_signal(), "sigint", interrupt)
  uv.new_signal():start("sigterm", interrupt)
  local is_under_nohup = (kit.read_file("/proc/self/status") or ""):find("\nSigIgn:%s*%x*[13579bdf]\n")
  if not is_under_nohup then
    uv.new_signal():start("sighup", interrupt)
  end
end

-- Runs `work` in `jobs` coroutines, and returns when all have. Ctrl-C sets options.interrupted.
---@param options conformance.Options
---@param jobs integer
---@param work fun()
function runner.in_parallel(options, jobs, work)
  local finished = loop.signal()
  catch_signals(options)
  loop.run(function()
    for _ = 1, jobs do
      loop.spawn(function()
        work()
        jobs = jobs - 1
        finished:notify()
      end)
    end
    while jobs > 0 do
      finished:wait()
    end
  end)
  -- luv crashes at exit if a handle is still being closed.
  uv.walk(function(handle) return handle:is_closing() or handle:close() end)
  uv.run("nowait")
end

return runner
