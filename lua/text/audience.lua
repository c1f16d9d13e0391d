-- Tell a person from a script. A terminal does not: a script inherits the terminal from which it was started.
--
-- A person is at the REPL's prompt, or has typed the command into an interactive shell, which then runs it as a
-- foreground job of its own. In doubt the answer is "a script", because a question would stop it.

local term = require "veena.term"

local audience = {}

---"command" is one command line from the process's arguments. Lua from a file, a pipe or -e is a script.
---@type "script"|"command"|"prompt"
audience.source = "script"

---Whether input was waiting on the terminal when veena started, as under `ssh -tt HOST <<END`. That input is the rest
---of a script, which a question would consume. What a person types or pastes later skips no question.
audience.is_fed = false

---Whether the REPL reads the terminal. That also holds while it runs a script.
audience.has_prompt = false

-- The value says whether the shell passes the path of each program that it starts in the variable `_`.
local SHELLS = { bash = true, zsh = true, ksh = false, mksh = false, sh = false, dash = false, ash = false,
  fish = false, csh = false, tcsh = false, nu = false }
local OPTIONS_WITH_VALUE = { ["--rcfile"] = true, ["--init-file"] = true, ["--init-command"] = true, ["-o"] = true,
  ["-O"] = true }

---@class audience.Process
---@field name string
---@field pid string
---@field parent string
---@field group string
---@field foreground_group string of its terminal
---@field child_faults string the page faults of the children that it has waited for

---@param pid string
---@param name string
---@return string
local function read_proc_file(pid, name)
  local file <close> = io.open(("/proc/%s/%s"):format(pid, name))
  if not file then
    return ""
  end
  return file:read("a") or ""
end

---@param pid string
---@return audience.Process?
local function read_process(pid)
  local own_pid, name, parent, group, foreground_group, child_faults =
    read_proc_file(pid, "stat"):match("^(%d+) %((.*)%) %S (%d+) (%d+) %S+ %S+ (%S+) %S+ %S+ (%d+)")
  return own_pid and { name = name, pid = own_pid, parent = parent, group = group, foreground_group = foreground_group,
    child_faults = child_faults }
end

local has_run_programs = false

---Call this before the command starts any program of its own, such as one that prints a password.
function audience.begin_command()
  local own = read_process("self")
  has_run_programs = own ~= nil and own.child_faults ~= "0"
  audience.source = "command"
end

---A script that turns on job control with `set -m` also starts foreground jobs. Its shell has a file or -c among its
---arguments, and an interactive one has only options.
---@param shell audience.Process
---@return boolean
local function is_interactive(shell)
  local is_value = true -- The first word is the shell's name.
  for word in read_proc_file(shell.pid, "cmdline"):gmatch("([^\0]*)\0") do
    if not is_value and not word:find("^[-+]") then
      return false
    end
    is_value = not is_value and OPTIONS_WITH_VALUE[word] == true
  end
  return true
end

---A script that ends with `exec veena` leaves its job to this process, but the shell has not started veena. The same
---holds for the last command of `bash -c`. Such a process has usually run other programs before. A typed command has
---too if the shell expands `$(...)` inside the job, and then counts as a script.
---@param own audience.Process
---@param shell audience.Process
---@return boolean
local function was_started_by(own, shell)
  if has_run_programs then
    return false
  elseif not SHELLS[shell.name] then
    return true
  end
  local started = (os.getenv("_") or ""):match("[^/]*$")
  return started:sub(1, 15) == own.name -- The kernel shortens a name.
end

---@return boolean
local function is_foreground_job()
  local own = read_process("self")
  if not own or own.group ~= own.pid or own.foreground_group ~= own.group then
    return false
  end
  -- The first command of a pipeline leads its job too. Unlike a file, a pipe has no position.
  if not term.is_terminal("stdout") and not io.stdout:seek() then
    return false
  end
  local shell = read_process(own.parent)
  return shell ~= nil and SHELLS[shell.name] ~= nil and is_interactive(shell) and was_started_by(own, shell)
end

---@return boolean
function audience.is_person()
  if not (term.is_terminal("stdin") and term.is_terminal("stderr")) then
    return false
  end
  if audience.is_fed then
    return false
  end
  return audience.source == "prompt" or audience.source == "command" and is_foreground_job()
end

return audience
