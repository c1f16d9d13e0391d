-- Read a table of brokers: by its header if it has one, and otherwise as lines of an id and a rack.
--
-- A wrong rack yields a plan that looks safe and is not, so a line that can be read in two ways is an error.

local broker_states = require "veena.kafka.broker_states"
local cells = require "veena.kafka.cells"
local text = require "veena.kafka.text"

local LINE_MAX = 4096
local BLANKS = " \t"
local SEPARATORS = { "\t", ",", ";", "|", "=", BLANKS }

local function set_of(words)
  local set = {}
  for word in words:gmatch("%S+") do
    set[word] = true
  end
  return set
end

-- Column names, as column_name() returns them.
local IDS = set_of "id broker_id brokerid node_id nodeid"
local LOOSE_IDS = set_of "broker node"
local RACKS = set_of "rack broker_rack rack_id rackid rack_name"
local SITES = set_of "zone az availability_zone availabilityzone site dc datacenter data_center"
local NEVER_RACKS = set_of "host hostname host_name name address addr ip ip_address endpoint port endpoint_type"

local function column_name(title)
  return (title:lower():gsub("[%s.-]+", "_"))
end

local function tag_name(column)
  return (column:gsub("[^%w_]", ""))
end

local function select_columns(names, wanted)
  local found = {}
  for _, name in ipairs(names) do
    if wanted[name] then
      table.insert(found, name)
    end
  end
  return found
end

local function find_column(header, what, wanted)
  local found = select_columns(header.names, wanted)
  if #found > 1 then
    text.fail(header.number, "each of the columns %s could be the %s; name only one of them `%s`",
      table.concat(found, " and "), what, what)
  end
  return found[1]
end

local function find_rack_column(header, warn)
  local rack = find_column(header, "rack", { rack = true }) or find_column(header, "rack", RACKS)
  if rack then
    return rack
  end
  local others = {}
  for _, name in ipairs(header.names) do
    local is_known = NEVER_RACKS[name] or name:find("capacity") or broker_states.meaning_of_column(name)
    if name ~= header.id and name ~= "" and not is_known then
      table.insert(others, name)
    end
  end
  rack = find_column(header, "rack", SITES) or #header.names == 2 and others[1]
  if rack then
    warn("no column is named `rack`, so the column `%s` is read as the rack", rack)
  elseif others[1] then
    text.fail(header.number, "no column is named `rack`; rename %s, or add an empty column `rack` if there are none",
      table.concat(others, " or "))
  end
  return rack
end

-- Where spaces separate the columns, "Broker ID" must become one word of the same length.
local function join_titles(line)
  line = line:lower()
  if line:find("%S  +%S") then -- Only wider gaps elsewhere show that these are not two columns.
    line = line:gsub("(%f[%w]id%f[%W].*rack) id%f[%W]", "%1_id"):gsub("rack name%f[%W]", "rack_name")
  end
  for _, title in ipairs{ "broker id", "node id", "availability zone", "data center", "endpoint type" } do
    line = line:gsub("%f[%w]" .. title .. "%f[%W]", (title:gsub(" ", "_")))
  end
  return line
end

local function read_header(row)
  local line = join_titles(row.line)
  for _, separators in ipairs(SEPARATORS) do
    local is_split, names = pcall(cells.split, line, separators, row.number)
    if is_split then
      for i, title in ipairs(names) do
        names[i] = column_name(title)
      end
      if select_columns(names, IDS)[1] or select_columns(names, LOOSE_IDS)[1] then
        return { names = names, separators = separators, line = line, number = row.number }
      end
    end
  end
end

-- Titles may precede the header, and may mention brokers too. So the header is the last candidate before the data.
local function find_header(rows)
  local header
  for _, row in ipairs(rows) do
    local starts_with_id = (row.line .. " "):find("^[%s\"'|]*%d+[%s\"'|,;=]")
    local candidate = not row.line:find("%f[%w]%d+%f[%W]") and read_header(row)
    if starts_with_id then
      break
    elseif candidate and not (header and header.line == candidate.line) then
      header = candidate
    end
  end
  return header
end

local function read_plain_row(row)
  local line = row.line:gsub("^%s*(%d+)%s*[=:]", "%1 "):gsub("^%s*|", "")
  local separators = line:match("^%s*[\"']?%d+[\"']? *([,;|\t])") or BLANKS .. ","
  local values, broker = cells.split((line:gsub("^%s+", ""):gsub("\t+", "\t")), separators, row.number)
  if #values > 2 then
    text.fail(row.number, "cannot tell whether '%s' or '%s' is the rack; add a header such as `id rack host`, " ..
      "or quote a rack that has spaces", values[2], values[3])
  end
  broker.id, broker.rack = values[1], broker.rack or values[2]
  return broker
end

local function read_row(row, header)
  local is_plain = #header.names <= 2 and header.names[1] == header.id and not header.has_capacity
  if is_plain and not row.line:find("[" .. header.separators .. "]") then
    return read_plain_row(row)
  end
  local values, broker = cells.split(row.line, header.separators, row.number)
  if header.is_aligned and #values ~= #header.names and not next(broker) then
    values = assert(cells.split_aligned(row.line, header.line))
  end
  local may_be_short = header.separators ~= BLANKS or #values == 1 or next(broker)
  if #values > #header.names or #values < #header.names and not may_be_short then
    text.fail(row.number, "the line has %d columns, but the header has %d; quote values that are empty or have spaces",
      #values, #header.names)
  end
  for i, name in ipairs(header.names) do
    local tag = tag_name(name)
    if tag ~= "" then
      broker[tag] = broker[tag] or values[i]
    end
  end
  local id = broker[header.id]
  broker[header.id] = nil
  broker.id, broker.rack = id, broker.rack or broker[tag_name(header.rack or "")]
  if header.has_capacity and #values < #header.names and (broker.rack or ""):find("^[%d.]+ ?[MGTP]i?B$") then
    text.fail(row.number, "'%s' is in the column of the rack; leave that column empty if there is none", broker.rack)
  end
  return broker
end

-- Skips blank lines, comments, rules such as `|---|---|`, and the count of rows below a query's result.
local function list_rows(content)
  local rows = {}
  for number, line in ipairs(text.lines((content:gsub("\u{A0}", " ")))) do
    if #line > LINE_MAX then
      text.fail(number, "the line is longer than %d bytes", LINE_MAX)
    elseif line:find("%w") and not line:find("^%s*#") and not line:find("^%(%d+ rows?%)") then
      table.insert(rows, { line = line, number = number })
    end
  end
  return rows
end

local function rows_below(header, rows)
  local below = {}
  for _, row in ipairs(rows) do
    if row.number > header.number and join_titles(row.line) ~= header.line then
      table.insert(below, row)
    end
  end
  return below
end

local function is_aligned(header, rows)
  for _, row in ipairs(rows) do
    if not cells.split_aligned(row.line, header.line) then
      return false
    end
  end
  return header.separators == BLANKS and header.line:find("%S  +%S") ~= nil
end

-- A list of ids and hosts looks like one of ids and racks. Three brokers often do have a rack each.
local function warn_about_hosts(brokers, warn)
  local is_seen = {}
  for _, broker in ipairs(brokers) do
    if not broker.rack or is_seen[broker.rack] then
      return
    end
    is_seen[broker.rack] = true
  end
  if #brokers > 3 or brokers[1] and brokers[1].rack:find("[.:]") then
    warn("every broker has a rack of its own, such as '%s'; add the header `id host` if these are hosts, " ..
      "or `id rack` if they are racks", brokers[1].rack)
  end
end

---@param content string
---@param warn veena.Warn
---@return table<string, string>[] brokers each with its `id` and its tags
return function(content, warn)
  local rows, brokers = list_rows(content), {}
  local header = find_header(rows)
  if header then
    rows = rows_below(header, rows)
    header.id = find_column(header, "id", { id = true }) or find_column(header, "id", IDS)
      or find_column(header, "id", LOOSE_IDS)
    header.rack = find_rack_column(header, warn)
    header.has_capacity = header.line:find("capacity") ~= nil
    header.is_aligned = is_aligned(header, rows)
  end
  for i, row in ipairs(rows) do
    brokers[i] = header and read_row(row, header) or read_plain_row(row)
  end
  if not header then
    warn_about_hosts(brokers, warn)
  end
  return brokers
end
