-- `veena dump` and `veena load`: a cluster's configuration as JSON lines. Credentials are not part of it, and members
-- and assignments are dumped only for `veena simulate`.

local EXIT = require "veena.client.exit_codes"
local audience = require "veena.text.audience"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local cluster = require "veena.dump.cluster"
local files = require "veena.client.files"
local format = require "veena.dump.format"
local guard = require "veena.commands.guard"
local layout_files = require "veena.fleets.layout_files"
local live_state = require "veena.fleets.live_state"
local output = require "veena.text.output"
local plan = require "veena.dump.plan"
local review = require "veena.commands.policy_review"

local ALL = { name = "all", kind = "flag", help = "Include policies, their parameters, and users' grants" }
local PROBLEMS_SHOWN = 20

local dump = {}

dump.dump = {
  name = "dump",
  options = { ALL, { name = "backup", kind = "text", value = "FILE", help = "Read a backup instead of the cluster" },
    { name = "assignments", kind = "flag", help = "Include members and assignments, for `simulate --from`" } },
  json_lines = true,
  about = "Print topics, schemas and settings as JSON lines",
  example = "veena dump > cluster.jsonl",
  run = function(c, call)
    local o = call.options
    if o.backup and (o.all or o.assignments) then
      client.fail(EXIT.USAGE, ("dump: --%s needs a running cluster, so it cannot be combined with --backup")
        :format(o.all and "all" or "assignments"))
    end
    local entries = o.backup and cluster.read_backup(o.backup) or cluster.read(c, o.all)
    if o.assignments then
      entries = layout_files.with_layout(entries, (live_state(c)))
    end
    io.write(format.text(entries))
  end,
}

-- The topics get new ids, so brokers of the dumped cluster would be told that their data is deleted.
---@return boolean is_held
local function hold_deletions(c)
  local response = c:send("POST", "/v1/recovery/hold")
  if response.status == 204 then
    io.stderr:write("veena: brokers will keep any data that they have from an earlier cluster\n")
  elseif response.status == 403 or response.status == 412 then
    io.stderr:write("veena: warning: no recovery hold was started, because it needs an admin and upgraded servers; ",
      "brokers of another cluster may delete their data\n")
  else
    c:refuse(response)
  end
  return response.status == 204
end

-- Only the hold of an empty cluster waits for the leases that another cluster has granted.
local function warn_of_earlier_workers(steps)
  for _, step in ipairs(steps) do
    if step.method == "POST" and step.path == "/v1/topics" and step.body.stateless and not step.body.stopped then
      io.stderr:write("veena: warning: the shards of ", output.clean(step.body.name),
        " start at once; no worker of another cluster may still run them\n")
    end
  end
end

---@param command string? the one that the user ran, if it is not `load`
local function fail_on_problems(exit, name, problems, command)
  command = command or "load"
  if #problems == 0 then
    return
  end
  table.sort(problems, function(a, b) return a.line < b.line end)
  local function text(i)
    return ("%s: %s:%d: %s"):format(command, name, problems[i].line, problems[i].message)
  end
  if #problems == 1 then
    client.fail(exit, text(1) .. "; nothing was changed")
  end
  for i = 1, math.min(#problems, PROBLEMS_SHOWN) do
    io.stderr:write("veena: ", output.clean(text(i)), "\n")
  end
  client.fail(exit, ("%s: %s has %d errors; nothing was changed"):format(command, name, #problems))
end

-- Prints the warnings of the steps, and returns the number of partitions that would reject writes.
local function preview(c, steps)
  local count = 0
  for _, step in ipairs(steps) do
    if step.topic then
      local result = changes.preview(c, { method = step.method, path = step.path, body = format.encode(step.body) })
      changes.show_warnings(result, step.topic)
      count = count + (result.affected_partitions.below_min_in_sync or 0)
    end
  end
  return count
end

---@param c table
---@return boolean
local function has_admission_policy(c)
  for _, policy in ipairs(c:call("GET", "/v1/policies").policies) do
    if policy.kind == "admission" then
      return true
    end
  end
  return false
end

---Asks the admission policy about the topics and settings. The plan has checked for other refusals, because the
---server's dry run of a step cannot know the steps before it.
---@param c table
---@param steps veena.LoadStep[]
---@return { line: integer, message: string }[]
local function find_rejections(c, steps)
  local problems = {}
  for _, step in ipairs(has_admission_policy(c) and steps or {}) do
    local has_dry_run = step.path == "/v1/topics" or step.method == "PATCH" -- Children and schemas have none.
    if has_dry_run and not step.policy then
      local path = client.path(step.path, { dry_run = "true" })
      local result = client.try(c.call, c, step.method, path, step.body and format.encode(step.body))
      local reason = result and result.reasons and result.reasons[1]
      if reason and reason.code == "refused_by_policy" then
        table.insert(problems, { line = step.line, message = ("cannot %s: %s"):format(step.what, reason.message) })
      end
    end
  end
  return problems
end

-- The review covers the new policies and settings, on the topics that the cluster has now.
local function review_policies(c, call, steps, question)
  local change = { restored = {}, settings = {} }
  for _, step in ipairs(steps) do
    if step.policy then
      change.restored[step.policy] = step.restores
      if step.lost_params[1] then
        io.stderr:write("veena: warning: the file lacks these parameters of the ", step.policy, " policy, so the load ",
          "resets them: ", output.clean(table.concat(step.lost_params, " ")), "\n")
      end
    elseif step.path == "/v1/settings" then
      for name, value in pairs(step.body) do
        change.settings[name] = value
      end
    end
  end
  review.advise(c, call, change, question)
  return change
end

---The review of the policies knows no new labels, so those are simulated under the file's policies. That review has
---listed the moves of new settings, but a person is also asked about them, as by `settings set`.
---@param c table
---@param call table
---@param steps veena.LoadStep[]
---@param reviewed veena.PolicyChange
local function review_side_effects(c, call, steps, reviewed)
  local labels = {}
  for _, step in ipairs(steps) do
    if step.relabels then
      labels[step.relabels] = step.body.labels
    end
  end
  local state = {}
  if next(labels) then
    state.topic_labels = labels
  end
  if next(reviewed.settings) and (state.topic_labels or changes.is_interactive(call) and audience.is_person()) then
    state.settings = reviewed.settings
  end
  local effects = {}
  if next(state) then
    effects = { "moves" }
  end
  guard.review(c, call, effects, { method = "PATCH", path = "/v1/topics", what = "loading", steps = steps,
    state = state, policies = reviewed.restored })
end

local function apply(c, command, name, steps, show)
  for i, step in ipairs(steps) do
    if step.method then
      local ok, result = pcall(c.call, c, step.method, step.path, step.body and format.encode(step.body))
      if not ok then
        if type(result) == "table" and result.message then
          result.message = ("%s: %s:%d: cannot %s: %s; stopped after %d of %d changes"):format(command, name,
            step.line, step.what, result.message, i - 1, #steps)
        end
        error(result, 0)
      end
      changes.show_warnings(result or {}, step.topic)
      changes.show_settings(step.policy and result or {})
      if step.policy then
        require("veena.policy.measures").warn_of_leftovers(c, result)
      end
    end
    show(step.what)
  end
end

local function select_topic(entries, topic, file, command)
  local selected = {}
  for _, entry in ipairs(entries) do
    local is_topic = (entry.kind == "topic" or entry.kind == "child") and entry.name == topic
    selected[#selected + 1] = (is_topic or entry.kind == "schema" and entry.topic == topic) and entry or nil
  end
  return selected[1] and selected
    or client.fail(EXIT.FAILED, ("%s: %s has no topic %s"):format(command or "load", file, topic))
end

-- A backup starts with an LMDB page, whose number is 0. A dump is text.
local function is_backup(path)
  local file <close> = io.open(path, "rb")
  return file ~= nil and file:read(4) == "\0\0\0\0"
end

-- Returns the entries of one topic in a dump or a backup.
---@param command string for error messages
---@param path string
---@param topic string
---@return table[]
function dump.read_topic(command, path, topic)
  local text = files.with_seekable(path, function(file)
    return is_backup(file) and format.text(cluster.read_backup(file)) or files.read(file)
  end)
  local entries, malformed = format.parse(text, path)
  fail_on_problems(EXIT.USAGE, path, malformed, command)
  return select_topic(entries, topic, path, command)
end

-- Returns the steps that create or alter the topic of `read_topic`. It changes nothing.
---@param c table
---@param command string
---@param path string
---@param entries table[]
---@return veena.LoadStep[]
function dump.plan_topic(c, command, path, entries)
  local steps, problems = plan(c, entries, { allows_grown = true })
  fail_on_problems(EXIT.FAILED, path, problems, command)
  return steps
end

-- Runs the steps of `plan_topic`, and calls its last argument with each change.
---@type fun(c: table, command: string, path: string, steps: veena.LoadStep[], show: fun(change: string))
dump.apply_topic = apply

dump.load = {
  name = "load",
  args = { "FILE" },
  options = { ALL, changes.DRY_RUN,
    { name = "topic", kind = "text", is_single = true, help = "Load only this topic and its schemas" },
    { name = "allow-grown", kind = "flag", help = "Accept a topic that has more partitions than the file gives it" },
    { name = "exit-code", kind = "flag", help = "Do a dry run, and exit with 5 if it finds changes" } },
  about = "Create and alter topics and settings to match a dump; deletes no topic",
  example = "veena load cluster.jsonl --dry-run",
  run = function(c, call)
    local path, options = call.args[1], call.options
    local name = path == "-" and "stdin" or path
    local entries, malformed = format.parse(files.read(path), path, options.all)
    fail_on_problems(EXIT.USAGE, name, malformed)
    if options.topic then
      entries = select_topic(entries, options.topic, name)
    elseif #entries == 0 then
      io.stderr:write("veena: warning: ", output.clean(name), " is empty\n")
    end
    local steps, problems, fills_empty_cluster = plan(c, entries,
      { all = options.all, allows_grown = options["allow-grown"] })
    fail_on_problems(EXIT.FAILED, name, problems)
    if #steps == 0 then
      print("nothing to do")
    elseif options["dry-run"] or options["exit-code"] then
      for _, step in ipairs(steps) do
        print("would " .. step.what)
      end
      preview(c, steps)
      local reviewed = review_policies(c, call, steps)
      if options["dry-run"] then
        review_side_effects(c, call, steps, reviewed)
        io.stdout:flush()
        fail_on_problems(EXIT.FAILED, name, find_rejections(c, steps))
      else
        guard.warn_of_lockout(c, call, { method = "PATCH", path = "/v1/topics", what = "loading", steps = steps })
      end
      return options["exit-code"] and EXIT.DRIFT or 0
    else
      review_side_effects(c, call, steps, review_policies(c, call, steps, "load it anyway?"))
      local stopped = changes.is_interactive(call) and preview(c, steps) or 0
      if stopped > 0 then
        changes.confirm(call, ("%d of the partitions would reject writes; continue?"):format(stopped))
      end
      if not (fills_empty_cluster and hold_deletions(c)) then
        warn_of_earlier_workers(steps)
      end
      apply(c, "load", name, steps, print)
    end
    return 0
  end,
}

return dump
