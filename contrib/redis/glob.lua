-- The patterns of PSUBSCRIBE: *, ?, [abc], [^a-c], and \ to escape.

local glob = {}

-- Returns whether the element at `at` matches the character, and where the next element starts.
local function matches_one(pattern, at, c)
  local first = pattern:sub(at, at)
  local class, after = pattern:match("^%[([^%]]*)%]()", at)
  if first == "\\" and at < #pattern then
    return pattern:sub(at + 1, at + 1) == c, at + 2
  elseif not class then
    return first == "?" or first == c, at + 1
  end
  local is_negated, found = class:sub(1, 1) == "^", false
  local singles = class:sub(is_negated and 2 or 1):gsub("(.)%-(.)", function(low, high)
    found = found or low:byte() <= c:byte() and c:byte() <= high:byte()
    return ""
  end)
  return (found or singles:find(c, 1, true) ~= nil) ~= is_negated, after
end

-- Only the last * is ever retried, so the work is at most the product of the lengths.
---@param pattern string
---@param text string
---@return boolean
function glob.matches(pattern, text)
  local at, i, star_at, star_i = 1, 1, nil, 0
  while i <= #text do
    local ok, after = matches_one(pattern, at, text:sub(i, i))
    if pattern:sub(at, at) == "*" then
      at = pattern:match("^%*+()", at)
      star_at, star_i = at, i
    elseif ok then
      at, i = after, i + 1
    elseif star_at then
      star_i = star_i + 1
      at, i = star_at, star_i
    else
      return false
    end
  end
  return pattern:find("^%**$", at) ~= nil
end

return glob
