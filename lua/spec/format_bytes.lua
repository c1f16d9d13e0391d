-- Format a size for people: 1536 becomes "1.5 KiB".

local UNITS = { "B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB" }

---@param count number
---@return string
return function(count)
  local unit = 1
  while count >= 1024 and unit < #UNITS do
    count, unit = count / 1024, unit + 1
  end
  return (unit == 1 and "%.0f %s" or "%.1f %s"):format(count, UNITS[unit])
end
