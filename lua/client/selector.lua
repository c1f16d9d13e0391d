-- Filters by several labels or tags. The API takes one, so the command applies the others itself.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local json = require "veena.json"

local selector = {}

---@alias selector.Term { field: string?, key: string, value: string }

-- A comma starts a new filter only before KEY=, since a value may contain commas.
---@param given string|table|nil
---@param name "label"|"tag"
---@return selector.Term[]
function selector.parse(given, name)
  local terms = {}
  for index, text in pairs(type(given) == "table" and given or { given }) do
    text = type(index) == "string" and index .. "=" .. text or tostring(text):gsub(",([%w._/-]+=)", "\0%1")
    for pair in (text .. "\0"):gmatch("(.-)\0") do
      local key, value = pair:match("^([^=]+)=(.*)$")
      if not key then
        client.fail(EXIT.FAILED, ("invalid --%s %q; expected KEY=VALUE"):format(name, pair))
      end
      terms[#terms + 1] = { field = name .. "s", key = key, value = value }
    end
  end
  return terms
end

-- Leaves the first filter of query[name] in the query, and returns the others.
---@param query table
---@param name "label"|"tag"
---@return selector.Term[]
function selector.extract(query, name)
  local terms = selector.parse(query[name], name)
  local first = table.remove(terms, 1)
  query[name] = first and first.key .. "=" .. first.value
  -- The API has no filter for these columns of the members.
  if name == "tag" and query.site then
    table.insert(terms, { key = "site", value = query.site })
    query.site = nil
  end
  if name == "tag" and (query.state == "alive" or query.state == "dead") then -- as `veena status` counts them
    table.insert(terms, { key = "status", value = query.state })
    query.state = nil
  elseif name == "tag" and query.state then
    table.insert(terms, { field = "condition", key = "state", value = query.state })
    query.state = nil
  end
  return terms
end

---@param records table[]
---@param terms selector.Term[]
---@return table[]
function selector.filter(records, terms)
  local kept = json.array{}
  for _, record in ipairs(records) do
    local matches = true
    for _, term in ipairs(terms) do
      local fields = record
      if term.field then
        fields = record[term.field] or {}
      end
      matches = matches and fields[term.key] == term.value
    end
    kept[#kept + 1] = matches and record or nil
  end
  return kept
end

-- Filters page[plural] in place, and returns the page's JSON text.
---@param page table
---@param text string
---@param plural string
---@param terms selector.Term[]
---@return string
function selector.filter_page(page, text, plural, terms)
  if #terms == 0 then
    return text
  end
  page[plural] = selector.filter(page[plural], terms)
  return json.encode(page) .. "\n"
end

return selector
