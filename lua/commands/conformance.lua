-- `veena conformance`: test a broker or a worker against its protocol. The tester is in lua/conformance/.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local files = require "veena.client.files"
local json = require "veena.json"
local output = require "veena.text.output"
local term = require "veena.term"

local ROUND_S = 60
local PARALLEL_JOBS = 4 -- Scenarios mostly wait.
local BOUNDS = { jobs = { 1, 32 }, seed = { 0, 1 << 40 }, ["failover-s"] = { 1, 60 } }

local function usage(format, ...)
  client.fail(EXIT.USAGE, "conformance: " .. format:format(...))
end

---@return conformance.Suite
local function suite_of(o)
  return (require(o.worker and "veena.conformance.workers" or "veena.conformance.brokers"))
end

-- Adds the scenario of this name to the list, or all those of the rule with this number.
local function add_scenarios(o, list, name)
  local before = #list
  for _, scenario in ipairs(suite_of(o).scenarios) do
    list[#list + 1] = (name == scenario.name or name == tostring(scenario.number)) and scenario or nil
  end
  if #list == before then
    local options = o.worker and { "--worker", "--list" } or { "--list" }
    usage("unknown scenario %q; %s shows them", name, command_line.hint("conformance", options))
  end
end

local function read_options(o)
  for name, bounds in pairs(BOUNDS) do
    if o[name] and (o[name] < bounds[1] or o[name] > bounds[2]) then
      usage("--%s must be %d to %d", name, bounds[1], bounds[2])
    end
  end
  if o.random and o.scenario or o.seed and not o.random then
    usage(o.scenario and o.random and "use --scenario or --random, not both" or "--seed needs --random")
  elseif (o.random or 1) <= 0 or (o.patience or 1) <= 0 then
    usage("--random and --patience must be longer than 0")
  end
  local veenad = o.veenad or require("luv").exepath():match("^(.*/)") .. "veenad"
  if not files.exists(veenad) then
    usage("cannot find %s; name the program with --veenad", veenad)
  end
  return { suite = suite_of(o), veenad = veenad, failover_s = o["failover-s"] or suite_of(o).failover_s,
    patience_s = (o.patience or 60000) / 1000 }
end

---@param selection string[] the options that select one scenario
---@return string
local function format_repetition(o, file, selection)
  local words = { "veena", "conformance", o.worker and { "--worker" } or {}, command_line.path(file) }
  for _, name in ipairs{ "veenad", "failover-s" } do
    if o[name] then
      table.insert(words, { "--" .. name, o[name] })
    end
  end
  if o.patience then
    table.insert(words, { "--patience", ("%gs"):format(o.patience / 1000) })
  end
  table.insert(words, selection)
  return command_line.format(words)
end

-- Returns a function that gives the next scenario and the options that select it, or nothing at the end.
local function plan(o)
  local at = 0
  if o.random then
    local seed, left = o.seed or math.random(1, 999999), o.random / 1000
    return function()
      local seconds = math.min(left, ROUND_S)
      at, left = at + 1, left - seconds
      if seconds > 0 then
        return suite_of(o).random_round(seed + at - 1, seconds),
          { "--random", ("%gs"):format(seconds), "--seed", seed + at - 1 }
      end
    end, math.ceil(left / ROUND_S)
  end
  local list = o.scenario and {} or suite_of(o).scenarios
  for _, name in ipairs(o.scenario or {}) do
    add_scenarios(o, list, name)
  end
  return function()
    at = at + 1
    return list[at], list[at] and { "--scenario", list[at].name }
  end, #list
end

local function show(result, done, total)
  local is_run = result.status ~= "skipped"
  io.stderr:write(("[%2d/%d] %-7s %-16s %s\n"):format(done, total, is_run and result.status ~= "passed" and
    result.status:upper() or result.status, result.name, not is_run and result.message or
    ("%5.1f s, %d writes, longest pause %.2f s"):format(result.seconds, result.acknowledged, result.longest_pause_s)))
  if is_run and result.message and done < total then -- The report may be an hour away.
    io.stderr:write("        ", result.message, result.logs and "; see " .. result.logs or "", "\n")
  end
end

local function show_failure(result)
  local rule = result.rule
  print(("\n%s: %s"):format(result.name, result.message))
  print(rule and ("  Rule %d: %s\n  %s"):format(rule.number, rule.title, rule.docs) or
    "  The test could not run; check the adapter and the logs.")
  if rule then
    require("veena.shell.manual").point_from(rule.docs) -- Not at the top: every script would load the whole manual.
  end
  for _, line in ipairs(result.timeline) do
    print("  " .. line)
  end
  print(("  Logs and disks: %s\n  Repeat with: %s"):format(result.logs, result.repeat_with))
end

local function summarize(results, untested)
  local report = { passed = 0, failed = 0, error = 0, skipped = 0, acknowledged = 0, longest_pause_s = 0,
    results = json.array(results), untested = json.array(untested) }
  local is_listed = {}
  for _, result in ipairs(results) do
    report[result.status] = report[result.status] + 1
    report.acknowledged = report.acknowledged + result.acknowledged
    if result.untested and not is_listed[result.untested] then
      untested[#untested + 1], is_listed[result.untested] = result.untested, true
    end
    if result.longest_pause_s > report.longest_pause_s then
      report.longest_pause_s, report.longest_pause_in = result.longest_pause_s, result.name
    end
  end
  return report
end

local function show_report(report)
  local skipped = {}
  for _, result in ipairs(report.results) do
    skipped[#skipped + 1] = result.status == "skipped" and result.name or nil
    if result.logs then
      show_failure(result)
    elseif result.status == "error" then
      print(("\n%s: %s"):format(result.name, result.message))
    end
  end
  print(("\n%d passed, %d failed, %d skipped%s%s"):format(report.passed, report.failed + report.error, report.skipped,
    skipped[1] and " (" .. table.concat(skipped, ", ") .. ")" or "", report.interrupted and "; interrupted" or ""))
  if report.longest_pause_in then
    print(("%d writes acknowledged in %.0f s; the longest pause was %.2f s, in %s"):format(report.acknowledged,
      report.seconds, report.longest_pause_s, report.longest_pause_in))
  end
  for _, gap in ipairs(report.untested) do
    print("Not tested: " .. gap)
  end
end

local function answer(call, value, show_text)
  output.answer(call, value, { method = "GET", body = call.global.json and json.encode(value) .. "\n" }, show_text)
end

local function list_scenarios(call)
  local rows = {}
  for i, s in ipairs(suite_of(call.options).scenarios) do
    rows[i] = { number = s.number, name = s.name, title = s.title, about = s.about }
  end
  answer(call, { scenarios = rows }, function()
    for _, row in ipairs(rows) do
      print(("%2d  %-16s %s"):format(row.number, row.name, row.about or row.title))
    end
  end)
end

---@param call table
---@return integer? status
local function run(_, call)
  local o, file = call.options, call.args[1]
  if not pcall(require, "luv") then
    client.fail(EXIT.FAILED, "conformance needs the Lua module luv; install the package lua-luv")
  elseif o.list then
    return list_scenarios(call)
  elseif package.loaded["veena.repl.main"] then -- The event loop cannot be started twice.
    usage("run `veena conformance` from a shell")
  elseif not file then
    usage(o.worker and "the worker's command is missing" or "ADAPTER.lua is missing")
  end
  local runner, options = require "veena.conformance.runner", read_options(o)
  local adapters = require(o.worker and "veena.conformance.workers.fleet" or "veena.conformance.adapter")
  local adapter, problem = adapters.load(file)
  if not adapter then
    return usage("%s", problem)
  end
  local results, started, next_scenario, total = {}, term.monotonic(), plan(o)
  runner.in_parallel(options, o.jobs or not o.random and adapter.parallel and PARALLEL_JOBS or 1, function()
    for scenario, selection in next_scenario do
      local result = runner.run(adapter, options, scenario)
      result.repeat_with = result.logs and format_repetition(o, file, selection)
      table.insert(results, result)
      show(result, #results, total)
      if options.interrupted then
        return
      end
    end
  end)
  local report = summarize(results, o.worker and {} or adapters.untested(adapter))
  report.seconds, report.interrupted = (term.monotonic() - started) // 1, options.interrupted
  answer(call, report, function() show_report(report) end)
  return report.failed > 0 and EXIT.FAILED or (report.error > 0 or report.interrupted) and EXIT.UNREACHABLE or 0
end

return {
  name = "conformance",
  is_local = true,
  args = { "[ADAPTER.lua]" },
  options = {
    { name = "worker", kind = "flag", help = "Test a worker; the argument is the shell command that starts it" },
    { name = "list", kind = "flag", help = "List the scenarios" },
    { name = "scenario", kind = "list", help = "Run only this scenario, or those of this rule number; repeatable" },
    { name = "random", kind = "duration", help = "Inject random, overlapping faults for this long instead" },
    { name = "seed", kind = "integer", help = "Seed of the first random round" },
    { name = "jobs", kind = "integer", help = "Run this many clusters at once; default 1, or 4 if `parallel` is set" },
    { name = "failover-s", kind = "integer", help = "Shortest failover_after_s to use; default 2, or 4 for a worker" },
    { name = "patience", kind = "duration", help = "Longest wait for a broker to recover; default 60s" },
    { name = "veenad", kind = "text", help = "The server program; default: the one beside veena" },
  },
  about = "Test a broker or a worker against its protocol",
  example = "veena conformance adapter.lua --random 10m",
  run = run,
}
