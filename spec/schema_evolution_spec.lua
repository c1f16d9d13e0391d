-- Random schemas and changes, checked against python3-jsonschema: no change that the schema policy accepts may reject a
-- protected document. A document is protected if the old version accepts it, and each of its property names is either
-- declared there by the old version or unknown to both. SEED=N picks other cases, and SCALE=full more of them.

local dkjson = require "dkjson"
local veena = require "veena.spec"

local SEED = tonumber(os.getenv("SEED") or "1")
local CHANGES = os.getenv("SCALE") == "full" and 20000 or 400
local DOCUMENTS = 12
local NAMES, DEFINITIONS = { "a", "b", "c" }, { "p", "q" }
local SCALARS = { 0, 1, 2, 2.5, "x", "yy", true, dkjson.null }
local TYPES = { "integer", "number", "string", "boolean", "null" }
local DRAFTS = {
  [7] = "http://json-schema.org/draft-07/schema#", [2020] = "https://json-schema.org/draft/2020-12/schema",
}

-- Prints each protected document that the new version rejects, then the number of protected documents.
local VALIDATOR = [=[
import json, sys
from jsonschema.validators import validator_for
protected = 0
for line in open(sys.argv[1]):
    case = json.loads(line)
    old, new = (validator_for(case[v])(case[v]) for v in ("old", "new"))
    for doc in case["documents"]:
        if old.is_valid(doc["value"]) and all(old.evolve(schema=s).is_valid(v) for s, v in doc["branches"]):
            protected += 1
            if not new.is_valid(doc["value"]):
                print(json.dumps([case["old"], case["new"], doc["value"]]))
print(protected)
]=]

local random = math.random
local function pick(list) return list[random(#list)] end
local function object(fields) return setmetatable(fields or {}, { __jsontype = "object" }) end
local function reference() return "#/definitions/" .. pick(DEFINITIONS) end

local function sorted_keys(map)
  local keys = {}
  for key in pairs(map or {}) do keys[#keys + 1] = key end
  table.sort(keys)
  return keys
end

local function copy(value)
  if type(value) ~= "table" or value == dkjson.null then return value end
  local result = setmetatable({}, getmetatable(value))
  for key, item in pairs(value) do result[key] = copy(item) end
  return result
end

-- ---- schemas ----

local draft, generate

local function tuple_keywords()
  if draft == 7 then return "items", "additionalItems" end
  return "prefixItems", "items"
end

local function record(depth, tag)
  local s = object{ type = "object", properties = object(), required = {} }
  for _, name in ipairs(NAMES) do
    s.properties[name] = random(2) == 1 and generate(depth - 1, true) or nil
    s.required[#s.required + 1] = s.properties[name] and random(3) == 1 and name or nil
  end
  if tag then
    s.properties.op, s.required[#s.required + 1] = object{ const = tag }, "op"
  end
  s.additionalProperties = ({ false, generate(0) })[random(5)]
  return s
end

local function tuple(depth, tag)
  local list, rest = tuple_keywords()
  local s = object{ type = "array", minItems = random(0, 2) }
  s[list] = { tag and object{ const = tag } or generate(depth - 1, true), generate(depth - 1, true) }
  s[rest] = ({ false, generate(0) })[random(3)]
  return s
end

local function union(depth)
  local variant, branches = pick{ record, record, tuple }, {}
  for i = 1, random(2, 3) do
    branches[i] = random(4) == 1 and generate(depth - 1) or variant(depth, random(6) > 1 and i or 1)
  end
  return object{ [pick{ "oneOf", "oneOf", "anyOf" }] = branches }
end

local function with_siblings(depth)
  local s = random(2) == 1 and record(depth) or object{ type = pick{ "object", "array" } }
  s["$ref"], s.unevaluatedProperties = reference(), ({ false })[draft == 7 and 2 or random(3)]
  return s
end

-- References occur only in nested values, so that every recursion consumes input.
function generate(depth, is_nested)
  local kind = depth <= 0 and random(3) or random(2, 9)
  if is_nested and random(3) == 1 then
    local ref = object{ ["$ref"] = reference() }
    return pick{ ref, ref, depth >= 0 and with_siblings(0) or object(), object{ ["not"] = ref } }
  elseif kind == 1 then
    return object{ enum = { pick(SCALARS), "z" } }
  elseif kind <= 3 then
    return object{ type = pick(TYPES), maximum = ({ 1 })[random(4)] }
  elseif kind == 4 then
    return object{ type = "array", items = generate(depth - 1, true) }
  end
  return ({ record, record, tuple, union, union })[kind - 4](depth)
end

local function subschemas(s, found)
  if type(s) ~= "table" then return found end
  found[#found + 1] = s
  for _, keyword in ipairs{ "properties", "definitions", "oneOf", "anyOf", "prefixItems", "items",
    "additionalItems" } do
    local parts = s[keyword]
    if type(parts) == "table" and (parts[1] or keyword == "properties" or keyword == "definitions") then
      for _, key in ipairs(sorted_keys(parts)) do subschemas(parts[key], found) end
    else
      subschemas(parts, found)
    end
  end
  return found
end

local function list_in(s) return s.oneOf or s.anyOf or s.prefixItems or s.items and s.items[1] and s.items or nil end

local function add_property(s)
  local name = pick(NAMES)
  if s.properties then s.properties[name] = s.properties[name] or generate(0) end
end

-- Safe and unsafe changes alike.
local MUTATIONS = {
  add_property, add_property, add_property,
  function(s) if s.properties then s.properties[pick(NAMES)] = nil end end,
  function(s) if s.required then table.remove(s.required) end end,
  function(s) if s.required and not s.required[1] then s.required[1] = pick(NAMES) end end,
  function(s) if s.enum then s.enum[random(#s.enum + 1)] = 7 end end,
  function(s) if s.const then s.const, s.enum = nil, { s.const, random(4, 5) - s.const % 2 * random(0, 2) } end end,
  function(s) s.type = s.type and ({ "number", "object", { "array", "object", "null" } })[random(4)] end,
  function(s) s.additionalProperties = s.properties and ({ false, generate(0) })[random(3)] end,
  function(s) s.minItems = s.minItems and random(0, 2) end,
  function(s) s["$ref"] = s["$ref"] and ({ reference() })[random(2)] end,
  function(s) if s["$ref"] then s.type, s.properties, s.required, s.unevaluatedProperties = nil, nil, nil, nil end end,
  function(s) if list_in(s) then table.insert(list_in(s), pick{ record(1, random(4)), generate(0) }) end end,
  function(s) if list_in(s) and list_in(s)[2] then table.remove(list_in(s), random(2)) end end,
  function(s) if s.minItems then s[select(2, tuple_keywords())] = ({ false, generate(0) })[random(3)] end end,
  function(s) s.oneOf, s.anyOf = s.anyOf, s.oneOf end,
}

-- ---- documents ----

-- Adds the schemas that apply to one value to `parts`, with one branch of each union, which also goes to `branches`.
local function flatten(root, s, parts, branches)
  if type(s) ~= "table" then return end
  local target = s["$ref"] and root.definitions[s["$ref"]:sub(-1)]
  -- Draft 7 ignores the siblings of $ref, so they declare nothing.
  if target and draft == 7 then return flatten(root, target, parts, branches) end
  parts[#parts + 1] = s
  flatten(root, target, parts, branches)
  if s.oneOf or s.anyOf then
    branches[#branches + 1] = pick(s.oneOf or s.anyOf)
    flatten(root, branches[#branches], parts, branches)
  end
end

local sample

local function sample_object(root, parts, depth, chosen)
  local value = object{ unknown = ({ pick(SCALARS) })[random(6)] }
  for _, name in ipairs{ "a", "b", "c", "op" } do
    local schemas, is_wanted = {}, depth > 0 and random(3) > 1
    for _, s in ipairs(parts) do
      schemas[#schemas + 1] = s.properties and s.properties[name] or s.additionalProperties or nil
      is_wanted = is_wanted or table.concat(s.required or {}):find(name) ~= nil
    end
    if is_wanted and schemas[1] then value[name] = sample(root, schemas, depth - 1, chosen) end
  end
  return value
end

local function sample_array(root, parts, depth, chosen)
  local value, list, rest = {}, tuple_keywords()
  for i = 1, depth > 0 and pick{ 0, 1, 2, 2, 2, 3 } or 0 do
    local schemas = {}
    for _, s in ipairs(parts) do
      schemas[#schemas + 1] = s.minItems and (s[list][i] or s[rest]) or not s.minItems and s.items or nil
    end
    value[i] = sample(root, schemas, depth - 1, chosen)
  end
  return value
end

local OF_TYPE = { integer = { 0, 1, 2 }, number = { 1, 2.5 }, string = { "x", "yy" }, boolean = { true },
  null = { dkjson.null } }

-- A value that is likely to match all `schemas`. `chosen` gets each union branch with the value that must match it.
function sample(root, schemas, depth, chosen)
  local parts, branches, kind, values = {}, {}, nil, nil
  for _, s in ipairs(schemas) do flatten(root, s, parts, branches) end
  for _, s in ipairs(parts) do
    kind, values = s.type or kind, s.const and { s.const } or s.enum or values
  end
  local value = depth > -2 and kind == "object" and sample_object(root, parts, depth, chosen)
    or kind == "array" and sample_array(root, parts, depth, chosen) or pick(values or OF_TYPE[kind] or SCALARS)
  for _, branch in ipairs(branches) do chosen[#chosen + 1] = { branch, value } end
  return value
end

-- ---- the test ----

local function random_change()
  draft = pick{ 7, 2020 }
  local old = random(4) == 1 and with_siblings(1) or pick{ record, tuple, union }(2)
  old["$schema"], old.definitions = DRAFTS[draft], object{ p = pick{ record, union }(1), q = generate(1) }
  local new = copy(old)
  for _ = 1, random(2, 6) do pick(MUTATIONS)(pick(subschemas(new, {}))) end
  return old, new
end

describe("a schema change that the policy accepts", function()
  it("rejects no protected document, according to python3-jsonschema #extended", function()
    math.randomseed(SEED)
    local widening, strict = veena.shipped("schema", { widening = true }), veena.shipped("schema")
    local path, only_widening = os.tmpname(), 0
    finally(function() os.remove(path) end)
    local file = assert(io.open(path, "w"))
    for _ = 1, CHANGES do
      local old, new = random_change()
      local texts = { dkjson.encode(old), dkjson.encode(new) }
      local before, after = veena.json(texts[1]), veena.json(texts[2])
      if widening.compatible(nil, before) then
        local accepted, note = widening.compatible(before, after)
        local by_default = strict.compatible(before, after)
        assert(accepted or not by_default, "only the default accepts " .. table.concat(texts, " -> "))
        only_widening = only_widening + (accepted and not by_default and 1 or 0)
        local documents = {}
        for i = 1, accepted and note ~= "unchanged" and DOCUMENTS or 0 do
          documents[i] = { branches = {} }
          documents[i].value = sample(old, { old }, 3, documents[i].branches)
        end
        file:write(documents[1] and dkjson.encode{ old = old, new = new, documents = documents } .. "\n" or "")
      end
    end
    file:close()
    -- A sanitizer that is preloaded for the test kit would report Python's leaks.
    local pipe = assert(io.popen(("exec env -u LD_PRELOAD /usr/bin/python3 -c '%s' %s 2>&1"):format(VALIDATOR, path)))
    local report = pipe:read("a")
    assert(pipe:close() and report:find("^%d+\n$"), "[old, new, document]: " .. report:sub(1, 4000))
    assert(only_widening > CHANGES // 40 and tonumber(report) > CHANGES // 2,
      ("too few cases: %d need widening, %d documents"):format(only_widening, report))
  end)
end)
