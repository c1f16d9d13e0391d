-- Turn records into the cells of a table by their columns. The REPL reads the same columns as fields.

local cells = {}

---@class records.Column
---@field name string in lower case, with underscores
---@field title? string by default the name in capitals, with spaces
---@field read? fun(record: table): any by default the record's field of that name
---@field show? fun(value: any, record: table): any the cell for a value that is not nil; by default the value
---@field placeholder? string the cell for nil

---Returns a column that shows a field of the API under another name.
---@param name string
---@param field string
---@param show? fun(value: any, record: table): any
---@return records.Column
function cells.renamed(name, field, show)
  return { name = name, read = function(record) return rawget(record, field) end, show = show }
end

---@param column records.Column
---@param record table
---@return any cell nil if there is nothing to show
function cells.show(column, record)
  local value
  if column.read then
    value = column.read(record)
  else
    value = record[column.name]
  end
  if value == nil then
    return column.placeholder
  elseif column.show then
    return column.show(value, record)
  end
  return value
end

---@param column records.Column
---@return string
local function title_of(column)
  return column.title or (column.name:upper():gsub("_", " "))
end

---@param columns records.Column[]
---@param record table
---@return table<string, any> cells by the name of their column, in capitals
function cells.row(columns, record)
  local row = {}
  for _, column in ipairs(columns) do
    row[column.name:upper()] = cells.show(column, record)
  end
  return row
end

---Returns the first two arguments of output.table.
---@param columns records.Column[]
---@param records table[]
---@return string[] titles
---@return any[][] rows
function cells.table(columns, records)
  local titles = {}
  for i, column in ipairs(columns) do
    titles[i] = title_of(column)
  end
  local rows = {}
  for r, record in ipairs(records) do
    local row = {}
    for i, column in ipairs(columns) do
      row[i] = cells.show(column, record)
    end
    rows[r] = row
  end
  return titles, rows
end

---Returns the argument of output.facts.
---@param columns records.Column[]
---@param record table
---@return any[][] facts
function cells.facts(columns, record)
  local facts = {}
  for i, column in ipairs(columns) do
    facts[i] = { title_of(column):lower(), cells.show(column, record) }
  end
  return facts
end

return cells
