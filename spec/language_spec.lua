-- What the policy language adds to or restricts in Lua 5.4.

local veena = require "veena.spec"

local MARKER = "--!veena 2\n"
local cluster = veena.cluster{ now = 1700000000, members = { "a", "b" }, topics = { "t" } }

local function policy(marker, body, lib)
  return veena.policy{ source = ("%sreturn { plan = function(c) %s end }"):format(marker, body), lib = lib }
end

local function run(...)
  return (policy(...).plan(cluster))
end

local function fails(text, ...)
  local ok, fault = pcall(run, ...)
  assert.is_false(ok)
  assert.matches(text, fault.message, 1, true)
  return fault
end

describe("the first line", function()
  local PROBE = "{ ('a.b'):match('a.'), (string.find('a.b', '.')), (pcall(function() return '1' + 1 end)) }"

  it("tolerates a byte order mark, blank lines and CRLF", function()
    assert.same({ "a.", 1, true }, run("\xef\xbb\xbf\r\n--!veena 2 \r\n", "return " .. PROBE))
  end)

  it("rejects an unknown version", function()
    for _, marker in ipairs{ "--!veena 3\n", "--!veena 20\n", "--!veena\n" } do
      assert.equal("load", fails("unknown policy API", marker, "").kind)
    end
  end)

  it("is not needed by code that cannot be misread", function()
    for _, marker in ipairs{ "", "--!veena 1\n" } do
      assert.same({ "a-b", 2 }, run(marker, "shared = 2 return { (('a.b'):gsub('%.', '-')), require 'lib.m' }",
        { m = marker .. "return shared" }))
    end
  end)

  it("is on every shipped and example policy", function()
    local files <close> = io.popen("find policies contrib/policies -name '*.lua' ! -name '*_spec.lua'")
    local count = 0
    for path in files:lines() do
      local file <close> = assert(io.open(path))
      assert.equal(MARKER, file:read("L"), path)
      count = count + 1
    end
    assert(count > 0)
  end)
end)

describe("the language", function()
  it("names each restriction", function()
    for name, body in pairs{
      io = "io.write('x')", debug = "debug.traceback()", coroutine = "require('coroutine').wrap(print)",
      package = "package.path = ''", load = "load('')", loadfile = "loadfile('x')", dofile = "dofile('x')",
      collectgarbage = "collectgarbage()", warn = "warn('x')", ["string.dump"] = "string.dump(print)",
      ["os.clock"] = "os.clock()", ["os.getenv"] = "os.getenv('X')", ["'%p'"] = "string.format('%5p', {})",
      __gc = "setmetatable({}, { __gc = false })", __mode = "setmetatable({}, { __mode = 'k' })",
      ["string metatable"] = "getmetatable('').__index = {}", ["function keys"] = "next{ [print] = 1 }",
      isdst = "os.time{ year = 2000, month = 1, day = 1, isdst = true }",
      __index = "return { setmetatable({}, { __index = { topic = 't' } }) }",
    } do
      fails(name .. " is not available in", MARKER, body)
    end
  end)

  it("has every name of the standard libraries", function()
    for _, library in ipairs{ "string", "table", "math", "utf8", "os" } do
      for name, value in pairs(_G[library]) do
        assert.equal(type(value), run(MARKER, ("return type(%s.%s)"):format(library, name)), name)
      end
    end
  end)

  it("hides the host's metatables", function()
    assert.same({}, run(MARKER, "return { getmetatable(c), getmetatable(c:members()) }"))
  end)

  it("keeps a table strong if __mode is added later", function()
    assert.is_true(run(MARKER, [[local mt = {} local t = setmetatable({ {} }, mt) mt.__mode = "v"
      for _ = 1, 100000 do local _ = {} end
      return t[1] ~= nil]]))
  end)

  it("frees what next keeps for a table", function()
    local p = policy(MARKER, "for _ = 1, 5000 do next{ ('x'):rep(40):byte(1, -1) } end return {}")
    assert(veena.try(p, cluster).bytes < 4 << 20)
  end)

  it("keeps globals private to a run and to a policy", function()
    local placement = veena.policy{ source = MARKER .. "n = 7 return { allowed = function() return n == 7 end }" }
    local p = policy(MARKER, "n = (n or 0) + 1 assert(c:allowed('t', 0, 'a')) return {}, tostring(n)")
    for _ = 1, 2 do
      assert.equal("1", veena.try(p, cluster, { placement = placement }).reason)
    end
  end)

  it("loads modules as Lua does", function()
    local lib = { quiet = MARKER .. "name = ...", broken = MARKER .. "error('no', 0)" }
    assert.same({ true, true, "lib.quiet", false, false, "no" }, run(MARKER, [[return {
      require "lib.quiet", require "lib.quiet", name, pcall(require, "lib.broken"), pcall(require, "lib.broken"),
    }]], lib))
  end)

  it("finds the functions that a policy inherits", function()
    local source = MARKER .. "return setmetatable({}, { __index = { plan = function() return {}, 'base' end } })"
    assert.equal("base", veena.try(veena.policy{ source = source }, cluster).reason)
  end)

  it("uses the decision's log, time and seed", function()
    assert.same({ "1\tnil", "x" }, veena.try(policy(MARKER, "print(1, nil) c:log('x') return {}"), cluster).logs)
    assert.same({ 1700000000, "2023-11-14 22:13:20", 1700000000, 86400 * 31 + 43200, 2 }, run(MARKER, [[
      local date = { year = 1970, month = 1, day = 32 }
      return { os.time(), os.date("%F %T"), os.time(os.date("*t")), os.time(date), date.month }]]))
    local dice = policy(MARKER, "return math.random(0)")
    assert.equal(dice.plan(cluster), run(MARKER, "math.random() math.randomseed() return math.random(0)"))
    assert.not_equal(dice.plan(cluster), (dice.plan(cluster:with{ members = { "c" } })))
  end)

  it("sorts stably, and iterates table keys in order of creation", function()
    assert.equal(2000, run(MARKER, [[local list, set, n = {}, {}, 0
      for i = 1, 2000 do list[i] = { id = i, w = i % 1000 < 2 and 0 or 1 + i % 7 } end
      table.sort(list, function(a, b) return a.w > b.w end)
      for i, b in ipairs(list) do
        local a = list[i - 1]
        set[b] = assert(not a or a.w > b.w or a.w == b.w and a.id < b.id)
      end
      for item in pairs(set) do n = n + 1 assert(item.id == n) end
      return n]]))
  end)

  for _, work in ipairs{
    "table.concat(list, ',')", "for _ in pairs(set) do end", "for _ in next, set do end",
    "while next(set) do set[next(set)] = nil end", "for i = 1, n do set[i] = next(set) end",
    "for _ in text:gmatch('%a+') do end", "text:gsub('%s', '%0%0')", "for _ in utf8.codes(text) do end",
    "for i = 1, n do text:find(' ', i, true) text:match('^%a*', i) text:byte(i) utf8.len(text, i, i) end",
    "while table.remove(list) do end",
  } do
    it("charges linearly for " .. work, function()
      local function cost(n)
        return veena.try(policy(MARKER, ([[local n, list, set = %d, {}, {} local text = ("word "):rep(n)
          for i = 1, n do list[i], set["k" .. i] = i, i end %s return {}]]):format(n, work)), cluster).instructions
      end
      assert(cost(16000) < 9 * cost(2000))
    end)
  end
end)

describe("a misspelt filter value", function()
  for text, call in pairs{
    ["status must be alive or dead, not 'up'"] = "c:members{ status = 'up' }",
    ["kind must be broker or server"] = "c:members{ kind = 1 }",
    ["draining must be true or false"] = "c:members{ draining = 'no' }",
  } do
    it("is an error: " .. call, function()
      fails(text, MARKER, "return " .. call)
    end)
  end
end)

describe("hostile code ends within its budget:", function()
  local SPIN = "local function spin() while true do end end "
  local ENDLESS = "setmetatable({}, { __len = function() return 1 << 62 end, __index = type, __newindex = type })"
  for name, body in pairs{
    ["nested repeats"] = "string.find(('a'):rep(3000), ('.-'):rep(12) .. 'b')",
    ["optional items"] = "string.match(('a'):rep(60), ('a?'):rep(60) .. 'b')",
    ["unbalanced text"] = "string.gsub(('('):rep(1e6), '%b()', '')",
    ["a long set"] = "string.find(('a'):rep(1e6), '[' .. ('b'):rep(1e6) .. ']')",
    ["back references"] = "string.find(('a'):rep(1e6), '(.*)%1b')",
    ["an empty replacement"] = "string.gsub(('a'):rep(1e6), '', ('%0'):rep(1e5))",
    ["an empty repeat"] = "string.rep('', 1 << 62) spin()",
    ["a huge repeat"] = "string.rep('x', 1e9)",
    ["padding"] = "string.pack('c2000000000', '')",
    ["a long move"] = "table.move({}, 1, 1 << 62, 2)",
    ["an endless insert"] = "table.insert(" .. ENDLESS .. ", 1, 1)",
    ["an endless remove"] = "table.remove(" .. ENDLESS .. ", 1)",
    ["an endless concat"] = "table.concat(" .. ENDLESS .. ")",
    ["many long arguments"] =
      "local s, t = ('\\0'):rep(1e6), {} for i = 1, 1e5 do t[i] = s end math.max(table.unpack(t))",
    ["a looping message handler"] = "while true do xpcall(spin, spin) end",
    ["a looping __tostring"] = "error(setmetatable({}, { __tostring = spin }))",
    ["a __close that renews itself"] =
      "local function f() local _ <close> = setmetatable({}, { __close = f }) spin() end f()",
    ["a cycle of __call"] = "local t = {} setmetatable(t, t) t.__call = t t()",
    ["a cycle of __call on a large stack"] =
      "table.unpack({}, 1, 5e5) local t = {} setmetatable(t, t) t.__call = t t()",
    ["printing"] = "local s = ('x'):rep(1e4) while true do print(s) end",
  } do
    it(name, function()
      local p = veena.policy{ source = MARKER .. SPIN .. "return { admit = function(_, r) if r then return true end "
        .. body .. " end }" }
      local ok, fault = pcall(p.admit, cluster)
      assert.is_false(ok)
      assert.matches("budget", fault.message)
      assert.is_true((p.admit(cluster, {})))
    end)
  end

  it("recursion through C functions", function()
    fails("stack overflow", MARKER, "local function f() string.gsub('a', '.', f) end f()")
  end)
end)
