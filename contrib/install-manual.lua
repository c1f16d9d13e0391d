-- Copies the manual to a folder: lua5.4 contrib/install-manual.lua DIR PAGE...
--
-- `make install` puts the other files in place first. A link is redirected to the installed copy of its target, and a
-- link to a file that exists only in the source tree becomes plain text.

local dir = assert(arg[1], "usage: install-manual.lua DIR PAGE...")

---@type table<string, true>
local pages = {}
for i = 2, #arg do
  pages[arg[i]] = true
end

---@param path string relative to the source tree
---@return string? installed relative to DIR
local function installed(path)
  for _, candidate in ipairs{ path, (path:gsub("^contrib/", "")), "../../veena/" .. path } do
    local file <close> = io.open(dir .. "/" .. candidate)
    if file then
      return candidate
    end
  end
end

for page in pairs(pages) do
  local folder = page:gsub("[^/]+$", "")
  local source = assert(io.open(page)):read("a")
  local text = source:gsub("%[([^]]*)%]%(([%w./_-]+)(#?[^)%s]*)%)", function(label, name, anchor)
    local path, steps_up = folder .. name, 1
    while steps_up > 0 do
      path, steps_up = path:gsub("[^/]*[^/.]/%.%./", "", 1)
    end
    if pages[path] or anchor:find("^[^#]") then
      return nil
    end
    local target = installed(path)
    return target and ("[%s](%s%s)"):format(label, folder:gsub("[^/]+", "..") .. target, anchor)
      or ("%s (`%s` in the source)"):format(label, path)
  end)
  assert(assert(io.open(dir .. "/" .. page, "w")):write(text)):close()
end
