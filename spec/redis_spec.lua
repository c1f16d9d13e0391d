-- The parts of contrib/redis that need no server.

local quorum = dofile "contrib/redis/quorum.lua"
local resp = dofile "contrib/redis/resp.lua"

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

  local function choose(positions, replicas, lost)
    return quorum.choose("b", replicas or ABC, positions, lost or {})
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

  it("trusts a restarted primary only if it flushed every write", function()
    assert.equal("a", choose{ a = at(0, { led = 7, exact = false, durable = true }), b = at(5, { exact = false }) })
    assert.is_nil(choose{ a = at(0, { led = 7, exact = false }), b = at(5) })
    assert.equal("c", choose{ a = at(0, { led = 7, exact = false }), b = at(5), c = at(6) })
  end)

  it("counts a replica that has just left, and does not wait for a new one to fill", function()
    local BCD = { b = "", c = "", d = "" }
    assert.is_nil(choose({ b = at(5), d = at(5) }, BCD))
    assert.equal("c", choose({ b = at(5), c = at(6), d = EMPTY }, BCD))
  end)
end)
