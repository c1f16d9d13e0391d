-- Completion of command lines, for shells and the REPL: commands, options, files, and names from the cluster.

local client = require "veena.client"
local contexts = require "veena.client.contexts"
local fs = require "veena.fs"
local options = require "veena.shell.options"
local settings = require "veena.commands.settings"
local spec = require "veena.spec"
local spellings = require "veena.shell.spellings"
local suggestions = require "veena.commands.suggestions"
local verbs = require "veena.shell.verbs"
local watch = require "veena.commands.watch"

local TIMEOUT_MS = 2000

local completion = {}

local function column(records, field, prefix)
  local out = {}
  for i, record in ipairs(records or {}) do
    out[i] = (prefix or "") .. record[field]
  end
  return out
end

-- The first words of all commands, or the second words of a group's.
local function command_words(group)
  local out, seen = { not group and "help" or nil }, {}
  for _, verb in ipairs(verbs.all()) do
    local first, second = verb.name:match("^(%S+) ?(.*)$")
    local word = not group and first or first == group and second ~= "" and second
    if word and not seen[word] then
      out[#out + 1], seen[word] = word, true
    end
  end
  return out
end

-- Each source takes a function that GETs a path, the typed prefix, and the `line`. That has the command's `args`
-- so far, and a function `connect` that returns a client.
local SOURCES = {
  topics = function(get, typed)
    local query = { prefix = typed ~= "" and typed or nil, limit = 1000 }
    return column(get(client.path("/v1/topics", query)).topics, "name")
  end,
  members = function(get) return column(get("/v1/cluster/members").members, "id") end,
  servers = function(get) return column(get("/v1/cluster/servers"), "id") end,
  users = function(get) return column(get("/v1/users"), "username") end,
  remotes = function(get) return column(get("/v1/remotes").remotes, "name") end,
  settings = function() return settings.NAMES end,
  codes = function() return require("veena.shell.manual").codes() end,
  ignore = function() return require("veena.shell.manual").health_reasons() end,
  kind = function() return column(spec.kinds, "name") end,
  domain = function() return (options.words(watch.DOMAINS)) end,
  shell = function() return { "bash", "zsh" } end,
  action = function() return { "start", "stop", "list" } end,
  contexts = function()
    local names = {}
    for name in pairs(contexts.read().contexts) do
      names[#names + 1] = name
    end
    return names
  end,
  file = function(_, typed)
    local at, prefix = typed:match("^(@?)(.*)$")
    local names = fs.glob(prefix:gsub("[\\*?[]", "\\%0") .. "*")
    for i, name in ipairs(names) do
      names[i] = at .. name
    end
    return names
  end,
}

-- Further names of arguments, options and groups, by the source that completes them.
for source, names in pairs{
  topics = "topic parent child log", users = "user owner", remotes = "remote", contexts = "context",
  servers = "transfer",
  members = "member target replica dead draining drain fail without decommission forget moves leader \z
    slow crash stop restart mute",
  file = "dir data driver cacert schema",
} do
  for name in names:gmatch("%S+") do
    SOURCES[name] = SOURCES[source]
  end
end

-- The option that the last word leaves without a value, and the arguments so far.
local function scan(verb, words, from)
  local args, pending = {}, nil
  for i = from, #words do
    local option, attached = options.find(verb.options, words[i])
    if not (pending or option) then
      table.insert(args, words[i])
    end
    pending = not pending and option and option.kind ~= "flag" and not attached and option or nil
  end
  return pending, args
end

local function argument_source(verb, position)
  local args = verb.args or {}
  local last = args[#args] or ""
  local name = (args[position] or last:find("...", 1, true) and last or ""):match("%u+") or ""
  return suggestions[verb.name .. " " .. name]
    or SOURCES[(name == "NAME" or name == "ID") and verb.name:match("^%S+") or name:lower()]
end

---@type fun(verb: table?, option: table): function?
local function option_source(verb, option)
  return verb and suggestions[verb.name .. " --" .. option.name] or option.is_member and SOURCES.members
    or SOURCES[option.name:match("file$") or option.name]
end

-- Returns fixed words, a source of more, the global options of the line, and the arguments of its command.
local function expected_after(before, typed)
  local flags, words = options.split(before)
  local pending = not flags and options.find(options.GLOBAL, before[#before])
  local is_help = words and words[1] == "help" and table.remove(words, 1)
  local verb, count = spellings.find(words or {})
  local args = {}
  if verb then
    pending, args = scan(verb, words, count + 1)
  end
  if pending then
    return pending.choices or pending.kind == "boolean" and { "true", "false" } or {},
      option_source(verb, pending), flags, args
  elseif not words then
    return {}
  elseif typed:find("^%-") then
    local global, own = column(options.GLOBAL, "name", "--"), column(verb and verb.options, "name", "--")
    return table.move(global, 1, #global, #own + 1, own)
  end
  if is_help and #words == 0 and typed ~= "" then
    return command_words(), SOURCES.codes
  end
  local group = spellings.group(words[1])
  return #words < 2 and command_words(group) or {},
    verb and not is_help and not (verb.alias and #words == 1) and argument_source(verb, #args + 1), flags, args
end

-- The words that can end `line`, and the part of them that is already typed. A shell completes files itself.
function completion.candidates(line, connect, with_files)
  local head, typed = line:gsub("^%s*veena%s", ""):match("^(.-)(%S*)$")
  local option, value = typed:match("^(%-%-[%w-]+)=(.*)$")
  typed = value or typed
  local fixed, source, flags, args = expected_after((options.words(head .. (option or ""))), typed)
  local function connect_quickly()
    local _, c = connect(flags or {})
    local clock = { has_warned_of_stale = true } -- A warning would break into the line that is being typed.
    local quick = client.new(setmetatable({ timeout = TIMEOUT_MS, clock = clock }, { __index = c.global }))
    quick.at = c.at
    -- Without the password, each Tab would prompt for it or count as a failed login.
    assert(c.global.password or c.global.token or not c.global.user)
    return quick
  end
  local function get(path)
    return connect_quickly():call("GET", path)
  end
  -- In a list of values, only the last one is unfinished.
  local earlier = source ~= SOURCES.file and typed:match("^.*,") or ""
  local ok, names = false, nil
  if source and (with_files or source ~= SOURCES.file) then
    ok, names = pcall(source, get, typed:sub(#earlier + 1), { args = args, connect = connect_quickly })
  end
  local out, seen = {}, {}
  for _, list in ipairs{ fixed, ok and names or {} } do
    for _, name in ipairs(list) do
      local word = earlier .. name
      -- A candidate is inserted unquoted, so it must not contain shell syntax or control characters.
      if word:sub(1, #typed) == typed and not seen[word] and not word:find("[^%w._/@+=:,-]") then
        out[#out + 1], seen[word] = word, true
      end
    end
  end
  table.sort(out)
  return out, typed
end

-- `veena __complete LINE`, which the shell's script calls.
function completion.print(line, connect)
  for _, word in ipairs((completion.candidates((line:gsub("^%s*%S+", "")), connect))) do
    print(word)
  end
  return 0
end

-- The names of commands are in the script, so that they complete even where `veena` is a shell alias.
local BASH = [[
# bash completion of veena: source <(veena completion bash)
_veena() {
  local words= line="${COMP_WORDS[*]}"
  [ -z "${COMP_LINE-}" ] || line=${COMP_LINE:0:$COMP_POINT}
  case $COMP_CWORD:${COMP_WORDS[1]} in
%s  esac
  COMPREPLY=($(compgen -W "$words" -- "${COMP_WORDS[COMP_CWORD]}"))
  [ -n "${COMPREPLY[*]}" ] || COMPREPLY=($("${COMP_WORDS[0]}" __complete "$line" 2>/dev/null </dev/null))
  case ${COMPREPLY[0]-} in *=) compopt -o nospace 2>/dev/null ;; esac
  # Bash replaces only the text after the last "=" of a word.
  local word=${line##* }
  word=${word#--*=}
  case $word in *=*) COMPREPLY=("${COMPREPLY[@]#"${word%%=*}="}") ;; esac
}
complete -o default -F _veena veena
]]

-- zsh either sources this script, or loads it from fpath as the body of `_veena` during the first completion.
local ZSH = [[
#compdef veena
_veena() {
  local -a found=(${(f)"$(${(Q)~words[1]} __complete "${words[1,CURRENT-1]} $PREFIX" 2>/dev/null </dev/null)"})
  compset -P 1 '--*='
  case $found[1] in
    *=) compadd -S '' -a found ;;
    *) compadd -a found || _files ;;
  esac
}
if [ "$funcstack[1]" = _veena ]; then _veena; else compdef _veena veena; fi
]]

function completion.run(_, call)
  local shell = call.args[1]
  if shell ~= "bash" and shell ~= "zsh" then
    client.fail(2, ("completion: expected bash or zsh, not %q"):format(shell))
  end
  local cases = { ("    1:*) words=%q ;;\n"):format(table.concat(command_words(), " ")) }
  for _, group in ipairs(command_words()) do
    local actions = table.concat(command_words(group), " ")
    cases[#cases + 1] = actions ~= "" and ("    2:%s) words=%q ;;\n"):format(group, actions) or nil
  end
  io.write(shell == "zsh" and ZSH or BASH:format(table.concat(cases)))
end

return completion
