-- Writes a manual page to standard output, from the same source as the help of the program it is about.
--
--   veena run src/cli/man.lua veena                       veena.1, from the verbs
--   veenad --help | veena run src/cli/man.lua veenad      veenad.8, from what that prints
--
-- The build does it (`make man`).

local help = require "veena.shell.help"
local options = require "veena.shell.options"
local verbs = require "veena.shell.verbs"
local version = require "veena.version"

-- Text as text: a line must not begin as a request, and `-` is a minus sign that can be copied.
local function plain(text)
  return (text:gsub("\\", "\\e"):gsub("%-", "\\-"):gsub("^([.'])", "\\&%1"):gsub("\n([.'])", "\n\\&%1"))
end

local function put(line, ...)
  print(line:format(...))
end

local function title(name, section, what)
  put('.TH %s %d "" "veena %s" "veena"', name:upper(), section, plain(version))
  put(".SH NAME\n%s \\- %s", name, what)
end

local function put_options(list)
  for _, option in ipairs(list) do
    local env = option.env and (" (%s in the environment)"):format(option.env) or ""
    put(".TP\n\\fB%s\\fR\n%s", plain(help.flag(option)), plain(option.help .. env))
  end
end

local function put_exits(list)
  put(".SH EXIT STATUS")
  for _, e in ipairs(list) do
    put(".TP\n.B %d\n%s", e[1], plain(e[2]))
  end
end

local function veena()
  title("veena", 1, "manage a veena cluster")
  put(".SH SYNOPSIS\n.B veena\n[options] COMMAND\n.br\n.B veena\n.br\n.B veena \\-e CHUNK")
  put(".SH DESCRIPTION")
  put("veena sends requests over HTTP to the first reachable node in \\fB\\-\\-url\\fR. Without a command, it starts")
  put("a REPL that runs commands and Lua, in which the commands are functions.")
  put("A write that may have reached a node is never resent.")
  put(".SH OPTIONS")
  put_options(options.GLOBAL)
  put(".SH COMMANDS")
  for _, verb in ipairs(verbs.all()) do
    put(".SS %s", plain(help.usage(verb)))
    put("%s", plain(verb.about:sub(1, 1):upper() .. verb.about:sub(2) .. "."))
    for _, word in ipairs(help.words(verb)) do
      put(".TP\n\\fI%s\\fR\n%s", word[1], plain(word[2]))
    end
    put_options(verb.options or {})
    put(".PP\n.nf\n    %s\n.fi", plain(verb.example))
  end
  put(".SH EXAMPLES")
  for _, job in ipairs(help.JOBS) do
    put(".PP\n%s:\n.PP\n.nf", plain(job[1]:sub(1, 1):upper() .. job[1]:sub(2)))
    for i = 2, #job do
      put("    %s", plain(job[i]))
    end
    put(".fi")
  end
  put_exits(help.EXITS)
  put(".SH FILES\n.TP\n.I ~/.veena_history\nREPL history")
  put(".TP\n.I ~/.config/veena/contexts.json\nNamed contexts")
  put(".SH SEE ALSO\n.BR veenad (8)")
end

-- Converts the output of `veenad --help`: usage lines, groups of options, then notes.
local function veenad(text)
  title("veenad", 8, "run one node of a veena cluster")
  put(".SH SYNOPSIS")
  for usage in text:gmatch("\n  (veenad [^\n]*)") do
    put(".B %s\n.br", plain(usage))
  end
  put(".SH DESCRIPTION")
  put("veenad replicates cluster metadata with Raft, serves it over HTTP, and runs the Lua policies that place")
  put("partitions. SIGTERM transfers leadership and exits. SIGHUP reloads policies and certificates.")
  put(".SH OPTIONS")
  local seen_rest = false
  for paragraph in (text .. "\n"):gmatch("(.-)\n\n") do
    local group = paragraph:match("^([^\n]*):\n  %-%-")
    if group then
      put(".SS %s", group)
      for flag, about in paragraph:gsub("\n    +", "  "):gmatch("\n  (%-%-.-)  +([^\n]*)") do
        put(".TP\n\\fB%s\\fR\n%s", plain(flag), plain(about:gsub(" +", " ")))
      end
    elseif paragraph:find("^%u") then
      put("%s\n%s", seen_rest and ".PP" or ".SH NOTES", plain(paragraph))
      seen_rest = true
    end
  end
  assert(seen_rest, "standard input is not what veenad --help prints")
  put(".SH SEE ALSO\n.BR veena (1)")
end

local pages = { veena = veena, veenad = function() veenad(io.read("a")) end }
assert(pages[...], "a page is veena or veenad")()
