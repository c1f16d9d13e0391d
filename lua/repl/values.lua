-- Print a Lua value as the prompt does.
--
-- On a terminal, a list of records is a table and any other Lua table is indented. In a pipe, a Lua table is one line
-- of JSON, which scripts read. In both, the result of a command prints as that command does.

local fields = require "veena.repl.fields"
local json = require "veena.json"
local output = require "veena.text.output"
local records = require "veena.repl.records"
local rows = require "veena.repl.rows"
local terminal = require "veena.text.terminal"
local verbs = require "veena.shell.verbs"

local values = {}

local NESTING_MAX = 64

local printers = setmetatable({}, { __mode = "k" })
local wants_json = false

local function print_nothing() end

-- Applies the session's options to everything that is printed from now on.
---@param global table
function values.use_options(global)
  output.style, output.no_headers, wants_json = global.style, global["no-headers"], global.json
end

-- Sets how a command's result prints. The result of a change has no printer, because the command has reported it.
---@param value any
---@param printer function?
function values.set_printer(value, printer)
  printers[value] = printer or print_nothing
end

---Returns true for what a command has returned, and for its rows.
---@param value any
---@return boolean
function values.is_result(value)
  return type(value) == "table" and (printers[value] ~= nil or records.is_wrapper(value) or rows.name_of(value) ~= nil)
end

-- After its own statement, the result of a change prints like any other value.
function values.end_statement()
  for value, printer in pairs(printers) do
    if printer == print_nothing then
      printers[value] = nil
    end
  end
end

-- A copy in which the REPL's records and lists are plain tables.
local function unwrap(value, depth)
  if type(value) ~= "table" or depth > NESTING_MAX then
    return value
  end
  local copy = (records.first_items(value) or getmetatable(value) == getmetatable(json.array{})) and json.array{} or {}
  for key, item in pairs(value) do
    copy[key] = unwrap(item, depth + 1)
  end
  return copy
end

local function contains_wrapper(value, seen)
  if type(value) ~= "table" or seen[value] then
    return false
  end
  seen[value] = true
  for _, item in next, value do
    if contains_wrapper(item, seen) then
      return true
    end
  end
  return records.is_wrapper(value)
end

-- Prints records of one kind as the command that lists them does. Returns false for any other list.
local function show_as_command(list, keeps_order)
  local plural, plain = records.listed_by(list[1]), {}
  for _, item in pairs(list) do
    local kind = records.listed_by(item)
    local _, record = records.listed_by(list[#plain + 1])
    if not kind or kind ~= plural or not record then
      return false
    end
    table.insert(plain, record)
  end
  if plural then
    local verb = assert(verbs.find(plural))
    local show = keeps_order and verb.show_in_order or verb.show
    show(plain)
  end
  return plural ~= nil
end

local function show_table(value)
  if not output.is_for_terminal() or wants_json then
    local ok, text = pcall(function() return json.encode(contains_wrapper(value, {}) and unwrap(value, 0) or value) end)
    if ok then
      return print(text)
    end
  end
  if not show_as_command(value, true) then
    require("veena.repl.pretty").print(value)
  end
end

local function show(value)
  local metatable = type(value) == "table" and getmetatable(value)
  local items, remark = records.first_items(value)
  -- The user may have added fields to the assignments that a command has returned.
  local has_assignments = type(value) == "table" and records.is_assignment(rawget(value, 1))
  if wants_json and records.is_wrapper(value) then
    show_table(value)
  elseif items then
    if not items[1] then
      verbs.find(value.plural).show(items)
    elseif not show_as_command(items, value.is_edited) then
      require("veena.repl.pretty").print(items)
    end
    if remark then
      print(remark)
    end
  elseif printers[value] and not (has_assignments and output.is_for_terminal() and not wants_json) then
    printers[value]()
  elseif type(metatable) == "table" and metatable.__repl then
    metatable.__repl(value)
  elseif type(value) == "table" and not (type(metatable) == "table" and metatable.__tostring) then
    show_table(value)
  else
    print(value == json.null and output.is_for_terminal() and "null" or output.clean(value))
  end
end

---@param value any
function values.show(value)
  local _ <close> = fields.suspend_checks()
  terminal.guard(show, value)
end

return values
