-- What `veena help` says, made from the verbs.

local options = require "veena.shell.options"
local output = require "veena.text.output"
local spellings = require "veena.shell.spellings"
local term = require "veena.term"
local terminal = require "veena.text.terminal"
local verbs = require "veena.shell.verbs"
local watch = require "veena.commands.watch"

local help = {}

help.EXITS = {
  { 0, "done" }, { 1, "refused or failed" }, { 2, "usage" }, { 3, "no node reachable" }, { 4, "outcome unknown" },
  { 5, "drift (--exit-code)" },
}

-- No line is longer than the terminal is wide, or 80 columns.
local function print_beside(left, text)
  output.beside(left, text, math.min(term.width() or 80, 80))
end
help.print_beside = print_beside

local function with_args(verb)
  return table.concat({ verb.name, table.unpack(verb.args or {}) }, " ")
end

function help.usage(verb)
  return with_args(verb) .. (verb.options and " [options]" or "")
end

-- "--limit N"
function help.flag(option)
  local value = option.value or option.kind == "integer" and "N" or option.kind == "duration" and "TIME" or "V"
  local short = option.short and ("-%s, "):format(option.short) or ""
  return short .. "--" .. option.name .. (option.kind == "flag" and "" or " " .. value)
end

---@param list table[] options
function help.print_options(list)
  local width = 0
  for _, option in ipairs(list) do
    width = math.max(width, #help.flag(option))
  end
  for _, option in ipairs(list) do
    local flag = help.flag(option)
    local env = option.env and (" (%s)"):format(option.env) or ""
    print_beside(("  %s%s  "):format(flag, (" "):rep(width - #flag)), (option.help or "") .. env)
  end
end

-- What operators do, and by which commands: `help jobs`, and the examples of the manual page.
help.JOBS = {
  { "Check the leader, members and alarms", "veena status", "veena members" },
  { "Find out why a partition has no leader", "veena why orders" },
  { "Move a partition and follow its progress", "veena moves set orders/3 n2", "veena moves" },
  { "Stop placing partitions on a member", "veena members cordon b7" },
  { "Take a site down for maintenance", "veena members maintenance start --rack a --wait",
    "veena members maintenance stop --rack a --wait" },
  { "Drain and remove a member", "veena decommission b7 --wait" },
  { "Test, preview and activate a folder of policies", "veena policy init my-policies",
    "veena policy test my-policies", "veena policy diff my-policies", "veena policy push my-policies" },
  { "Undo that push", "veena policy undo 1" },
  { "Take a backup", "veena backup monday.backup" },
  { "Find who changed or deleted a topic", "veena log topic orders" },
  { "Replace a dead server and discard its unreplicated partitions",
    "veenad --id n4 --data DIR --join 10.0.0.1:7943", "veena servers remove n3",
    "veena members lost n3 --accept-data-loss" },
  { "Find the server that holds back an upgrade", "veena status" },
  { "Watch one topic", "veena watch --topic orders" },
}

local function lua_value(value)
  if type(value) ~= "table" then
    return type(value) == "string" and ("%q"):format(value) or tostring(value)
  end
  local items = {}
  for i, item in ipairs(value) do
    items[i] = lua_value(item)
  end
  return ("{ %s }"):format(table.concat(items, ", "))
end

help.find_verb = spellings.find

-- A command without `veena` as the REPL's call: topics.create("orders", { partitions = 12 }). nil: there is none, and
-- why, if it was meant to be one.
function help.call(command)
  local _, words, wrong = options.split((options.words(command)))
  if not words then
    return nil, wrong
  elseif words[1] == "help" then
    return ("help%q"):format(table.concat(words, " ", 2))
  end
  local verb, count = help.find_verb(words)
  if not verb then
    return nil, spellings.group(words[1]) and help.unknown(words) or nil
  elseif verb.raw or verb.runs_program then
    return nil
  end
  local call, problem = options.read_verb(verb, { table.unpack(words, count + 1) })
  if not call then
    return nil, ("%s: %s; see help%q"):format(verb.name, problem, verb.name)
  end
  local parts, named = {}, {}
  for i, word in ipairs(call.args) do
    parts[i] = lua_value(word)
  end
  for _, option in ipairs(verb.options or {}) do
    local value = call.options[option.name]
    if value ~= nil then
      value = option.kind == "duration" and output.duration_ms(value) or value
      named[#named + 1] = ("%s = %s"):format(option.name:gsub("-", "_"), lua_value(value))
    end
  end
  if #named > 0 then
    parts[#parts + 1] = ("{ %s }"):format(table.concat(named, ", "))
  end
  return ("%s(%s)"):format(verb.name:gsub(" ", "."):gsub("-", "_"), table.concat(parts, ", "))
end

-- The same of an example, which stands as it is typed to a shell.
function help.chunk(example)
  if not example:find("^veena ") then
    return nil
  end
  local chunk, wrong = help.call(example:match("^veena (.*)"))
  assert(not wrong, wrong)
  return chunk
end

local kinds = {}
for i, kind in ipairs(require("veena.spec").kinds) do
  kinds[i] = kind.name
end

-- What the words in capitals stand for, where it is not said by the verb.
local WORDS = {
  ACTION = "start, stop or list; list if none is given",
  KIND = table.concat(kinds, ", ", 1, #kinds - 1) .. " or " .. kinds[#kinds],
  DOMAIN = watch.DOMAINS:gsub(" ", ", ") .. "; all if none is given",
  ["TOPIC/P"] = "a topic and a partition number, such as orders/3",
}

-- { { word, text }, ... }
function help.words(verb)
  local out = {}
  for _, arg in ipairs(verb.args or {}) do
    local word = arg:match("^%[?([%u/]+)")
    out[#out + 1] = WORDS[word] and { word, WORDS[word] }
  end
  return out
end

local function print_verb(verb)
  print("veena " .. help.usage(verb))
  print_beside("  ", verb.about)
  for _, word in ipairs(help.words(verb)) do
    print_beside(("  %s: "):format(word[1]), word[2])
  end
  if verb.options then
    print()
    help.print_options(verb.options)
  end
  print()
  print_beside("example: ", verb.example)
  local chunk = help.chunk(verb.example)
  if chunk then
    print_beside("in Lua:  ", chunk)
  end
end

-- What belongs together, by the first word of a command; a test checks that none is missing.
local SECTIONS = {
  { "Status and history", "status health stats route why watch log decisions" },
  { "Topics", "topics restart assignments children schemas confirm leader elect" },
  { "Members and servers", "members decommission forget moves servers transfer init compact" },
  { "Policies and settings", "policy simulate control settings" },
  { "Backup and migration", "backup ship restore recover recovery dump load snapshot import export" },
  { "Users and remotes", "users tokens logins remotes" },
  { "Connection", "contexts whoami" },
  { "Scripting", "run agent worker reload conformance barrier repl version completion" },
}
help.SECTIONS = SECTIONS

-- { { title, verbs }, ... }
function help.sections()
  local sections, by_word = {}, {}
  for i, section in ipairs(SECTIONS) do
    sections[i] = { section[1], {} }
    for word in section[2]:gmatch("%S+") do
      by_word[word] = i
    end
  end
  -- Verbs of one group stand together, where its first one is.
  for _, verb in ipairs(verbs.all()) do
    local word = verb.name:match("^%S+")
    local list = sections[by_word[word] or #SECTIONS][2]
    local at = #list + 1
    for i, other in ipairs(list) do
      at = other.name:match("^%S+") == word and i + 1 or at
    end
    table.insert(list, at, verb)
  end
  return sections
end

-- Every verb with what it does, by section; `name_of` says how one is called. Returns how wide the names are.
function help.print_verbs(name_of)
  local width = 0
  for _, verb in ipairs(verbs.all()) do
    width = math.max(width, #name_of(verb))
  end
  for _, section in ipairs(help.sections()) do
    print("\n" .. section[1])
    for _, verb in ipairs(section[2]) do
      local name = name_of(verb)
      print_beside(("  %s%s  "):format(name, (" "):rep(width - #name)), verb.about)
    end
  end
  return width
end

-- The ten commands that a newcomer needs. They open `veena --help` and the REPL.
help.FIRST = {
  { "health", "Check the cluster" },
  { "members", "List servers, brokers and workers" },
  { "topics create orders --replicas 3", "Create a topic" },
  { "topics", "List the topics" },
  { "topics get orders", "Show its leaders and replicas" },
  { "why orders/0", "Explain a partition's state" },
  { "policy edit layout", "Change where replicas go" },
  { "simulate --fail b1", "Preview the loss of a broker" },
  { "decommission b1", "Drain and remove a broker" },
  { "backup monday.backup", "Back up the metadata" },
}

---Prints `help.FIRST` under a heading.
function help.print_first()
  print("Start with these")
  for _, line in ipairs(help.FIRST) do
    print_beside(("  %-35s"):format(line[1]), line[2])
  end
end

---Prints `veena --help`, which fits on a screen of 24 lines: the first commands and the groups.
function help.print_summary()
  print("usage: veena [--url URL] [--json] [--yes] COMMAND\n")
  help.print_first()
  print()
  for _, section in ipairs(SECTIONS) do
    print_beside(("%-11s"):format(section[1]:match("^%a+")), section[2])
  end
  print("`veena help COMMAND` explains one. `veena help` lists all commands and options.")
end

local function print_all()
  print("usage: veena [options] COMMAND\n")
  help.print_first()
  local width = help.print_verbs(with_args)
  for _, line in ipairs{ { "help [COMMAND]", "Show help for all commands, or one" },
    { "help jobs", "Show commands for common tasks" }, { "help codes", "List the error codes" },
    { "help CODE", "Explain a code, a setting or a parameter" },
    { "help docs[/PAGE]", "Show the manual's contents, or a page" } } do
    print_beside(("  %s%s  "):format(line[1], (" "):rep(width - #line[1])), line[2])
  end
  print()
  help.print_options(options.GLOBAL)
  local exits = {}
  for i, e in ipairs(help.EXITS) do
    exits[i] = ("%d %s"):format(e[1], e[2])
  end
  print()
  print_beside("exit: ", table.concat(exits, ", "))
end

-- The words that an answer's "code" may have, as the daemon has them.
local function print_codes()
  local rows = {}
  for i, c in ipairs(require "veena.codes") do
    rows[i] = { c.status, c.code, c.meaning }
  end
  output.table({ "STATUS", "CODE", "MEANING" }, rows)
end

-- `as_call`: in the REPL's words, where it has them.
local function print_jobs(as_call)
  for i, job in ipairs(help.JOBS) do
    if i > 1 then
      print()
    end
    print_beside("", job[1])
    for k = 2, #job do
      print("  " .. (as_call and help.chunk(job[k]) or job[k]))
    end
  end
end

---Prints one line for each command of a group.
---@param name string
---@return boolean has_commands
local function print_group(name)
  local group = {}
  local width = 0
  for _, verb in ipairs(verbs.all()) do
    if verb.name:sub(1, #name + 1) == name .. " " then
      table.insert(group, verb)
      width = math.max(width, #with_args(verb))
    end
  end
  if not term.is_terminal("stdout") then -- Scripts search a group's help for an option.
    for i, verb in ipairs(group) do
      if i > 1 then
        print()
      end
      print_verb(verb)
    end
    return group[1] ~= nil
  end
  for _, verb in ipairs(group) do
    print_beside(("veena %s%s  "):format(with_args(verb), (" "):rep(width - #with_args(verb))), verb.about)
  end
  if group[1] then
    print()
    print_beside("", ("Each has its own help, as in `veena help %s`."):format(group[1].name))
  end
  return group[1] ~= nil
end

-- Prints help for the words of a command, or for all. False: no such command.
function help.print(words, as_call)
  if #words == 0 then
    print_all()
    return true
  end
  if #words == 1 and words[1] == "jobs" then
    print_jobs(as_call)
    return true
  end
  if #words == 1 and words[1] == "codes" then
    print_codes()
    return true
  end
  local name = #words == 1 and spellings.group(words[1]) or table.concat(words, " ")
  local found = spellings.find(words)
  if found and found.alias ~= name then
    print_verb(found)
    if found.more_help then
      found.more_help(words[2])
    end
    return true
  end
  -- A group's name, `topics`, stands for all of it, though it is an alias too.
  local is_group = print_group(name)
  if is_group then
    return true
  end
  -- The manual comes last, so that a code never hides a command of the same name.
  local manual = require "veena.shell.manual"
  local is_found, problem = manual.print(name)
  if not is_found then
    terminal.complain("veena: " .. (problem or help.unknown(words, manual.codes())))
  end
  return is_found
end

-- How many letters must be put in, taken out or changed to make one word of the other.
local function distance(a, b)
  local row = {}
  for j = 0, #b do
    row[j] = j
  end
  for i = 1, #a do
    local last = row[0]
    row[0] = i
    for j = 1, #b do
      local changed = last + (a:byte(i) == b:byte(j) and 0 or 1)
      last = row[j]
      row[j] = math.min(changed, row[j] + 1, row[j - 1] + 1)
    end
  end
  return row[#b]
end
help.distance = distance

-- From the surest sign that a verb was meant to the weakest.
local NEAR = {
  function(word, group) return group == word end,
  function(word, group) return group:find(word, 1, true) == 1 or word:find(group, 1, true) == 1 end,
  function(word, group) return distance(word, group) <= 2 end,
  function(word, _, verb) return #word > 3 and (verb.name .. " " .. verb.about):lower():find(word, 1, true) end,
}

local SUGGESTIONS_MAX = 4

-- Replaces a long list of commands by their groups, such as "topics ...".
local function shorten(names)
  local groups, seen = {}, {}
  for _, name in ipairs(names) do
    local group = name:match("^%S+")
    groups[#groups + 1] = not seen[group] and (verbs.find(group) and group or group .. " ...") or nil
    seen[group] = true
  end
  return (#names <= SUGGESTIONS_MAX or #groups == 1) and names or { table.unpack(groups, 1, SUGGESTIONS_MAX) }
end

-- A sentence about words that name no verb, with the nearest that do. `codes` are further words that may be meant.
function help.unknown(words, codes)
  local near, group = {}, spellings.group(words[1])
  for _, code in ipairs(codes or {}) do
    if distance(words[1], code) <= 2 then
      table.insert(near, code)
    end
  end
  local typed = table.concat(words, " ", 1, words[2] and not words[2]:find("^%-") and 2 or 1) -- A password may follow.
  for _, verb in ipairs(verbs.all()) do
    if words[2] and distance((group or words[1]) .. " " .. words[2], verb.name) <= 2 then
      near[#near + 1] = verb.name
    end
  end
  -- As in `cluster health`, the first word may be one that other tools need.
  local rest = #near == 0 and not group and words[2] and spellings.find{ table.unpack(words, 2, 3) }
  near[1] = rest and rest.name or near[1]
  for _, is_near in ipairs(NEAR) do
    if #near > 0 then
      break
    end
    for _, verb in ipairs(verbs.all()) do
      if is_near(group or words[1], verb.name:match("^%S+"), verb) then
        near[#near + 1] = verb.name
      end
    end
  end
  local hint = #near > 0 and ("; did you mean %s?"):format(table.concat(shorten(near), ", "))
    or "; `veena help` lists them"
  return ("unknown command %q%s"):format(typed, hint)
end

return help
