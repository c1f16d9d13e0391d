-- Format a count with its noun: "1 move", but "2 moves".

---@param count integer
---@param noun string
---@return string
return function(count, noun)
  if count == 1 then
    return "1 " .. noun
  end
  return ("%d %ss"):format(count, noun)
end
