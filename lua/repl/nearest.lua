-- Find the name that a misspelt one was meant to be.

local help = require "veena.shell.help"

local EDITS_MIN = 2 -- Two swapped letters count as two edits.
local LENGTH_MAX = 64

---Returns nil if no name is similar. Of equally similar ones, it returns the first in the alphabet.
---@param typed string
---@param names table<any, any> whose keys are the candidates
---@return string?
return function(typed, names)
  if #typed > LENGTH_MAX then
    return nil
  end
  local word = typed:lower()
  local fewest = math.min(math.max(EDITS_MIN, #word // 3), #word - 1)
  local nearest
  for name in pairs(names) do
    if type(name) == "string" and name ~= "_G" then
      local lacks_suffix = name:sub(1, #word + 1) == word .. "_" -- as in `dead_after` for `dead_after_s`
      local edits = lacks_suffix and 1 or help.distance(word, name:lower())
      if edits < fewest or edits == fewest and (not nearest or name < nearest) then
        fewest = edits
        nearest = name
      end
    end
  end
  return nearest
end
