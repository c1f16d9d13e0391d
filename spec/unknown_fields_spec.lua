-- A description from a newer server loads with `ignore_unknown`, and a hand-written one stays strict.

local veena = require "veena.spec"

local function description()
  return {
    settings = { max_moves = 3 },
    servers = { { id = "n1" } },
    members = { { id = "a" }, { id = "b" }, { id = "c" } },
    topics = { { name = "r", partitions = 1, replicas = 2 }, { name = "s", partitions = 1 } },
    assignments = {
      { topic = "r", partition = 0, owner_id = "a", replicas = { { id = "a" }, { id = "b" } } },
      { topic = "s", partition = 0, owner_id = "a", target_id = "b", progress = { phase = "frozen" } },
    },
    pending = { { member = "a", leads = 1 } },
  }
end

local function objects_of(value, found)
  found[#found + 1] = value[1] == nil and value or nil
  local keys = {}
  for key, child in pairs(value) do
    keys[#keys + 1] = type(child) == "table" and key or nil
  end
  table.sort(keys)
  for _, key in ipairs(keys) do
    objects_of(value[key], found)
  end
  return found
end

describe("an unknown field", function()
  it("is an error in any object, unless it is ignored", function()
    local want = veena.describe(veena.cluster(description()))
    for i = 1, #objects_of(description(), {}) do
      local d = description()
      objects_of(d, {})[i].added_later = { 1 }
      assert.error_matches(function() veena.cluster(d) end, "added_later")
      d.ignore_unknown = true
      assert.equal(want, veena.describe(veena.cluster(d)))
    end
  end)

  it("does not make a member with an unknown status healthy", function()
    local c = veena.cluster{ ignore_unknown = true, members = { { id = "a", status = "added_later" } } }
    assert.equal("dead", c:member("a").status)
  end)
end)
