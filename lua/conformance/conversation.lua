-- What one broker process and veena have sent each other, as the broker's proxy saw it.
--
-- A request is recorded when it reaches the proxy, which is after the broker sent it. A response is recorded when it
-- leaves the proxy, which is before the broker has read it. So the broker knows at most what is recorded here, and at
-- least what its own requests show. Checks that rely on these two bounds alone do not depend on the machine's speed.

local http_parser = require "veena.conformance.http_parser"
local json = require "veena.json"
local loop = require "veena.member.loop"

---@class conformance.Request
---@field path string
---@field kind string "register", "report", "confirm", "watch", or the last word of the path
---@field method string
---@field query table<string, string>
---@field headers table<string, string>
---@field body table
---@field at number
---@field conversation conformance.Conversation
---@field journal conformance.Journal? that of its session
---@field status integer? that of its response, once that has been delivered
---@field response table?
---@field list string[]? the lines of a watch, up to `synced`
---@field is_synced boolean?
---@field connection table state that lasts as long as its connection

---@class conformance.State one version of a partition's assignment
---@field version number
---@field owner string
---@field epoch integer the log epoch
---@field in_sync table<string, boolean>? nil without replicas
---@field has_eligible boolean?
---@field replicas table<string, boolean>? nil in the response to a report
---@field move_id integer?
---@field index integer? that of its watch line
---@field at number? when it was delivered

---@class conformance.Lease
---@field ends number the latest time to which the broker may count it
---@field revoked integer the index that the watch must have reached
---@field held integer assignments up to this version may not be served

---@class conformance.Told what a process knows of one partition
---@field states conformance.State[] in the order of their delivery
---@field confirmed table<integer, boolean> the epochs in which veena has accepted a report
---@field reports { at: number, epoch: integer, version: integer }[] each version that the broker has named
---@field versions table<number, boolean> every version that it has been sent
---@field checked integer? the last version whose high watermark was checked
---@field pending table<string, { at: number, version: integer }> by follower, the first report that can add it

---@class conformance.Journal what one cluster has told the process
---@field cluster string
---@field index integer
---@field begun integer? the index of the last watch line that announced more lines
---@field leases conformance.Lease[]
---@field partitions table<string, conformance.Told> by key
---@field registered_at integer? the index of its first registration
---@field left_at number? when the broker first used a session of another cluster
---@field was_held boolean? it has been in a recovery hold
---@field listed table<string, boolean> the keys in the broker's inventories
---@field has_inventory boolean? a complete one was sent

---@class conformance.Conversation
---@field journals table<string, conformance.Journal> by cluster id
---@field sessions table<string, conformance.Journal>
---@field newest conformance.Journal? that of the last registration
---@field features table<string, boolean> those that veena has accepted
---@field last table<string, conformance.Request> by kind
---@field requests conformance.Request[]
---@field has_crashed boolean? the process was killed while it was serving
---@field is_opaque boolean? some traffic could not be parsed, so the record is incomplete
---@field on_request fun(request: conformance.Request, journal: conformance.Journal?)
---@field on_response fun(request: conformance.Request, body: table, cluster: string)
local Conversation = {}
Conversation.__index = Conversation

local conversation = {}

local KINDS = { ["/v1/cluster/members"] = "register", ["/v1/replicas/fetch"] = "report" }

---@param on_request fun(request: conformance.Request, journal: conformance.Journal?)
---@param on_response fun(request: conformance.Request, body: table, cluster: string)
---@return conformance.Conversation
function conversation.new(on_request, on_response)
  return setmetatable({ journals = {}, sessions = {}, features = {}, last = {}, requests = {}, on_request = on_request,
    on_response = on_response }, Conversation)
end

---@param name table with `topic`, `topic_id` and `partition`
---@return string
function conversation.key_of(name)
  return ("%s-%s-%s"):format(name.topic, name.topic_id, name.partition)
end

---@param journal conformance.Journal
---@param key string
---@return conformance.Told
function conversation.told(journal, key)
  journal.partitions[key] = journal.partitions[key] or { states = {}, confirmed = {}, reports = {}, pending = {},
    versions = {} }
  return journal.partitions[key]
end

---@param a table an assignment
---@param index integer?
---@return conformance.State
function conversation.state_of(a, index)
  local state = { version = a.version, owner = a.owner_id, epoch = a.log_epoch or a.leader_epoch or 0, index = index,
    move_id = a.move_id, in_sync = a.replicas and {}, replicas = {} }
  for _, replica in ipairs(a.replicas or {}) do
    state.replicas[replica.id], state.in_sync[replica.id] = true, replica.in_sync or nil
    state.has_eligible = state.has_eligible or replica.eligible
  end
  return state
end

local function decode(text)
  local value = json.decode(text)
  return type(value) == "table" and value or {}
end

local function set_of(list)
  local set = {}
  for _, item in ipairs(list or {}) do
    set[item] = true
  end
  return set
end

local function journal_of(self, cluster)
  self.journals[cluster] = self.journals[cluster] or
    { cluster = cluster, index = 0, leases = {}, partitions = {}, listed = {} }
  return self.journals[cluster]
end

local function add_state(journal, name, state)
  state.at = loop.now()
  local told = conversation.told(journal, conversation.key_of(name))
  told.states[#told.states + 1], told.versions[state.version] = state, true
end

local function record_line(journal, watch, line)
  local event = decode((line:gsub("^data: ?", "")))
  if watch.query.initial and not watch.is_synced then
    watch.list, watch.is_synced = watch.list or {}, event.op == "synced"
    table.insert(watch.list, line)
  end
  if event.domain == "assignments" and event.op == "put" then
    add_state(journal, event.record, conversation.state_of(event.record, event.index))
  elseif event.domain == "assignments" then -- A deletion carries the last record, and comes after it.
    add_state(journal, event.record, { version = event.record.version + 0.5, owner = "", epoch = 0, replicas = {},
      index = event.index })
  end
  if event.index and event.op ~= "error" and not event.more then
    journal.index = math.max(journal.index, event.index)
  elseif event.more then
    journal.begun = event.index
  end
end

local function record_results(journal, request, results)
  for i, result in ipairs(results) do
    local report = request.body.reports[i]
    conversation.told(journal, conversation.key_of(report)).versions[result.version or 0] = true
    if result.leader_epoch == report.leader_epoch and result.version then
      local told = conversation.told(journal, conversation.key_of(report))
      told.confirmed[report.leader_epoch] = told.confirmed[report.leader_epoch] or not result.code
      if (told.states[#told.states] or {}).version ~= result.version or told.states[#told.states].index then
        add_state(journal, report, { version = result.version, epoch = result.leader_epoch,
          owner = (request.headers["x-veena-session"] or ""):match("^[^:]*"), in_sync = set_of(result.in_sync),
          has_eligible = (result.eligible or {})[1] ~= nil })
      end
    end
  end
end

local function record_response(self, journal, request, body)
  request.response = body
  -- A server that is joining may forward a request before it knows its cluster's id.
  journal = request.kind == "register" and body.cluster_id and journal_of(self, body.cluster_id) or
    request.journal or journal
  if request.kind == "register" and body.session then
    self.sessions[body.session], self.features = journal, set_of(body.features)
    self.newest, journal.left_at, journal.registered_at = journal, nil, journal.registered_at or body.index
  end
  if body.lease_ms and (request.kind == "register" or request.kind == "heartbeat") then
    journal.was_held = journal.was_held or body.recovery ~= nil
    journal.leases[#journal.leases + 1] = not body.rolled_back and { ends = request.at + body.lease_ms / 1000,
      revoked = body.revoked_index or 0, held = (body.recovery or {}).index or 0 } or nil
  elseif request.kind == "report" and body.reports then
    record_results(journal, request, body.reports)
  elseif request.kind == "confirm" and body.confirmed and body.assignment then
    add_state(journal, body.assignment, conversation.state_of(body.assignment))
  end
  self.on_response(request, body, journal.cluster)
end

local function record_request(self, request)
  local journal = self.sessions[(request.headers["x-veena-session"] or ""):match(":(.*)")]
  self.last[request.kind], request.conversation, request.journal = request, self, journal
  table.insert(self.requests, request)
  for _, other in pairs(journal and journal == self.newest and self.journals or {}) do
    other.left_at = other ~= journal and (other.left_at or request.at) or nil
  end
  for _, report in ipairs(journal and request.kind == "report" and request.body.reports or {}) do
    local named = conversation.told(journal, conversation.key_of(report)).reports
    if report.version and report.version > (named[#named] or { version = 0 }).version then
      named[#named + 1] = { at = request.at, epoch = report.leader_epoch, version = report.version }
    end
  end
  if journal and request.kind == "inventory" then
    for _, item in ipairs(request.body.partitions or {}) do
      journal.listed[conversation.key_of(item)] = true
    end
    journal.has_inventory = journal.has_inventory or request.body.complete
  end
  self.on_request(request, journal)
end

local function new_request(head, connection)
  local method, path, query = head.line:match("^(%u+) ([^?%s]*)%??(%S*)")
  local request = { method = method, path = path, query = {}, headers = head.headers, body = {}, at = loop.now(),
    kind = KINDS[path] or path:match("^/v1/(confirm)/") or path:match("[^/]*$"), connection = connection }
  for name, value in query:gmatch("([^&=]+)=([^&]*)") do
    request.query[name] = value
  end
  return request
end

local function request_parser(self, waiting)
  local connection, parts = {}, {}
  return http_parser.new{
    head = function(head) waiting[#waiting + 1], parts = new_request(head, connection), {} end,
    body = function(bytes) parts[#parts + 1] = bytes end,
    finish = function()
      waiting[#waiting].body = decode(table.concat(parts))
      record_request(self, waiting[#waiting])
    end,
  }
end

local function response_parser(self, waiting)
  local journal, text
  return http_parser.new{
    head = function(head)
      journal, text = journal_of(self, head.headers["x-veena-cluster"] or ""), ""
      waiting[1].status = tonumber(head.line:match(" (%d+)"))
    end,
    body = function(bytes)
      text = text .. bytes
      if waiting[1].kind == "watch" then
        local from = 1
        while text:find("\n", from, true) do
          local to = text:find("\n", from, true)
          record_line(journal, waiting[1], text:sub(from, to - 1))
          from = to + 1
        end
        text = text:sub(from)
      end
    end,
    finish = function() record_response(self, journal, table.remove(waiting, 1), decode(text)) end,
  }
end

-- The time by which every lease that the broker has been granted is over.
---@return number
function Conversation:lease_end()
  local last = 0
  for _, journal in pairs(self.journals) do
    for _, lease in ipairs(journal.leases) do
      last = math.max(last, lease.ends)
    end
  end
  return last
end

-- The requests of this kind that arrived after this time.
---@param kind string
---@param from number?
---@return conformance.Request[]
function Conversation:sent(kind, from)
  local list = {}
  for _, request in ipairs(self.requests) do
    list[#list + 1] = request.kind == kind and request.at > (from or 0) and request or nil
  end
  return list
end

-- The keys in the broker's inventory, once it has sent a complete one.
---@return table<string, boolean>?
function Conversation:inventory()
  for _, journal in pairs(self.journals) do
    if journal.has_inventory then
      return journal.listed
    end
  end
end

-- Returns the observer of one connection. veena itself rejects a malformed request, so that only ends the checks.
---@return fun(direction: "request"|"response", bytes: string)
function Conversation:tap()
  local waiting = {}
  local parsers = { request = request_parser(self, waiting), response = response_parser(self, waiting) }
  return function(direction, bytes)
    local ok, is_http = pcall(parsers[direction], bytes)
    self.is_opaque = self.is_opaque or not (ok and is_http)
  end
end

return conversation
