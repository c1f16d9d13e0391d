-- Watch what the code at the prompt reads, compares and assigns, so that slips.lua can explain a surprising result.
--
-- A probe is a call that is put around an expression, and returns its value: `m.alive` runs as
-- `P.read(1, P.owner(1, m).alive)`. Scripts get no probes.

local tokens = require "veena.repl.tokens"

local probes = { VARIABLE = "_veena_probes" }

---An expression in the typed text, and what it has done since the last report.
---@class repl.Probe
---@field kind "read"|"write"|"loop"
---@field label string the expression as it was typed
---@field field? string the name after its last dot
---@field owner_label? string the text before that dot
---@field literal? string|number|boolean the constant that it is compared with
---@field expects_nil? boolean the code compares the field with nil, or assigns it
---@field owner? any the value before the dot, when it was last read
---@field count integer
---@field matches integer how often it was equal to `literal`
---@field values any[] its first few distinct values, without nil

---The indexes of the tokens in an expression such as `a.b[1]:c(d)`.
---@class repl.Chain
---@field first integer
---@field last integer
---@field field? integer the last field whose value is not indexed or called
---@field root integer the end of the last call, or else the first name

local VALUES_KEPT = 6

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
local IS_EQUALITY = set_of "== ~="
-- Beside one of these, an expression is not the whole operand of a comparison.
local BINDS_TIGHTER = set_of "not # + - * / % ^ .. & | ~ < > <= >= == ~="

local active = {} ---@type repl.Probe[]
local last_nil ---@type string?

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

---Returns the constant that the chain is compared with, or nil.
---@type fun(list: repl.Token[], chain: repl.Chain): any
local function read_literal(list, chain)
  local token = list[chain.last + 2]
  if not (token and IS_EQUALITY[list[chain.last + 1].text]) then
    return nil
  elseif BINDS_TIGHTER[tokens.text_at(list, chain.first - 1)] then
    return nil
  elseif BINDS_TIGHTER[tokens.text_at(list, chain.last + 3)] then
    return nil
  elseif token.kind == "string" or token.kind == "number" or token.text == "true" or token.text == "false" then
    local chunk = load("return " .. token.text)
    return chunk and chunk()
  end
  return nil
end

---@type fun(list: repl.Token[], chain: repl.Chain): boolean
local function is_looped_over(list, chain)
  local callee = tokens.text_at(list, chain.first - 2)
  return (callee == "ipairs" or callee == "pairs") and list[chain.first - 1].partner == chain.last + 1
end

---Returns the names of the fields that the code assigns, or compares with nil.
---@type fun(list: repl.Token[]): table<string, boolean>
local function find_optional_fields(list)
  local is_optional = {}
  for at, token in ipairs(list) do
    local operator = tokens.text_at(list, at + 1)
    local is_tested = IS_EQUALITY[operator] and tokens.text_at(list, at + 2) == "nil"
    if tokens.text_at(list, at - 1) == "." and (operator == "=" or is_tested) then
      is_optional[token.text] = true
    end
  end
  return is_optional
end

---@type fun(probe: repl.Probe, value: any)
local function record(probe, value)
  if probe.count == 0 then
    table.insert(active, probe)
  end
  probe.count = probe.count + 1
  if rawequal(value, probe.literal) and value ~= nil then
    probe.matches = probe.matches + 1
  end
  for _, known in ipairs(probe.values) do
    if rawequal(known, value) then
      return
    end
  end
  if value ~= nil and #probe.values < VALUES_KEPT then
    table.insert(probe.values, value)
  end
end

---Returns the functions that the probed text calls.
---@type fun(all: repl.Probe[]): table<string, function>
local function new_calls(all)
  local calls = {}
  function calls.owner(number, value)
    all[number].owner = value
    last_nil = value == nil and all[number].owner_label or nil
    return value
  end
  function calls.read(number, ...)
    local value = ...
    record(all[number], value)
    last_nil = value == nil and all[number].label or nil
    return ...
  end
  return calls
end

---Returns the text with probes, and the value that it needs as the variable `probes.VARIABLE`. Line numbers stay the
---same. The result does not compile if a field is assigned together with others, as in `a.x, a.y = 1, 2`.
---@type fun(text: string): string, table
function probes.insert(text)
  local list = tokens.scan(text)
  local is_optional = find_optional_fields(list)
  local all = {}
  local before = {}
  local after = {}

  local function source(first, last)
    return (text:sub(list[first].from, list[last].to):gsub("%s+", " "))
  end
  local function wrap(call, first, last)
    before[first] = ("%s%s.%s(%d, "):format(before[first] or "", probes.VARIABLE, call, #all)
    after[last] = ")"
  end
  local function add(kind, chain, last, wrapped)
    local probe = { kind = kind, label = source(chain.first, last), count = 0, matches = 0, values = {} }
    table.insert(all, probe)
    wrap("read", chain.first, wrapped or last)
    return probe
  end
  local function add_probes(chain)
    local literal = read_literal(list, chain)
    if chain.field == chain.last and tokens.text_at(list, chain.last + 1) == "=" then
      add("write", chain, chain.last, chain.root)
      return
    elseif chain.field ~= chain.last and literal ~= nil then
      add("read", chain, chain.last).literal = literal
    elseif chain.root == chain.last and is_looped_over(list, chain) then
      add("loop", chain, chain.last)
    end
    if chain.field then
      local probe = add("read", chain, chain.field)
      probe.field = list[chain.field].text
      probe.owner_label = source(chain.first, chain.field - 2)
      probe.expects_nil = is_optional[probe.field]
      if chain.field == chain.last then
        probe.literal = literal
      end
      wrap("owner", chain.first, chain.field - 2)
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

---Calls `visit` for each probe that has run since the last report, and then clears it. Returns the label of the
---expression that was read last, if that was nil.
---@type fun(visit: fun(probe: repl.Probe)): string?
function probes.report(visit)
  local finished = active
  local label = last_nil
  active = {}
  last_nil = nil
  for _, probe in ipairs(finished) do
    visit(probe)
    probe.count = 0
    probe.matches = 0
    probe.values = {}
    probe.owner = nil
  end
  return label
end

return probes
