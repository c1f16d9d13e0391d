-- `veena simulate --since` and `veena policy fixture --since`: replay a past period of the log.

local EXIT = require "veena.exit_codes"
local agreement = require "veena.replay.agreement"
local client = require "veena.client"
local files = require "veena.files"
local output = require "veena.output"
local period = require "veena.replay.period"
local progress = require "veena.progress"
local report = require "veena.replay.report"
local simulate = require "veena.commands.simulate"
local spec = require "veena.spec"
local translate = require "veena.replay.translate"
local write_fixture = require "veena.replay.fixture"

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
    { settings = settings, progress = function(at_s) progress.show(math.floor(at_s), total_s) end })
end

---A failing policy may be the very incident, so it must not keep the candidate from running.
---@param incident veena.Incident
---@return veena.ReplayFigures? figures, string? fault
local function run_past_policies(incident)
  local ok, result = pcall(run, "replaying", {}, incident)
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
    return "Do not choose timeouts by the rows offline and rejecting writes. They start when a failure is noticed,"
      .. " but writes to a silent leader already fail before that, and for longer with a longer timeout."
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
  local uncounted_silence = describe_uncounted_silence(held.settings)
  if uncounted_silence then
    table.insert(translation.assumptions, 1, uncounted_silence)
  end
  local replayed, fault = run_past_policies(incident)
  local candidate = simulate.try(run, "replaying the candidate", held.policies, incident, held.settings)
  local disagreements = {}
  if replayed then
    disagreements = agreement.list_differences(translation.real, replayed)
  end
  report.show(call, { since = period.format_time(translation.start_ms),
    ["until"] = period.format_time(translation.end_ms), duration_s = incident.duration_s,
    is_shortened = translation.start_ms > wanted.since_ms, events = #incident.events, real = translation.real,
    replayed = replayed, replay_fault = fault, candidate = candidate, agrees = replayed ~= nil and not disagreements[1],
    disagreements = disagreements, assumptions = translation.assumptions, not_replayed = translation.not_replayed },
    translation.start_ms)
  return 0
end

---@param c table
---@param call table
function replay.fixture(c, call)
  if call.args[2] then
    client.fail(EXIT.USAGE, "policy fixture: --since takes the place of a decision's id, so name only a directory")
  end
  local translation = download(c, period.read("policy fixture", call.options))
  local replayed = simulate.try(run, "replaying", {}, translation.incident)
  for _, difference in ipairs(agreement.list_differences(translation.real, replayed)) do
    warn("the replay disagrees with what really happened in " .. report.describe_disagreement(difference))
  end
  local dir = call.args[1] or "."
  local name = ("%s/incident_%s_spec.lua"):format(dir, os.date("!%Y%m%d_%H%M%S", translation.start_ms // 1000))
  if files.exists(name) then
    client.fail(EXIT.FAILED, name .. " exists and may have your edits; remove it first")
  end
  files.make_directory(dir)
  files.write(name, write_fixture(translation, replayed))
  print(name)
end

return replay
