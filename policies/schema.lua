--!veena 2
-- Validates a topic's JSON Schema and each change to it.
--
-- Brokers validate messages against the schema. Each version must accept everything that the previous one accepted, so
-- that existing producers keep working. The checks are in lib/:
--
--   schema_document   the draft, keyword values and references
--   schema_pattern    regular expressions
--   schema_shape      structures that make validation too expensive
--   schema_change     compatibility, keyword by keyword
--
-- The core has already checked that the document is JSON with unique keys, at most 64 levels and 256 KiB, and that Lua
-- can distinguish its numbers.

local base = require "lib.schema_base"
local change = require "lib.schema_change"
local document = require "lib.schema_document"
local shape = require "lib.schema_shape"

local schema = {
  params = {
    widening = false, -- also accept nullable fields, new variants of discriminated unions and relaxed bounds
  },
}

local function judge(old, new)
  local meter = base.meter()
  base.allow(meter, base.READING)
  local doc = document.open(new, meter)
  shape.check(doc)
  if old == nil then
    return nil
  end
  base.allow(meter, base.READING)
  local ok, current = pcall(document.open, old, meter, true)
  if not ok and type(current) == "table" then
    return base.cut("the current version cannot be compared: " .. current.refused, 256)
  elseif not ok then
    error(current, 0)
  end
  base.allow(meter, base.COMPARING)
  local why, is_unchanged = change.judge(current, doc, meter, schema.params.widening)
  if why and not schema.params.widening and (why:find("oneOf", 1, true) or why:find("anyOf", 1, true)) then
    return base.cut(why .. "; the schema policy's parameter widening accepts more changes to unions", 256)
  end
  return why, is_unchanged
end

-- `old` is nil for a first version. Returns true, or false and the reason, which names keyword and JSON pointer. When
-- nothing but annotations (title, description, ...) changed it returns true and "unchanged": no new version is needed.
function schema.compatible(old, new)
  local ok, why, unchanged = pcall(judge, old, new)
  if ok and not why then
    return true, unchanged and "unchanged" or nil
  elseif ok then
    return false, why
  elseif type(why) == "table" and why.refused then
    return false, why.refused
  end
  error(why, 0)
end

return schema
