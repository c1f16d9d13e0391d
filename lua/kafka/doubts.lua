-- Find reasons in Kafka's files to doubt that a plan does what was requested.
--
-- The plan covers only the partitions that --from lists, and ACLs or a filter can hide some from that list. A doubt
-- counts only if it bears on the request: a list that lacks topics is harmless unless a broker is to be emptied.
-- Missing evidence is not a doubt: log directories that have failed, or that --sizes lacks, count like no --sizes.

local text = require "veena.kafka.text"

local doubts = {}

local SAVE_AGAIN = "save the files again, for all topics and as a user who may describe them"

---@param ids string[]
---@param wanted string
---@return boolean
local function contains(ids, wanted)
  for _, id in ipairs(ids) do
    if id == wanted then
      return true
    end
  end
  return false
end

---Compares a broker's log directories with the list of partitions, in both directions. A reassignment in progress
---explains a difference, and makes the plan incomplete by itself.
---@param fleet veena.KafkaFleet
---@param id string
---@param disks veena.KafkaDisks
---@return string[] unlisted replicas that only the log directories have
---@return boolean is_partial only the list has some replica that is in sync
local function compare_replicas(fleet, id, disks)
  local is_stored = text.set_of(disks.replicas)
  local is_explained = {}
  local unlisted = {}
  local is_partial = false
  for _, p in ipairs(fleet.partitions) do
    if p.is_reassigning or contains(p.replicas, id) then
      local name = text.log_name_of(p)
      is_explained[name] = true
      if p.in_sync[id] and not p.is_reassigning and not is_stored[name] then
        is_partial = true
      end
    end
  end
  for _, name in ipairs(disks.replicas) do
    if not is_explained[name] then
      is_explained[name] = true -- A replica that is moving between two directories is in both.
      table.insert(unlisted, name)
    end
  end
  return unlisted, is_partial
end

---Returns a partition that the files know, that --from lacks, and of which the broker's log directories say nothing.
---@param fleet veena.KafkaFleet
---@param disks? veena.KafkaDisks
---@param is_partial boolean they lack a listed replica, because of a filter for topics or because one was deleted
---@return string? name
local function find_unknown_partition(fleet, disks, is_partial)
  if not disks or disks.error then
    return fleet.gap_example or fleet.unlisted_example
  elseif is_partial then
    return fleet.gap_example
  end
  return nil
end

---@param plan veena.KafkaPlan
---@param add veena.AddGap
local function check_drains(plan, add)
  local fleet = plan.fleet
  for _, id in ipairs(plan.request.drained) do
    local disks = fleet.disks[id]
    local unlisted = {}
    local is_partial = false
    if disks then
      unlisted, is_partial = compare_replicas(fleet, id, disks)
    end
    local unknown = find_unknown_partition(fleet, disks, is_partial)
    if unlisted[1] then
      add({ code = "unlisted", subject = id },
        "broker %s keeps %s that --sizes shows and --from does not, such as %s; %s", id,
        text.count(#unlisted, "replica"), unlisted[1], SAVE_AGAIN)
    elseif unknown then
      add({ code = "unlisted", subject = id },
        "broker %s may keep replicas of partitions that --from lacks, such as %s; %s", id, unknown, SAVE_AGAIN)
    end
  end
end

---@param plan veena.KafkaPlan
---@param add veena.AddGap
local function check_targets(plan, add)
  local received = {}
  for _, change in ipairs(plan.changes) do
    for _, id in ipairs(change.added) do
      received[id] = (received[id] or 0) + 1
    end
  end
  for _, broker in ipairs(plan.fleet.brokers) do
    local id = broker.id
    local disks = plan.fleet.disks[id]
    if received[id] and disks and disks.error then
      add({ code = "failed-disk", subject = id }, "broker %s would receive %s although one of its log directories " ..
        "has failed; repair it, or add --drain %s", id, text.count(received[id], "replica"), id)
    end
  end
end

---@param plan veena.KafkaPlan
---@param add veena.AddGap
local function check_constraints(plan, add)
  local count = 0
  local example
  for _, change in ipairs(plan.changes) do
    if change.partition.settings.has_constraints and (change.added[1] or change.removed[1]) then
      count = count + 1
      example = example or text.name_of(change.partition)
    end
  end
  if example then
    add({ code = "constraints" }, "%s would move without regard to confluent.placement.constraints, such as %s; " ..
      "check that the new replicas meet them, for example with a rule", text.count(count, "partition"), example)
  end
end

---To Kafka, `east` and `East` are two racks. If they are one place, two replicas of a partition would fail together.
---@param plan veena.KafkaPlan
---@param add veena.AddGap
local function check_rack_names(plan, add)
  local first_with = {}
  local is_seen = {}
  for _, broker in ipairs(plan.brokers) do
    local rack = broker.tags.rack
    if rack and not is_seen[rack] then
      is_seen[rack] = true
      local key = rack:lower():gsub("\u{A0}", ""):gsub("%s", "")
      local first = first_with[key]
      if first then
        add({ code = "rack-names" }, "broker %s has the rack '%s', and broker %s has '%s'; if that is one rack, " ..
          "spell it alike in --members, and in Kafka's broker.rack", first.id, first.tags.rack, broker.id, rack)
      else
        first_with[key] = broker
      end
    end
  end
end

---@param plan veena.KafkaPlan
---@param add veena.AddGap
function doubts.find(plan, add)
  check_drains(plan, add)
  check_targets(plan, add)
  check_constraints(plan, add)
  check_rack_names(plan, add)
end

return doubts
