-- The parts of contrib/redis that need no server.

local aof = dofile "contrib/redis/aof.lua"
local config = dofile "contrib/redis/config.lua"
local glob = dofile "contrib/redis/glob.lua"
local history = dofile "contrib/redis/history.lua"
local resp = dofile "contrib/redis/resp.lua"
local uv = require "luv"

describe("RESP", function()
  local function random_value(depth)
    local kind = math.random(depth < 3 and 5 or 4)
    local items = {}
    for i = 1, kind == 5 and math.random(0, 4) or 0 do
      items[i] = random_value(depth + 1)
    end
    return ({ math.random(0), ("\r\n$\0"):rep(math.random(0, 3)), false, { err = "ERR x" }, items })[kind]
  end

  it("reads what it wrote, waits for the rest of a prefix, and survives fuzzed input", function()
    math.randomseed(1)
    for _ = 1, 2000 do
      local value = random_value(0)
      local bytes = resp.encode(value)
      local at = math.random(#bytes)
      assert.same({ value, #bytes + 1 }, { resp.decode(bytes .. "+next", 1) })
      assert.is_nil((resp.decode(bytes:sub(1, at - 1), 1)))
      local noise = { string.char(math.random(0, 255)), "9223372036854775807", "-", ("*1\r\n"):rep(9), "" }
      local ok, problem = pcall(resp.decode, bytes:sub(1, at - 1) .. noise[math.random(5)] .. bytes:sub(at + 1), 1)
      assert(ok or problem == "Protocol error", problem)
    end
  end)
end)

describe("a Redis replica's history", function()
  local function promote(at, epoch, offset, single)
    return { epoch = epoch, joined = epoch, led = 9, offset = offset, single = single,
      history = history.extend(at, { epoch = epoch, writer = "b" .. epoch, offset = offset, version = 9 }) }
  end

  local function changed(at, fields)
    return setmetatable(fields, { __index = at })
  end

  it("continues where its data ended, although Redis's offset starts over", function()
    local old = { epoch = 3, joined = 3, led = 0, offset = 500 }
    local new = promote(old, 4, 0)
    assert.same({ 4, 542, { epochs = { { epoch = 3, start = 0 }, { epoch = 4, start = 501, writer = "b4" } } } },
      { history.report(changed(new, { offset = 40 })) })
    assert.is_true(history.log_end(promote(new, 5, 0, true)) > history.log_end(new))
  end)

  it("starts an epoch after the replicas that its data contains", function()
    local crashed = changed(promote({ epoch = 0, led = 0, offset = 0 }, 1, 0), { offset = 100 })
    local follower = changed(crashed, { led = 0, offset = 900 })
    local epochs = history.extend(crashed, { epoch = 2, writer = "a", offset = 0, version = 9 }, { follower })
    assert.equal(history.log_end(follower), epochs[2].start)
  end)

  it("covers a former owner only if the move copied everything", function()
    local owner = promote({ epoch = 0, led = 0, offset = 0 }, 1, 0, true)
    local copy = changed(owner, { led = 0 })
    assert.is_true(history.log_end(copy) < history.log_end(owner))
    assert.is_true(promote(copy, 2, 0, true).history[2].start < history.log_end(owner))
    assert.equal(history.log_end(owner), promote(changed(copy, { is_final = true }), 2, 0, true).history[2].start)
    assert.equal(1, #promote(owner, 1, 0, true).history)
  end)
end)

describe("the Redis driver's files", function()
  local MARK = resp.command{ "MSET", "mark", 1 }
  local WRITE, MULTI, EXEC = resp.command{ "INCR", "a" }, resp.command{ "multi" }, resp.command{ "EXEC" }

  local function find_last(bytes)
    return aof.find_last(bytes, MARK:sub(1, -5), function() end)
  end

  it("reads the end of an AOF across its files", function()
    local dir = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/veena-aof-XXXXXX"))
    finally(function() os.execute("rm -r " .. dir) end)
    assert(uv.fs_mkdir(dir .. "/appendonlydir", tonumber("700", 8)))
    for name, bytes in pairs{ base = "base", one = "abc", two = "", three = "de", ["x.aof.manifest"] =
      "file base seq 1 type b\nfile one seq 1 type i\nfile two seq 2 type i\nfile three seq 3 type i\n" } do
      assert(assert(io.open(dir .. "/appendonlydir/" .. name, "wb")):write(bytes)):close()
    end
    assert.same({ "e", "cde", "abcde" }, { aof.tail(dir, 1), aof.tail(dir, 3), aof.tail(dir, 99) })
    assert.equal("x.aof", aof.measure(dir).name)
  end)

  it("counts the writes after the last mark that Redis would load, wherever the AOF is cut", function()
    local bytes, expected, start, writes = "", {}, nil, 0
    for _, piece in ipairs{ { WRITE, 0 }, { MARK }, { resp.command{ "SELECT", 3 }, 0 }, { WRITE, 1 },
      { "#TS:1\r\n" .. WRITE, 1 }, { MULTI .. WRITE .. WRITE .. EXEC, 2 }, { MARK },
      { resp.command{ "SET", "k", WRITE .. EXEC }, 1 }, { resp.command{ "pfcount", "k" }, 0 }, { "\0\0", 0 } } do
      for i = 0, #piece[1] - 1 do
        expected[#bytes + i] = { start, writes }
      end
      start, writes = piece[2] and start or not piece[2] and #bytes + 1 or nil, piece[2] and writes + piece[2] or 0
      bytes = bytes .. piece[1]
    end
    for length, result in pairs(expected) do
      assert.same(result, { find_last(bytes:sub(1, length)) })
    end
  end)

  it("names the line that Redis has rejected, without its values", function()
    local text = '# comment\r\n\r\nmaxmemroy  "1gb"\r\ninclude *.conf'
    assert.equal("f:3", config.locate("f", text, ">>> 'maxmemroy  \"1gb\"'"))
    assert.equal("f: the included setting requirepas", config.locate("f", text, ">>> 'requirepas secret'"))
    assert.equal("f", config.locate("f", text, "Out of memory"))
  end)

  it("reads users, with several passwords and without rules that would undo the restrictions", function()
    local users = config.parse_users("f", 'app old\r\n\r\napp "new one" ~app:* +@read\r\n')
    assert.same({ app = { passwords = { "old", "new one" }, rules = { "~app:*", "+@read" }, place = "f:1",
      conflict = "f:3" } }, users)
    assert.same({ passwords = { "a", "b" }, rules = { "+get" }, place = "f:1" },
      config.parse_users("f", "app a +get\napp b +get").app)
    assert.equal("f:2", config.parse_users("f", "app a +get\napp b").app.conflict)
    for _, line in ipairs{ "app", "app x nopass", "app x (+@all)", "veena-a x", "default x +get" } do
      assert.matches("^f:1: ", select(2, pcall(config.parse_users, "f", line)))
    end
  end)
end)

describe("a PSUBSCRIBE pattern", function()
  it("matches as in Redis", function()
    for pattern, expected in pairs{ ["*"] = true, ["+switch-*"] = true, ["[+-]s*r"] = true, ["?s*[a-s]"] = true,
      ["\\+*t*t*r**"] = true, ["[^+]*"] = false, ["+switch"] = false, ["*?x"] = false, [""] = false, ["["] = false } do
      assert.equal(expected, glob.matches(pattern, "+switch-master"), pattern)
    end
  end)
end)
