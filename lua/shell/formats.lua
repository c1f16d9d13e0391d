-- The formats `-o json` and `-o name`. Both derive from what a command prints for --json, so every command has them.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local json = require "veena.json"
local output = require "veena.text.output"
local terminal = require "veena.text.terminal"

local formats = {}

-- A page is an object with one array. Joining the text keeps the numbers' spelling and needs no decoded copy.
local function join_pages(pages)
  local items, head, tail = {}, "", ""
  for _, page in ipairs(pages) do
    local inner
    head, inner, tail = page:match("^(.-%[)(.*)(%].*)$")
    items[#items + 1] = inner ~= "" and inner or nil
  end
  return head .. table.concat(items, ",") .. tail
end

-- The JSON documents in `text`; nil if it is plain text.
local function split_documents(text)
  local lines, from = {}, 1
  while from <= #text do -- A pattern would take several times as long on a large list.
    local line_end = text:find("\n", from, true) or #text + 1
    local line = text:sub(from, line_end - 1)
    if line:find("^[{[]") and line:find("^[]}]", -1) then
      lines[#lines + 1] = line
    elseif line ~= "" then
      return json.decode(text) ~= nil and { (text:gsub("\n$", "")) } or nil
    end
    from = line_end + 1
  end
  return lines
end

local function one_document(text, is_list, has_failed)
  local documents = split_documents(text)
  if not documents then
    return json.encode{ output = utf8.len(text) and text or terminal.escape(text) }
  elseif has_failed and documents[#documents]:find('^{"error":') then
    return documents[#documents]
  elseif #documents < 2 and not is_list then
    return documents[1] or "{}"
  elseif not is_list and json.decode(documents[1]).next_page_token then
    return join_pages(documents)
  end
  return "[" .. table.concat(documents, ",") .. "]"
end

-- The word by which other commands refer to the record.
---@param record table
---@param page table the response that has the record
---@return string|integer|nil
function formats.name_of(record, page)
  local topic = record.topic or page.topic
  if topic and record.partition then
    return ("%s/%d"):format(topic, record.partition)
  end
  return record.name or record.id or record.username or record.kind or record.version
end

local function records_of(page)
  for _, value in pairs(page) do
    if not page[1] and type(value) == "table" and type(value[1]) == "table" then
      return value
    end
  end
  return page
end

local function print_names(verb, text)
  for _, document in ipairs(split_documents(text) or {}) do
    local page = json.decode(document)
    local is_one = verb.names == "one" or page.id
    local names = {}
    for i, record in ipairs(is_one and { page } or records_of(page)) do
      names[i] = output.clean(formats.name_of(record, page))
    end
    if names[1] then
      print(table.concat(names, "\n"))
    end
  end
end

-- Calls `run`, and prints its output in the format that the call asks for.
---@param verb table
---@param call table
---@param run fun(): integer?
---@return integer? exit_code
function formats.run(verb, call, run)
  local format = call.global.output or "table"
  if format == "name" and not verb.names then
    client.fail(EXIT.USAGE, verb.name .. ": -o name is only for commands that list, get or create named objects")
  elseif format == "table" or verb.streams or call.options.follow or verb.writes_file and call.args[1] == "-" then
    return run()
  end
  local text, ok, result = terminal.capture(run)
  if format == "json" and (ok or text:find("%S")) then
    local document = one_document(text, verb.json_lines or call.json_lines, not ok)
    terminal.guard(function() io.write(document, "\n") end)
  elseif ok then
    print_names(verb, text)
  end
  if not ok then
    error(result, 0)
  end
  return result
end

return formats
