-- The part of `veena simulate` that plans for a Kafka cluster: its options, warnings and files.

local EXIT = require "veena.client.exit_codes"
local acceptance = require "veena.kafka.acceptance"
local batches = require "veena.kafka.batches"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local disk_levels = require "veena.kafka.disk_levels"
local file_exists = require("veena.client.files").exists
local format_bytes = require "veena.spec.format_bytes"
local fs = require "veena.fs"
local gaps = require "veena.kafka.gaps"
local json = require "veena.json"
local literal = require "veena.text.literal"
local new_model = require("veena.kafka.model").new
local new_plan = require("veena.kafka.plan").new
local output = require "veena.text.output"
local progress = require "veena.progress"
local plan_files = require "veena.kafka.plan_files"
local read_request = require "veena.kafka.request"
local rewrite_report = require "veena.kafka.report"
local rule_guard = require "veena.kafka.rule_guard"
local script = require "veena.kafka.script"
local spec = require "veena.spec"
local text = require "veena.kafka.text"

local kafka = {}

local BATCH_MOVES, BATCH_BYTES = 20, 100 << 30
local BATCH_PARTITIONS = 1000
local KRAFT_RECORDS_MAX = 10000 -- Kafka's controller refuses a request that needs more changes of its metadata.

kafka.OPTIONS = {
  { name = "replicas", kind = "list", help = "Kafka: change a topic's number of replicas, as TOPIC=COUNT" },
  { name = "minimal", kind = "flag", help = "Kafka: move only what the request requires, without further balancing" },
  { name = "fill", kind = "list", help = "Kafka: --minimal, and give these brokers their share, by ID or TAG=VALUE" },
  { name = "goal", kind = "list", help = "Kafka: --minimal, and meet this goal, such as sites or leaders; repeatable" },
  { name = "exclude", kind = "list", help = "Kafka: give these brokers no new replicas, by ID or TAG=VALUE" },
  { name = "min-in-sync", kind = "integer", help = "Kafka: the cluster's default min.insync.replicas; default 1" },
  { name = "batches", kind = "text", value = "DIR", help = "Kafka: write the changes as numbered files in a folder" },
  { name = "batch-moves", kind = "integer", help = "Replicas that a broker receives or sends per batch; default 20" },
  { name = "batch-bytes", kind = "integer", help = "Bytes that a broker receives or sends in a batch; default 100GiB" },
  { name = "batch-partitions", kind = "integer", help = "Partitions that change in a batch; default and most 1000" },
  { name = "strict", kind = "flag", help = "Kafka: also fail if a fault that the cluster already has remains" },
  { name = "accept", kind = "list", value = "GAP", help = "Kafka: accept a gap that a warning names; repeatable" },
}

local function usage(format, ...)
  client.fail(EXIT.USAGE, "simulate: " .. format:format(...))
end

local function warn(format, ...)
  io.stdout:flush()
  progress.clear()
  io.stderr:write("warning: ", output.clean(format:format(...)), "\n")
end

---@param o table the options of the command
function kafka.check_options(o)
  for _, option in ipairs(kafka.OPTIONS) do
    if o[option.name] and not o.members then
      usage("--%s is for a Kafka cluster; use it with --from and --members", option.name)
    elseif option.kind == "integer" and (o[option.name] or 1) < 1 then
      usage("--%s must be at least 1", option.name)
    end
  end
  for _, value in ipairs(o.accept or {}) do
    if not text.set_of(acceptance.CODES)[value:match("^[^=]*")] then
      usage("invalid --accept '%s'; expected one of %s", value, table.concat(acceptance.CODES, ", "))
    end
  end
  local out = o.members and o.out and fs.resolve(o.out)
  for _, input in ipairs(out and { o.from, o.members, o.sizes } or {}) do
    if fs.resolve(input) == out then
      usage("--out would overwrite its own input, %s; name another file", input)
    end
  end
  if (o["batch-moves"] or o["batch-bytes"] or o["batch-partitions"]) and not o.batches then
    usage("--batch-moves, --batch-bytes and --batch-partitions limit the batches; use them with --batches")
  elseif (o["batch-partitions"] or 0) > BATCH_PARTITIONS then
    usage("--batch-partitions must be at most %d", BATCH_PARTITIONS)
  elseif o["batch-bytes"] and not o.sizes then
    usage("--batch-bytes needs the sizes of the partitions; use it with --sizes")
  end
end

-- ---- before the simulation ----

local function warn_about_unknown_state(plan)
  local request, assumed, without_minimum = plan.request, false, nil
  for _, topic in ipairs(plan.fleet.topics) do
    assumed = assumed or topic.partitions[1].is_assumed
    without_minimum = without_minimum or topic.replicas > 1 and not topic.settings.min_in_sync and topic.name
  end
  if assumed and (request.failed[1] or request.stopped[1] or request.restarted[1]) then
    warn("the file does not tell which replicas are in sync, so a failure may do more harm than is shown; " ..
      "use the output of `kafka-topics --describe`")
  end
  if without_minimum and not request.min_in_sync
    and (request.failed[1] or request.stopped[1] or request.restarted[1] or next(request.counts)) then
    warn("some topics state no min.insync.replicas, such as %s, so theirs counts as 1; give the cluster's default " ..
      "with --min-in-sync", without_minimum)
  end
end

---Returns how many of the topic's partitions have another number of replicas than most, and that usual number.
---@param topic veena.KafkaTopic
---@return integer unusual
---@return integer usual_count
local function find_usual_count(topic)
  local partitions_with = {}
  for _, p in ipairs(topic.partitions) do
    partitions_with[#p.replicas] = (partitions_with[#p.replicas] or 0) + 1
  end
  local usual = topic.replicas
  for count = topic.replicas - 1, topic.settings.min_in_sync or 1, -1 do
    if (partitions_with[count] or 0) > partitions_with[usual] then
      usual = count
    end
  end
  return #topic.partitions - partitions_with[usual], usual
end

---A reassignment lists single replicas on both sides, whereas an operator's standing throttle is usually `*`.
---@param plan veena.KafkaPlan
local function warn_about_leftover_throttles(plan)
  for _, p in ipairs(plan.fleet.partitions) do
    local throttles = p.settings.throttles or {}
    if (throttles.leader or ""):find(":") and (throttles.follower or ""):find(":") then
      warn("%s has a throttle that an earlier reassignment may have left, and this plan would keep it; if its " ..
        "run.sh was interrupted, run that with --restore-throttles, and save the files again", p.topic)
      return
    end
  end
end

local function warn_about_topics(plan)
  local observed
  for _, topic in ipairs(plan.fleet.topics) do
    for _, p in ipairs(topic.partitions) do
      observed = observed or next(p.observers) and topic.name
    end
    local unusual, usual = find_usual_count(topic)
    if unusual > 0 and not plan.request.counts[topic.name] then
      warn("%s: the replica counts differ, and each partition keeps its own; to bring %d of %d partitions to %s, " ..
        "add --replicas %s=%d", topic.name, unusual, #topic.partitions, text.count(usual, "replica"), topic.name, usual)
    end
  end
  if observed then
    warn("partitions with observers, such as those of %s, change only for --drain and --replicas", observed)
  end
end

local function replaces_dead(candidates, overrides)
  local given = (overrides.rebalance or {}).replace_dead_after_s
  if given then
    return given:find("[1-9]") ~= nil
  end
  local own = candidates.rebalance and spec.params(spec.policy(candidates.rebalance)).replace_dead_after_s or 0
  return own > 0 and own ~= spec.params(spec.shipped("rebalance")).replace_dead_after_s
end

---Returns the plan, and the scenario that is left for the simulation. A minimal plan adds its policy to `candidates`.
---@param fleet veena.KafkaFleet
---@param o table
---@param scenario veena.Scenario
---@param candidates table<string, veena.PolicyText>
---@param overrides table<string, table<string, string>> from --set, by kind
---@return veena.KafkaPlan, veena.Scenario
function kafka.begin(fleet, o, scenario, candidates, overrides)
  local plan = new_plan(fleet, read_request(fleet, o, replaces_dead(candidates, overrides)))
  local minimal = plan.request.minimal
  if minimal and candidates.rebalance then
    usage("--minimal replaces the rebalance policy; put your rules into a layout")
  elseif minimal then
    candidates.rebalance = { name = "minimal.lua",
      source = ('--!veena 2\nreturn require("engine.minimal")(%s)\n'):format(literal(minimal)) }
  end
  if o.slow then
    warn("--slow is ignored, because Kafka does not set a slow broker aside")
  end
  warn_about_unknown_state(plan)
  warn_about_topics(plan)
  warn_about_leftover_throttles(plan)
  return plan, { add = scenario.add, tags = scenario.tags, drain = plan.request.drained, wait_s = scenario.wait_s,
    passes = scenario.passes, brokers = scenario.brokers, mute = scenario.mute, run_s = scenario.run_s,
    labels = scenario.labels, topic_labels = scenario.topic_labels, skips_scores = true }
end

-- ---- after the simulation ----

---@class veena.KafkaSimulation
---@field report table
---@field first table the cluster before the simulation
---@field final? table the cluster after it
---@field policies table<string, userdata> by kind
---@field candidates table<string, veena.PolicyText> by kind
---@field overrides table<string, table<string, string>> from --set, by kind

---@param result veena.KafkaSimulation
---@return boolean
local function has_rules(result)
  for _, kind in ipairs{ "layout", "placement" } do
    if result.candidates[kind] or next(result.overrides[kind] or {}) then
      return true
    end
  end
  for _, values in pairs(result.overrides) do
    for name in pairs(values) do
      if spec.rule_params[name] then
        return true
      end
    end
  end
  return false
end

---@param list veena.KafkaBatch[]
---@param limit integer
---@return veena.KafkaGap?
local function find_large_batch(list, limit)
  for i, batch in ipairs(list) do
    if #batch > limit then
      local gap = "batch %d would have %d partitions, and the limit is %d; %s"
      return { code = "large-batch", message = gap:format(i, #batch, limit, batch.excess) }
    end
  end
  return nil
end

---Returns the batches, if --batches asks for them, and adds the gaps of the files to `found`.
---@param found veena.KafkaGap[]
---@return veena.KafkaBatch[]?
local function divide(plan, o, run, result, found)
  local levels = disk_levels.new(plan)
  local list
  if o.batches then
    local limits = { moves = o["batch-moves"] or BATCH_MOVES, bytes = o["batch-bytes"] or BATCH_BYTES,
      partitions = o["batch-partitions"] or BATCH_PARTITIONS }
    local guard = rule_guard.NO_RULES
    if has_rules(result) then
      guard = rule_guard.new(run)
    end
    list = batches.divide(plan.changes, limits, guard, levels)
    found[#found + 1] = find_large_batch(list, limits.partitions)
  elseif o.out then
    levels:apply(plan.changes)
    if #plan.changes > KRAFT_RECORDS_MAX then
      local gap = "the file would change %d partitions, and Kafka with KRaft refuses more than %d; use --batches"
      table.insert(found, { code = "large-batch", message = gap:format(#plan.changes, KRAFT_RECORDS_MAX) })
    end
  end
  if levels.overflow then
    local advice = "free some space first"
    if not o.batches then
      advice = "use --batches"
    end
    local gap = "broker %s would lack %s while it has both its old and its new replicas; %s"
    table.insert(found, { code = "full-disk",
      message = gap:format(levels.overflow.id, format_bytes(levels.overflow.bytes), advice) })
  end
  return list
end

---Completes the report, and writes the plan's files unless it has failed.
---@param plan veena.KafkaPlan
---@param o table
---@param result veena.KafkaSimulation
---@return string? failure why no file was written
function kafka.finish(plan, o, result)
  local report = result.report
  if report.state == "unknown_goal" then
    usage("%s", report.reason)
  end
  plan:read_result(result.final, report)
  result.final = nil
  collectgarbage() -- Free that cluster now. The collector does not see its size.
  local run = { policies = result.policies, model = new_model(plan, result.first) }
  local worsened = rewrite_report(report, plan, run)
  local found = gaps.list(report, plan, result.first:setting("max_disk"), worsened)
  local has_converged = report.converged or report.held
  local list = has_converged and divide(plan, o, run, result, found) or nil
  local has_failed
  report.incomplete, has_failed = acceptance.evaluate(found, plan.request, has_converged)
  if has_converged and plan.request.minimal then
    gaps.explain_minimal(report, plan.request.minimal)
  end
  local failure
  report.batches = {}
  if not has_converged then
    failure = "the simulation did not converge"
  elseif has_failed then
    failure = "the plan is incomplete"
  else
    report.batches = plan_files.write(plan, o.out, o.batches, list)
  end
  for _, score in ipairs{ report.before, report.after, report.during } do
    json.array(score.below_min_in_sync_partitions)
  end
  json.array(report.batches)
  json.array(report.incomplete)
  return failure
end

---@param plan veena.KafkaPlan
---@param o table
---@param report table
function kafka.show_commands(plan, o, report)
  if not report.batches[1] then
    return
  end
  print("\n# BOOTSTRAP is a broker's HOST:PORT, and THROTTLE the bytes per second that a broker may copy.")
  print("# Repeat each --verify until every partition is complete. That also removes all throttles, so the")
  print("# first and the last command of a batch save and restore the standing ones.")
  io.write(script.format(plan, report.batches))
  if o.batches then
    local path = command_line.path(report.batches[1].file:match("^(.*)/") .. "/run.sh")
    print("\n# To run all of this: " .. command_line.format{ "sh", path })
  end
end

---@param files veena.KafkaFile[]
---@param field string the files that have it are counted, and the first one is the example
---@param format string
local function warn_about_batches(files, field, format)
  local found = {}
  for _, file in ipairs(files) do
    if file[field] then
      table.insert(found, file)
    end
  end
  if found[1] then
    warn(format, text.count(#found, "file"), found[1].file, found[1][field])
  end
end

---@param report table
function kafka.show_warnings(report)
  local unclean = math.max(report.after.unclean_elections, report.during and report.during.unclean_elections or 0)
  if unclean > 0 then
    warn("only an unclean election keeps %s online, which may lose acknowledged records",
      text.count(unclean, "partition"))
  end
  for _, batch in ipairs(report.batches) do
    if file_exists(batch.file .. ".throttles") then
      warn("%s.throttles is from an earlier plan, and the printed commands would restore its values; remove it " ..
        "unless that batch is unfinished", batch.file)
    end
  end
  warn_about_batches(report.batches, "excess", "the limits are exceeded in %s, such as %s, because %s")
  warn_about_batches(report.batches, "overfill",
    "a disk gets fuller than any is before or after the plan in %s, such as %s, where %s")
  for _, gap in ipairs(report.incomplete) do
    warn("the plan is incomplete: %s", gap)
  end
end

---@param o table
---@param failure string
function kafka.show_failure(o, failure)
  if o.out or o.batches then
    io.stderr:write(("%s was not written, because %s\n"):format(o.out or o.batches, failure))
  end
  if o.batches and file_exists(o.batches .. "/run.sh") then
    warn("%s still has the script of an earlier plan", o.batches)
  end
end

return kafka
