-- Compare the policy language with the stock Lua 5.4 that runs this spec. SEED and ROUNDS select other cases.

local veena = require "veena.spec"

local SEED, ROUNDS = tonumber(os.getenv("SEED")) or 1, tonumber(os.getenv("ROUNDS")) or 4
local CASES = 500 -- per round and generator
local cluster = veena.cluster{}

local PROGRAM = [[--!veena 2
local function show(v)
  if type(v) ~= "table" then return type(v) == "function" and "function" or ("%q"):format(v) end
  local parts = {}
  for k, item in next, v do parts[#parts + 1] = show(k) .. "=" .. show(item) end
  table.sort(parts)
  return "{" .. table.concat(parts, ",") .. "}"
end
local function all(...)
  local steps = {}
  for a, b, c in ... do steps[#steps + 1] = { a, b, c } end
  return steps
end
local function proxy(t)
  return setmetatable({ t = t }, { __index = t, __newindex = t, __len = function() return #t end })
end
local function outcome(ok, ...)
  if ok then return show(table.pack(...)) end
  return (...):find("is not available", 1, true) and (...) or "error"
end
local cases = { CASES }
return { plan = function()
  for i, case in ipairs(cases) do cases[i] = outcome(pcall(case)) end
  return cases
end }]]

-- Returns how many of the function bodies ran without an error.
local function compare(bodies, lib)
  local cases = "function() " .. table.concat(bodies, " end,\nfunction() ") .. " end"
  local source = PROGRAM:gsub("CASES", { CASES = cases })
  local env = setmetatable({ require = function(name) return load(lib[name:sub(5)])() end }, { __index = _G })
  local expected = assert(load(source, "=policy", "t", env))().plan()
  local actual = veena.policy{ source = source, lib = lib }.plan(cluster)
  local succeeded = 0
  for i, body in ipairs(bodies) do
    if expected[i] ~= actual[i] then
      error(("%s\nLua:   %s\nveena: %s"):format(body, expected[i], actual[i]))
    end
    succeeded = succeeded + (expected[i] == "error" and 0 or 1)
  end
  return succeeded
end

local function pick(list)
  return list[math.random(#list)]
end

local function one_of(words)
  local list = {}
  for word in words:gmatch("%S+") do
    list[#list + 1] = word
  end
  return function() return pick(list) end
end

local function several(most, generate, separator)
  local parts = {}
  for i = 1, math.random(0, most) do
    parts[i] = generate()
  end
  return table.concat(parts, separator)
end

local function string_of(most, words)
  local word = one_of(words)
  return function() return '"' .. several(most, word) .. '"' end
end

local generators = {
  TEXT = string_of(10, [=[a a a a b b ab B 1 0 . - ( ) ] ^ % $ \x20 \n \x00 \xff é €]=]),
  PATTERN = string_of(4, [=[a b . a* a+ a- a? .* .- .+ .? %a %a+ %A* %d? %s* %w- %p %c %x+ %u %l* %g %S+ %z %. %% [ab]
    [^a]* [a-c]+ [%d.]? []] [^]]+ [a-] (a*) (.-) (.) ((a)b?) (%w+) () ( ) %1 %2 (.)%1 %b() %baa %f[%w] %f[%z] ^ $]=]),
  NOISE = string_of(7, [=[a b f 0 1 % % [ [ ] ] ^ $ - - * + ? . ( ) \x00 \xff]=]),
  TEMPLATE = string_of(3, "x x - %0 %1 %1 %2 %% %"),
  FORMAT = string_of(2, "%s %s %5s %-5.2s %d %03d %x %q %g %.2f %c %% %a x %y %"),
  PACKING = string_of(2, "b i2 >i4 j d s1 z c3 x"),
  DATE = string_of(3, "%Y %m %d %H %M %j %a %c %F %% - *t %Q"),
  INT = one_of("nil nil 0 1 1 1 2 2 3 4 7 -1 -2 -20 20 2.0 '2'"),
  EDGE = one_of("nil nil nil 1 1 2 3 0 -1 -3 11 1.5 math.maxinteger math.mininteger"),
  VALUE = one_of("0 1 2 -3 65 2.5 -0.0 1e100 math.huge math.mininteger '10' '0x10' '1e1' 'a' '' true nil"),
  DIGIT = one_of("1 2 3 4 5 6 7 8 9"),
  OPERATOR = one_of("+ - * / // % ^ & | << .. < =="),
  MATH = one_of("abs acos asin atan ceil cos deg exp floor fmod log max min modf rad sin sqrt tan tointeger type ult"),
}

function generators.LIST()
  return pick{ "", "proxy" } .. "{" .. several(pick{ 3, 8, 40 }, generators.DIGIT, ",") .. "}"
end

local TEMPLATES = {
  patterns = {
    "return (TEXT):find(PATTERN, EDGE)", "return (TEXT):find(TEXT, EDGE, true)", "return (TEXT):match(PATTERN, EDGE)",
    "return all((TEXT):gmatch(PATTERN, EDGE))", "return (TEXT):gsub(PATTERN, TEMPLATE, EDGE)",
    "return (TEXT):gsub(PATTERN, { a = VALUE, b = false, [1] = 'one' })", "return string.gsub(VALUE, VALUE, VALUE)",
    "return (TEXT):gsub(PATTERN, function(...) return show{ ... } end)",
    "return (TEXT):match(('x?'):rep(30) .. PATTERN)",
  },
  ["malformed patterns"] = {
    "return (TEXT):find(NOISE)", "return (NOISE):gsub(NOISE, TEMPLATE)", "return all((NOISE):gmatch(NOISE))",
    "return (TEXT .. NOISE):gsub('[' .. NOISE .. ']', '')",
  },
  strings = {
    "return (TEXT):byte(EDGE, EDGE)", "return (TEXT):sub(EDGE, EDGE):reverse():upper()", "return (TEXT):rep(INT, TEXT)",
    "return (FORMAT):format(VALUE, VALUE)", "return string.char(VALUE, INT)", "return tostring(VALUE)",
    "local f = PACKING return f:unpack(f:pack(VALUE, VALUE))", "return string.packsize(PACKING)",
    "return utf8.len(TEXT, EDGE, EDGE)", "return utf8.offset(TEXT, EDGE, INT)", "return all(utf8.codes(TEXT))",
    "return utf8.codepoint(TEXT, INT, INT)", "return utf8.char(VALUE)", "return all((TEXT):gmatch(utf8.charpattern))",
  },
  numbers = {
    "return (VALUE) OPERATOR (VALUE)", "return math.MATH(VALUE, VALUE)", "return tonumber(VALUE, INT)",
    "math.randomseed(DIGIT) return math.random(), math.random(INT, 9)", "return os.date('!' .. DATE, DIGIT << 28)",
  },
  tables = {
    "local t = LIST return t, table.insert(t, EDGE, 0)", "local t = LIST return t, table.insert(t, VALUE)",
    "local t = LIST t[0] = 0 return t, table.remove(t, EDGE)", "return table.concat(LIST, VALUE, EDGE, EDGE)",
    "return table.unpack(LIST, EDGE, EDGE)", "return table.pack(VALUE, VALUE)",
    "return table.move(LIST, INT, INT, EDGE)", "return table.move(LIST, INT, INT, INT, LIST)",
    "local t = LIST return t, table.sort(t)", "local t = { TEXT, TEXT, TEXT, VALUE } return t, table.sort(t)",
    "local t = LIST return t, table.sort(t, function(a, b) return a > b end)",
  },
  ["traversals of changing tables"] = {
    [[local t, seen = {}, {}
      for round = 1, 4 do
        for i = 1, DIGIT * DIGIT do t[(i * DIGIT + round) % 50 .. ""] = i end
        for k, v in next, t do
          seen[k] = (seen[k] or 0) + 1
          if v % DIGIT == 0 then t[k] = nil end
          if v == DIGIT then for _ in next, t do end else next(t) end
        end
      end
      return t, seen]],
    [[local t, sum = { [{}] = 1, [{}] = 2, [TEXT] = 3, [2.5] = 4, [false] = 5, DIGIT, DIGIT }, 0
      local step = pairs(t)
      for k, v in step, t do
        for _, w in step, t do sum = sum + v * w end
      end
      for k, v in pairs(t) do t[k] = v > DIGIT and v or nil end
      return t, sum]],
  },
}

describe("the policy language agrees with Lua 5.4 on", function()
  for name, templates in pairs(TEMPLATES) do
    it(name, function()
      for seed = SEED, SEED + ROUNDS - 1 do
        math.randomseed(seed)
        local bodies = {}
        for i = 1, CASES do
          bodies[i] = pick(templates):gsub("%u%u+", function(word) return generators[word]() end)
        end
        assert(compare(bodies) > CASES / 3, "too few cases are valid")
      end
    end)
  end

  it("metatables, errors and globals", function()
    local bodies = {
      "local A = {} local a = setmetatable({}, A) A.__index, A.x = A, 1 return a.x, getmetatable(a) == A",
      "local t = setmetatable({}, { __call = rawequal, __add = rawlen, __lt = type }) return t(t), t + 1, t < t",
      "local t = setmetatable({}, { __metatable = 1 }) return getmetatable(t), pcall(setmetatable, t, {})",
      "return ('%s|%5s'):format(nil, setmetatable({}, { __tostring = function() return 'x' end }))",
      "return all(pairs(setmetatable({}, { __pairs = function() return ipairs{ 7 } end })))",
      "return tostring(setmetatable({}, { __name = 'Set' })):match('^(%a+): 0x%x+$')",
      "local a, b = {}, {} return tostring(a) == tostring(b), tostring(all) == tostring(all), select(2, pairs(a))",
      "local n do local _ <close> = setmetatable({}, { __close = function() n = 1 end }) end return n",
      "return xpcall(error, function(e) return e.code + 1 end, { code = 1 })",
      "return xpcall(math.max, error, 1, 2)", "return pcall(pcall, error)",
      "return pcall(function() error('x') end)", "return pcall(function() local _ = ('x'):rep({}) end)",
      "return pcall(function() local _ = ('x'):find('[') end)", "return pcall(function() return 'a' + 1 end)",
      "function double(n) return 2 * n end return double(2), undefined, _VERSION, _G._G == _G",
      "return getmetatable('').__index == string, getmetatable(1), #('x'):rep(100000):upper()",
    }
    assert.equal(#bodies, compare(bodies))
  end)

  it("Debian's inspect and dkjson", function()
    local lib = {}
    for _, name in ipairs{ "inspect", "dkjson" } do
      local path = assert(package.searchpath(name, package.path .. ";/usr/share/lua/5.3/?.lua"))
      local file <close> = assert(io.open(path))
      lib[name] = "--!veena 2\n" .. file:read("a")
    end
    local bodies = { "inspect, json = require 'lib.inspect', require 'lib.dkjson'" }
    math.randomseed(SEED)
    for _ = 1, 50 do
      local value = ("{ %s, 2.5, { [%s] = { true, {} } } }"):format(generators.TEXT(), generators.TEXT())
      bodies[#bodies + 1] = ("local t = %s t[t] = proxy(t) return inspect(t)"):format(value)
      bodies[#bodies + 1] = ("local s = json.encode(%s, { indent = true }) return s, json.decode(s)"):format(value)
    end
    assert.equal(#bodies, compare(bodies, lib))
  end)
end)
