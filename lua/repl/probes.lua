-- Watch what the code at the prompt reads, compares and assigns, so that slips.lua can explain a surprising result.
--
-- A probe is a call that is put around an expression, and returns its value: `m.alive` runs as
-- `P.read(1, P.owner(1, m).alive)`. Scripts get no probes.

local tokens = require "veena.repl.tokens"

local probes = { VARIABLE = "_veena_probes" }

---An expression in the typed text, and what it has done since the last report.
---@class repl.Probe
---@field kind "value"|"field"|"lookup"|"search"|"write"|"loop"|"condition"
---@field label string the expression as it was typed
---@field field? string the name after its last dot
---@field owner_label? string the text before that dot
---@field expects_nil? boolean the code compares an indexed value with nil, or assigns one
---@field is_iterated? boolean a loop runs over it; otherwise the code takes its length
---@field is_negated? boolean it stands between `not` and a comparison
---@field has_hyphen? boolean its pattern has an unescaped hyphen after a letter or digit
---@field count integer
---@field latest? any
---@field values any[] its first distinct values, without nil
---@field owner? any the latest value before the dot
---@field owner_of_nil? any one for which the field was nil
---@field other? any the latest value that it was compared with, other than nil
---@field matches integer how often the two were equal

---The indexes of the tokens in an expression such as `a.b[1]:c(d)`.
---@class repl.Chain
---@field first integer
---@field last integer
---@field field? integer the last field whose value is not indexed or called
---@field root integer the end of the last call, or else the first name

local VALUES_KEPT = 20
local RECENT_READS = 2 -- An operator that fails has read at most this many values.

---@param words string
---@return table<string, boolean>
local function set_of(words)
  local set = {}
  for word in words:gmatch("%S+") do
    set[word] = true
  end
  return set
end

local STARTS_NO_CHAIN = set_of ". : function"
local STARTS_CONDITION = set_of "if elseif while not"
local ENDS_CONDITION = set_of "then do"
local IS_EQUALITY = set_of "== ~="
-- Beside one of these, an expression is not the whole operand of a comparison.
local BINDS_TIGHTER = set_of "not # + - * / % ^ .. & | ~ < > <= >= == ~="

local active = {} ---@type repl.Probe[]
local last_nil ---@type string?
local reads_since_nil = 0

---@type fun(list: repl.Token[], first: integer): repl.Chain
local function read_chain(list, first)
  local chain = { first = first, last = first, root = first }
  while true do
    local at = chain.last + 1
    local text = tokens.text_at(list, at)
    local last = tokens.arguments_end(list, at)
    if last then
      chain.root = last
    elseif text == "[" then
      last = list[at].partner
    elseif (text == "." or text == ":") and list[at + 1] then
      last = at + 1
    end
    if chain.last > first and list[chain.last - 1].text == "." and (not last or text == ":") then
      chain.field = chain.last
    end
    if not last then
      return chain
    end
    chain.last = last
  end
end

---Returns the last token of the constant or chain that the chain is compared with, or nil.
---@type fun(list: repl.Token[], chain: repl.Chain): integer?
local function find_other_operand(list, chain)
  local last = chain.last + 2
  local token = list[last]
  if not (token and IS_EQUALITY[list[chain.last + 1].text]) or BINDS_TIGHTER[tokens.text_at(list, chain.first - 1)] then
    return nil
  elseif token.kind == "name" then
    last = read_chain(list, last).last
  elseif not (token.kind == "string" or token.kind == "number" or token.text == "true" or token.text == "false") then
    return nil
  end
  if BINDS_TIGHTER[tokens.text_at(list, last + 1)] then
    return nil
  end
  return last
end

---@type fun(list: repl.Token[], chain: repl.Chain): boolean
local function is_used_as_list(list, chain)
  local callee = tokens.text_at(list, chain.first - 2)
  return tokens.text_at(list, chain.first - 1) == "#"
    or (callee == "ipairs" or callee == "pairs") and list[chain.first - 1].partner == chain.last + 1
end

---@type fun(list: repl.Token[], chain: repl.Chain): boolean?
local function is_condition(list, chain)
  local before = list[chain.first - 1]
  if tokens.text_at(list, chain.first - 2) == "assert" then
    return before.partner == chain.last + 1
  end
  return before and STARTS_CONDITION[before.text] and ENDS_CONDITION[tokens.text_at(list, chain.last + 1)]
end

---If the chain ends with `:find` or `:match`, returns the index of the first token of the arguments.
---@type fun(list: repl.Token[], chain: repl.Chain): integer?
local function find_search(list, chain)
  local first = list[chain.last].partner or chain.last
  local method = tokens.text_at(list, first - 1)
  if chain.root == chain.last and (method == "find" or method == "match") and list[first - 2].text == ":" then
    return first
  end
  return nil
end

---Whether the code assigns an indexed value, or compares one with nil.
---@type fun(list: repl.Token[]): boolean
local function expects_absent_keys(list)
  for at, token in ipairs(list) do
    local operator = tokens.text_at(list, at + 1)
    local is_tested = IS_EQUALITY[operator] and tokens.text_at(list, at + 2) == "nil"
    if token.text == "]" and (operator == "=" or is_tested) then
      return true
    end
  end
  return false
end

---@type fun(list: any[], value: any)
local function keep(list, value)
  if value == nil or #list == VALUES_KEPT then
    return
  end
  for i = 1, #list do
    if rawequal(list[i], value) then
      return
    end
  end
  list[#list + 1] = value
end

---@type fun(probe: repl.Probe)
local function clear(probe)
  probe.count = 0
  probe.matches = 0
  probe.values = {}
  probe.owner_of_nil = nil
  probe.other = nil
end

---Returns the functions that the probed text calls.
---@type fun(all: repl.Probe[]): table<string, function>
local function new_calls(all)
  local calls = {}
  function calls.owner(number, value)
    local probe = all[number]
    probe.owner = value
    if value == nil then
      last_nil = probe.owner_label
      reads_since_nil = 0
    end
    return value
  end
  function calls.read(number, ...)
    local probe = all[number]
    local value = ...
    if probe.count == 0 then
      table.insert(active, probe)
    end
    probe.count = probe.count + 1
    probe.latest = value
    keep(probe.values, value)
    reads_since_nil = reads_since_nil + 1
    if value == nil then
      probe.owner_of_nil = probe.owner
      last_nil = probe.label
      reads_since_nil = 0
    end
    return ...
  end
  function calls.compare(number, other)
    local probe = all[number]
    if other ~= nil then
      probe.other = other
    end
    if rawequal(probe.latest, other) then
      probe.matches = probe.matches + 1
    end
    return other
  end
  return calls
end

---Returns the text with probes, and the value that it needs as the variable `probes.VARIABLE`. Line numbers stay the
---same. The result does not compile if a field is assigned together with others, as in `a.x, a.y = 1, 2`.
---@type fun(text: string): string, table
function probes.insert(text)
  local list = tokens.scan(text)
  local all = {}
  local before = {}
  local after = {}

  local function source(first, last)
    return (text:sub(list[first].from, list[last].to):gsub("%s+", " "))
  end
  local function wrap(call, first, last)
    before[first] = ("%s%s.%s(%d, "):format(before[first] or "", probes.VARIABLE, call, #all)
    after[last] = (after[last] or "") .. ")"
  end
  local function add(kind, chain, last)
    local probe = { kind = kind, label = source(chain.first, last) }
    clear(probe)
    table.insert(all, probe)
    wrap("read", chain.first, kind == "write" and chain.root or last)
    return probe
  end
  local function add_field(chain)
    local probe = add("field", chain, chain.field)
    probe.field = list[chain.field].text
    probe.owner_label = source(chain.first, chain.field - 2)
    wrap("owner", chain.first, chain.field - 2)
  end
  -- The probe of the whole chain is added first, because it encloses that of the field.
  local function add_probes(chain)
    local following = tokens.text_at(list, chain.last + 1)
    local other = find_other_operand(list, chain)
    local search = find_search(list, chain)
    local is_negated = tokens.text_at(list, chain.first - 1) == "not" and IS_EQUALITY[following]
    if following == "=" then
      return chain.field == chain.last and add("write", chain, chain.last)
    elseif is_used_as_list(list, chain) then
      add("loop", chain, chain.last).is_iterated = list[chain.first - 1].text ~= "#"
    elseif chain.root == chain.last and chain.last > chain.first and is_condition(list, chain) then
      add("condition", chain, chain.last)
    elseif is_negated then
      add("value", chain, chain.last).is_negated = true
    end
    if chain.field == chain.last then
      add_field(chain)
    elseif search then
      local arguments = source(search, chain.last)
      add("search", chain, chain.last).has_hyphen = arguments:find("^%(? ?[\"'][^[,]*[^%%]%w%-[^,]*$") ~= nil
    elseif list[chain.last].text == "]" then
      add("lookup", chain, chain.last).expects_nil = expects_absent_keys(list)
    elseif other then
      add("value", chain, chain.last)
    end
    if other then
      wrap("compare", chain.last + 2, other)
    end
    if chain.field and chain.field < chain.last then
      add_field(chain)
    end
  end

  for at, token in ipairs(list) do
    if token.kind == "name" and not STARTS_NO_CHAIN[tokens.text_at(list, at - 1)] then
      add_probes(read_chain(list, at))
    end
  end
  local parts = {}
  local copied = 0
  for at, token in ipairs(list) do
    table.insert(parts, text:sub(copied + 1, token.from - 1) .. (before[at] or "") .. token.text .. (after[at] or ""))
    copied = token.to
  end
  return table.concat(parts) .. text:sub(copied + 1), new_calls(all)
end

---Calls `visit` with the probes that have run since the last report, and then clears them. Its second argument is the
---label of an expression that was nil just before the statement ended, if there is one.
---@type fun(visit: fun(finished: repl.Probe[], nil_label: string?))
function probes.report(visit)
  local finished = active
  local label = reads_since_nil < RECENT_READS and last_nil or nil
  active = {}
  last_nil = nil
  visit(finished, label)
  for _, probe in ipairs(finished) do
    clear(probe)
  end
end

return probes
