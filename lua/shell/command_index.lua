-- Find commands by name, and load only the modules that can define them.
--
-- The command table is a list of sections. A section names the groups of its commands, which are their first words.

---@class command_index.Section
---@field groups table<string, boolean>
---@field define fun(add: fun(command: table))
---@field commands? table[] once it is loaded

local command_index = {}

---@param section command_index.Section
---@return table[]
local function commands_of(section)
  if not section.commands then
    local commands = {}
    section.define(function(command)
      local group = command.name:match("^%S+")
      assert(section.groups[group], ("add %q to the groups of its module in lua/shell/verbs.lua"):format(group))
      table.insert(commands, command)
    end)
    section.commands = commands
  end
  return section.commands
end

---@return command_index.Index
function command_index.new()
  local sections = {} ---@type command_index.Section[]
  local is_group = {} ---@type table<string, boolean>
  local all ---@type table[]?

  ---@class command_index.Index
  local index = {}

  ---@param groups string separated by spaces
  ---@param define fun(add: fun(command: table))
  function index.add_section(groups, define)
    local section = { groups = {}, define = define }
    for group in groups:gmatch("%S+") do
      section.groups[group], is_group[group] = true, true
    end
    table.insert(sections, section)
  end

  ---@param word string
  ---@return boolean
  function index.has_group(word)
    return is_group[word] == true
  end

  ---@param name string? a command's name or alias
  ---@return table? command
  function index.find(name)
    local group = name and name:match("^%S+")
    for _, section in ipairs(sections) do
      for _, command in ipairs(section.groups[group] and commands_of(section) or {}) do
        if command.name == name or command.alias == name then
          return command
        end
      end
    end
    return nil
  end

  -- Loads every command, and returns them in the order of the help.
  ---@return table[]
  function index.all()
    if not all then
      local commands = {}
      for _, section in ipairs(sections) do
        table.move(commands_of(section), 1, #section.commands, #commands + 1, commands)
      end
      all = commands
    end
    return all
  end

  return index
end

return command_index
