-- Topics, members, assignments and their lists as Lua values. They print through the commands that show the same data.

local EXIT = require "veena.exit_codes"
local arguments = require "veena.repl.arguments"
local client = require "veena.client"
local columns = require "veena.commands.columns"
local command = require "veena.command"
local desired = require "veena.commands.desired_state"
local guard = require "veena.commands.guard"
local http = require "veena.http"
local json = require "veena.json"
local options = require "veena.options"
local output = require "veena.output"
local rows = require "veena.repl.rows"
local selector = require "veena.selector"
local verbs = require "veena.verbs"
local worker_names = require "veena.commands.worker_names"

local SHOWN_MAX = 1000

local records = {}

local Record, List, Assignment = { __name = "record" }, { __name = "list" }, {}

-- ---- columns as fields ----

local is_users_field = {} ---@type table<string, boolean>

---A variable that gets a table constructor holds no record, as `total` in `total.leaders = (total.leaders or 0) + 1`.
---@param text string
---@param variable string empty if the table is the value of an index or a call
---@return boolean
local function is_own_table(text, variable)
  return variable ~= "" and text:find("%f[%w_.]" .. variable .. "%s*=%s*{") ~= nil
end

---Finds the fields that the code starts for itself, as `m.leaders = (m.leaders or 0) + 1` does. Such code relies on
---nil, so the column of that name is no field for it. An assignment's `leader` was a field before the others.
---@param text string
---@param is_alone boolean? forget the code that came before
function records.note_own_fields(text, is_alone)
  if is_alone then
    is_users_field = {}
  end
  for variable, name in text:gmatch("([%w_]*)%.([%l_]+)%s*=[^=]") do
    local is_tested = text:find("%." .. name .. "%s+or%s") or text:find("not%s+[%w_.%[%]]+%." .. name .. "%f[^%w_]")
      or text:find("%." .. name .. "%s*[=~]=%s*nil")
    if is_tested and name ~= "leader" and not is_own_table(text, variable) then
      is_users_field[name] = true
    end
  end
end

---@type fun(list: veena.Column[], record: table, name: any): any
local function derive(list, record, name)
  if is_users_field[name] then
    return nil
  end
  return columns.derive(list, record, name)
end

-- ---- assignments ----

-- The columns are not stored, so that an assignment still encodes as the API returned it.
---@param key any
---@return any
function Assignment.__index(self, key)
  return derive(columns.PARTITION, self, key)
end

-- For each record or assignment, the names of the fields that the user has added. A command's table would hide them.
local extended = setmetatable({}, { __mode = "k" })

---@param key any
---@param value any
local function add_field(self, key, value)
  extended[self] = extended[self] or {}
  extended[self][key] = true
  rawset(self, key, value)
end
Assignment.__newindex, Record.__newindex = add_field, add_field

---@param value any
---@return table<any, true>
function records.added_fields(value)
  return extended[value] or {}
end

local function mark_assignment(value)
  if type(value) == "table" and not getmetatable(value) and value.owner_id and value.partition then
    setmetatable(value, Assignment)
  end
  return value
end

local Member = { __index = function(self, key) return derive(columns.MEMBER, self, key) end }

-- Gives the fields of its columns to a command's result that is a member or an assignment, or to those in its list.
---@param verb table
---@param value any
function records.mark_result(verb, value)
  if verb.name == "members get" then
    setmetatable(value, Member)
  elseif verb.name == "policy set" and value.params then
    setmetatable(value, { __index = value.params })
  end
  mark_assignment(value)
  for _, item in ipairs(type(value) == "table" and value or {}) do
    mark_assignment(item)
  end
end

-- ---- records ----

local COLUMNS_OF = { members = columns.MEMBER, topics = columns.TOPIC, assignments = columns.PARTITION }

-- The columns of a record or an assignment.
---@param value any
---@return veena.Column[]
function records.columns(value)
  local metatable = getmetatable(value)
  if metatable == Record then
    return COLUMNS_OF[value.plural]
  elseif metatable == Assignment then
    return columns.PARTITION
  elseif metatable == Member then
    return columns.MEMBER
  end
  return {}
end

-- A field hides a method of the same name; `call` still reaches the method.
---@param key any
---@return any
function Record.__index(self, key)
  local record = rawget(self, "record")
  local value = record[key]
  if value == nil then
    value = derive(COLUMNS_OF[rawget(self, "plural")], record, key)
  end
  if value ~= nil then
    return value
  end
  return rawget(self, "methods")[key]
end

-- The fields of the API's record, and those that the user has added.
---@return function, table
function Record.__pairs(self)
  local fields = {}
  for name, value in pairs(self.record) do
    fields[name] = value
  end
  for name in pairs(records.added_fields(self)) do
    fields[name] = self[name]
  end
  return next, fields
end

function Record.__repl(self)
  self.display(self.record)
end

-- `plural` is the command that lists such records. `t.alter{...}` works like `t:alter{...}`.
local function new_record(record, plural, display, functions)
  local methods = {}
  local self = setmetatable({ record = record, plural = plural, methods = methods, display = display }, Record)
  rows.mark_record(self)
  functions = functions or {}
  function functions.call(name, ...)
    if not functions[name] then
      client.fail(EXIT.USAGE, ("no method %q"):format(tostring(name)))
    end
    return functions[name](...)
  end
  for name, fn in pairs(functions) do
    methods[name] = function(...)
      return fn(select(getmetatable((...)) == Record and 2 or 1, ...))
    end
  end
  return self
end

-- Whether the value is one of the REPL's topics, members or lists, whose fields are not stored in the table itself.
---@param value any
---@return boolean
function records.is_wrapper(value)
  return getmetatable(value) == Record or getmetatable(value) == List
end

---@param value any
---@return boolean
function records.is_assignment(value)
  return getmetatable(getmetatable(value) == Record and value.record or value) == Assignment
end

-- The methods of a record, by name.
---@param value any
---@return table<string, function>
function records.methods(value)
  return getmetatable(value) == Record and value.methods or {}
end

-- Returns the command that lists records like `value`, and the API's record. Nil if the user has added a field.
---@param value any
---@return string? plural
---@return table? record
function records.kind_of(value)
  if extended[value] then
    return nil
  elseif getmetatable(value) == Assignment then
    return "assignments", value
  elseif getmetatable(value) == Record then
    return value.plural, value.record
  end
end

-- ---- lists ----

-- Pages are fetched as they are read: `for i, t in ipairs(topics())`, `#topics()`, `topics()[3]`.
local function fetch(self, wanted)
  while not self.done and #self.items < wanted do
    local page = self.client:call("GET", client.path(self.path, self.query))
    for _, record in ipairs(selector.filter(page[self.plural], self.terms)) do
      self.items[#self.items + 1] = self.make(record)
    end
    self.query.page_token = page.next_page_token
    self.done = (page.next_page_token or "") == ""
  end
end

---@param key any
---@return any
function List.__index(self, key)
  if math.type(key) == "integer" then
    fetch(self, key)
    return self.items[key]
  end
end

-- table.sort, table.insert and table.remove work on the list.
---@param key any
---@param value any
function List.__newindex(self, key, value)
  if math.type(key) == "integer" then
    fetch(self, math.huge)
    self.items[key], self.is_edited = value, true
  else
    rawset(self, key, value)
  end
end

---@return integer
function List.__len(self)
  fetch(self, math.huge)
  return #self.items
end

---@return function, table, integer
function List.__pairs(self)
  return ipairs(self)
end

-- Returns the items that the prompt prints, and a remark if there are more. Nil for any other value.
---@param value any
---@return table[]? items
---@return string? remark
function records.first_items(value)
  if getmetatable(value) ~= List then
    return nil
  end
  fetch(value, SHOWN_MAX)
  local items = table.move(value, 1, math.min(#value.items, SHOWN_MAX), 1, {})
  local has_more = not value.done or #value.items > #items
  return items, has_more and ("showing the first %d; the command `%s` lists all"):format(#items, value.plural) or nil
end

local function new_list(c, path, query, make)
  local terms = selector.extract(query, (query.tag or path:find("members$")) and "tag" or "label")
  local list = setmetatable({ client = c, path = path, query = query, terms = terms, plural = path:match("%a+$"),
    make = make, items = {} }, List)
  rows.mark_list(list)
  return list
end

local function show_fields(record)
  local facts = {}
  for name, value in pairs(record) do
    facts[#facts + 1] = { name, type(value) == "table" and json.encode(value) or value }
  end
  table.sort(facts, function(a, b) return a[1] < b[1] end)
  output.facts(facts)
end

local function new_assignment(record)
  return new_record(mark_assignment(record), "assignments", show_fields)
end

-- `change` has the fields of PATCH /v1/topics/NAME, or is that request's JSON text. Returns false for a dry run.
local function alter_topic(c, name, change, ...)
  local path, verb = client.topic_path(name), assert(verbs.find("topics alter"))
  local is_text = type(change) == "string"
  local body = arguments.merge(verb, not is_text and change or nil, ...)
  local is_dry_run = body.dry_run or body["dry-run"]
  local call = { global = c.global, options = { ["dry-run"] = is_dry_run } }
  body.dry_run, body["dry-run"] = nil, nil
  if is_text and next(body) then
    arguments.refuse(verb, "pass the change as a table or as JSON text, not both")
  end
  for field, value in pairs(body) do
    body[field] = type(value) == "string" and options.integer(field, value) or value
  end
  if desired.trim_topic_change(c, name, body) then
    return not is_dry_run
  end
  local request = { method = "PATCH", path = path, body = body, what = "altering topic " .. name,
    may_stop_writes = true }
  local fields = body
  if is_text then
    request.body = change
    fields = json.decode(change)
  end
  if type(fields) == "table" then
    request.topic_fields = fields
    if type(fields.labels) == "table" then
      request.state = { topic_labels = { [name] = fields.labels } }
    end
  end
  if guard.admit(c, call, verb.effects, request) then
    guard.send(c, request)
  end
  return not is_dry_run
end

-- A topic keeps its client, so its methods reach the same cluster after a switch of context.
local function new_topic(c, record)
  local path = client.topic_path(record.name)
  return new_record(record, "topics", function(t) verbs.find("topics get").show(t, c) end, {
    alter = function(...)
      if alter_topic(c, record.name, ...) then
        return new_topic(c, (c:call("GET", path)))
      end
    end,
    delete = function(...)
      local verb = assert(verbs.find("topics delete"))
      command.call(verb, c, arguments.read(verb, c.global, record.name, ...))
    end,
    assignments = function(...)
      arguments.limit("t:assignments", 0, ...)
      return new_list(c, path .. "/assignments", {}, new_assignment)
    end,
  })
end

local function new_member(record)
  return new_record(record, "members", verbs.find("members get").show)
end

---@param session table
---@param env table
function records.add(session, env)
  function env.topic(name, ...)
    arguments.limit("topic", 1, name, ...)
    return new_topic(session.client, (session.client:call("GET", client.topic_path(rows.name_of(name) or name))))
  end
  function env.member(id, ...)
    arguments.limit("member", 1, id, ...)
    id = rows.name_of(id) or id
    if type(id) == "string" then
      id = worker_names.resolve(session.client, id)
    end
    return new_member((session.client:call("GET", "/v1/cluster/members/" .. http.escape(id))))
  end
  function env.topics.run(...)
    local c, filters = session.client, arguments.merge(env.topics.verb, ...)
    return new_list(c, "/v1/topics", filters, function(record) return new_topic(c, record) end)
  end
  function env.members.run(...)
    return new_list(session.client, "/v1/cluster/members", arguments.merge(env.members.verb, ...), new_member)
  end
  env.topics.list.run, env.members.list.run = env.topics.run, env.members.run
  local get_topic, get_verb = env.topic, env.topics.get.verb
  function env.topics.get.run(name, second, ...)
    local is_count = math.type(second) == "integer" -- as in topics.get(line:gsub(" ", ""))
    return get_topic(arguments.read(get_verb, session.global, name, not is_count and second or nil, ...).args[1])
  end
  -- The view that policies see, with its methods: cluster():load("b7").
  function env.cluster(...)
    arguments.limit("cluster", 0, ...)
    return require("veena.spec").cluster((require "veena.live_state"(session.client)))
  end
  session.readers = { [env.topic] = true, [env.member] = true, [env.cluster] = true } -- Completion may call these.
end

return records
