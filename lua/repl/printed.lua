-- At the prompt, let what a command prints under a name be read under that name, as in `decisions()[1].at`.
--
-- The command's own printer runs in silence to find the cell, so there is no second list of its columns. Scripts and
-- the commands themselves still see nil for a field that the API has left out.

local output = require "veena.output"
local terminal = require "veena.terminal"

local printed = {}

-- These cells stand for a field that is absent, which must stay false in a condition.
local IS_PLACEHOLDER = { [""] = true, ["-"] = true, none = true }

local function do_nothing() end

-- What one of each printed unit is as a number: sizes are in bytes, and ages in seconds.
local UNITS = { B = 1, KiB = 1 << 10, MiB = 1 << 20, GiB = 1 << 30, TiB = 1 << 40, PiB = 1 << 50,
  s = 1, m = 60, h = 3600, d = 86400, ms = 1, cores = 1, ["%"] = 1 }

---Returns a quantity as a number and "yes" or "no" as a boolean. As text, "9 KiB" would sort after "10 GiB", and "no"
---would be true in a condition.
---@param cell any
---@return any
local function parse_cell(cell)
  if cell == "yes" or cell == "no" then
    return cell == "yes"
  elseif type(cell) ~= "string" then
    return cell
  end
  local total = 0
  local rest = cell:gsub("(%d+%.?%d*) ?([%a%%]+) ?", function(count, unit)
    if not UNITS[unit] then
      return nil
    end
    total = total + tonumber(count) * UNITS[unit]
    return ""
  end)
  if rest ~= "" then
    return cell
  end
  return math.tointeger(total) or total
end

---Returns the first cell under each title or label that `tell` prints, by its name as a field.
---@param tell function
---@return table<string, any> cells none from a table of several rows
---@return table<string, boolean> names also those without a cell
local function read_cells(tell)
  local cells = {}
  local names = {}
  local function add(title, cell)
    local name = title:lower():gsub(" %(.*", ""):gsub("%W", "_")
    names[name] = true
    if cells[name] == nil and cell and not IS_PLACEHOLDER[cell] then
      cells[name] = parse_cell(cell)
    end
  end
  local _ <close> = terminal.override(output, "table", function(titles, rows)
    for i, title in ipairs(titles) do
      add(title, #rows == 1 and rows[1][i] or nil)
    end
  end)
  local _ <close> = terminal.override(output, "facts", function(facts)
    for _, fact in ipairs(facts) do
      add(fact[1], fact[2])
    end
  end)
  local _ <close> = terminal.override(io, "stderr", { write = do_nothing })
  terminal.capture(tell)
  return cells, names
end

---Prints the list with only one of its records, since a printer may sort or group the rows.
---@type fun(tell: function, list: table[], record: table): table<string, any>
local function read_row(tell, list, record)
  local saved = table.move(list, 1, #list, 1, {})
  table.move({ record }, 1, #saved, 1, list)
  local cells = read_cells(tell)
  table.move(saved, 1, #saved, 1, list)
  return cells
end

---Gives the table the fields that `read` returns, for the code that was typed at the prompt.
---@type fun(value: table, read: fun(name: string): any)
local function add_cells(value, read)
  local metatable = getmetatable(value) or {}
  local index = metatable.__index
  function metatable.__index(self, key)
    if type(key) ~= "string" or debug.getinfo(2, "S").source ~= "=input" then
      return index and index(self, key)
    end
    return read(key)
  end
  setmetatable(value, metatable)
end

---@param result any that of a command which has changed nothing
---@param list table[] the part of it that prints as rows
---@param tell function prints it
function printed.add_fields(result, list, tell)
  if type(result) ~= "table" then
    return
  end
  local all_cells, names
  -- A loop that tests an absent field must not print every row by itself.
  local function is_printed(name)
    if not names then
      all_cells, names = read_cells(tell)
    end
    return names[name]
  end
  if list ~= result and (list[1] or not getmetatable(result)) then
    add_cells(result, function(name) return is_printed(name) and all_cells[name] end)
  end
  for _, record in ipairs(list) do
    if type(record) == "table" and not getmetatable(record) then
      local cells
      add_cells(record, function(name)
        local stats = rawget(record, "stats")
        if stats and stats[name] then -- A printed size is rounded, and the reported one is exact.
          return stats[name]
        elseif not is_printed(name) then
          return nil
        end
        cells = cells or read_row(tell, list, record)
        return cells[name]
      end)
    end
  end
end

return printed
