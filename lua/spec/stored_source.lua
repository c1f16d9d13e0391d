-- A policy's source as the servers store it, which is as its author's editor saved it.

local stored_source = {}

---Removes what an editor or a checkout may add without changing the program: a byte order mark and CRLF line ends.
---@param source string
---@return string
function stored_source.normalize(source)
  return (source:gsub("^\u{FEFF}", ""):gsub("\r\n", "\n"))
end

return stored_source
