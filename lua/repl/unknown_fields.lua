-- Decide whether a record can have a field that its kind does not declare, and explain it if not.
--
-- `not t.statless` would hold for every topic. But a server of another release can have optional fields that this
-- command does not know, so the server's own description of its API has the last word.

local client = require "veena.client"
local nearest = require "veena.repl.nearest"

local unknown_fields = {}

-- The words of OpenAPI itself that look like a field in a schema.
local IS_KEYWORD = { properties = true, additionalProperties = true, items = true, required = true, enum = true,
  allOf = true, anyOf = true }
-- A script may have taken an entry of one of these for a field.
local MAPS = { "tags", "labels", "stats" }

local session ---@type { client: table }?
local descriptions = setmetatable({}, { __mode = "k" }) ---@type table<table, string> by client
local accepted = {} ---@type table<string, table<string, true>> by the name of a kind

---@param current { client: table } the session, whose client changes with its context
function unknown_fields.use_session(current)
  session = current
end

---From now on, every record of the kind can have this field.
---@param kind records.Kind
---@param name string
function unknown_fields.accept(kind, name)
  accepted[kind.name] = accepted[kind.name] or {}
  accepted[kind.name][name] = true
end

---Returns the schemas of the server's OpenAPI file, or "" if it cannot be read.
---@param c table the client
---@return string
local function fetch_schemas(c)
  if not descriptions[c] then
    local response = client.try(c.send, c, "GET", "/openapi.yaml")
    descriptions[c] = response and response.status == 200 and response.body:match("\n  schemas:(\n.*)") or nil
  end
  return descriptions[c] or ""
end

---The file is generated: a schema starts at an indent of four, and a field's value is a map, inline or below it.
---@param kind records.Kind
---@param name string
---@return boolean
local function is_described_by_server(kind, name)
  if not session or IS_KEYWORD[name] or not name:find("^[%w_]+$") then
    return false
  end
  for _, schema in ipairs(kind.api_names) do
    local text = fetch_schemas(session.client):match("\n    " .. schema .. ":(.-\n) ? ? ? ?%S") or ""
    if text:find(' "?' .. name .. '"?: ?[{\n]') then
      return true
    end
  end
  return false
end

---@param kind records.Kind
---@param name string
---@return boolean
function unknown_fields.can_have(kind, name)
  local is_accepted = accepted[kind.name] and accepted[kind.name][name]
  if not is_accepted and not is_described_by_server(kind, name) then
    return false
  end
  unknown_fields.accept(kind, name)
  return true
end

---@param kind records.Kind
---@param record table
---@param name string
---@return string
function unknown_fields.explain(kind, record, name)
  local problem = ("no %s record has the field `%s`"):format(kind.name:gsub("_", " "), name)
  for _, map in ipairs(MAPS) do
    local entries = rawget(record, map)
    if type(entries) == "table" and entries[name] ~= nil then
      return ("%s; did you mean `%s.%s`?"):format(problem, map, name)
    end
  end
  local names = {}
  for _, set in ipairs{ kind.has_field, accepted[kind.name] or {}, record } do
    for each in next, set do
      names[tostring(each)] = true
    end
  end
  local meant = nearest(name, names)
  if meant then
    return ("%s; did you mean `%s`?"):format(problem, meant)
  end
  local sorted = {}
  for each in pairs(names) do
    table.insert(sorted, each)
  end
  table.sort(sorted)
  return ("%s; the fields are %s"):format(problem, table.concat(sorted, ", "))
end

return unknown_fields
