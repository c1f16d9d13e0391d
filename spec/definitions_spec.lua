-- The editor definitions from `veena policy init` have every field that the reference describes, and no others.

local veena = require "veena.spec"

local function read(path)
  local file <close> = assert(io.open(path))
  return file:read("a")
end

local DEFINITIONS = ""
for _, path in ipairs{ "policy/goal_types", "policy/types/policies", "policy/types/liveness",
  "policy/types/rebalance", "policy/types/kit" } do
  for _, text in pairs(dofile("lua/" .. path .. ".lua")) do
    DEFINITIONS = DEFINITIONS .. text .. "\n"
  end
end

local function fields_of(class)
  local header, body = DEFINITIONS:match("\n%-%-%-@class " .. class:gsub("%.", "%%.") .. "%f[:\n]([^\n]*)(.-\n)\n")
  assert(body, "the definitions have no class " .. class)
  local fields = header ~= "" and fields_of(header:match(": (%S+)")) or {}
  for name in body:gmatch("\n%-%-%-@field ([%w_]+)") do
    fields[name] = true
  end
  return fields
end

-- Returns the names in the first column of the first table after `heading` whose header starts with `title`.
local function documented(page, heading, title)
  local text = read(page:find("/") and page or "docs/reference/" .. page .. ".md")
  local from = assert(text:find("# " .. heading .. "\n", 1, true), page .. " has no heading " .. heading)
  from = assert(text:find("\n| " .. title, from, true), page .. " has no table " .. title)
  local names = {}
  for cell in (text:match("\n|%-[^\n]*(.-\n)\n", from) or text:match("\n|%-[^\n]*(.*)", from)):gmatch("\n| (.-) |") do
    for name in cell:gmatch("`([^`]*)`") do
      names[#names + 1] = name:match("^:?([%a_]+)")
    end
  end
  assert(names[1], title .. " has no names")
  return names
end

-- Each row has the class, and the page, heading and first column of its table. The tables of the other classes are
-- generated from the definitions, by tests/docs/policy_fields.lua.
local TABLES = {
  { "layout.Goal", "goals", "Writing a goal", "Field" },
  { "module.engine", "goals", "The engine", "Function" },
  { "liveness.Rule", "liveness", "Rules", "Field of a rule" },
  { "liveness.Params", "configuration", "Liveness parameters", "Parameter" },
  { "liveness.Overrides", "configuration", "Liveness parameters", "Parameter" },
  { "liveness.Verdict", "liveness", "The verdict", "Field" },
  { "rebalance.Rule", "rebalance-rules", "A rule", "Field" },
  { "spec.Timeline", "policies", "Timelines", "Method or field" },
  { "spec.Brokers", "lua/spec/README.md", "Realistic brokers", "Method or field" },
}

local REFERENCE = read("policies/engine/README.md") .. read("lua/spec/README.md") .. read("docs/policies/simulate.md")
for _, page in ipairs{ "policies", "policy-fields", "goals", "liveness", "load" } do
  REFERENCE = REFERENCE .. read("docs/reference/" .. page .. ".md")
end

describe("the editor definitions", function()
  for _, row in ipairs(TABLES) do
    it(("of %s match the table in %s"):format(row[1], row[2]), function()
      local fields, missing = fields_of(row[1]), {}
      for _, name in ipairs(documented(row[2], row[3], row[4])) do
        missing[#missing + 1] = fields[name] == nil and name or nil
        fields[name] = false
      end
      assert.same({}, missing, "fields of the reference that the class lacks")
      for name, is_left in pairs(fields) do
        assert(not is_left, "the reference lacks the field " .. name)
      end
    end)
  end

  it("give a goal's member every field of a broker", function()
    local in_goal = fields_of("layout.Member")
    local is_of_server = { cluster_addr = true, build = true, entry_types = true }
    for name in pairs(fields_of("veena.Member")) do
      assert(in_goal[name] or is_of_server[name], "layout.Member lacks " .. name)
    end
  end)

  it("list the settings of the reference", function()
    local listed, wanted = {}, documented("configuration", "Cluster settings", "Setting")
    for _, name in ipairs(documented("configuration", "Fleet settings", "Setting")) do
      table.insert(wanted, name)
    end
    for name in DEFINITIONS:match("@alias veena%.Setting ([^\n]*)"):gmatch('"(.-)"') do
      table.insert(listed, name)
      assert.is_not_nil(veena.cluster{}:setting(name))
    end
    table.sort(wanted)
    assert.same(wanted, listed)
  end)

  it("have the functions of the test kit that the reference names", function()
    local kit, policy_api = fields_of("spec.Kit"), fields_of("veena")
    for name in REFERENCE:gmatch("%f[%w_/]veena%.([%l_]+)") do
      assert(kit[name] or policy_api[name] or name == "spec", "the definitions lack veena." .. name)
    end
    for name in pairs(kit) do
      assert(veena[name], "the test kit lacks " .. name)
    end
  end)

  it("have the functions of every kind of policy, and a module for each built-in one", function()
    local fields = fields_of("veena.Policy")
    for _, kind in ipairs(veena.kinds) do
      assert(fields[kind.fn], kind.fn)
      assert(kind.name == "admission" or DEFINITIONS:find("---@meta shipped." .. kind.name .. "\n", 1, true), kind.name)
    end
  end)

  it("name only arguments that the test kit accepts", function()
    local c, policy = veena.cluster{ members = { "a" } }, veena.shipped("rebalance")
    for class, call in pairs{
      ["spec.Description"] = veena.cluster,
      ["spec.PolicyText"] = veena.policy,
      ["spec.Records"] = function(fields) c:with(fields) end,
      ["spec.Step"] = function(fields) c:after(fields) end,
      ["spec.TryArguments"] = function(fields) veena.try(policy, c, fields) end,
      ["spec.Scenario"] = function(fields) veena.simulate({}, c, fields) end,
    } do
      assert.error_matches(function() call{ misspelt = {} } end, "has no field 'misspelt'")
      for name in pairs(fields_of(class)) do
        local _, problem = pcall(call, { [name] = {} })
        assert.not_matches("has no field", tostring(problem))
      end
    end
  end)
end)

describe("a trial", function()
  local cluster = veena.cluster{
    members = { { id = "a", evidence = { slow = { wait_s = 5, topic = "t", partition = 0 },
      stalled_moves = { { topic = "t", partition = 1, idle_s = 20 } } } }, "b", "c" },
    topics = { { name = "t", partitions = 2, replicas = 2 } },
    assignments = {
      { topic = "t", partition = 0, owner_id = "b", replicas = { { id = "b" }, { id = "a" } } },
      { topic = "t", partition = 1, owner_id = "b",
        replicas = { { id = "b" }, { id = "c" }, { id = "a", in_sync = false, coming = true, replaces = "c" } } },
    },
  }
  local function warnings(expression)
    local source = '--!veena 2\nreturn require("shipped.liveness").with{ name = "reader", ' ..
      "decide = function(cluster, _, e) local _ = %s end }"
    return veena.try(veena.policy{ source = source:format(expression) }, cluster, { member = "a" }).warnings
  end

  for class, path in pairs{ Evidence = "e", Slow = "e.slow", StalledMove = "e.stalled_moves[1]",
    LatestMeasure = "e.demote" } do
    it("accepts each documented field of " .. path .. ", and warns of any other", function()
      for name in pairs(fields_of("liveness." .. class)) do
        assert.same({}, warnings(path .. "." .. name))
      end
      assert.matches("^policy:2: .* has no field 'unheard_of'$", warnings(path .. ".unheard_of")[1])
    end)
  end

  it("suggests the field that was meant", function()
    assert.matches("did you mean 'silent_s'", warnings("e.silence_s")[1])
    assert.matches("did you mean 'wait_s'", warnings("cluster:evidence().a.slow.wait")[1])
  end)
end)
