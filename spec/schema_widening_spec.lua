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
  it("is named when a change to a union is refused without it", function()
    local old = veena.json(union("oneOf", A, B))
    assert.matches("parameter widening", select(2, strict.compatible(old, veena.json(union("oneOf", A, B, C)))))
    assert.not_matches("widening", select(2, widening.compatible(old, veena.json(union("oneOf", A, C)))))
  end)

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

  local function record(more) return ('{"type":"object","properties":{"a":%s%s}}'):format(INT, more or "") end
  local function closed(name, tail)
    return ('{"type":"object","required":["%s"],"additionalProperties":false,"properties":{"%s":%s%s}}')
      :format(name, name, '{"items":{"$ref":"#"}}', tail or "")
  end
  local GAINS = ',"b":' .. INT

  -- In each shape, BODY is a record.
  local function evolves(policy, draft, shape, old, new)
    local function document(body)
      local text = ('{"$schema":"%s",%s,"definitions":{"body":%s}}'):format(draft, shape, body)
      return veena.json((text:gsub("BODY", '"$ref":"#/definitions/body"')))
    end
    assert(policy.compatible(nil, document(old)))
    return (policy.compatible(document(old), document(new)))
  end
  local DRAFT_7, DRAFT_2020 = "http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"

  it("lets a record evolve in tuples, behind a $ref with siblings and in recursive unions", function()
    local children = ',"children":{"items":{"$ref":"#"}},"body":{BODY}'
    for _, case in ipairs{
      { DRAFT_7, '"items":[{"type":"number"},{BODY}],"additionalItems":false' },
      { DRAFT_7, '"items":[{"type":"number"}],"additionalItems":{BODY}' },
      { DRAFT_2020, '"prefixItems":[{BODY}],"items":false' },
      { DRAFT_2020, '"prefixItems":[{BODY}],"unevaluatedItems":false' },
      { DRAFT_7, '"type":"object",BODY' },
      { DRAFT_2020, '"type":"object",BODY,"properties":{"c":true}' },
      { DRAFT_2020, 'BODY,"unevaluatedProperties":false' },
      { DRAFT_7, ('"oneOf":[%s,%s,{"enum":[1,null]}]'):format(variant("and", children), variant("or", children)) },
      { DRAFT_7, ('"oneOf":[%s,%s]'):format(closed("and", ',"body":{BODY}'), closed("or")) },
      { DRAFT_7, '"type":"array","oneOf":[{"minItems":2,"items":[{"const":1},{"$ref":"#"},{BODY}]},'
        .. '{"minItems":2,"items":[{"const":2},{"$ref":"#"}]}]' },
    } do
      local function check(policy, old, new) return evolves(policy, case[1], case[2], old, new) end
      local one, two = record ',"e":{"enum":[1]}', record ',"e":{"enum":[1,2]}'
      local required = record():gsub("^{", '{"required":["a"],')
      for _, change in ipairs{ { record(), record(GAINS) }, { one, two }, { required, record() } } do
        assert.is_true(check(widening, change[1], change[2]), case[2])
        assert.is_false(check(widening, change[2], change[1]), case[2])
        assert.is_false(check(strict, change[1], change[2]), case[2])
      end
    end
  end)

  it("rejects a new property that the siblings of a $ref already declare otherwise", function()
    for _, siblings in ipairs{ '"properties":{"b":{"type":"string"}}', '"required":["b"]',
      '"additionalProperties":{"type":"number"}', '"allOf":[{"properties":{"b":{"type":"string"}}}]' } do
      assert.is_false(evolves(widening, DRAFT_2020, "BODY," .. siblings, record(), record(GAINS)), siblings)
    end
  end)

  it("rejects changes that lose values", function()
    local function closed_by(keywords) return '{"unevaluatedItems":false,' .. keywords .. "}" end
    local ONE = '"prefixItems":[true]'
    for name, change in pairs{
      shorter_tuple = { closed_by '"prefixItems":[true,true]', closed_by(ONE) },
      unevaluated_rest = { closed_by(ONE .. ',"items":true'), closed_by(ONE) },
      unevaluated_contains = { closed_by(ONE .. ',"contains":true'), closed_by(ONE) },
      unevaluated_branch = { closed_by(ONE .. ',"allOf":[{"items":true}]'), closed_by(ONE) },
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
