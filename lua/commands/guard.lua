-- Show the side effects of a change before it is sent, and get consent for those that lose data or lock members out.
--
-- A guarded command declares `request`, which builds its change, and `effects`, the modules in commands/effects/ that
-- review it. The reviews for a lockout and for a topic's data need no declaration. The command's `run` gets the
-- request as a third argument, and sends it. A dry run never reaches `run`.

local audience = require "veena.text.audience"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local progress = require "veena.progress"
local term = require "veena.term"
local terminal = require "veena.text.terminal"

local guard = {}

local LIMIT_S = 3 -- for one review, so that an urgent change is not held up
local ATTEMPTS = 5 -- of a change that conflicts with another client's

---@class veena.Request
---@field method string
---@field path string
---@field body? table|string
---@field what string such as "cordoning b1"
---@field etag? string the request applies only to this version of its record, and is built again after a conflict
---@field question? string asked on any terminal, whatever the effects. A script needs --yes.
---@field show_dry_run? fun(result: table, what: string)
---@field steps? veena.LoadStep[] the requests of a change that takes several
---@field state? veena.StateChange for effects/moves.lua
---@field policies? table<string, table> for effects/moves.lua: by kind, those that replace the active ones meanwhile
---@field topic_fields? table for effects/topic_data.lua, if the body is text
---@field may_stop_writes? boolean for effects/outage.lua

---@class veena.Effect
---@field code string
---@field message string
---@field asks? "person"|"terminal"|"always" who gets a question: a person, anyone on a terminal, or every caller.
---With "always", a caller without a terminal needs --yes.

---@class veena.Reviewer a module in commands/effects/
---@field subject string completes "could not check"
---@field find fun(c: table, call: table, request: veena.Request, deadline: number): veena.Effect[]
---@field has_no_time_limit? boolean
---@field is_required? boolean its effects need consent, so without --yes the change is not sent unless it succeeds

---Runs a reviewer within LIMIT_S, or --timeout if that is shorter. Its time does not count towards --timeout.
---@param reviewer veena.Reviewer
---@param c table
---@param call table
---@param request veena.Request
---@return veena.Effect[]
local function find_in_time(reviewer, c, call, request)
  if reviewer.has_no_time_limit then
    return reviewer.find(c, call, request, math.huge)
  end
  c:password()
  local began = term.monotonic()
  local clock = c.global.clock
  local limit_ms = 1000 * LIMIT_S
  if (c.global.timeout or 0) > 0 then
    limit_ms = math.min(limit_ms, c.global.timeout)
  end
  local _ <close> = terminal.override(c.global, "timeout", limit_ms)
  local _ <close> = terminal.override(c.global, "clock", { deadline = began + limit_ms / 1000 })
  local _ <close> = setmetatable({}, { __close = function()
    progress.finish()
    if clock and clock.deadline then
      clock.deadline = clock.deadline + term.monotonic() - began
    end
  end })
  local ok, result = pcall(reviewer.find, c, call, request, began + limit_ms / 1000)
  if ok then
    return result
  end
  local failure = result --[[@as any]]
  if type(failure) == "table" and not failure.interrupted and term.monotonic() - began >= limit_ms / 1000 - 0.2 then
    client.fail(failure.exit, ("the review took longer than %s"):format(output.duration_ms(limit_ms)))
  end
  error(failure, 0)
end

---@param call table
---@return boolean
local function needs_consent(call)
  return not (call.global.yes or call.options["dry-run"] or call.options["exit-code"])
end

---Only a required review that fails blocks the change. A rejected login fails the command too, since a second attempt
---would only count against the user's limit.
---@param reviewer veena.Reviewer
---@param c table
---@param call table
---@param request veena.Request
---@return veena.Effect[]
local function find(reviewer, c, call, request)
  if reviewer.is_required and needs_consent(call) then
    return reviewer.find(c, call, request, math.huge)
  end
  local ok, result = pcall(find_in_time, reviewer, c, call, request)
  if ok then
    return result
  end
  local problem = result --[[@as any]]
  if type(problem) == "table" then
    if problem.interrupted or problem.answer and problem.answer.status == 401 then
      error(problem, 0)
    end
    problem = problem.message
  end
  problem = terminal.hide_positions(tostring(problem))
  return { { code = "not_reviewed", message = ("could not check %s: %s"):format(reviewer.subject, problem) } }
end

---@param effect veena.Effect
local function warn(effect)
  io.stdout:flush()
  io.stderr:write("veena: warning: ", output.clean(effect.message), "\n")
end

---Warns of a lockout on standard error. It reviews no other effect, and asks no question.
---@param c table
---@param call table
---@param request veena.Request
function guard.warn_of_lockout(c, call, request)
  for _, effect in ipairs(find(require "veena.commands.effects.lockout", c, call, request)) do
    warn(effect)
  end
end

---Warns of the request's effects on standard error, and fails unless the questions that they raise are confirmed.
---@param c table
---@param call table
---@param names string[] modules in commands/effects/
---@param request veena.Request
---@return veena.Effect[]
function guard.review(c, call, names, request)
  local effects = {}
  for _, name in ipairs{ "lockout", "topic_data", table.unpack(names) } do
    local found = find(require("veena.commands.effects." .. name), c, call, request)
    table.move(found, 1, #found, #effects + 1, effects)
  end
  local question = request.question
  local harm -- The question states one effect, and the warnings before it state the others.
  for _, effect in ipairs(effects) do
    local is_asked = effect.asks == "terminal" or effect.asks == "always" and needs_consent(call)
    if is_asked and not harm then
      harm = effect
    else
      warn(effect)
    end
    if effect.asks == "person" and audience.is_person() then
      question = question or "continue?"
    end
  end
  if harm then
    question = ("%s; %s"):format(output.clean(harm.message), question or "continue?")
  end
  if question then
    changes.confirm(call, question)
  end
  return effects
end

kinds.declare("dry_run", { fields = "effects:reason[]" })

---Scripts may match or compare the server's text, and json.encode would write its keys in another order on each run.
---@param body string a JSON object that is not empty
---@param effects veena.Effect[]
---@return string
local function append_effects(body, effects)
  local items = {}
  for i, effect in ipairs(effects) do
    items[i] = ('{"code":%s,"message":%s}'):format(json.encode(effect.code), json.encode(effect.message))
  end
  return ('%s,"effects":[%s]}\n'):format(body:match("^(.*)}"), table.concat(items, ","))
end

---@param c table
---@param call table
---@param names string[]
---@param request veena.Request
local function dry_run(c, call, names, request)
  local result, response = changes.send(c, request.method, request.path, request.body, true)
  changes.show_warnings(result)
  local effects = {}
  if result.would then
    effects = guard.review(c, call, names, request)
  end
  for _, prediction in ipairs(result.predictions or {}) do
    if changes.IS_SIDE_EFFECT[prediction.code] then
      warn(prediction)
      table.insert(effects, prediction)
    end
  end
  if effects[1] then
    result.effects = {}
    for i, effect in ipairs(effects) do
      result.effects[i] = { code = effect.code, message = effect.message }
    end
    response = { method = request.method, body = append_effects(response.body, effects) }
  end
  output.answer(call, result, response, function()
    (request.show_dry_run or changes.show_would)(result, request.what)
  end)
end

---Reviews a request. With --dry-run it also reports the result, and the caller must not send the request.
---@param c table
---@param call table
---@param names string[] modules in commands/effects/
---@param request veena.Request
---@return boolean may_send
function guard.admit(c, call, names, request)
  if call.options["dry-run"] then
    dry_run(c, call, names, request)
    return false
  end
  guard.review(c, call, names, request)
  return true
end

---@param c table
---@param request veena.Request
---@return table? body
---@return table response
function guard.send(c, request)
  if request.etag then
    c = c:if_match(request.etag)
  end
  local body, response = c:call(request.method, request.path, request.body)
  changes.show_warnings(body or {})
  return body, response
end

---Guards a command that declares `request`, and gives it --dry-run. Its `request` returns nil if nothing is left to do.
---@param verb table
function guard.add_to(verb)
  local run = verb.run
  if not verb.request then
    return
  end
  verb.options = { table.unpack(verb.options or {}) }
  table.insert(verb.options, changes.DRY_RUN)
  function verb.run(c, call)
    for attempt = 1, ATTEMPTS do
      local request = verb.request(c, call)
      if not (request and guard.admit(c, call, verb.effects or {}, request)) then
        return nil
      end
      local ok, result = pcall(run, c, call, request)
      if ok then
        return result
      end
      local is_conflict = request.etag and type(result) == "table" and result.code == "changed"
      if not is_conflict or attempt == ATTEMPTS then
        error(result, 0)
      end
    end
  end
end

return guard
