-- The schema policy's `widening` parameter: safe changes that generators make, and unsafe ones that look like them.

local veena = require "veena.spec"

local strict, widening = veena.shipped("schema"), veena.shipped("schema", { widening = true })

local function variant(tag, extra, required)
  return ('{"type":"object","properties":{"kind":{"const":"%s"}%s},"required":[%s]}'):format(tag, extra or "",
    required or '"kind"')
end

local function union(keyword, ...)
  return ('{"%s":[%s]}'):format(keyword, table.concat({ ... }, ","))
end

local A, B, C = variant "a", variant "b", variant "c"
local INT, NULL, REF = '{"type":"integer"}', '{"type":"null"}', '{"$ref":"#/$defs/A"}'

local function accepts(policy, change)
  local function document(field)
    return veena.json(('{"$defs":{"A":%s},"properties":{"x":%s}}'):format(A, field))
  end
  return (policy.compatible(document(change[1]), document(change[2])))
end

describe("schema widening", function()
  it("accepts safe changes, and only when enabled", function()
    for name, change in pairs{
      nullable = { INT, union("anyOf", INT, NULL) },
      nullable_object = { REF, union("anyOf", NULL, REF) },
      nullable_union = { union("oneOf", A, B), union("anyOf", union("oneOf", A, B), NULL) },
      first_variant = { A, union("oneOf", A, B) },
      new_variant = { union("oneOf", REF, B), union("oneOf", C, REF, B) },
      optional_field = { union("oneOf", A, B), union("oneOf", A, variant("b", ',"n":' .. INT)) },
      inclusive_minimum = { '{"exclusiveMinimum":0}', '{"minimum":0}' },
      inclusive_maximum = { '{"exclusiveMaximum":9}', '{"maximum":9}' },
      lower_exclusive = { '{"minimum":1}', '{"exclusiveMinimum":0}' },
    } do
      assert.is_true(accepts(widening, change), name)
      assert.is_false(accepts(strict, change), name)
    end
  end)

  it("rejects changes that lose values", function()
    for name, change in pairs{
      narrower_branch = { '{"type":"number"}', union("anyOf", INT, NULL) },
      sibling = { INT, '{"minimum":1,"anyOf":[' .. INT .. "]}" },
      circular = { INT, union("anyOf", '{"$ref":"#/properties/x"}', NULL) },
      overlapping_types = { INT, union("oneOf", INT, '{"type":"number"}') },
      removed_variant = { union("oneOf", A, B), union("oneOf", A, C) },
      repeated_tag = { union("oneOf", A, B), union("oneOf", A, B, variant("a", ',"n":' .. INT)) },
      optional_tag = { variant("a", "", ""), union("oneOf", variant("a", "", ""), variant("b", "", "")) },
      required_field = { union("oneOf", A, B), union("oneOf", A, variant("b", "", '"kind","n"')) },
      exclusive_minimum = { '{"minimum":0}', '{"exclusiveMinimum":0}' },
      higher_minimum = { '{"exclusiveMinimum":0}', '{"minimum":1}' },
      lower_maximum = { '{"exclusiveMaximum":9}', '{"maximum":8}' },
    } do
      assert.is_false(accepts(widening, change), name)
    end
  end)
end)
