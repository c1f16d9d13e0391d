-- A command that names a desired state succeeds if that state already holds, so that a script can run twice.
--
-- The API refuses such a request. Its error code does not prove the state: `child_not_found` also means a mistyped
-- name, and `already_attached` ignores the delay. So each command has a check, which reads the state from the leader.

local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.text.output"
local topic_kinds = require "veena.commands.topic_kinds"

local desired = {}

---@class desired.Finding
---@field text string what already holds
---@field record? table what the command returns after a change

---@alias desired.Check fun(c: table, call: table): desired.Finding?

local function read(c, path)
  return (c:call("GET", client.path(path, { consistency = "leader" })))
end

local function read_topic(c, name)
  return read(c, client.topic_path(name))
end

local function read_assignment(c, name)
  local topic, partition = changes.split_partition(name or "")
  return partition and read(c, client.topic_path(topic, "partitions", partition))
end

-- Prints the finding as the command's result.
---@param call table
---@param finding desired.Finding
function desired.report(call, finding)
  local record = finding.record
  if call.options["dry-run"] then
    record = { dry_run = true, would = true, intents = json.array{}, reasons = json.array{} }
  end
  output.answer(call, record, { body = record and json.encode(record) .. "\n" or "" }, function()
    print(("%s; nothing %s changed"):format(finding.text, call.options["dry-run"] and "would be" or "was"))
  end)
end

-- ---- the checks ----

local function has_live_leader(a)
  return a.owner_id ~= "" and a.condition.state ~= "offline"
end

local function is_moving(a)
  for _, replica in ipairs(a.replicas or {}) do
    if replica.coming or replica.replaces then
      return true
    end
  end
  return a.target_id ~= nil
end

local function holders_of(a)
  local ids, is_holder = {}, {}
  for i, replica in ipairs(a.replicas or { { id = a.owner_id } }) do
    ids[i], is_holder[replica.id] = replica.id, true
  end
  return ids, is_holder
end

---@type desired.Check
function desired.leader(c, call)
  local id = call.args[2]
  local a = id and read_assignment(c, call.args[1])
  if a and a.owner_id == id and has_live_leader(a) and not a.target_id then
    return { text = ("%s is already the leader of %s"):format(id, call.args[1]), record = a }
  end
end

---@type desired.Check
function desired.elected(c, call)
  local a = not call.options.all and read_assignment(c, call.args[1])
  if a and has_live_leader(a) then
    return { text = ("%s already has a live leader, %s"):format(call.args[1], a.owner_id), record = a }
  end
end

---@type desired.Check
function desired.moved(c, call)
  local a, target, o = read_assignment(c, call.args[1]), call.args[2], call.options
  if not a or is_moving(a) or (o.pin and not a.pinned) or (o.unpin and a.pinned) then
    return nil
  end
  local _, is_holder = holders_of(a)
  if not is_holder[target] or is_holder[o.from or false] then
    return nil
  end
  for _, id in pairs{ o.from, o["instead-of"] } do
    if not desired.is_removed(c, id) then
      read(c, "/v1/cluster/members/" .. http.escape(id)) -- This fails for a mistyped id.
    end
  end
  local role = a.owner_id == target and ""
    or (", and %s keeps its replica and leads (`veena leader` changes the leader)"):format(a.owner_id)
  return { text = ("%s already %s %s%s"):format(target, topic_kinds.of(a).holds, call.args[1], role), record = a }
end

---@type desired.Check
function desired.not_moving(c, call)
  local a = not call.options.all and read_assignment(c, call.args[1])
  if a and a.owner_id ~= "" and not is_moving(a) then
    return { text = ("%s is on %s, and is not moving"):format(call.args[1], table.concat((holders_of(a)), ", ")) }
  end
end

local function has_link(child, o)
  local link = child.remote
  if not link then
    return not (o.remote or o["remote-topic"] or o.from or o.lanes)
  end
  return link.name == o.remote and link.topic == (o["remote-topic"] or child.parent)
    and (link.from or "attach") == (o.from or "attach") and (not o.lanes or o.lanes == (link.lanes or 1))
end

---@type desired.Check
function desired.attached(c, call)
  local parent, child = call.args[1], read_topic(c, call.args[2])
  if child.parent == parent and (child.fanout_delay_ms or 0) == (call.options["delay-ms"] or 0)
    and has_link(child, call.options) then
    return { text = ("%s is already attached to %s"):format(child.name, parent),
      record = child.remote and child or read_topic(c, parent) }
  end
end

-- A child of another topic suggests that the parent's name is mistyped.
---@type desired.Check
function desired.detached(c, call)
  local parent, child = read_topic(c, call.args[1]), read_topic(c, call.args[2])
  if (child.parent or "") == "" and child.name ~= parent.name then
    return { text = ("%s is not attached to %s"):format(child.name, parent.name) }
  end
end

-- Only an id that was a member has a tombstone.
---@param c table
---@param id string
---@return boolean
function desired.is_removed(c, id)
  local answer = c:send("GET", client.path("/v1/cluster/members/" .. http.escape(id), { consistency = "leader" }))
  return answer.status == 404 and json.decode(answer.body).removed == true
end

---@type desired.Check
function desired.decommissioned(c, call)
  if not call.options.cancel and desired.is_removed(c, call.args[1]) then
    return { text = call.args[1] .. " has already been removed" }
  end
end

-- The member record of a removed server stays while it holds data.
---@type desired.Check
function desired.server_removed(c, call)
  local id = call.args[1]
  for _, server in ipairs(read(c, "/v1/cluster/servers")) do
    if server.id == id then
      return nil
    end
  end
  if desired.is_removed(c, id) then
    return { text = id .. " has already been removed" }
  elseif read(c, "/v1/cluster/members/" .. http.escape(id)).kind == "server" then
    local decommission = command_line.hint("decommission", id)
    return { text = ("%s has already left Raft, and %s removes its member"):format(id, decommission) }
  end
end

---@type desired.Check
function desired.raft_leader(c, call)
  local id = call.args[1]
  for _, server in ipairs(id and read(c, "/v1/cluster/servers") or {}) do
    if server.id == id and server.leader then
      return { text = id .. " is already the leader", record = { leader = id } }
    end
  end
end

local function has_labels(t, labels)
  for key, value in pairs(labels or {}) do
    if (t.labels or {})[key] ~= (value ~= json.null and value or nil) then
      return false
    end
  end
  return true
end

-- The API refuses a whole change of a topic if it repeats the partition count, so this removes that field.
---@param c table
---@param name string
---@param change table the fields of the request
---@return desired.Finding? finding if the other fields hold too
function desired.trim_topic_change(c, name, change)
  local t = change.partitions and read_topic(c, name)
  if not t or t.partitions ~= change.partitions then
    return nil
  end
  change.partitions = nil
  change.without_pause = nil
  local holds, defaults = has_labels(t, change.labels) and not t.min_in_sync_wanted, {}
  for _, option in ipairs(require "veena.topic_options") do
    defaults[option.name] = option.default
  end
  for field, value in pairs(change) do
    holds = holds and (field == "labels" or t[field] == value or t[field] == nil and defaults[field] == value)
  end
  if holds or not next(change) then
    t.partition_stats, t.schema, t.schema_version, t.partial = nil, nil, nil, nil
    return { record = t, text = ("%s already has %d partition%s%s"):format(name, t.partitions,
      t.partitions == 1 and "" or "s", next(change) and " and those settings" or "") }
  end
end

-- ---- the rule ----

local CONFLICTS = { [400] = true, [404] = true, [409] = true }

-- Makes a command succeed if its check `already` finds the state. A real run checks only after a refusal, so that it
-- needs no further request or permission the first time.
---@param verb table
function desired.add_to(verb)
  local run, check = verb.run, verb.already
  if not check then
    return
  end
  function verb.run(c, call)
    local finding = call.options["dry-run"] and client.try(check, c, call)
    if finding then
      return desired.report(call, finding)
    end
    local ok, result = pcall(run, c, call)
    if ok then
      return result
    end
    local is_conflict = type(result) == "table" and result.answer and CONFLICTS[result.answer.status]
    finding = is_conflict and client.try(check, c, call) or nil
    if not finding then
      error(result, 0)
    end
    desired.report(call, finding)
  end
end

return desired
