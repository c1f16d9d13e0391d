-- Options: the global ones before the verb, and each verb's own behind it. A wrong one is named, with what is allowed.

local term = require "veena.term"

local options = {}

-- Help, the manual page and completion are made from these too. `value`: how the value is written there.
-- After `run FILE`, an option marked `not_for_scripts` is passed to the script, which may define it itself. One marked
-- `not_for_drivers` is passed to the driver of `agent` in the same way.
options.GLOBAL = {
  { name = "context", kind = "text", value = "NAME", env = "VEENA_CONTEXT", not_for_scripts = true,
    help = "Use the URLs, CA and credentials of this context" },
  { name = "url", kind = "text", value = "URL[,URL...]", env = "VEENA_URL",
    help = "Server URLs, tried in order; default http://127.0.0.1:7942" },
  { name = "user", kind = "text", value = "NAME", env = "VEENA_USER", help = "User name" },
  { name = "password-file", kind = "text", value = "F", env = "VEENA_PASSWORD_FILE",
    help = "Read the password from the first line of a file, or from VEENA_PASSWORD" },
  { name = "password-stdin", kind = "flag", help = "Read the password from standard input" },
  { name = "token-file", kind = "text", value = "F", env = "VEENA_TOKEN_FILE", not_for_scripts = true,
    help = "Read a bearer token from a file, or from VEENA_TOKEN" },
  { name = "cacert", kind = "text", value = "F", env = "VEENA_CACERT", help = "The only CAs to trust for HTTPS" },
  { name = "learn-servers", kind = "text", value = "on|off", choices = { "on", "off" }, env = "VEENA_LEARN_SERVERS",
    help = "Whether an agent or worker also uses the servers that veena lists; default on" },
  { name = "timeout", kind = "duration", not_for_scripts = true, help = "Give up after this long, such as 30s" },
  { name = "output", short = "o", kind = "text", value = "FORMAT", choices = { "table", "json", "name" },
    not_for_scripts = true, help = "table, json (one document) or name" },
  { name = "quiet", short = "q", kind = "flag", not_for_scripts = true, help = "Same as -o name" },
  { name = "no-headers", kind = "flag", not_for_scripts = true, help = "Omit the column titles of tables" },
  { name = "style", kind = "text", value = "STYLE", choices = { "terminal", "piped" }, not_for_scripts = true,
    not_for_drivers = true, help = "terminal or piped: print tables and values as on a terminal, or as in a pipe" },
  { name = "json", kind = "flag", help = "Print the JSON response instead of a table" },
  { name = "yes", short = "y", kind = "flag", help = "Skip the confirmation of destructive commands" },
  { name = "help", short = "h", kind = "flag", help = "Show help for the command" },
  { name = "version", short = "V", kind = "flag", not_for_scripts = true, not_for_drivers = true,
    help = "Print the version; only without a command" },
}

local function is_choice(option, text)
  for _, choice in ipairs(option.choices) do
    if choice == text then
      return true
    end
  end
  return false
end

-- The option of `list` that a word names, and the value attached to it: `--name=value`, `-o=value` or `-ovalue`.
function options.find(list, word)
  local name, value = word:match("^%-%-([%w-]+)=(.*)$")
  name = name or word:match("^%-%-([%w-]+)$")
  local letter, attached = word:match("^%-(%a)=?(.*)$")
  for _, option in ipairs(list or {}) do
    if name and option.name == name then
      return option, value
    elseif letter and option.short == letter then
      if attached == "" then
        return option
      elseif option.choices and (word:find("^..=") or is_choice(option, attached))
        or option.kind == "integer" and attached:find("^%d+$") then
        return option, attached
      end
    end
  end
end

local HINTS = { ["--force"] = "--yes", ["--password"] = "--password-file", ["--token"] = "--token-file",
  ["--endpoints"] = "--url", ["--server"] = "--url", ["--format"] = "-o" }
local PROGRAM_ADVICE = "; put -- before a command that has options of its own"

-- The message omits an attached value, which may be a password.
local function unknown_option(word, advice)
  local name = word:match("^%-%-[^=]*") or word:sub(1, 2) .. (#word > 2 and "..." or "")
  return ("unknown option %s%s"):format(name, HINTS[name] and "; use " .. HINTS[name] or advice or "")
end

-- Advises the options that differ from a mistyped one only at the end, as --retention-ms does from --retention.
local function advise(word, list)
  local typed, names = word:match("^%-%-([%w_-][%w_-][%w_-]+)"), {}
  typed = typed and typed:gsub("_", "-")
  for _, option in ipairs(typed and list or {}) do
    local is_near = option.name:find(typed, 1, true) or typed:find(option.name, 1, true) == 1
    names[#names + 1] = is_near and "--" .. option.name or nil
  end
  return #names > 0 and ("; did you mean %s?"):format(table.concat(names, " or ")) or nil
end

-- A whole number, or a duration or size if `name` has a unit. Otherwise nil and what was expected.
function options.integer(name, text)
  if text == "forever" and name:find("^retention") then
    return 0
  end
  local number, unit = term.quantity(name, text)
  return number or text:find("^%-?%d+$") and math.tointeger(tonumber(text)) or nil,
    "a whole number" .. (unit and ", or " .. unit or "")
end

local DAY_S = 86400

---@param text string
---@return integer? days
---@return string expected
local function count_days(text)
  local seconds = not tonumber(text) and term.quantity("s", text)
  if seconds and seconds % DAY_S == 0 then
    return seconds // DAY_S, ""
  end
  return options.integer("days", text), "a whole number of days, such as 90 or 90d"
end

---Finds the option that `--retention` stands for, which is `--retention-ms`.
---@param list table[]?
---@param word string
---@return table? option
---@return string? attached_value
local function find_without_unit(list, word)
  local name, rest = word:match("^(%-%-[%w-]+)(.*)$")
  for _, unit in ipairs(name and { "-ms", "-s" } or {}) do
    local option, value = options.find(list, name .. unit .. rest)
    if option then
      return option, value
    end
  end
  return nil
end

-- The value that `text` means for an option, or nil and what was expected.
local function convert(option, text)
  if option.unit == "days" then
    return count_days(text)
  elseif option.kind == "integer" then
    return options.integer(option.unit or option.name, text)
  elseif option.kind == "duration" then -- in milliseconds; a plain number means seconds
    return (term.quantity("ms", tonumber(text) and text .. "s" or text)), "a duration such as 30s or 7d"
  elseif option.kind == "boolean" then
    return ({ ["true"] = true, ["false"] = false })[text], "true or false"
  end
  if not option.choices or is_choice(option, text) then
    return text
  end
  return nil, "one of " .. table.concat(option.choices, ", ")
end

-- Stores the option at args[i] in `values`. Returns the index of the next word, or nil and the problem.
local function read_option(args, i, list, values)
  local option, text = options.find(list, args[i])
  local needs_unit = not option
  if needs_unit then
    option, text = find_without_unit(list, args[i])
  end
  if not option then
    return nil, unknown_option(args[i], advise(args[i], list))
  end
  local name = option.name
  if option.kind == "flag" then
    values[name] = true
    return not text and i + 1 or nil, ("option --%s takes no value"):format(name)
  elseif not text then
    i, text = i + 1, args[i + 1]
    if not text or text:find("^%-%-%a%S*$") then -- `--note --dry-run` must not make a real change
      return nil, ("option --%s needs a value"):format(name)
    end
  end
  local value, expected = convert(option, text)
  if value == nil then
    return nil, ("invalid value for --%s: %q; expected %s"):format(name, text, expected)
  elseif needs_unit and value ~= 0 and tonumber(text) then
    return nil, ("%q needs a unit, such as %ss; a plain number needs the option --%s"):format(text, text, name)
  elseif option.is_single and values[name] and values[name] ~= value then
    -- A user who repeats such an option means both values, so a check of the last one alone would mislead.
    return nil, ("--%s takes one value, but got %q and %q"):format(name, values[name], value)
  elseif option.kind == "list" then
    values[name] = values[name] or {}
    table.insert(values[name], value)
  else
    values[name] = value
  end
  return i + 1
end

-- Separates the global options from the other words. After the command's name, its own options take precedence:
-- the --url of `remotes create` is the remote's.
function options.split(args)
  local spellings = require "veena.shell.spellings" -- not at the top: the commands require this module
  local flags, rest, i = {}, {}, 1
  while i <= #args do
    local word, verb = args[i], spellings.find(rest) or {}
    local own, attached = options.find(verb.options, word)
    local global = not own and options.find(options.GLOBAL, word)
    local last = i
    local is_passed_on = global and rest[2]
      and (global.not_for_scripts and verb.name == "run" or global.not_for_drivers and verb.name == "agent")
    if global and not is_passed_on then
      local after, problem = read_option(args, i, options.GLOBAL, flags)
      if not after then
        return nil, nil, problem
      end
      i, last = after, after - 1
    elseif #rest == 0 and word:find("^%-") and word ~= "-e" then
      return nil, nil, unknown_option(word, "; `veena help` lists them")
    elseif #rest == 0 and word:find("/", 1, true) then -- a script that begins with `#!/usr/bin/env veena`
      rest[1] = "run"
    elseif word == "--" and not verb.raw then
      last = #args
    elseif own and own.kind ~= "flag" and not attached or #rest == 0 and word == "-e" then
      last = i + 1
    end
    table.move(args, i, last, #rest + 1, rest)
    i = last + 1
  end
  flags.output = flags.output or flags.quiet and "name" or nil
  if flags.output then
    flags.json = flags.output ~= "table"
  end
  return flags, rest
end

-- Like options.split, with the connection settings of the environment and the context filled in.
function options.read_global(args)
  local flags, rest, problem = options.split(args)
  if not flags then
    return nil, nil, problem
  end
  local ok, global = pcall(require("veena.client.contexts").resolve, flags)
  if not ok then
    return nil, nil, global.message
  end
  return global, rest
end

-- Splits a line into words as a shell does, with quotes, backslashes, `~/` and comments. The second result reports
-- syntax that only a shell could run; the words before it are still returned.
function options.words(line)
  local words, word, quote, is_escaped = {}, nil, nil, false
  for at, char in (line .. " "):gmatch("()(.)") do
    local following = line:sub(at + 1, at + 1)
    if is_escaped then
      word, is_escaped = word .. char, false
    elseif char == "\\" and (not quote or quote == '"' and following:find('["\\]')) then
      word, is_escaped = word or "", true
    elseif char == quote or not quote and char:find("['\"]") then
      word, quote = word or "", not quote and char or nil
    elseif quote then
      word = word .. char
    elseif char:find("%s") or char == ";" and not line:find("%S", at + 1) then
      words[#words + 1], word = word, nil
    elseif char:find("[<>|&;]") then
      return words, ("%q needs a shell; quote it to use it as text"):format(char)
    elseif char == "#" and not word then
      break
    else
      word = not word and char .. following == "~/" and os.getenv("HOME") or (word or "") .. char
    end
  end
  return words, word and "the line ends inside a quote or after a backslash"
end

local function unexpected(verb, word)
  for _, option in ipairs(verb.options or {}) do
    if option.name:find("password%-file$") then
      return "too many arguments; pass a password with --" .. option.name
    end
  end
  return ("unexpected argument %q"):format(word)
end

local NAMES = { NAME = true, ID = true, PARENT = true, CHILD = true }

-- Whether argument `at` may start with a dash. It must name something that exists, so that a mistyped option creates no
-- record or file. Of the optional arguments only a topic may, because elsewhere a mistyped option is more likely.
local function takes_dash(verb, at)
  local placeholder = verb.args[at] or ""
  return not (verb.name:find(" create$") or verb.name == "servers add" or verb.name == "contexts set")
    and (placeholder:find("^%[?TOPIC") or NAMES[placeholder])
end

-- A command's own words: { args = {...}, options = {...} }, or nil and the problem. In a call from Lua, a string that
-- starts with one dash is an argument. Elsewhere it is one if it names no option and takes_dash allows it. A command
-- with `foreign_options`, the set of those that take a value, gets the options that it does not know in `foreign`.
function options.read_verb(verb, words, from_lua)
  local call, i, dashed = { args = {}, options = {} }, 1, {}
  while i <= #words do
    if words[i] == "--" and verb.foreign_options and (words[i + 1] or ""):find("^%-") then
      i = i + 1 -- Other test runners need this before the options that they pass on.
    elseif words[i] == "--" then
      table.move(words, i + 1, #words, #call.args + 1, call.args)
      break
    elseif verb.foreign_options and words[i]:find("^%-.") and not options.find(verb.options, words[i]) then
      local last = verb.foreign_options[words[i]] and i + 1 or i
      if not words[last] then
        return nil, ("option %s needs a value"):format(words[i])
      end
      call.foreign = table.move(words, i, last, #(call.foreign or {}) + 1, call.foreign or {})
      i = last + 1
    elseif words[i]:find("^%-%-") or not from_lua and options.find(verb.options, words[i]) then
      local after, problem = read_option(words, i, verb.options, call.options)
      if not after then
        return nil, problem .. (verb.runs_program and #call.args > 0 and PROGRAM_ADVICE or "")
      end
      i = after
    else
      dashed[#dashed + 1] = not from_lua and words[i]:find("^%-%S+$") and #call.args + 1 or nil
      call.args[#call.args + 1], i = words[i], i + 1
    end
  end
  local least, most = verb.args and #verb.args or 0, verb.args and #verb.args or 0
  for _, arg in ipairs(verb.args or {}) do
    if arg:sub(1, 1) == "[" then
      least = least - 1
    end
  end
  -- "X..." stands for one word or more, "[X...]" for any number.
  local final = verb.args and verb.args[#verb.args] or ""
  if final:find("...", 1, true) then
    most = math.huge
  end
  for _, at in ipairs(dashed) do
    if #call.args > most or not takes_dash(verb, at) then
      return nil, unknown_option(call.args[at], verb.runs_program and PROGRAM_ADVICE)
    end
  end
  for _, pair in ipairs(verb.conflicts or {}) do
    if call.options[pair[1]] and call.options[pair[2]] then
      return nil, ("use --%s or --%s, not both"):format(pair[1], pair[2])
    end
  end
  if #call.args < least then
    return nil, ("%s is missing"):format(verb.args[#call.args + 1])
  elseif #call.args > most then
    return nil, unexpected(verb, call.args[most + 1])
  end
  return call
end

return options
