-- `veena status`: show one server, or compare all of them.

local EXIT = require "veena.client.exit_codes"
local cells = require "veena.records.cells"
local client = require "veena.client"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

-- The types of entries that a server is too old for, by server.
local function held_back(s)
  local facts, at = {}, {}
  for _, held in ipairs(s.held_back or {}) do
    at[held.by] = at[held.by] or { #facts + 1, 0 }
    at[held.by][2] = at[held.by][2] + 1
    local remedy = held.build == s.build and "restart that server without --max-entry-type"
      or "upgrade or remove that server"
    facts[at[held.by][1]] = { "HELD BACK", ("%d entry types by %s (%s); %s")
      :format(at[held.by][2], held.by, held.build ~= "" and held.build or "an old release", remedy) }
  end
  local types = s.entry_types or {}
  if types.build_max and types.max < types.build_max then
    facts[#facts + 1] = { "HELD BACK", ("by --max-entry-type %d on %s; remove it to finish the upgrade")
      :format(types.max, s.id) }
  end
  return facts
end

-- Those of a list of members that are dead, those that drain.
local function troubled(members)
  local dead, draining = {}, {}
  for _, m in ipairs(members) do
    dead[#dead + 1] = m.status ~= "alive" and m.id or nil
    draining[#draining + 1] = m.draining and m.id or nil
  end
  return dead, draining
end

local function named(count, what, ids)
  return ("%d %s%s"):format(count, what, #ids > 0 and (" (%s)"):format(table.concat(ids, " ")) or "")
end

---The status leaves the workers out, and counts a member as alive until it is marked dead. A terminal shows the counts
---of `veena health` instead.
---@type fun(c: table, s: table): string
local function count_live_members(c, s)
  local health = output.is_for_terminal() and s.members.alive > 0 and client.try(c.exchange, c, "GET", "/v1/health")
  local body = health and json.decode(health.body)
  if type(body) == "table" and body.members then
    return ("%d alive, %d down"):format(body.members.alive, body.members.down)
  end
  return ("%d alive"):format(s.members.alive)
end

---@type fun(s: table): integer?
local function read_contact_ms(s)
  if s.contact_ms and s.contact_ms >= 0 then
    return s.contact_ms
  end
  return nil
end

---@type fun(leader: string, s: table): string
local function show_leader(leader, s)
  if leader == "" then
    return "none known"
  end
  return ("%s (%s)"):format(leader, s.leader_addr)
end

---@type fun(ids: string[]): string
local function show_ids(ids)
  return table.concat(ids, " ")
end

-- With --all, a server that does not respond has only its `id` and this field.
kinds.declare("status", { fields = "error" })

local NODE_FACTS = kinds.columns("status", {
  cells.renamed("node", "id"),
  { name = "role" },
  cells.renamed("cluster", "cluster_id"),
  { name = "build" },
  { name = "leader", show = show_leader },
  { name = "term" },
  cells.renamed("index", "applied_index",
    function(applied, s) return ("%d applied, %d committed"):format(applied, s.commit_index) end),
  { name = "contact", read = read_contact_ms, show = function(ms) return ms .. " ms ago" end, placeholder = "none" },
  { name = "ready", show = output.yes_no },
  { name = "caught_up", show = output.yes_no },
})

local CLUSTER_FACTS = kinds.columns("status", {
  { name = "voters", show = show_ids },
  { name = "learners", show = show_ids },
  { name = "digest", show = function(digest) return ("%s at %d"):format(digest.value, digest.index) end },
  cells.renamed("up", "uptime_s", output.age_s),
})

local ROW = kinds.columns("status", {
  cells.renamed("node", "id"),
  { name = "role", read = function(s) return rawget(s, "role") or "unreachable" end },
  { name = "term" },
  cells.renamed("committed", "commit_index"),
  cells.renamed("applied", "applied_index"),
  { name = "contact_ms", title = "CONTACT-MS" },
  { name = "ready", show = output.yes_no },
  { name = "digest", show = function(digest) return digest.value end },
})

-- `rows`: the members, if there is something to say of one.
---@param s table the body of GET /v1/status
---@param rows table[]
---@param down string[] the members that are down, whether or not they are marked dead
---@param live string the count of the members that are alive
local function status_facts(s, rows, down, live)
  local stopped = s.stopped and s.stopped ~= "" and s.stopped or nil
  local members = s.members
  local dead, draining = troubled(rows)
  local facts = cells.facts(NODE_FACTS, s)
  table.insert(facts, { "members", ("%s, %s, %s"):format(live, named(members.dead, "dead", dead),
    named(members.draining, "draining", draining)) })
  table.move(cells.facts(CLUSTER_FACTS, s), 1, #CLUSTER_FACTS, #facts + 1, facts)
  if stopped then
    table.insert(facts, 3, { "STOPPED", stopped })
  end
  if down[1] then
    table.insert(facts, { "DOWN", table.concat(down, " ") .. "; see `veena members`" })
  end
  for _, fact in ipairs(held_back(s)) do
    facts[#facts + 1] = fact
  end
  for _, pause in ipairs(s.paused or {}) do
    facts[#facts + 1] = { "PAUSED", ("%s by %s: %s"):format(pause.kind, pause.author, pause.reason) }
  end
  for _, alarm in ipairs(s.alarms or {}) do
    facts[#facts + 1] = { "ALARM", ("%s: %s"):format(alarm.code, alarm.message) }
  end
  return facts
end

-- A server that has not joined a cluster has no summary.
---@param s table the body of GET /v1/status
---@return string[]
local function read_down(c, s)
  local answer = s.members.alive > 0 and c:exchange("GET", "/v1/summary")
  return answer and answer.status == 200 and json.decode(answer.body).down or {}
end

-- Policies run on the leader alone, so their faults are alarms there.
local function add_alarms_of_leader(c, s)
  for _, alarm in ipairs(c:from_leader("/v1/status").alarms) do
    local known = false
    for _, own in ipairs(s.alarms) do
      known = known or own.code == alarm.code and own.message == alarm.message
    end
    s.alarms[#s.alarms + 1] = not known and alarm or nil
  end
end

-- Asks every server that the members' list names, each at its own address: what they say, and the same as text.
local function status_of_all(c)
  local members = c:call("GET", "/v1/cluster/members")
  local all, raw = {}, {}
  for _, member in ipairs(members.members) do
    if member.kind ~= "broker" and member.kind ~= "worker" then
      local ok, s, answer = pcall(client.call, c:peer(member.addr), "GET", "/v1/status")
      if ok then
        all[#all + 1] = s
        raw[#raw + 1] = answer.body
      else
        all[#all + 1] = { id = member.id, error = type(s) == "table" and s.message or tostring(s) }
        raw[#raw + 1] = json.encode(all[#all]) .. "\n"
      end
    end
  end
  return all, raw
end

local function show_all(all)
  output.table(cells.table(ROW, all))
end

local function check_one_cluster(all)
  local first
  for _, s in ipairs(all) do
    if s.cluster_id and s.cluster_id:find("[^0]") then -- a server that is still joining has none
      first = first or s
      if s.cluster_id ~= first.cluster_id then
        client.fail(EXIT.FAILED, ("%s belongs to cluster %s and %s to cluster %s; stop the server that was "
          .. "bootstrapped again and let it join with an empty data directory")
          :format(first.id, first.cluster_id, s.id, s.cluster_id))
      end
    end
  end
end

return {
  name = "status",
  returns = "status",
  options = { { name = "all", kind = "flag", help = "Show one row for each server" } },
  about = "Show a node's role, progress and alarms",
  example = "veena status --all",
  run = function(c, call)
    if call.options.all then
      local all, raw = status_of_all(c)
      call.json_lines = true
      call.returns = "status[]"
      output.pages(call, all, raw, show_all)
      check_one_cluster(all)
      return
    end
    local body, answer = c:call("GET", "/v1/status")
    output.answer(call, body, answer, function(s)
      if s.role ~= "leader" then
        add_alarms_of_leader(c, s)
      end
      local all_well = s.members.dead == 0 and s.members.draining == 0
      local rows = all_well and {} or c:call("GET", "/v1/cluster/members").members
      output.facts(status_facts(s, rows, read_down(c, s), count_live_members(c, s)))
    end)
  end,
}
