-- Read the Raft log in pages, and find the index that a time refers to.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local options = require "veena.options"
local term = require "veena.term"

local log_pages = {}

-- Older servers cannot leave out the bookkeeping.
---@param query table
---@return table
local function read_page(c, query)
  local ok, page = pcall(c.call, c, "GET", client.path("/v1/log", query))
  if not ok and query.bookkeeping == false and type(page) == "table" and page.answer and page.answer.status == 400 then
    query.bookkeeping = nil
    return read_page(c, query)
  end
  return ok and page or error(page, 0)
end

-- From `since` (nil: the oldest kept) until `limit` entries were found; without `since` all, and the newest of them.
---@param c table the client
---@param query table
---@param limit number
---@param passes fun(entry: table): boolean
---@return table[]
function log_pages.read(c, query, limit, passes)
  local entries = {}
  local newest = not query.since
  query.limit = 1000
  repeat
    local page = read_page(c, query)
    for _, entry in ipairs(page.entries) do
      if passes(entry) then
        entries[#entries + 1] = entry
      end
    end
    query.since = page.next_since
  until not query.since or (not newest and #entries >= limit)
  local first = newest and math.max(#entries - limit, 0) + 1 or 1
  return table.move(entries, first, math.min(first + limit - 1, #entries), 1, {})
end

---Reads the option --since, which is a log index or a duration.
---@param command string for the error message
---@param text string?
---@return integer? index
---@return number? start_ms the Unix time at which the duration began
function log_pages.read_since(command, text)
  if not text then
    return nil, nil
  end
  local index = options.integer("since", text)
  if index then
    return index, nil
  end
  local age_ms = options.integer("ms", text)
  if not age_ms then
    client.fail(EXIT.USAGE, ("%s: invalid --since %q; expected an index, or a duration such as 1h")
      :format(command, text))
  end
  return nil, term.now() * 1000 - age_ms
end

---Returns the index that --since means. A duration is the age of the oldest entry to show.
---@param c table the client
---@param command string
---@param text string?
---@return integer?
function log_pages.index_since(c, command, text)
  local index, start_ms = log_pages.read_since(command, text)
  if not start_ms then
    return index
  end
  local last = 0
  local first = log_pages.read(c, {}, math.maxinteger, function(entry)
    last = entry.index
    return (entry.time_ms or 0) >= start_ms
  end)[1]
  return first and first.index - 1 or last
end

return log_pages
