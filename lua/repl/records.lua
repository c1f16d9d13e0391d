-- Topics, members and their lists as Lua values. They print through the commands that show the same data.

local EXIT = require "veena.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local command = require "veena.command"
local http = require "veena.http"
local json = require "veena.json"
local options = require "veena.options"
local output = require "veena.output"
local selector = require "veena.selector"
local verbs = require "veena.verbs"

local SHOWN_MAX = 1000

local records = {}

local Record, List = { __name = "record" }, { __name = "list" }

-- A field hides a method of the same name; `call` still reaches the method.
---@param key any
---@return any
function Record.__index(self, key)
  local value = rawget(self, "record")[key]
  if value ~= nil then
    return value
  end
  return rawget(self, "methods")[key]
end

function Record.__repl(self)
  self.display(self.record)
end

local function new_record(record, display, methods)
  methods = methods or {}
  function methods.call(self, name, ...)
    if not methods[name] then
      client.fail(EXIT.USAGE, ("no method %q"):format(tostring(name)))
    end
    return methods[name](self, ...)
  end
  return setmetatable({ record = record, methods = methods, display = display }, Record)
end

---@param value any
---@return boolean
function records.is_record(value)
  return getmetatable(value) == Record
end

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

---@return integer
function List.__len(self)
  fetch(self, math.huge)
  return #self.items
end

function List.__repl(self)
  fetch(self, SHOWN_MAX)
  local shown = {}
  for i = 1, math.min(#self.items, SHOWN_MAX) do
    shown[i] = self.items[i].record
  end
  verbs.find(self.plural).show(shown)
  if not self.done or #self.items > #shown then
    print(("showing the first %d; the command `%s` lists all"):format(#shown, self.plural))
  end
end

local function new_list(c, path, filters, make)
  local query = {}
  for name, value in pairs(type(filters) == "table" and filters or {}) do
    query[name] = value
  end
  local terms = selector.extract(query, query.tag and "tag" or "label")
  return setmetatable({ client = c, path = path, query = query, terms = terms, plural = path:match("%a+$"),
    make = make, items = {} }, List)
end

local function show_fields(record)
  local facts = {}
  for name, value in pairs(record) do
    facts[#facts + 1] = { name, type(value) == "table" and json.encode(value) or value }
  end
  table.sort(facts, function(a, b) return a[1] < b[1] end)
  output.facts(facts)
end

-- A topic keeps its client, so its methods reach the same cluster after a switch of context.
local function new_topic(c, record)
  local path = "/v1/topics/" .. http.escape(record.name)
  return new_record(record, function(t) verbs.find("topics get").show(t, c) end, {
    alter = function(_, change)
      local body = type(change) == "table" and {} or change
      for name, value in pairs(type(change) == "table" and change or {}) do
        body[name] = type(value) == "string" and options.integer(name, value) or value
      end
      changes.confirm_outage(c, { global = c.global, options = {} }, { method = "PATCH", path = path, body = body })
      changes.show_warnings((c:call("PATCH", path, body)))
      return new_topic(c, (c:call("GET", path)))
    end,
    delete = function()
      command.call(verbs.find("topics delete"), c,
        { args = { record.name }, options = {}, global = c.global, is_function = true })
    end,
    assignments = function()
      return new_list(c, path .. "/assignments", nil, function(a) return new_record(a, show_fields) end)
    end,
  })
end

local function new_member(record)
  return new_record(record, verbs.find("members get").show)
end

---@param session table
---@param env table
function records.add(session, env)
  function env.topic(name)
    return new_topic(session.client, (session.client:call("GET", "/v1/topics/" .. http.escape(name))))
  end
  function env.member(id)
    return new_member((session.client:call("GET", "/v1/cluster/members/" .. http.escape(id))))
  end
  function env.topics.run(filters)
    local c = session.client
    return new_list(c, "/v1/topics", filters, function(record) return new_topic(c, record) end)
  end
  function env.members.run(filters)
    return new_list(session.client, "/v1/cluster/members", filters, new_member)
  end
  env.topics.list.run, env.members.list.run = env.topics.run, env.members.run
  local get_topic, report_usage = env.topic, env.topics.get.run
  function env.topics.get.run(name)
    return (name and get_topic or report_usage)(name)
  end
  -- The view that policies see, with its methods: cluster():load("b7").
  function env.cluster()
    return require("veena.spec").cluster((require "veena.live_state"(session.client)))
  end
end

return records
