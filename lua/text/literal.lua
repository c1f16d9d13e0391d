-- Values as Lua text that a person reads: one line while it fits, else an element a line; what it is about comes first.

local WIDTH = 120
local STEP = "  "

local KEYWORDS = {}
for word in ("and break do else elseif end false for function goto if in local nil not or repeat return then true "
  .. "until while"):gmatch("%a+") do
  KEYWORDS[word] = true
end

local function scalar(value)
  if math.type(value) == "float" then
    local short = ("%.14g"):format(value)
    return tonumber(short) == value and short or ("%.17g"):format(value)
  end
  return type(value) == "string" and ("%q"):format(value):gsub("\\\n", "\\n") or tostring(value)
end

local FIRST = { id = 1, name = 1, member = 1, topic = 1, partition = 2, to = 3 }

-- The keys of `t` but for 1 to `count`: names, then the numbers of what a list with holes has behind the first one.
local function keys_of(t, count)
  local keys = {}
  for key in pairs(t) do
    if math.type(key) ~= "integer" or key < 1 or key > count then
      keys[#keys + 1] = key
    end
  end
  table.sort(keys, function(a, b)
    if type(a) ~= type(b) then
      return type(a) == "string"
    end
    local first_a, first_b = FIRST[a] or 9, FIRST[b] or 9
    return first_a < first_b or first_a == first_b and a < b
  end)
  return keys
end

local function key_text(key)
  if type(key) == "string" and key:match("^[%a_][%w_]*$") and not KEYWORDS[key] then
    return key
  end
  return ("[%s]"):format(scalar(key))
end

-- `null` is what stands for JSON's null, written as veena.null. `used`: columns taken by what stands before and behind.
local function literal(value, null, indent, used)
  if value == null then
    return "veena.null"
  elseif type(value) ~= "table" then
    return (scalar(value))
  end
  local inner, parts = indent .. STEP, {}
  for i, item in ipairs(value) do
    parts[i] = literal(item, null, inner, 1)
  end
  for _, key in ipairs(keys_of(value, #parts)) do
    local text = key_text(key)
    parts[#parts + 1] = ("%s = %s"):format(text, literal(value[key], null, inner, #text + 4))
  end
  if #parts == 0 then
    return "{}"
  end
  local line = ("{ %s }"):format(table.concat(parts, ", "))
  if #indent + used + #line <= WIDTH and not line:find("\n", 1, true) then
    return line
  end
  return ("{\n%s%s,\n%s}"):format(inner, table.concat(parts, ",\n" .. inner), indent)
end

return function(value, null, indent, used)
  return literal(value, null, indent or "", used or 0)
end
