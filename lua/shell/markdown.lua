-- Finds sections and table rows in a page of the manual, and prints them as plain text.

local output = require "veena.text.output"
local term = require "veena.term"

local WIDTH_MAX = 100

local markdown = {}

---@class manual.Block
---@field kind "heading"|"text"|"verbatim" verbatim is code or a table, whose lines are never wrapped
---@field text string
---@field level integer? of a heading

---Splits a page at its blank lines, and a list into its items.
---@param page string
---@return manual.Block[]
function markdown.parse(page)
  local blocks = {}
  local open ---@type manual.Block?
  local is_fenced = false
  for line in page:gmatch("([^\n]*)\n") do
    local hashes, title = line:match("^(#+) (.*)")
    local is_item = line:find("^ *%- ") or line:find("^ *%d+%. ")
    if line:find("^```") then
      is_fenced = not is_fenced
      open = nil
    elseif is_fenced and open then
      open.text = open.text .. "\n    " .. line
    elseif is_fenced then
      open = { kind = "verbatim", text = "    " .. line }
      table.insert(blocks, open)
    elseif line == "" then
      open = nil
    elseif hashes then
      open = nil
      table.insert(blocks, { kind = "heading", text = title, level = #hashes })
    elseif open and (open.kind == "verbatim" or is_item) then
      open.text = open.text .. "\n" .. line
    elseif open then
      open.text = open.text .. " " .. line:gsub("^ +", "")
    else
      open = { kind = "text", text = line }
      if line:find("^    ") or line:find("^|") then
        open.kind = "verbatim"
      end
      table.insert(blocks, open)
    end
  end
  return blocks
end

---@param block manual.Block
---@param anchor string
---@return boolean
local function has_anchor(block, anchor)
  if block.text:find(('<a id="%s">'):format(anchor), 1, true) then
    return true
  end
  return block.kind == "heading" and block.text:lower():gsub("[^%w _-]", ""):gsub(" ", "-") == anchor
end

---Returns the blocks from an anchor to the end of its section, or nothing if the page lacks the anchor.
---@param blocks manual.Block[]
---@param anchor string
---@return manual.Block[]
function markdown.section(blocks, anchor)
  local section = {}
  for _, block in ipairs(blocks) do
    if section[1] and block.level and block.level <= (section[1].level or math.huge) then
      break
    elseif section[1] or has_anchor(block, anchor) then
      table.insert(section, block)
    end
  end
  return section
end

---Returns the second cell of each row that has `code` alone in its first cell.
---@param page string
---@param code string
---@return string[]
function markdown.rows(page, code)
  local cells = {}
  for name, cell in page:gmatch("\n| `([%w_]+)` | ([^|\n]*) |") do
    if name == code then
      table.insert(cells, cell)
    end
  end
  return cells
end

---Returns a link's target from the root of the repository, which is how `veena help` takes it.
---@param path string of the page that has the link
---@param link string
---@return string
local function resolve(path, link)
  if link:find("^https?:") then
    return link
  elseif link:find("^#") then
    return path .. link
  end
  local target = path:gsub("[^/]+$", "") .. link
  local steps_up
  repeat
    target, steps_up = target:gsub("[^/]*[^/.]/%.%./", "", 1)
  until steps_up == 0
  return target
end

---@param path string
---@param text string
---@return string
local function plain(path, text)
  local unmarked = text:gsub('<a id="[^"]*"></a>', ""):gsub("%*%*(%S.-)%*%*", "%1")
  return (unmarked:gsub("!?%[([^]]*)%]%(([^)%s]+)%)", function(label, link)
    return ("%s <%s>"):format(label, resolve(path, link))
  end))
end

---@param path string of the page that the blocks come from
---@param blocks manual.Block[]
function markdown.print(path, blocks)
  local width = math.min(term.width() or 80, WIDTH_MAX)
  for i, block in ipairs(blocks) do
    if i > 1 then
      print()
    end
    if block.kind == "heading" then
      print(("#"):rep(block.level) .. " " .. plain(path, block.text))
    elseif block.text:find("^    ") then
      print(block.text)
    elseif block.kind == "verbatim" then
      print(plain(path, block.text))
    else
      for line in plain(path, block.text):gmatch("[^\n]+") do
        local marker = line:match("^ *%- ") or line:match("^ *%d+%. ") or ""
        output.beside(marker, line:sub(#marker + 1), width)
      end
    end
  end
end

return markdown
