-- Print any Lua table for a person: a list of records as a table that fits the terminal, anything else indented.

local added_fields = require("veena.repl.fields").added_to
local json = require "veena.json"
local output = require "veena.text.output"
local records = require "veena.repl.records"
local term = require "veena.term"
local tokens = require "veena.repl.tokens"

local pretty = {}

local STEP = "  "
local WIDTH_DEFAULT = 120
local NESTING_MAX = 32
local CELL_MAX = 40 -- A column is left out before the others are cut to less than this.

-- The fields that identify a record come first in a table.
local COLUMN_RANKS = { id = 1, name = 2, username = 2, member = 3, topic = 4, partition = 5, leader = 6 }
local RANK_ADDED, RANK_PLAIN, RANK_NESTED = 7, 8, 9

local ESCAPES = { ["\\"] = "\\\\", ['"'] = '\\"', ["\n"] = "\\n", ["\t"] = "\\t" }
local KEY_RANKS = { number = 1, string = 2 }

local function is_key_less(a, b)
  if type(a) ~= type(b) then
    return (KEY_RANKS[type(a)] or 3) < (KEY_RANKS[type(b)] or 3)
  elseif type(a) == "number" then
    return a < b
  end
  return output.natural_less(tostring(a), tostring(b))
end

-- Whether the value is printed by its contents. A function of the REPL, for example, is a table with a description.
local function is_container(value)
  local metatable = getmetatable(value)
  return type(value) == "table" and not (type(metatable) == "table" and metatable.__tostring)
end

-- Returns the fields of a table, their keys in order, and whether it is a list.
local function read_fields(value)
  local fields, keys = {}, {}
  for key, field in pairs(value) do
    fields[key] = field
    table.insert(keys, key)
  end
  if fields.leader == nil and records.is_assignment(value) and value.leader then
    fields.leader = value.leader
    table.insert(keys, "leader")
  end
  table.sort(keys, is_key_less)
  for i, key in ipairs(keys) do
    if key ~= i then
      return fields, keys, false
    end
  end
  return fields, keys, true
end

local function scalar(value)
  if value == json.null then
    return "null"
  elseif type(value) == "string" then
    return ('"%s"'):format(output.clean((value:gsub(".", ESCAPES))))
  end
  return output.clean(value)
end

local function key_text(key)
  return tokens.is_name(key) and key or ("[%s]"):format(scalar(key))
end

-- ---- indented ----

local function has_container(fields)
  for _, field in pairs(fields) do
    if is_container(field) then
      return true
    end
  end
  return false
end

-- A list of plain values fills its lines.
local function add_filled(lines, fields, head, tail, indent)
  local width, items = term.width() or WIDTH_DEFAULT, {}
  for i, field in ipairs(fields) do
    items[i] = scalar(field)
  end
  local whole = ("%s%s{ %s }%s"):format(indent, head, table.concat(items, ", "), tail)
  if #whole <= width then
    return table.insert(lines, whole)
  end
  table.insert(lines, indent .. head .. "{")
  for i, item in ipairs(items) do
    if i > 1 and #lines[#lines] + #item + 2 <= width then
      lines[#lines] = ("%s %s,"):format(lines[#lines], item)
    else
      table.insert(lines, indent .. STEP .. item .. ",")
    end
  end
  table.insert(lines, indent .. "}" .. tail)
end

-- Appends the lines of `value`, between `head` and `tail`. `ancestors` has the tables that contain it.
local function add_indented(lines, value, head, tail, indent, ancestors)
  if not is_container(value) then
    return table.insert(lines, indent .. head .. scalar(value) .. tail)
  elseif ancestors[value] or #indent >= NESTING_MAX * #STEP then
    return table.insert(lines, indent .. head .. (ancestors[value] and "<cycle>" or "{...}") .. tail)
  end
  local fields, keys, is_list = read_fields(value)
  if #keys == 0 then
    return table.insert(lines, indent .. head .. "{}" .. tail)
  elseif is_list and not has_container(fields) then
    return add_filled(lines, fields, head, tail, indent)
  end
  ancestors[value] = true
  table.insert(lines, indent .. head .. "{")
  for _, key in ipairs(keys) do
    add_indented(lines, fields[key], is_list and "" or key_text(key) .. " = ", ",", indent .. STEP, ancestors)
  end
  table.insert(lines, indent .. "}" .. tail)
  ancestors[value] = nil
end

-- ---- tables ----

local function cell_text(value, depth)
  if not is_container(value) then
    return value == json.null and "null" or tostring(value)
  elseif depth == 2 then
    return "..."
  end
  local fields, keys, is_list = read_fields(value)
  local parts = {}
  for i, key in ipairs(keys) do
    local text = cell_text(fields[key], depth + 1)
    parts[i] = is_list and text or ("%s=%s"):format(tostring(key), text)
  end
  return (depth == 0 and "%s" or "{%s}"):format(table.concat(parts, " "))
end

-- Returns the fields of each record, and the fields that the user has added, if the list has only records.
local function read_records(list)
  local items, keys, is_list = read_fields(list)
  if #keys == 0 or not is_list then
    return nil
  end
  local all, added = {}, {}
  for i, item in ipairs(items) do
    if not is_container(item) then
      return nil
    end
    local fields, names = read_fields(item)
    if type(names[1]) ~= "string" or type(names[#names]) ~= "string" then
      return nil
    end
    all[i] = fields
    for name in pairs(added_fields(item)) do
      added[name] = true
    end
  end
  return all, added
end

-- The names of all fields: those that identify a record, the user's additions, plain values, and nested ones.
local function choose_columns(all, added)
  local ranks, names = {}, {}
  for _, fields in ipairs(all) do
    for name, value in pairs(fields) do
      if not ranks[name] then
        table.insert(names, name)
      end
      local kind = is_container(value) and RANK_NESTED or RANK_PLAIN
      ranks[name] = COLUMN_RANKS[name] or added[name] and RANK_ADDED or math.max(ranks[name] or 0, kind)
    end
  end
  table.sort(names, function(a, b) return ranks[a] < ranks[b] or ranks[a] == ranks[b] and is_key_less(a, b) end)
  return names
end

local function print_table(all, added)
  local names, titles, rows, widths = choose_columns(all, added), {}, {}, {}
  for r, fields in ipairs(all) do
    rows[r] = {}
    for i, name in ipairs(names) do
      rows[r][i] = fields[name] ~= nil and cell_text(fields[name], 0) or nil
      widths[i] = math.max(widths[i] or #name, math.min(#(rows[r][i] or ""), CELL_MAX))
    end
  end
  local spare, used = { names_hidden = true }, -2
  for i, name in ipairs(names) do
    titles[i], used = name:upper(), used + widths[i] + 2
    if i > 1 and used > (term.width() or math.huge) then
      table.insert(spare, 1, i)
    end
  end
  output.table(titles, rows, spare)
end

---@param value table
function pretty.print(value)
  local all, added = read_records(value)
  if all then
    print_table(all, added)
    return
  end
  local lines = {}
  add_indented(lines, value, "", "", "", {})
  print(table.concat(lines, "\n"))
end

return pretty
