-- Tell a command's options from prose, in a Lua comment or on the line below a statement.

local READERS = require "veena.repl.readers"
local help = require "veena.shell.help"
local options = require "veena.shell.options"

local option_text = {}

---@param verb table
---@return boolean
function option_text.writes(verb)
  return not READERS[verb.name] or options.find(verb.options, "--dry-run") ~= nil
end

---@param name string
---@return boolean
function option_text.is_dry_run(name)
  return help.distance(name:lower():gsub("[-_]", ""), "dryrun") <= 1 or name == "dry"
end

-- A quoted value is one word. The words end at a comment, or at a backslash that continues the line.
local function split(text)
  local words = {}
  for word in text:gsub('%b""', "x"):gsub("%b''", "x"):gmatch("%S+") do
    if words[1] and (word == "\\" or word == "--" or word:find("^#")) then
      break
    end
    table.insert(words, word)
  end
  return words
end

local function find_option(verb, name, may_be_mistyped)
  for _, list in ipairs{ verb.options or {}, options.GLOBAL } do
    for _, option in ipairs(list) do
      if option.name == name or may_be_mistyped and #name > 6 and help.distance(option.name, name) <= 2 then
        return option
      end
    end
  end
end

-- Whether the shell would accept the start of `words` as options, if the first is `option`.
local function reads_as_options(words, option)
  local after = (option.kind == "flag" or words[1]:find("=")) and 2 or 3
  return not words[after] or words[after]:find("^%-%-?%a") ~= nil
end

local function first_name(text)
  return (text:match("^%s*%-%-(%a[%w_-]*)") or ""):gsub("_", "-")
end

-- Whether a comment after a call, such as `--wait`, is meant for the command. Prose, such as `--wait for it`, is not.
---@param comment string
---@param verb table
---@return boolean
function option_text.is_option(comment, verb)
  local words, name, is_write = split(comment), first_name(comment), option_text.writes(verb)
  local option = find_option(verb, name, is_write)
  if option and (name:find("-", 1, true) or reads_as_options(words, option)) then
    return true
  end
  return is_write and not words[2] and (name == "force" or name:find("^if%-") ~= nil)
end

-- Whether a whole line is a list of options and their values that includes a dry run.
---@param line string
---@return boolean
function option_text.lists_dry_run(line)
  local has_dry_run, takes_value = false, false
  for _, word in ipairs(split(line)) do
    local is_option, is_dry_run = word:find("^%-%-?%a") ~= nil, word:find("^%-%-dry[-_]?run%f[^%w]") ~= nil
    if not (is_option or takes_value) then
      return false
    end
    has_dry_run, takes_value = has_dry_run or is_dry_run, is_option and not is_dry_run
  end
  return has_dry_run
end

-- Whether a whole line continues a command that writes. Comments are common there, so it must name an option exactly.
---@param line string
---@param verb table
---@return boolean
function option_text.continues(line, verb)
  local option = find_option(verb, (first_name(line)), false)
  return option_text.writes(verb)
    and (option_text.lists_dry_run(line) or option ~= nil and reads_as_options(split(line), option))
end

return option_text
