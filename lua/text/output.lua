-- What people read: aligned tables that fit the terminal, times and durations in words.

local columns = require "veena.columns"
local strings = require "veena.strings"
local term = require "veena.term"
local terminal = require "veena.text.terminal"

local output = {}

local ELLIPSIS = "~"

local WORDS = 20 -- a column wider than this holds sentences; times, ids and names are read whole or not at all
local LEAST = 8
local ALIGNED_MAX = 512 -- a wider cell overflows its column instead of widening every row
local BATCH_LINES = 1000

-- The column that gives way next: sentences first, then the last column, then whoever is widest; nil: nobody can.
local function next_to_cut(widths, titles)
  local function can(i, least)
    return widths[i] > math.max(strings.width(titles[i]), least)
  end
  local widest
  for _, least in ipairs{ WORDS, LEAST } do
    for i, width in ipairs(widths) do
      if can(i, least) and (not widest or width > widths[widest]) then
        widest = i
      end
    end
    if widest then
      return widest
    elseif can(#widths, LEAST) then
      return #widths
    end
  end
end

-- Cells give way until the row fits; a column keeps at least the width of its title.
local function fit(widths, titles, room, is_whole) -- false: they cannot give way so far, or are to stay whole
  local total = 2 * (#widths - 1)
  for _, width in ipairs(widths) do
    total = total + width
  end
  while total > room do
    local cut = not is_whole and next_to_cut(widths, titles)
    if not cut then
      return false
    end
    widths[cut] = widths[cut] - 1
    total = total - 1
  end
  return true
end

-- Those in `spare` are left out before anything is cut, and the last columns where even cutting does not help: a broken
-- line is read by nobody. Returns the numbers of those that stay, and their widths.
local function fit_columns(widths, titles, room, spare)
  local shown = {}
  for i in ipairs(titles) do
    shown[i] = i
  end
  for turn = 1, #titles do
    local some, names, gone = {}, {}, #shown
    for k, i in ipairs(shown) do
      some[k], names[k] = widths[i], titles[i]
      gone = i == spare[turn] and k or gone
    end
    if fit(some, names, room, spare[turn]) or #shown == 1 then
      return shown, some
    end
    table.remove(shown, gone)
  end
end

-- What is wrong is red, what waits for somebody yellow, titles are bold: on a terminal, unless NO_COLOR says no.
local COLOURS = {
  dead = 31, unreachable = 31, owner_dead = 31, leaderless = 31, unplaced = 31, STOPPED = 31, ALARM = 31,
  DOWN = 31, down = 31, offline = 31, below_min_in_sync = 31, failing = 33, under_replicated = 33,
  records_lost = 33, degraded = 33,
  draining = 33, paused = 33, fallback = 33, PAUSED = 33, ["HELD BACK"] = 33, DEGRADED = 33, CRITICAL = 31,
}
local TITLE = 1
local has_colours = term.is_terminal("stdout") and (os.getenv("NO_COLOR") or "") == "" and os.getenv("TERM") ~= "dumb"

-- Whether to print the form for people. Piped output has fixed columns, because scripts read them.
-- `output.style` is the option --style.
function output.is_for_terminal()
  return output.style == "terminal" or not output.style and term.is_terminal("stdout")
end

-- The terminal's tables of topics, partitions and members. Nil for piped output, which does not load them.
function output.terminal_tables()
  return output.is_for_terminal() and require "veena.commands.terminal_tables" or nil
end

local function paint(text, colour)
  return has_colours and colour and ("\27[%dm%s\27[0m"):format(colour, text) or text
end

local function cell(text, width, is_last)
  local n = strings.width(text)
  if n > width then
    text = strings.head(text, width - 1) .. ELLIPSIS
    n = strings.width(text)
  end
  return is_last and text or text .. (" "):rep(math.min(width, ALIGNED_MAX) - n)
end

-- Splits off the first line of at most `width` columns, between words where there are any.
---@param text string
---@param width integer
---@return string line, string rest
local function break_line(text, width)
  local cut = #text
  if strings.width(text) > width then
    local space = strings.head(text, width + 1):match("^.+() ")
    cut = space and space - 1 or #strings.head(text, width)
  end
  return text:sub(1, cut), (text:sub(cut + 1):gsub("^ ", ""))
end

-- Escapes all control characters, so that a note, a reason or a name stays on its line.
local function clean(value)
  local text = tostring(value)
  if text:find("^[ -~]*$") then
    return text
  end
  return terminal.escape((text:gsub("%c", terminal.hex)), terminal.hex)
end

output.clean = clean

-- Adds the rest of a wrapped cell to `lines`, below the last column.
---@param lines string[]
---@param rest string already escaped
---@param widths integer[]
local function add_continuation(lines, rest, widths)
  local indent = 0
  for k = 1, #widths - 1 do
    indent = indent + widths[k] + 2
  end
  while rest ~= "" do
    local line
    line, rest = break_line(rest, widths[#widths])
    table.insert(lines, (" "):rep(indent) .. line)
  end
end

-- Cuts the texts of a column to its width, and colours them, in place.
---@param texts string[]
---@param width integer
---@param is_last boolean
local function fit_texts(texts, width, is_last)
  for r, text in ipairs(texts) do
    if #text > width or COLOURS[text] then
      texts[r] = paint(cell(text, width, is_last), COLOURS[text])
    end
  end
end

-- Prints the rows a batch at a time, because `print` flushes.
---@param texts string[][] by column
---@param widths integer[]
---@param wraps boolean? whether the last column continues on further lines
local function print_rows(texts, widths, wraps)
  local rests, last, padded = {}, texts[#texts], {}
  for r = 1, wraps and #last or 0 do
    last[r], rests[r] = break_line(last[r], widths[#widths])
  end
  for k, width in ipairs(widths) do
    padded[k] = math.min(width, ALIGNED_MAX)
    if term.width() then -- Only a terminal has colours, or too little room.
      fit_texts(texts[k], width, k == #widths)
    end
  end
  local lines = {}
  for r = 1, #last do
    lines[#lines + 1] = columns.line(texts, padded, r)
    if rests[r] then
      add_continuation(lines, rests[r], widths)
    end
    if #lines >= BATCH_LINES or r == #last then
      terminal.print_trusted(table.concat(lines, "\n"))
      lines = {}
    end
  end
end

-- Rows are lists of values in the order of `titles`; nil shows as "-". `spare`: numbers of columns that can be missed
-- where there is little room. With `spare.wrap`, a long last column continues on further lines instead of being cut.
-- With `spare.names_hidden`, the remark on the columns that were left out names them.
-- To continue a table without its titles, pass the result of the previous call as `continued`.
function output.table(titles, rows, spare, continued)
  local widths, texts = {}, {}
  for i, title in ipairs(titles) do
    texts[i], widths[i] = columns.read(rows, i, clean)
    widths[i] = math.max(widths[i], continued and continued[i] or strings.width(title))
  end
  local wanted = table.move(widths, 1, #widths, 1, {})
  local shown
  shown, widths = fit_columns(widths, titles, term.width() or math.huge, spare or {})
  local header, shown_texts = {}, {}
  for k, i in ipairs(shown) do
    header[k], shown_texts[k] = { paint(cell(clean(titles[i]), widths[k], k == #shown), TITLE) }, texts[i]
  end
  if not (continued or output.no_headers) then
    terminal.print_trusted(columns.line(header, {}, 1))
  end
  print_rows(shown_texts, widths, spare and spare.wrap and shown[#shown] == #titles)
  if #shown < #titles and not continued then
    local hidden = table.move(titles, 1, #titles, 1, {})
    for k = #shown, 1, -1 do
      table.remove(hidden, shown[k])
    end
    local advice = spare and spare.names_hidden and ": " .. clean(table.concat(hidden, ", ")) or "; use --json"
    output.beside("", ("(%d more column%s%s)"):format(#hidden, #hidden == 1 and "" or "s", advice), term.width())
  end
  return wanted
end

local NARROW, INDENT = 20, "    "

-- Prints `left`, then `text` beside it in lines of at most `room` columns, broken between words where there are any.
-- Where too little room is beside it, the text goes below.
function output.beside(left, text, room)
  local beside = room - strings.width(left)
  if beside < NARROW and strings.width(text) > beside then
    print((left:gsub("%s+$", "")))
    left = INDENT
  end
  local width = math.max(room - strings.width(left), LEAST)
  repeat
    local line, rest = break_line(text, width)
    local label = clean(left):gsub("^%u[%u ]*%u", function(word) return paint(word, COLOURS[word]) end)
    terminal.print_trusted(label .. terminal.escape(line))
    left, text = (" "):rep(strings.width(left)), rest
  until text == ""
end

-- Pairs of name and value, one a line; on a terminal a long value goes on below itself.
function output.facts(pairs_list)
  local width = 0
  for _, fact in ipairs(pairs_list) do
    width = math.max(width, strings.width(fact[1]))
  end
  for _, fact in ipairs(pairs_list) do
    local value = fact[2]
    local name = fact[1] .. (" "):rep(width - strings.width(fact[1]) + 2)
    output.beside(name, (value == nil or value == "") and "-" or clean(value), term.width() or math.huge)
  end
end

local UNITS = { { 86400000, "d" }, { 3600000, "h" }, { 60000, "m" }, { 1000, "s" }, { 1, "ms" } }

-- 604800000 -> "7d", 5400000 -> "90m": the largest unit that says it exactly.
function output.duration_ms(ms)
  for _, unit in ipairs(UNITS) do
    if ms ~= 0 and ms % unit[1] == 0 then
      return ("%d%s"):format(ms // unit[1], unit[2])
    end
  end
  return "0"
end

-- 7322 -> "2h 2m": how long ago something began, to two units.
function output.age_s(s)
  local parts = {}
  for _, unit in ipairs{ { 86400, "d" }, { 3600, "h" }, { 60, "m" }, { 1, "s" } } do
    if s >= unit[1] and #parts < 2 then
      parts[#parts + 1] = ("%d%s"):format(s // unit[1], unit[2])
      s = s % unit[1]
    end
  end
  return #parts > 0 and table.concat(parts, " ") or "0s"
end

-- Compares names as people do: broker-2 comes before broker-10.
---@param a string
---@param b string
---@return boolean
function output.natural_less(a, b)
  local function key(name)
    return (name:gsub("0*(%d+)", function(digits) return ("%03d%s"):format(#digits, digits) end))
  end
  return key(a) < key(b) or key(a) == key(b) and a < b
end

function output.yes_no(value)
  if value == nil then
    return nil
  end
  return value and "yes" or "no"
end

-- What a verb has to say: the answer as it came for --json, else what `show` makes of its decoded body. Called as a
-- function the verb has the body as its value, and what was only read is shown by whoever wants it shown.
function output.answer(call, body, answer, show)
  local function tell()
    if call.global.json then
      io.write(answer.body)
    else
      show(body)
    end
  end
  call.value = body
  if call.is_function and answer.method == "GET" then
    call.tell = tell
  else
    tell()
  end
end

-- The same for a list that came in pages: one JSON document a page, put together only for who asks for it.
function output.pages(call, records, raw, show)
  output.answer(call, records, { method = "GET", body = call.global.json and table.concat(raw) }, show)
end

-- The traceback and log of a policy's fault, as indented lines to append to its message.
function output.fault_details(fault)
  local lines, is_below_policy = { "" }, false
  for line in (type(fault.traceback) == "string" and fault.traceback or ""):gmatch("[^\n\t]+") do
    -- How the engine came to call a hook does not help its author.
    local is_engine = line:find("^engine%.[%l_.]+:%d")
    if not (is_engine and is_below_policy) then
      lines[#lines + 1] = output.clean(line)
    end
    is_below_policy = is_below_policy or not is_engine and line:find("^%S+:%d") ~= nil
  end
  for _, line in ipairs(type(fault.logs) == "table" and fault.logs or {}) do
    lines[#lines + 1] = "log: " .. output.clean(line)
  end
  return table.concat(lines, "\n  ")
end

function output.warnings(list)
  for _, text in ipairs(list or {}) do
    print("warning: " .. output.clean(text))
  end
end

---Formats replicas as one cell. Those in sync have a star, and eligible ones a plus.
---@param replicas? table[]
---@return string?
function output.replicas(replicas)
  local cells = {}
  for i, replica in ipairs(replicas or {}) do
    cells[i] = replica.id .. (replica.in_sync and "*" or replica.eligible and "+" or "")
  end
  return #cells > 0 and table.concat(cells, " ") or nil
end

return output
