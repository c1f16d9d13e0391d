-- The kinds of records that commands return, and the fields that each kind can have.
--
-- The API's fields are generated into api.lua. A command declares the rest beside the code that prints the record: its
-- columns, and any field that it adds to the JSON.
--
-- A shape says which records a value holds: `server` is one, `server[]` a list and `budget{}` a map of them, and
-- `intent|recovery` has the fields of both kinds. A list of fields has the words `NAME` and `NAME:SHAPE`.

local kinds = {}

---@class records.Declaration
---@field fields? string those that the command adds to the API's record, or all of a record that it builds itself
---@field columns? records.Column[]
---@field inner? fun(record: table): table? a part of the record whose fields can also be read from the record

---@class records.Kind
---@field name string
---@field api_names string[] the schemas of the API that it combines
---@field has_field table<string, true> including the columns
---@field shapes table<string, string> of the fields that hold records
---@field readers table<string, fun(record: table): any> of the columns that are computed
---@field inner? fun(record: table): table?

local declarations = {} ---@type table<string, records.Declaration[]>
local resolved = {} ---@type table<string, records.Kind>

---Call this when a module is loaded. The declarations of one name add up.
---@param name string
---@param declaration records.Declaration
function kinds.declare(name, declaration)
  declarations[name] = declarations[name] or {}
  table.insert(declarations[name], declaration)
end

---Declares the columns of a kind, and returns them for the code that prints it.
---@param name string
---@param columns records.Column[]
---@return records.Column[]
function kinds.columns(name, columns)
  kinds.declare(name, { columns = columns })
  return columns
end

---@param kind records.Kind
---@param fields string?
local function add_fields(kind, fields)
  for name, shape in (fields or ""):gmatch("([%w_]+):?(%S*)") do
    kind.has_field[name] = true
    if shape ~= "" then
      kind.shapes[name] = kind.shapes[name] or shape
    end
  end
end

---@param kind records.Kind
---@param declaration records.Declaration
---@param is_first boolean it belongs to the first name of a union
local function add_declaration(kind, declaration, is_first)
  add_fields(kind, declaration.fields)
  for _, column in ipairs(declaration.columns or {}) do
    kind.has_field[column.name] = true
    if is_first and column.read then
      kind.readers[column.name] = column.read
    end
  end
  if is_first and declaration.inner then
    kind.inner = declaration.inner
  end
end

---A union has the name and the computed columns of its first kind. The columns of the others are absent.
---@param union string such as "server" or "dry_run|topic"
---@return records.Kind
function kinds.get(union)
  if resolved[union] then
    return resolved[union]
  end
  local api = require "veena.records.api"
  local kind = { name = union:match("[^|]+"), api_names = {}, has_field = {}, shapes = {}, readers = {} }
  for name in union:gmatch("[^|]+") do
    assert(api[name] or declarations[name], "no kind of record is named " .. name)
    if api[name] then
      table.insert(kind.api_names, name)
      add_fields(kind, api[name])
    end
    for _, declaration in ipairs(declarations[name] or {}) do
      add_declaration(kind, declaration, name == kind.name)
    end
  end
  resolved[union] = kind
  return kind
end

return kinds
