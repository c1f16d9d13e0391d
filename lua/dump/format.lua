-- The dump format: one JSON object per line, with sorted keys.

local files = require "veena.client.files"
local json = require "veena.json"
local json_errors = require "veena.text.json_errors"

---@alias veena.DumpEntry table<string, any> The fields of a line. An entry from a file also has its `line` number.
---@alias veena.DumpProblem { line: integer, message: string }

local format = {}

format.FIELDS = {
  topic = { "name", "partitions", "retention_ms", "visibility_timeout_ms", "max_in_flight_per_partition",
    "max_acked_ahead_per_partition", "parent", "fanout_delay_ms", "labels" },
  child = { "name", "parent", "remote", "remote_topic", "from", "lanes", "delay_ms" }, -- on another cluster
  schema = { "topic", "version", "schema" },
  setting = { "name", "value" },
  policy = { "name", "source", "file", "lib", "params" },
  user = { "name", "grants" },
  member = { "name", "tags", "labels", "state", "stats" },
  assignment = { "topic", "partition", "replicas", "pinned", "stats" },
}
-- Only `veena simulate` reads these kinds.
format.IS_LAYOUT = { member = true, assignment = true }
format.TOPIC_DEFAULTS = {}
for _, option in ipairs(require "veena.topic_options") do
  table.insert(format.FIELDS.topic, option.name)
  format.TOPIC_DEFAULTS[option.name] = option.default
end
-- The options of 0.1.0. A dump omits any other at its default, so that 0.1.0 can load it after a rollback.
format.ALWAYS_DUMPED = { replicas = true, unclean = true, replica_lag = true }

local KINDS = "topic, child, schema, setting, policy or user"
local RANK = { topic = 1, child = 2, schema = 3, setting = 4, policy = 5, user = 6, member = 7, assignment = 8 }
local REQUIRED = { topic = { "name" }, child = { "name", "parent", "remote" },
  schema = { "topic", "version", "schema" }, setting = { "name", "value" }, policy = { "name" },
  user = { "name", "grants" }, member = { "name" }, assignment = { "topic", "partition", "replicas" } }
-- The types that planning relies on. The server's rules check the other fields.
local TYPES = { name = "a string", parent = "a string", remote = "a string", topic = "a string", file = "a string",
  version = "an integer", labels = "an object", lib = "an object", params = "an object", grants = "an array",
  partition = "an integer", tags = "an object", stats = "an object" }
local NUMBERED_BY = { schema = "version", assignment = "partition" }
local BYTE_ORDER_MARK = "\u{FEFF}"

---@type table<string, table<string, boolean>>
local IS_KNOWN = {}
for kind, fields in pairs(format.FIELDS) do
  IS_KNOWN[kind] = { kind = true }
  for _, field in ipairs(fields) do
    IS_KNOWN[kind][field] = true
  end
end

---@param value any
---@return string?
local function type_of(value)
  if type(value) == "table" then
    return (value[1] ~= nil or next(value) == nil and json.encode(value) == "[]") and "an array" or "an object"
  end
  return type(value) == "string" and "a string" or math.type(value) == "integer" and "an integer" or nil
end

local SCHEMA = { __json = function(schema) return schema.text end }

-- The `schema` field of a JSON object. Its keys are sorted, unless decoding would round one of its numbers.
---@param decoded any the field
---@param object string
---@return { text: string, rounded: string? }
function format.schema(decoded, object)
  local text = json.field_text(object, "schema")
  local ok, sorted = pcall(format.encode, decoded)
  return setmetatable({ text = ok and json.equal(sorted, text) and sorted or text, rounded = ok and sorted or nil },
    SCHEMA)
end

-- Equal values give equal bytes.
---@param value any
---@return string
function format.encode(value)
  return value == nil and "" or json.encode_sorted(value)
end

---@param a any
---@param b any
---@return boolean
function format.equal(a, b)
  return a == b or format.encode(a) == format.encode(b)
end

-- Identifies an entry, as in "topic orders" or "schema orders/2".
---@param entry veena.DumpEntry
---@return string
function format.key(entry)
  local number = NUMBERED_BY[entry.kind]
  return entry.kind .. " " .. (number and entry.topic .. "/" .. entry[number] or entry.name)
end

-- Orders two entries of the same kind.
local function is_before(a, b)
  if not NUMBERED_BY[a.kind] then
    return a.name < b.name
  elseif a.topic == b.topic then
    return a[NUMBERED_BY[a.kind]] < b[NUMBERED_BY[a.kind]]
  end
  return format.key(a) < format.key(b)
end

local function is_sorted(entries)
  for i = 2, #entries do
    if is_before(entries[i], entries[i - 1]) then
      return false
    end
  end
  return true
end

-- Sorts in place. Each kind is sorted by itself, because a server already sends the topics in order.
---@param entries veena.DumpEntry[]
---@return veena.DumpEntry[]
function format.sort(entries)
  local by_rank, count = {}, 0
  for _, rank in pairs(RANK) do
    by_rank[rank] = {}
  end
  for _, entry in ipairs(entries) do
    table.insert(by_rank[RANK[entry.kind]], entry)
  end
  for _, of_kind in ipairs(by_rank) do
    if not is_sorted(of_kind) then
      table.sort(of_kind, is_before)
    end
    table.move(of_kind, 1, #of_kind, count + 1, entries)
    count = count + #of_kind
  end
  return entries
end

---@param entries veena.DumpEntry[]
---@return string
function format.text(entries)
  local lines = {}
  for i, entry in ipairs(format.sort(entries)) do
    entry.line = nil
    for name, default in pairs(entry.kind == "topic" and format.TOPIC_DEFAULTS or {}) do
      if entry[name] == default and not format.ALWAYS_DUMPED[name] then
        entry[name] = nil
      end
    end
    lines[i] = format.encode(entry) .. "\n"
  end
  return table.concat(lines)
end

---@param entry any
---@param all boolean?
---@return string? problem
local function check_fields(entry, all)
  if type(entry) ~= "table" or type(entry.kind) ~= "string" then
    return "expected a JSON object whose kind is " .. KINDS
  end
  local fields, known = format.FIELDS[entry.kind], IS_KNOWN[entry.kind]
  if not fields then
    return ("unknown kind %q; expected %s"):format(entry.kind, KINDS)
  elseif (entry.kind == "policy" or entry.kind == "user") and not all then
    return ("a %s is loaded only with --all"):format(entry.kind)
  end
  if type(entry.labels) == "table" and next(entry.labels) == nil then
    entry.labels = {} -- Some encoders write an empty map as [].
  end
  for field, value in pairs(entry) do
    if not known[field] then
      return ("a %s has no field %q; expected %s"):format(entry.kind, field, table.concat(fields, ", "))
    elseif TYPES[field] and type_of(value) ~= TYPES[field] then
      return ("%s must be %s"):format(field, TYPES[field])
    end
  end
  for _, field in ipairs(REQUIRED[entry.kind]) do
    if entry[field] == nil then
      return ("a %s needs the field %s"):format(entry.kind, field)
    end
  end
  return nil
end

-- Replaces a policy's `file`, which is relative to the dump, with its source.
---@param entry veena.DumpEntry
---@param path string
---@return string? problem
local function read_source(entry, path)
  if entry.source ~= nil then
    return "a policy takes source or file, not both"
  end
  local directory = not entry.file:find("^/") and path:match("^.*/") or ""
  local ok, result = pcall(files.read_policy, directory .. entry.file)
  if not ok then
    return (result --[[@as { message: string }]]).message
  end
  entry.source, entry.file = result, nil
  return nil
end

---Decoding turns a number that is too large into infinity.
---@param values table
---@return boolean
local function has_infinity(values)
  for _, value in next, values do
    local kind = type(value)
    if kind == "number" and math.abs(value) == math.huge or kind == "table" and has_infinity(value) then
      return true
    end
  end
  return false
end

---Iterates over the lines, with any kind of line ending. Files that were joined by `cat` leave their marks inside.
---@param text string
---@return fun(): string?
local function each_line(text)
  if text:find("\r", 1, true) then
    text = text:gsub("\r+\n", "\n"):gsub("\r", "\n")
  end
  local at = 1
  return function()
    if at > #text then
      return nil
    elseif text:sub(at, at + #BYTE_ORDER_MARK - 1) == BYTE_ORDER_MARK then
      at = at + #BYTE_ORDER_MARK
    end
    local stop = text:find("\n", at, true) or #text + 1
    local line = text:sub(at, stop - 1)
    at = stop + 1
    return line
  end
end

---@param text string
---@param path string where it comes from
---@param all boolean? accept policies and users
---@return veena.DumpEntry[], veena.DumpProblem[]
function format.parse(text, path, all)
  if text:find("^.?\0") then
    return {}, { { line = 1, message = "the file is not UTF-8 text; save it as UTF-8" } }
  end
  local entries, problems, seen, number = {}, {}, {}, 0

  local function add(line)
    local entry, problem = json.decode(line)
    if problem then
      local found = json_errors.locate(line)
      if found then
        problem = ("not JSON at column %d: %s"):format(found.column, found.problem)
      end
      return problem .. "; expected one JSON object per line"
    end
    problem = check_fields(entry, all) or entry.file and read_source(entry, path)
    if problem then
      return problem
    end
    if entry.kind == "schema" then
      entry.schema = format.schema(entry.schema, line)
    elseif has_infinity(entry) then
      return "a number is out of range"
    end
    local key = format.key(entry)
    local first = seen[key]
    entry.line = first and first.line or number
    if not first then
      entries[#entries + 1], seen[key] = entry, entry
    elseif not format.equal(first, entry) then
      return ("%s is already defined in line %d"):format(key, first.line)
    end
  end

  for line in each_line(text) do
    number = number + 1
    local problem = line:find("^%s*[^%s#]") and add(line)
    if problem then
      problems[#problems + 1] = { line = number, message = problem }
    end
  end
  return format.sort(entries), problems
end

return format
