-- The verbs about children and schemas.

local EXIT = require "veena.client.exit_codes"
local cells = require "veena.records.cells"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local desired = require "veena.commands.desired_state"
local files = require "veena.client.files"
local http = require "veena.http"
local json = require "veena.json"
local json_errors = require "veena.text.json_errors"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"
local strings = require "veena.strings"

local fanout = {}

local topic_path = client.topic_path

-- A document is sent as it is written, apart from a byte order mark. White space around a schema does not count towards
-- the schema's own limit, so only the server can apply that one.
local DOCUMENT_BYTES_MAX = (1 << 20) + #"\u{FEFF}"
local SIZE_RULES = {
  schema = "a schema can have at most 256 KiB",
  request = "a request can have at most 1 MiB",
}

-- Text of a document given as `@FILE`, `-` (standard input) or itself. Checked, and sent as it is written: numbers keep
-- their spelling. `what` is what it is called in an error.
function fanout.read_document(given, what)
  local text
  local rule = SIZE_RULES[what] or SIZE_RULES.schema
  what = (what or "schema") .. ": "
  if given == "-" or given:sub(1, 1) == "@" then
    local content, why = files.read_limited(given:match("^@?(.*)"), DOCUMENT_BYTES_MAX, rule)
    text = content or client.fail(EXIT.USAGE, what .. why)
  else
    text = strings.decode(given, "the argument") or given -- It may be "$(cat FILE)".
  end
  local value, problem = json.decode(text)
  if value == nil then
    local hint = text == given and not given:find("^%s*[{[]") and "; to read a file, use @" .. given or ""
    client.fail(EXIT.USAGE, what .. (json_errors.describe(text) or problem or "the input is empty") .. hint)
  end
  return text
end

-- The record as JSON, with the document in it as `name`.
function fanout.with_document(record, text, name)
  local head = next(record) and json.encode(record):sub(1, -2) .. "," or "{"
  return ('%s"%s":%s}'):format(head, name or "schema", text)
end

-- "env=prod,team" -> { env = "prod", team = null }: what has no `=` is removed. A JSON object says the same.
-- A list of such texts is merged in order.
function fanout.read_labels(given)
  if type(given) == "table" then
    local merged = {}
    for _, text in ipairs(given) do
      for key, value in pairs(fanout.read_labels(text)) do
        merged[key] = value
      end
    end
    return merged
  elseif given:sub(1, 1) == "{" then
    local value, problem = json.decode(given)
    if type(value) ~= "table" then
      client.fail(EXIT.USAGE, "labels: " .. (problem or "expected a JSON object"))
    end
    return value
  end
  local labels = {}
  for part in given:gmatch("[^,]+") do
    local key, value = part:match("^([^=]+)=(.*)$")
    labels[key or part] = value or json.null
  end
  return labels
end

-- "a=1 b=2", in order of the keys.
function fanout.show_labels(labels)
  local parts = {}
  for key, value in pairs(labels or {}) do
    parts[#parts + 1] = ("%s=%s"):format(key, value)
  end
  table.sort(parts)
  return #parts > 0 and table.concat(parts, " ") or nil
end

-- ---- children ----

local CHILD = kinds.columns("child", {
  cells.renamed("child", "name"),
  cells.renamed("delay", "delay_ms", function(ms) return ms > 0 and output.duration_ms(ms) or nil end),
  { name = "lag", read = function(child) return child.lag_complete and child.lag_messages or nil end },
  { name = "remote" },
})

local function list_children(c, call)
  local body, answer = c:call("GET", topic_path(call.args[1], "children"))
  output.answer(call, body, answer, function()
    output.table(cells.table(CHILD, body.children))
  end)
end

local function attach(c, call)
  local parent, child = call.args[1], call.args[2]
  local body, answer = c:call("POST", topic_path(parent, "children"),
    { child = child, delay_ms = call.options["delay-ms"], remote = call.options.remote,
      remote_topic = call.options["remote-topic"], from = call.options.from, lanes = call.options.lanes,
      dry_run = call.options["dry-run"] })
  output.answer(call, body, answer, function()
    print((body.dry_run and "would attach %s to %s" or "attached %s to %s"):format(child, parent))
    for _, warning in ipairs(body.warnings or {}) do
      print("warning: " .. warning)
    end
  end)
end

local function detach(c, call)
  local parent, child = call.args[1], call.args[2]
  changes.remove(c, call, topic_path(parent, "children", http.escape(child)), {
    what = ("detaching %s from %s"):format(child, parent), done = ("detached %s from %s"):format(child, parent),
  })
end

-- ---- schemas ----

-- The document is cut out of the response, because decoding would round its numbers and reorder its keys.
local function fetch_schema(c, topic, version)
  local _, answer = c:call("GET", topic_path(topic, "schema", http.escape(tostring(version))))
  return answer.body:match('^{"topic":"[^"]*","version":%d+,"schema":(.*)}%s*$'), answer
end

local function list_schemas(c, call)
  local body, answer = c:call("GET", topic_path(call.args[1], "schema"))
  output.answer(call, body, answer, function()
    local rows = {}
    for i, v in ipairs(body.versions) do
      rows[i] = { v.version, (fetch_schema(c, call.args[1], v.version)) }
    end
    output.table({ "VERSION", "SCHEMA" }, rows)
  end)
end

local function get_schema(c, call)
  local topic, version = call.args[1], call.args[2]
  if not version then
    version = c:call("GET", topic_path(topic)).schema_version
    if version == 0 then
      client.fail(EXIT.FAILED, ("%s has no schema"):format(topic))
    end
  end
  local document, answer = fetch_schema(c, topic, version)
  io.write(call.global.json and answer.body or document .. "\n")
end

---A PATCH succeeds without storing a schema whose only changes are annotations.
---@param c table
---@param topic string
---@param text string the document that was sent
---@return string? note nil if the latest version is that document, or cannot be read
function fanout.explain_unstored(c, topic, text)
  local ok, note = pcall(function()
    local version = c:call("GET", topic_path(topic)).schema_version
    return not json.equal((fetch_schema(c, topic, version)), text)
      and ("the schema of %s was not stored: it changes only annotations, so version %d stays the latest; PUT %s "
        .. "stores it"):format(topic, version, topic_path(topic, "schema", version + 1))
  end)
  return ok and note or nil
end

local function put_schema(c, call)
  local change = { schema_base_version = call.options["schema-base-version"] }
  local given = call.args[2]
  local text = fanout.read_document(given == "-" and given or "@" .. given)
  local topic = call.args[1]
  local body, answer = c:call("PATCH", topic_path(topic), fanout.with_document(change, text))
  local note = fanout.explain_unstored(c, topic, text)
  if note and call.global.json then
    io.stderr:write(note, "\n")
  end
  output.answer(call, body, answer, function()
    print(note or ("updated the schema of %s"):format(topic))
  end)
end

local RETURNS = {
  ["children list"] = "child_list",
  ["children attach"] = "attach_dry_run|topic|topic_detail|child",
  ["children detach"] = "dry_run",
  ["schemas list"] = "schema_list",
  ["schemas put"] = "topic",
}

function fanout.add(verb)
  local function add(name, args, about, example, run, options, already)
    verb{
      name = name, args = args, options = options, about = about, example = example, run = run, already = already,
      names = name:find(" list$") and "many" or false, returns = RETURNS[name],
    }
  end
  add("children list", { "PARENT" }, "List a topic's fan-out children", "veena children list orders", list_children)
  add("children attach", { "PARENT", "CHILD" }, "Attach a child that receives the parent's records",
    "veena children attach orders audit --delay-ms 60000", attach,
    { { name = "delay-ms", kind = "integer", help = "Delay before the child receives each record" },
      { name = "remote", kind = "text", help = "Remote that hosts the child; CHILD is its local name" },
      { name = "remote-topic", kind = "text", help = "Topic name on the remote; default: the parent's name" },
      { name = "from", kind = "text", help = "Start position: attach, unconsumed or earliest" },
      { name = "lanes", kind = "integer", help = "Streams per partition, 1 to 8" },
      { name = "dry-run", kind = "flag", help = "Validate without attaching" } }, desired.attached)
  add("children detach", { "PARENT", "CHILD" }, "Detach a child and keep its data",
    "veena children detach orders audit", detach, { changes.DRY_RUN }, desired.detached)
  add("schemas list", { "TOPIC" }, "List a topic's schema versions", "veena schemas list orders", list_schemas)
  add("schemas get", { "TOPIC", "[VERSION]" }, "Show a schema version; default: the latest",
    "veena schemas get orders 2", get_schema)
  add("schemas put", { "TOPIC", "FILE" }, "Add a schema version from FILE (- for standard input)",
    "veena schemas put orders orders.json", put_schema,
    { { name = "schema-base-version", kind = "integer", help = "Fail unless this is the latest schema version" } })
end

return fanout
