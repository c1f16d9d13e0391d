-- Give the records in a command's result their columns as fields, and refuse any field that they cannot have.
--
-- A column is computed when it is read, so a record still encodes as the API returned it.

local kinds = require "veena.records.kinds"
local terminal = require "veena.text.terminal"
local unknown_fields = require "veena.repl.unknown_fields"

local fields = {}

local markers = {} ---@type table<string, fun(value: any)> by shape
local kinds_by_metatable = setmetatable({}, { __mode = "k" }) ---@type table<table, records.Kind>

-- For each record, the names of the fields that the user has added. A command's table would hide them.
local added = setmetatable({}, { __mode = "k" })

local checks = { are_on = true }

---The command's own code tells kinds apart by their fields, as in `record.name or record.id`. Until the result of this
---is closed, a field that a record cannot have is nil.
---@return table closable
function fields.suspend_checks()
  return terminal.override(checks, "are_on", false)
end

---@param value any
---@return records.Kind?
function fields.kind_of(value)
  return kinds_by_metatable[getmetatable(value)]
end

---Reads a field that the record does not store. Call this last in `__index`, so that an error names the user's line.
---@param kind records.Kind
---@param record table
---@param key any
---@return any
function fields.read(kind, record, key)
  local reader = kind.readers[key]
  if reader then
    return reader(record)
  elseif kind.has_field[key] or type(key) ~= "string" then
    return nil
  end
  local inner = kind.inner and kind.inner(record)
  local inner_kind = fields.kind_of(inner)
  if inner and (rawget(inner, key) ~= nil or inner_kind and inner_kind.has_field[key]) then
    return inner[key]
  elseif not checks.are_on or unknown_fields.can_have(kind, key) then
    return nil
  end
  error(unknown_fields.explain(inner_kind or kind, record, key), 2)
end

---Stores a field that the record did not have. A script may mark only some records, so it can then read it from all.
---@param kind? records.Kind
---@param record table
---@param key any
---@param value any
function fields.add(kind, record, key, value)
  if kind and type(key) == "string" then
    unknown_fields.accept(kind, key)
  end
  added[record] = added[record] or {}
  added[record][key] = true
  rawset(record, key, value)
end

---@param value any
---@return table<any, true>
function fields.added_to(value)
  return added[value] or {}
end

---@param kind? records.Kind
---@param rows? table[]
---@return table
local function new_metatable(kind, rows)
  local metatable = {}
  function metatable.__newindex(record, key, value)
    fields.add(kind, record, key, value)
  end
  function metatable.__index(record, key)
    if rows and math.type(key) == "integer" then
      return rows[key]
    elseif kind then
      return fields.read(kind, record, key)
    end
    return nil
  end
  if rows then
    function metatable.__len()
      return #rows
    end
  end
  kinds_by_metatable[metatable] = kind
  return metatable
end

---Marks the records inside a record, but not the record itself.
---@param record table
---@param kind records.Kind
function fields.mark_parts(record, kind)
  for name, shape in pairs(kind.shapes) do
    local part = rawget(record, name)
    if part then
      fields.mark(part, shape)
    end
  end
end

---@param kind records.Kind
---@return fun(record: any)
local function new_record_marker(kind)
  local metatable = new_metatable(kind)
  local has_parts = next(kind.shapes) ~= nil
  return function(record)
    if type(record) == "table" and not getmetatable(record) then
      if has_parts then
        fields.mark_parts(record, kind)
      end
      setmetatable(record, metatable)
    end
  end
end

---A list can have a hundred thousand records, so each shape is parsed only once.
---@param shape string
---@return fun(value: any)
local function marker_of(shape)
  if markers[shape] then
    return markers[shape]
  end
  local suffix = shape:sub(-2)
  if suffix == "[]" or suffix == "{}" then
    local mark_item = marker_of(shape:sub(1, -3))
    markers[shape] = function(items)
      for _, item in next, type(items) == "table" and items or {} do
        mark_item(item)
      end
    end
  else
    markers[shape] = new_record_marker(kinds.get(shape))
  end
  return markers[shape]
end

---Gives each record in the value the fields of its kind.
---@param value any
---@param shape string see records/kinds.lua
function fields.mark(value, shape)
  marker_of(shape)(value)
end

---A response wraps its list in an object. Its fields and its JSON stay, and `ipairs` and `#` see the list.
---@param response table
---@param rows table[]
function fields.expose_rows(response, rows)
  setmetatable(response, new_metatable(fields.kind_of(response), rows))
end

return fields
