-- Read the arguments of a Lua call as those of a command. Each one takes effect, or the call fails before it starts.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local json = require "veena.json"
local options = require "veena.shell.options"
local rows = require "veena.repl.rows"

local arguments = {}

---@param verb table
---@param problem string
function arguments.refuse(verb, problem)
  client.fail(EXIT.USAGE, ("%s: %s; see help%q"):format(verb.name, problem, verb.name))
end

-- The items of a list, which may have holes, in order.
local function items_of(list)
  local indexes, items = {}, {}
  for key in pairs(list) do
    if type(key) == "number" then
      table.insert(indexes, key)
    end
  end
  table.sort(indexes)
  for i, index in ipairs(indexes) do
    items[i] = list[index]
  end
  return items
end

---A record stands for its name. Where a number is expected, `12 / 2` stands for 6; in a key, it stays "6.0".
---@param value any
---@param is_number boolean?
---@return string
local function to_word(value, is_number)
  if is_number and math.type(value) == "float" then
    return tostring(math.tointeger(value) or value)
  end
  return rows.name_of(value) or tostring(value)
end

---A command that takes NAME=VALUE words takes a table in their place. A misspelled option must not become a label, so
---a label cannot be a boolean.
---@param verb table
---@param position integer of the table among the arguments
---@param name string
---@param value any
---@return boolean
local function is_pair(verb, position, name, value)
  local placeholder = verb.args and position == #verb.args and verb.args[position] or ""
  local option = "--" .. name:gsub("_", "-")
  if options.find(verb.options, option) or options.find(options.GLOBAL, option) then
    return false
  end
  return placeholder:find("NAME=VALUE", 1, true) ~= nil or placeholder:find("^K=V") ~= nil and type(value) ~= "boolean"
end

---Returns the words for a table of pairs. Labels are one JSON object, since their values may contain commas.
---@param verb table
---@param fields table<string, any>
---@return string[]
local function write_pairs(verb, fields)
  local is_one_word = not verb.args[#verb.args]:find("VALUE...", 1, true)
  local words = {}
  for name, value in pairs(fields) do
    if value == json.null then
      table.insert(words, name .. "=")
    elseif type(value) == "table" and not rows.name_of(value) then
      table.insert(words, name .. "=" .. json.encode(value))
    else
      fields[name] = to_word(value, true)
      table.insert(words, name .. "=" .. fields[name])
    end
  end
  table.sort(words)
  if is_one_word then
    return { json.encode(fields) }
  end
  return words
end

-- Appends the words for `name = value`. The items of a repeatable option are given one by one, other tables as JSON.
local function add_option(words, verb, name, value)
  name = name:gsub("_", "-")
  local option = options.find(verb.options, "--" .. name)
  local kind = option and option.kind
  if type(value) == "boolean" and kind ~= "boolean" then
    if value and option and kind ~= "flag" then
      arguments.refuse(verb, ("option --%s needs a value"):format(name))
    elseif value then
      table.insert(words, "--" .. name)
    end
    return
  end
  local values = { value }
  if kind == "list" and type(value) == "table" and not rows.name_of(value) then
    local fields = {}
    for key, field in pairs(value) do
      if type(key) == "string" then
        fields[key] = field
      end
    end
    values = items_of(value)
    if next(fields) then
      table.insert(values, fields)
    end
  end
  for _, each in ipairs(values) do
    local is_json = type(each) == "table" and not rows.name_of(each)
    table.insert(words, ("--%s=%s"):format(name, is_json and json.encode(each) or to_word(each, kind == "integer")))
  end
end

-- Reads `f("a", "b", { option = value })`. A nil stands for an omitted argument, so no other may take its place.
---@param verb table
---@param global table
---@param ... any
---@return table call as options.read_verb returns it
function arguments.read(verb, global, ...)
  local given, named, words, gap = table.pack(...), {}, {}, nil
  local fields = {}
  local function add_word(value)
    local placeholder = gap and verb.args and verb.args[gap]
    if placeholder and not placeholder:find("...", 1, true) and not tostring(value):find("^%-%-") then
      arguments.refuse(verb, ("%s is nil, but another argument follows it"):format(placeholder:match("[^[%]]+")))
    end
    table.insert(words, to_word(value, (verb.args and verb.args[#words + 1] or ""):find("VERSION") ~= nil))
  end
  for i = 1, given.n do
    local value = given[i]
    if value == nil then
      gap = gap or #words + 1
    elseif type(value) == "table" and not rows.name_of(value) then
      for name, option in pairs(value) do
        if type(name) == "string" and is_pair(verb, i, name, option) then
          fields[name] = option
        elseif type(name) ~= "number" then
          add_option(named, verb, tostring(name), option)
        end
      end
      for _, item in ipairs(items_of(value)) do
        add_word(item)
      end
    else
      add_word(value)
    end
  end
  if next(fields) and #words >= #verb.args then
    arguments.refuse(verb, "give the pairs as words or as a table, not both")
  end
  for _, word in ipairs(next(fields) and write_pairs(verb, fields) or {}) do
    add_word(word)
  end
  -- The options go first, so that an argument such as "--" cannot turn them into arguments.
  local call, problem = options.read_verb(verb, table.move(words, 1, #words, #named + 1, named), true)
  if not call then
    arguments.refuse(verb, tostring(problem))
  end
  ---@cast call table
  call.global, call.is_function = global, true
  return call
end

-- Merges arguments that are all tables or nil, for a function that takes fields of the API instead of options.
---@param verb table
---@param ... any
---@return table
function arguments.merge(verb, ...)
  local given, fields = table.pack(...), {}
  for i = 1, given.n do
    if given[i] ~= nil and type(given[i]) ~= "table" then
      arguments.refuse(verb, ("unexpected argument %q; pass options in a table"):format(tostring(given[i])))
    end
    for name, value in pairs(given[i] or {}) do
      if type(name) ~= "string" then
        arguments.refuse(verb, ("unexpected argument %q; write options as NAME = VALUE"):format(tostring(value)))
      elseif fields[name] ~= nil and fields[name] ~= value then
        arguments.refuse(verb, ("%s is given twice"):format(name))
      end
      fields[name] = value
    end
  end
  return fields
end

-- Fails if a function that takes `count` arguments got more. An empty table says nothing, and a number after a name is
-- the count that `gsub` returns.
---@param name string
---@param count integer
---@param ... any
function arguments.limit(name, count, ...)
  for i = count + 1, select("#", ...) do
    local value = select(i, ...)
    local is_empty = value == nil or type(value) == "table" and not next(value)
    if not (is_empty or count > 0 and math.type(value) == "integer") then
      client.fail(EXIT.USAGE, ("%s takes %s"):format(name, count == 0 and "no arguments" or "one argument"))
    end
  end
end

return arguments
