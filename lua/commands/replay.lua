-- `veena simulate --since` and `veena policy fixture --since`: replay a past period of the log.

local EXIT = require "veena.client.exit_codes"
local agreement = require "veena.replay.agreement"
local client = require "veena.client"
local figures = require "veena.replay.figures"
local files = require "veena.client.files"
local fixture = require "veena.replay.fixture"
local output = require "veena.text.output"
local period = require "veena.replay.period"
local progress = require "veena.progress"
local replay_events = require "veena.spec.replay_events"
local report = require "veena.replay.report"
local simulate = require "veena.commands.simulate"
local spec = require "veena.spec"
local translate = require "veena.replay.translate"

local replay = {}

local IS_REPLAY_OPTION = { since = true, ["until"] = true, set = true, brokers = true, realistic = true, all = true }

---Warnings go to standard error, so that they do not corrupt the output of --json.
---@param text string
local function warn(text)
  io.stderr:write("warning: ", output.clean(text), "\n")
end

---@param c table
---@param wanted veena.Period
---@param brokers? veena.BrokerOptions
---@return veena.Translation translation, veena.Fleet today
local function download(c, wanted, brokers)
  local history = period.download(c, wanted)
  if history.start_ms > wanted.since_ms then
    warn(("this server's log reaches back only to %s, so the replay starts there")
      :format(period.format_time(history.start_ms)))
  end
  local today = simulate.download(c)
  return simulate.try(translate, history, today, brokers), today
end

---@param what string
---@param policies table<string, userdata>
---@param incident veena.Incident
---@param settings? table<string, any>
---@return veena.ReplayFigures
local function run(what, policies, incident, settings)
  local _ <close> = setmetatable({}, { __close = progress.finish })
  local total_s = math.ceil(incident.duration_s)
  progress.begin(what, "seconds")
  progress.show(0, total_s)
  return spec.replay(policies, incident,
    { settings = settings, separates_migration = true,
      progress = function(at_s) progress.show(math.floor(at_s), total_s) end })
end

---A failing policy may be the very incident, so it must not keep the candidate from running.
---@param policies table<string, userdata> those that hold for the whole period
---@param incident veena.Incident
---@return veena.ReplayFigures? figures, string? fault
local function run_past_policies(policies, incident)
  local ok, result = pcall(run, "replaying", policies, incident)
  if ok then
    return result
  end
  local failure = result --[[@as any]]
  if type(failure) == "table" and failure.kind and not failure.interrupted then
    return nil, failure.message
  end
  return simulate.try(error, failure, 0)
end

---@param held { policies: table<string, userdata>, settings: table<string, any> }
---@param incident veena.Incident
---@return string? assumption
local function describe_overridden(held, incident)
  local count = 0
  for _, event in ipairs(incident.events) do
    local is_held_push = event.event == "push" and held.policies[event.kind]
    if is_held_push or event.event == "set" and held.settings[event.name] ~= nil then
      count = count + 1
    end
  end
  if count > 0 then
    return ("The candidate holds for the whole period, so it ignores %d of the pushes and changes of settings.")
      :format(count)
  end
end

---The two times start when a failure is noticed, so a longer timeout would look free, and a shorter one useless.
---@param settings table<string, any> of the candidate
---@return string? assumption
local function describe_uncounted_silence(settings)
  if settings.failover_after_s or settings.dead_after_s then
    return "Do not choose timeouts by the rows offline and rejecting writes, which start when a failure is noticed."
      .. " Use the row that counts from the last heartbeat."
  end
end

---@param incident veena.Incident
---@return boolean
local function starts_with_failure(incident)
  for _, member in ipairs(incident.cluster.members) do
    if member.status ~= "alive" then
      return true
    end
  end
  return next(replay_events.find_silent(incident)) ~= nil
end

---@param request veena.CandidateRequest
---@param settings table<string, any> of the candidate
---@param incident veena.Incident
---@param assumptions string[] receives those that a changed layout needs
local function describe_layout_change(request, settings, incident, assumptions)
  if settings.site_tag and settings.site_tag ~= incident.cluster.settings.site_tag then
    table.insert(assumptions, "Every column counts racks by the site_tag of that time, and not by the candidate's.")
  end
  local changes_layout = request.candidates.layout or request.overrides.layout or settings.site_tag
  if changes_layout and starts_with_failure(incident) then
    table.insert(assumptions, "A member was down at the start, so the table may include a part of the migration to"
      .. " the candidate's layout. An earlier --since separates it.")
  end
end

---@param c table
---@param call table
---@param request veena.CandidateRequest
---@return integer status
function replay.simulate(c, call, request)
  for name, value in pairs(call.options) do
    if value and not IS_REPLAY_OPTION[name] then
      client.fail(EXIT.USAGE, ("simulate: a replay takes its events from the log, so it has no --%s"):format(name))
    end
  end
  local wanted = period.read("simulate", call.options)
  local translation, today = download(c, wanted, request.brokers)
  local incident = translation.incident
  local held = simulate.load_candidate(today, request)
  if not (next(request.candidates) or next(request.overrides)) then
    table.insert(translation.assumptions, "No policy was given, so the candidate is today's active policies.")
  end
  translation.assumptions[#translation.assumptions + 1] = describe_overridden(held, incident)
  describe_layout_change(request, held.settings, incident, translation.assumptions)
  local uncounted_silence = describe_uncounted_silence(held.settings)
  if uncounted_silence then
    table.insert(translation.assumptions, 1, uncounted_silence)
  end
  local replayed, fault = run_past_policies({}, incident)
  local candidate = simulate.try(run, "replaying the candidate", held.policies, incident, held.settings)
  local disagreements = {}
  local comparison = { better = {}, worse = {} }
  if replayed then
    comparison = figures.compare(replayed, candidate)
    disagreements = agreement.list_differences(translation.real, replayed)
  end
  report.show(call, { since = period.format_time(translation.start_ms),
    ["until"] = period.format_time(translation.end_ms), duration_s = incident.duration_s,
    is_shortened = translation.start_ms > wanted.since_ms, events = #incident.events, real = translation.real,
    replayed = replayed, replay_fault = fault, candidate = candidate, agrees = replayed ~= nil and not disagreements[1],
    better = comparison.better, worse = comparison.worse,
    disagreements = disagreements, assumptions = translation.assumptions, not_replayed = translation.not_replayed },
    translation.start_ms)
  return 0
end

---Loads the folder's policies as the spec will. As in a push, each keeps the active parameters that it declares.
---@param dir string
---@param today veena.Fleet
---@return table<string, userdata> policies by kind
---@return table<string, table<string, any>> params by kind
local function load_folder(dir, today)
  local policies = {}
  local params = {}
  for _, kind in ipairs(replay_events.KINDS) do
    local path = ("%s/%s.lua"):format(dir, kind)
    if files.exists(path) then
      local active = today.policies[kind] and today.policies[kind].params or {}
      for name in pairs(spec.params(spec.policy(path))) do
        if active[name] ~= nil then
          params[kind] = params[kind] or {}
          params[kind][name] = active[name]
        end
      end
      policies[kind] = spec.policy(path, params[kind])
    end
  end
  return policies, params
end

---The period may include the push of the fix, so a revert holds the policies of its start.
---@param policies table<string, userdata> those of the folder
---@param incident veena.Incident
---@param limits veena.Limit[]
---@return boolean
local function passes_after_revert(policies, incident, limits)
  local reverted = {}
  for kind in pairs(policies) do
    reverted[kind] = replay_events.load_policy(kind, incident.policies[kind])
  end
  local outcome = run_past_policies(reverted, incident)
  return outcome ~= nil and fixture.is_within(outcome, limits)
end

---@param c table
---@param call table
function replay.fixture(c, call)
  if call.args[2] then
    client.fail(EXIT.USAGE, "policy fixture: --since takes the place of a decision's id, so name only a directory")
  end
  local dir = call.args[1] or "."
  local translation, today = download(c, period.read("policy fixture", call.options))
  local incident = translation.incident
  local name = ("%s/incident_%s_spec.lua"):format(dir, os.date("!%Y%m%d_%H%M%S", translation.start_ms // 1000))
  if files.exists(name) then
    client.fail(EXIT.FAILED, name .. " exists and may have your edits; remove it first")
  end
  local replayed, fault = run_past_policies({}, incident)
  if not replayed then
    warn("the policies of that time fail in the replay: " .. fault)
  end
  for _, difference in ipairs(replayed and agreement.list_differences(translation.real, replayed) or {}) do
    warn("the replay disagrees with what really happened in " .. report.describe_disagreement(difference))
  end
  local policies, params = {}, {}
  local has_run, outcome = pcall(simulate.try, function()
    policies, params = load_folder(dir, today)
    return run("replaying the folder's policies", policies, incident)
  end)
  if not (has_run or outcome.message) then
    error(outcome, 0)
  end
  local limits = has_run and fixture.choose_limits(outcome) or replayed and fixture.choose_limits(replayed) or {}
  if not has_run then
    warn("the folder's policies fail in the replay, so write the spec again once they are fixed: "
      .. outcome.message:match("[^\n]*"))
  elseif not next(policies) then
    warn(("%s has no policy, so the spec tests no fix; put the fix there, and write the spec again"):format(dir))
  elseif passes_after_revert(policies, incident, limits) then
    warn("a revert to the incident's policies would pass this spec too, because the folder's are not clearly better")
  end
  files.make_directory(dir)
  files.write(name, fixture.write(translation, replayed, limits, params))
  print(name)
end

return replay
