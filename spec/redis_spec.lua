-- The parts of contrib/redis that need no server.

local aof = dofile "contrib/redis/aof.lua"
local config = dofile "contrib/redis/config.lua"
local glob = dofile "contrib/redis/glob.lua"
local history = dofile "contrib/redis/history.lua"
local quorum = dofile "contrib/redis/quorum.lua"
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

describe("a new Redis primary", function()
  local ABC = { a = "", b = "", c = "" }
  local EMPTY = { epoch = 0, led = 0, offset = 0, peers = {} }

  local function at(offset, fields)
    return setmetatable(fields or {},
      { __index = { epoch = 2, joined = 2, led = 0, offset = offset, exact = true, peers = ABC } })
  end

  local function choose(positions, replicas, lost, dead)
    return (quorum.choose("b", replicas or ABC, positions, lost or {}, dead))
  end

  local function restarted(offset, fields)
    fields.exact, fields.saved = false, offset
    return at(offset, fields)
  end

  local function primary(offset, fields)
    fields.led, fields.durable = 7, fields.durable ~= false
    return restarted(offset, fields)
  end

  local function commands(count)
    local text = ""
    for i = 1, count do
      text = text .. "SADDvalues" .. i
    end
    return text
  end

  it("starts from the longest log of the newest epoch", function()
    assert.equal("c", choose{ b = at(5), c = at(6) })
    assert.equal("b", choose{ b = at(5), c = at(9, { epoch = 1, led = 3 }) })
    assert.equal("b", choose{ a = at(5, { led = 7 }), b = at(5), c = at(5) })
    assert.equal("b", choose{ b = EMPTY, c = EMPTY })
  end)

  it("waits while two replicas are missing, emptied or restarted", function()
    assert.is_nil(choose{ b = at(5) })
    assert.is_nil(choose{ b = at(5), c = EMPTY })
    assert.is_nil(choose{ b = at(5), c = at(1, { exact = false }) })
    assert.equal("b", choose({ b = at(5) }, ABC, { a = true, c = true }))
  end)

  it("prefers running replicas to a restarted primary, unless it has provably more", function()
    assert.equal("c", choose{ a = primary(1, { grown = 99 }), b = at(5), c = at(6) })
    assert.equal("a", choose{ a = primary(7, {}), b = at(5), c = at(6) })
    assert.equal("c", choose{ a = primary(7, { short = true }), b = at(5), c = at(6) })
    assert.equal("c", choose{ a = primary(7, { down = true }), b = at(5), c = at(6) })
  end)

  it("does without a replica only if it is dead, and the restarted primary is whole", function()
    local DEAD = { c = true }
    assert.is_nil(choose{ a = primary(9, {}), b = at(5) })
    assert.equal("a", choose({ a = primary(9, {}), b = at(5) }, ABC, {}, DEAD))
    assert.equal("a", choose({ a = primary(0, {}), b = restarted(5, {}) }, ABC, {}, DEAD))
    assert.equal("a", choose({ a = primary(1, { tail = commands(40) }), b = at(5, { tail = commands(30) }) }, ABC, {},
      DEAD))
    for _, doubtful in ipairs{ primary(1, {}), primary(9, { durable = false }), primary(9, { short = true }),
      primary(9, { damaged = true }), primary(1, { tail = commands(20) }) } do
      assert.is_nil(choose({ a = doubtful, b = at(5, { tail = commands(30) }) }, ABC, {}, DEAD))
    end
  end)

  it("compares the AOFs when every replica has responded", function()
    local function choose_among(a, b, c)
      return choose{ a = primary(1, a), b = restarted(2, b), c = restarted(3, c) }
    end
    assert.equal("a", choose_among({}, {}, {}))
    assert.equal("a", choose_among({ tail = commands(40) }, { tail = commands(40) }, { tail = commands(39) }))
    assert.equal("b", choose_among({ tail = commands(20) }, { tail = commands(40) }, { tail = commands(39) }))
    assert.equal("b", choose_among({ tail = "", grown = 0 }, { tail = commands(9), grown = 200 }, {}))
    assert.equal("c", choose_among({}, { witness = 2 }, {}))
    assert.equal("c", choose_among({ damaged = true }, {}, {}))
  end)

  it("takes no evidence from commands that repeat", function()
    local repeated = ("INCRcounter"):rep(500)
    assert.equal("a", choose{ a = primary(100, { tail = repeated }), b = at(900, { tail = repeated }),
      c = restarted(100, { tail = repeated .. commands(1) }) })
  end)

  it("does not take a tail that a rewrite has shortened for a loss", function()
    for _, count in ipairs{ 1, 3 } do
      local tail = commands(40):sub(-count * #"SADDvalues40")
      assert.equal("a", choose{ a = primary(100, { tail = tail, grown = 40 }), c = at(150, { tail = "" }),
        b = restarted(100, { tail = commands(40), grown = 40 }) })
    end
  end)

  it("allows for WAIT's share of the stream when the running replica has no tail to compare", function()
    local function choose_beside(offset)
      return choose{ a = primary(100, { short = true }), b = at(offset, { tail = "" }),
        c = restarted(1000, { tail = commands(40), grown = 1000, stream_ratio = 2.1 }) }
    end
    assert.same({ "c", "b" }, { choose_beside(2600), choose_beside(3200) })
  end)

  it("knows which replicas a restarted one contains", function()
    local function contained(source)
      local offsets = {}
      local positions = { source, at(5, { tail = commands(30) }), at(9, { epoch = 1, tail = commands(20) }) }
      for _, other in ipairs(quorum.contained_in(source, positions)) do
        offsets[#offsets + 1] = other ~= source and other.offset or nil
      end
      return offsets
    end
    assert.same({ 5 }, contained(primary(1, {})))
    assert.same({ 5 }, contained(restarted(1, { tail = commands(40) })))
    for _, doubtful in ipairs{ restarted(1, {}), primary(1, { durable = false }), primary(1, { short = true }),
      primary(1, { tail = commands(20) }), at(4, { led = 7, durable = true }) } do
      assert.same({}, contained(doubtful))
    end
  end)

  it("gives up damaged files only for a replica that had kept up", function()
    local damaged = primary(5, { damaged = true, tail = commands(30) })
    for _, chosen in ipairs{ at(5), at(1, { epoch = 3 }), restarted(1, { grown = 4 }),
      restarted(1, { tail = commands(30) }), restarted(0, { epoch = 0, joined = 2, tail = commands(30) }) } do
      assert.is_true(quorum.can_replace(chosen, damaged))
    end
    for _, chosen in ipairs{ EMPTY, at(4), at(9, { epoch = 1 }), restarted(9, { short = true }),
      restarted(1, { tail = commands(29) }) } do
      assert.is_false(quorum.can_replace(chosen, damaged))
    end
    assert.is_false(quorum.can_replace(at(9), primary(5, { single = true })))
    assert.is_false(quorum.can_replace(at(9), EMPTY))
    local repeated = ("INCRcounter"):rep(500)
    assert.is_false(quorum.can_replace(restarted(1, { tail = repeated }), primary(5, { tail = repeated })))
  end)

  it("does not wait for the primary because of a replica that is still filling", function()
    local function filling(offset) return restarted(1, { ceiling = { epoch = 2, offset = offset } }) end
    assert.equal("b", choose{ b = at(5), c = filling(5) })
    assert.is_nil(choose{ b = at(5), c = filling(6) })
  end)

  it("counts a replica that has just left, and does not wait for a new one to fill", function()
    local BCD = { b = "", c = "", d = "" }
    assert.is_nil(choose({ b = at(5), d = at(5) }, BCD))
    assert.equal("c", choose({ b = at(5), c = at(6), d = EMPTY }, BCD))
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
  local function check(text)
    local files = { main = "# comment\r\n\r\ninclude other\r\n", other = text }
    return config.check({ redis_config = "main", redis_password_file = "p" }, function(path) return files[path] end)
  end

  local function tail_of(...)
    local dir = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/veena-aof-XXXXXX"))
    local manifest = ""
    local function write(name, bytes)
      assert(assert(io.open(dir .. "/appendonlydir/" .. name, "wb")):write(bytes)):close()
    end
    assert(uv.fs_mkdir(dir .. "/appendonlydir", tonumber("700", 8)))
    for i, bytes in ipairs{ ... } do
      write(i .. ".incr.aof", resp.command{ "SELECT", 0 } .. bytes)
      manifest = ("%sfile %d.incr.aof seq %d type i\n"):format(manifest, i, i)
    end
    write("a.manifest", manifest)
    local tail = aof.tail(dir)
    assert(os.execute("rm -r " .. dir))
    return tail
  end

  it("finds the longer AOF among large equal values, wherever its files end", function()
    math.randomseed(1)
    local value, writes = ("x"):rep(200000):gsub(".", function() return string.char(math.random(0, 255)) end), {}
    for i = 1, 12 do
      writes[i] = resp.command(i % 2 == 0 and { "SET", "key" .. i, value } or { "RPUSH", "log", i })
    end
    local function restarted(count)
      local tail = tail_of(table.concat(writes, "", 1, count))
      return { epoch = 1, joined = 1, led = 0, offset = 0, peers = {}, tail = tail }
    end
    for _, counts in ipairs{ { 5, 6 }, { 5, 12 }, { 6, 7 }, { 6, 12 } } do
      local shorter, longer = restarted(counts[1]), restarted(counts[2])
      assert.equal("b", (quorum.choose("a", { a = "", b = "" }, { a = shorter, b = longer }, {})))
      assert.equal("a", (quorum.choose("b", { a = "", b = "" }, { a = longer, b = shorter }, {})))
    end
    assert.equal(restarted(12).tail, tail_of(table.concat(writes, "", 1, 7), table.concat(writes, "", 8), "\0\0"))
  end)

  it("has the same tail with and without a transaction, unless that is unfinished", function()
    local first, second, multi = resp.command{ "INCR", "a" }, resp.command{ "INCR", "b" }, resp.command{ "MULTI" }
    assert.equal(tail_of(first .. second), tail_of(first .. multi .. second .. resp.command{ "EXEC" }))
    assert.equal(tail_of(first), tail_of(first .. multi .. second))
  end)

  it("reads any bytes as a tail", function()
    math.randomseed(1)
    local pieces = { "*", "$", "2", "\r\n", "\r", "\0", "*1\r\n$1\r\n", ("x"):rep(5000) }
    for _ = 1, 50 do
      local bytes = ("."):rep(math.random(0, 99)):gsub(".", function() return pieces[math.random(#pieces)] end)
      assert.matches("^%w*$", tail_of(bytes))
    end
  end)

  it("measures an AOF's growth across the end of a rewrite", function()
    local during = { base = "1.base", size = 1050, last_name = "2.incr", last_start = 1000 }
    assert.equal(70, aof.growth(during, { base = "1.base", size = 1120, last_name = "3.incr", last_start = 1100 }))
    assert.equal(30, aof.growth(during, { base = "2.base", size = 280, last_name = "2.incr", last_start = 200 }))
    assert.equal(-40, aof.growth(during, { base = "2.base", size = 210, last_name = "2.incr", last_start = 200 }))
    assert.is_nil(aof.growth(during, { base = "3.base", size = 280, last_name = "3.incr", last_start = 200 }))
    assert.is_nil(aof.growth({ base = "1.base", size = 1050 }, { base = "2.base", size = 200 }))
  end)

  it("names the line of a setting that breaks failover or opens the server", function()
    for _, line in ipairs{ 'rename-command Config ""', "CLUSTER-ENABLED yes", "tls-replication yes", "maxclients 2",
      "user default on nopass", "user veena-x on", 'dir "open', "include other" } do
      assert.matches("^other:2: ", select(2, pcall(check, "maxmemory 1gb\n" .. line)))
    end
    local lines = check('rename-command KEYS ""\nmaxmemroy  "1gb"')
    assert.equal("other:2", config.locate(lines, ">>> 'maxmemroy  \"1gb\"'"))
  end)

  it("reads users, with several passwords and without rules that would undo the restrictions", function()
    local users = config.parse_users("f", '\239\187\191app old\r\n\r\napp "new one" ~app:* +@read\r\n')
    assert.same({ app = { passwords = { "old", "new one" }, rules = { "~app:*", "+@read" }, place = "f:1" } }, users)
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
