-- Which replica a new Redis primary starts from.

local quorum = dofile "contrib/redis/quorum.lua"

local ABC = { a = "", b = "", c = "" }

describe("a new Redis primary", function()
  local EMPTY = { epoch = 0, led = 0, offset = 0, peers = {} }

  local function at(offset, fields)
    return setmetatable(fields or {},
      { __index = { epoch = 2, joined = 2, led = 0, offset = offset, exact = true, peers = ABC } })
  end

  local function mark(sequence, writes, counter)
    return { epoch = 2, sequence = sequence, writes = writes, counter = counter, offset = sequence }
  end

  local function restarted(found, fields)
    fields = fields or {}
    fields.exact, fields.is_read, fields.found = false, fields.is_read ~= false, found
    return at(0, fields)
  end

  local function primary(found, fields)
    fields = fields or {}
    fields.led, fields.durable = 7, fields.durable ~= false
    return restarted(found, fields)
  end

  local function elect(positions, e)
    e = e or {}
    e.self_id, e.positions, e.replicas, e.dead, e.lost = "b", positions, e.replicas or ABC, e.dead or {}, e.lost or {}
    return quorum.choose(e)
  end

  local function choose(...) return (elect(...)) end

  it("starts from the longest log of the newest epoch", function()
    assert.equal("c", choose{ b = at(5), c = at(6) })
    assert.equal("b", choose{ b = at(5), c = at(9, { epoch = 1, led = 3 }) })
    assert.equal("b", choose{ a = at(5, { led = 7 }), b = at(5), c = at(5) })
    assert.equal("b", choose({ b = EMPTY, c = EMPTY }, { is_first = true }))
  end)

  it("needs every replica after a restore, until one has had a primary", function()
    local epoch = 1000003
    assert.same({ nil, { "a" } }, { elect({ b = at(5), c = at(6) }, { epoch = epoch, dead = { a = true } }) })
    assert.equal("c", choose({ b = at(5), c = at(6) }, { epoch = epoch, lost = { a = true } }))
    assert.equal("c", choose({ b = at(5), c = at(1, { epoch = epoch }) }, { epoch = epoch + 1 }))
  end)

  it("needs every replica if it is empty, because it cannot know who has confirmed writes", function()
    for _, c in ipairs{ EMPTY, at(5, { peers = { a = "", c = "" } }) } do
      assert.same({ nil, { "a" } }, { elect({ b = EMPTY, c = c }, { dead = { a = true } }) })
      assert.is_string(choose({ b = EMPTY, c = c }, { lost = { a = true } }))
      assert.equal("a", choose{ a = at(6, { peers = { a = "", c = "" } }), b = EMPTY, c = c })
    end
  end)

  it("waits while two replicas are missing, emptied or restarted, and names the missing one", function()
    assert.same({ nil, { "a", "c" } }, { elect{ b = at(5) } })
    for _, c in ipairs{ EMPTY, restarted(mark(1, 0)), at(5, { resumed = true }) } do
      assert.same({ nil, { "a" } }, { elect({ b = at(5), c = c }, { dead = { a = true } }) })
    end
    assert.equal("b", choose({ b = at(5) }, { lost = { a = true, c = true }, accepts_loss = true }))
  end)

  it("prefers running replicas to a restarted one, unless it is known to have more", function()
    local function beside(a) return choose{ a = a, b = at(5), c = at(6, { found = mark(4, 1) }) } end
    assert.equal("c", beside(primary(nil, { is_read = false, offset = 6 })))
    assert.is_nil(beside(primary(nil, { is_read = false, offset = 7 })))
    assert.equal("a", beside(primary(mark(5, 0), { offset = 7 })))
    for _, a in ipairs{ primary(mark(4, 0), { offset = 7 }), primary(nil, { offset = 7 }),
      primary(nil, { offset = 7, down = true }) } do
      assert.equal("c", beside(a))
    end
  end)

  it("does without a replica only if it is dead, and the primary is known to be complete", function()
    local b = at(5, { found = mark(4, 2) })
    assert.is_nil(choose{ a = primary(mark(4, 3)), b = b })
    assert.is_nil(choose{ a = at(9, { led = 7 }), b = restarted(mark(1, 0)) })
    assert.equal("a", choose({ a = primary(mark(4, 3)), b = b }, { dead = { c = true } }))
    assert.equal("b", choose({ a = primary(mark(4, 2)), b = b }, { dead = { c = true } }))
    for _, a in ipairs{ primary(mark(4, 1)), primary(nil), primary(mark(5, 0), { durable = false }),
      primary(mark(5, 0), { short = true }), primary(nil, { damaged = true }), primary(mark(5, 0), { joined = 3 }),
      primary(nil, { is_read = false, loading = "" }) } do
      assert.is_nil(choose({ a = a, b = b }, { dead = { c = true } }))
    end
    assert.is_nil(choose({ a = primary(nil, { down = true }), b = EMPTY, c = EMPTY }, { replicas = ABC }))
  end)

  it("does without a dead primary if the restarted replica took no part in its epoch", function()
    local b, c = at(5, { peers = { a = "", b = "" } }), at(9, { epoch = 1, joined = 1, resumed = true })
    assert.is_nil(choose{ b = b, c = c })
    assert.equal("b", choose({ b = b, c = c }, { dead = { a = true } }))
    assert.is_nil(choose({ b = at(5), c = c }, { dead = { a = true } }))
  end)

  it("takes the primary where positions are unknown, and waits for the operator without one", function()
    assert.equal("a", choose{ a = primary(nil, { offset = 9 }), b = restarted(nil), c = at(9) })
    assert.equal("a", choose{ a = primary(nil), b = restarted(nil), c = at(9, { resumed = true }) })
    local positions = { a = primary(nil, { short = true }), b = restarted(nil), c = restarted(nil) }
    assert.same({ nil, { "b", "c" }, true }, { elect(positions) })
    assert.equal("b", choose(positions, { accepts_loss = true }))
    positions.b = EMPTY
    assert.is_nil(choose(positions))
    positions.c = EMPTY
    assert.equal("a", choose(positions))
    positions.a = primary(nil, { damaged = true })
    assert.is_nil(choose(positions, { accepts_loss = true }))
  end)

  it("does not replace a running replica without marks, which may have more than a crashed primary", function()
    for _, a in ipairs{ primary(nil, { offset = 8 }), primary(mark(4, 1), { offset = 8 }) } do
      assert.same({ nil, { "c", "b", "a" }, true }, { elect{ a = a, b = restarted(nil), c = at(9) } })
      assert.is_nil(choose({ a = a, c = at(9) }, { dead = { b = true } }))
    end
  end)

  it("waits for the operator if a replica has no mark left", function()
    local a, c = primary(mark(4, 1), { mark = mark(4) }), restarted(mark(3, 0))
    assert.same({ nil, { "b", "a", "c" }, true }, { elect{ a = a, b = at(5, { mark = mark(4) }), c = c } })
    assert.equal("b", choose{ a = a, b = at(5, { mark = mark(5) }), c = c })
  end)

  it("does without a corrupt primary, unless a second disk has failed", function()
    local b = restarted(mark(4, 1), { peers = { a = "", b = "", c = "", d = "" } })
    assert.equal("b", choose{ a = primary(nil, { damaged = true }), b = b, c = restarted(mark(3, 0)), d = EMPTY })
    assert.is_nil(choose{ a = primary(nil, { damaged = true }), b = b, c = EMPTY, d = EMPTY })
  end)

  it("waits for a replica that responds without a position, unless running replicas have every write", function()
    local c = restarted(mark(3, 0))
    for _, b in ipairs{ { damaged = true, skips = true }, { down = true }, { loading = "" } } do
      b.is_read = false
      b = restarted(nil, b)
      assert.same({ nil, { "b" }, true }, { elect{ a = primary(mark(4, 1)), b = b, c = c } })
      assert.same({ nil, { "b" }, true }, { elect({ a = primary(mark(4, 1)), b = b }, { dead = { c = true } }) })
      assert.is_nil(choose({ a = primary(mark(4, 1)), b = b, c = c }, { accepts_loss = true }))
      assert.equal("a", choose{ a = at(5, { led = 7, found = mark(4, 1) }), b = b, c = c })
      assert.equal("a", choose{ a = at(6), b = b, c = at(5) })
    end
  end)

  it("gives up damaged files only for a replica that had kept up", function()
    local damaged = primary(nil, { damaged = true, mark = mark(5), offset = 6 })
    for _, chosen in ipairs{ at(5), at(1, { epoch = 3 }), restarted(mark(5, 0)), restarted(mark(6), { epoch = 0 }) } do
      assert.is_true(quorum.can_replace(chosen, damaged))
    end
    for _, chosen in ipairs{ EMPTY, at(4), at(9, { epoch = 1 }), restarted(mark(9), { short = true }),
      restarted(mark(4, 9)), restarted(nil) } do
      assert.is_false(quorum.can_replace(chosen, damaged))
    end
    assert.is_false(quorum.can_replace(at(9), primary(nil, { single = true })))
    assert.is_false(quorum.can_replace(at(9), EMPTY))
  end)

  it("does not wait for the primary because of a replica that is still filling", function()
    local function filling(offset) return restarted(nil, { ceiling = { epoch = 2, offset = offset } }) end
    assert.equal("b", choose{ b = at(5), c = filling(5) })
    assert.is_nil(choose{ b = at(5), c = filling(6) })
  end)

  it("counts a replica that has just left, and does not wait for a new one to fill", function()
    local BCD = { b = "", c = "", d = "" }
    assert.is_nil(choose({ b = at(5), d = at(5) }, { replicas = BCD }))
    assert.equal("c", choose({ b = at(5), c = at(6), d = EMPTY }, { replicas = BCD }))
  end)
end)

-- The primary a and the follower b have confirmed a write. c lacks it, and may be the deposed primary of epoch 1.
describe("a Redis shard in every state", function()
  local STATES = { running = { exact = true, is_read = true }, crashed = { is_read = true }, unread = {},
    stopped = { exact = true, resumed = true, is_read = true }, loading = { loading = "" }, down = { down = true },
    skips = { damaged = true, skips = true }, slow = false, dead = false }
  local FAULTS = { "cut", "snapshot", "corrupt", "emptied" }

  local function position_of(id, state, fault, old_epoch)
    local is_old = id == "c" or fault == "snapshot"
    local epoch = is_old and old_epoch or 2
    local at = { epoch = epoch, joined = epoch, led = id == (epoch == 1 and "c" or "a") and 7 or 0, offset = 5,
      peers = ABC, mark = { epoch = epoch, sequence = 1, offset = 1 } }
    for name, value in pairs(STATES[state]) do at[name] = value end
    local writes = (is_old or fault) and 0 or 1
    at.durable, at.offset = at.led > 0, at.offset + (at.exact and writes or 0)
    at.found = at.is_read and { epoch = epoch, sequence = 1, writes = writes, counter = writes } or nil
    if fault == "corrupt" then
      at.damaged, at.exact, at.is_read, at.found = true, false, nil, nil
    end
    return fault == "emptied" and { epoch = 0, led = 0, offset = 0, peers = {} } or at
  end

  local function check(states, broken, fault, old_epoch)
    local e = { replicas = ABC, positions = {}, dead = {}, lost = {} }
    for id in ("abc"):gmatch(".") do
      e.positions[id] = STATES[states[id]] and position_of(id, states[id], id == broken and fault, old_epoch) or nil
      e.dead[id], e.self_id = states[id] == "dead", e.positions[id] and id or e.self_id
    end
    local chosen = e.self_id and quorum.choose(e)
    local is_kept = chosen ~= "c" and chosen ~= broken
    local is_exception = broken == "a" and e.dead.b or broken == "b" and e.dead.a
    local is_known = true
    for _, state in pairs(states) do is_known = is_known and STATES[state] and STATES[state].is_read end
    if chosen and not (is_kept or is_exception) or not chosen and is_known then
      error(("chooses %s if a is %s, b %s and c %s in epoch %d, with the fault %s on %s"):format(chosen, states.a,
        states.b, states.c, old_epoch, fault, broken))
    end
  end

  it("loses a write only if one of its disks has failed and the other is dead, and waits only for a cause", function()
    for a in pairs(STATES) do
      for b in pairs(STATES) do
        for c in pairs(STATES) do
          local states = { a = a, b = b, c = c }
          for old_epoch = 1, 2 do
            check(states, nil, nil, old_epoch)
            for id, state in pairs(states) do
              for _, fault in ipairs(FAULTS) do
                if state ~= "running" and (state ~= "stopped" or fault == "snapshot") then
                  check(states, id, fault, old_epoch)
                end
              end
            end
          end
        end
      end
    end
  end)
end)

describe("a Redis shard with a random history", function()
  local STEPS = { "mark", "write", "write", "counted write", "counted write", "counted write", "flush" }
  local FATES = { "running", "running", "crashed", "crashed", "crashed", "stopped", "dead", "slow" }

  -- What the data and the AOF hold after each step of the primary.
  local function new_stream()
    local stream = {}
    for i = 1, math.random(12) do
      local step, old = i == 1 and "mark" or STEPS[math.random(#STEPS)], stream[i - 1] or { sequence = 0 }
      stream[i] = step == "mark" and { sequence = old.sequence + 1, offset = i - 1, writes = 0, counter = 0 } or
        { sequence = old.sequence, offset = old.offset, writes = old.writes + 1, step = step,
          counter = step ~= "flush" and old.counter and old.counter + (step == "write" and 0 or 1) or nil }
    end
    return stream
  end

  local function position_of(stream, r)
    local data, known = stream[r.length], stream[r.checkpoint]
    local is_exact = (r.fate == "running" or r.fate == "stopped") and not r.is_damaged
    local at = { epoch = 2, joined = 2, led = r.id == "a" and 7 or 0, durable = r.id == "a", peers = ABC,
      offset = is_exact and r.length or r.checkpoint, exact = is_exact, resumed = r.fate == "stopped",
      mark = { epoch = 2, sequence = known.sequence, offset = known.offset }, damaged = r.is_damaged }
    at.is_read = not r.is_damaged
    at.found = at.is_read and (data.counter or not r.is_rewritten) and { epoch = 2, sequence = data.sequence,
      counter = data.counter, writes = not r.is_rewritten and data.writes or nil } or nil
    at.short = at.is_read and not is_exact and at.found and data.sequence < known.sequence
    return at
  end

  local function break_disk(r)
    local kind = math.random(3)
    r.fate = (r.fate == "running" or kind < 3 and r.fate == "stopped") and "crashed" or r.fate
    r.length, r.is_damaged = math.random(r.length), kind == 1 or nil
    r.checkpoint = kind == 3 and math.random(r.length) or r.checkpoint
  end

  it("keeps every confirmed write, apart from the documented exceptions, and waits only for a cause #extended",
    function()
    math.randomseed(1)
    local chosen_after_fault = 0
    for round = 1, 30000 do
      local stream, replicas, confirmed = new_stream(), {}, 0
      for id in ("abc"):gmatch(".") do
        local length = id == "a" and #stream or math.random(#stream)
        replicas[id] = { id = id, length = length, checkpoint = math.random(length), fate = FATES[math.random(#FATES)],
          is_rewritten = math.random(4) == 1 }
        confirmed = math.max(confirmed, id ~= "a" and length or 0)
      end
      local broken = replicas[({ "a", "a", "b", "c" })[math.random(6)]]
      local e = { self_id = "b", replicas = ABC, positions = {}, dead = {}, lost = {} }
      local is_rewritten, is_dead, running, are_known = false, false, 0, true
      if broken then
        break_disk(broken)
      end
      for id, r in pairs(replicas) do
        local at = r.fate ~= "dead" and r.fate ~= "slow" and position_of(stream, r) or nil
        e.positions[id], e.dead[id] = at, r.fate == "dead"
        is_dead = is_dead or e.dead[id] and r ~= broken and r.length >= confirmed
        is_rewritten, running = is_rewritten or r.is_rewritten, running + (r.fate == "running" and 1 or 0)
        are_known = are_known and at and (at.found or at.damaged) and (not broken or not r.is_rewritten)
      end
      local chosen = replicas[quorum.choose(e)]
      if not chosen and (running >= 2 or are_known) then
        error("waits in round " .. round)
      end
      for i = chosen and chosen.length + 1 or math.huge, confirmed do
        local is_counted = stream[i].step == "counted write" and stream[i].counter and
          (stream[confirmed].counter or stream[confirmed].sequence > stream[i].sequence)
        assert(not stream[i].step or broken and running < 2 and (is_dead or is_rewritten and not is_counted),
          "loses a write in round " .. round)
      end
      chosen_after_fault = chosen_after_fault + (chosen and broken and running < 2 and 1 or 0)
    end
    assert.is_true(chosen_after_fault > 3000)
  end)
end)
