-- Turn typed, pasted or piped text into something to run: a command line, a Lua expression or Lua statements.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command = require "veena.shell.command"
local files = require "veena.client.files"
local help = require "veena.shell.help"
local option_text = require "veena.repl.option_text"
local options = require "veena.shell.options"
local pager = require "veena.repl.pager"
local spellings = require "veena.shell.spellings"
local strings = require "veena.strings"
local tokens = require "veena.repl.tokens"

local input = {}

local SCRIPT_BYTES_MAX = 64 << 20

local PSQL = { ["\\q"] = "quit", ["\\?"] = "help", ["\\h"] = "help", ["?"] = "help" }

-- Most Lua has none of these, and then needs no closer look.
local SIGNS_OF_OPTIONS = { "%-%-%a", "[)}\"'%]]%s*%-%a", "[)}\"'%]]%s*[{(,\"']", "dry[-_]?run" }

---@return string? problem
local function find_stray_option(session, text, source_name, is_script)
  for _, sign in ipairs(SIGNS_OF_OPTIONS) do
    if text:find(sign) then
      local problem, line = require "veena.repl.stray_options"(text, session, is_script)
      return problem and ("%s:%d: %s"):format(source_name, line, problem)
    end
  end
end

local function run_command(session, text)
  local typed, problem = options.words((text:gsub("^%s*veena%s", "")))
  local flags, words, wrong = options.split(typed)
  if problem or not (flags and words) then
    return client.fail(EXIT.USAGE, problem or wrong)
  end
  local verb = not flags.help and spellings.find(words)
  local code
  if verb and (verb.name == "agent" or verb.name == "repl") then
    client.fail(EXIT.USAGE, ("run `veena %s` from a shell"):format(verb.name))
  elseif not verb or verb.names == "many" or verb.name:find(" get$") or verb.name:find(" show$") then
    code = pager(command.run, flags, words, session) -- Other commands may prompt, or report progress.
  else
    code = command.run(flags, words, session)
  end
  if code ~= 0 then
    client.fail(code)
  end
end

local function is_at_end(problem)
  return problem:find("near <eof>$") ~= nil
end

-- An expression's value is printed, so the text is tried as one first. The results are those of input.compile.
local function compile_lua(session, text)
  local expression, expression_problem = session.load("return " .. text, session.is_at_prompt)
  if expression then
    return expression
  end
  local chunk, problem = session.load(text, session.is_at_prompt)
  return chunk, problem, not chunk and (is_at_end(problem) or is_at_end(expression_problem))
end

---@param session table
---@param text string one command line, or Lua
---@return function? chunk
---@return string? problem
---@return boolean? is_unfinished whether further lines may complete the text
function input.compile(session, text)
  text = strings.decode(text, "the input") or text -- The first line of a pipe may have a byte order mark.
  text = PSQL[text:match("^%s*(%S+)%s*$")] or text
  local line = text:gsub("\\\r?\n", " ")
  if session.is_command(line) then
    if line:find("%s\\\r?$") then
      return nil, "the line ends after a backslash", true
    end
    return function() run_command(session, line) end
  end
  local chunk, problem, is_unfinished = compile_lua(session, text)
  if chunk then
    problem = find_stray_option(session, text, "input")
    return not problem and chunk or nil, problem
  elseif is_unfinished then
    return nil, problem, true
  end
  local first = text:match("^%s*(%a+)%s+[%a-][%w%s/-]*$")
  local is_mistyped_command = first and load("local " .. first) -- not a keyword
  return nil, is_mistyped_command and help.unknown((options.words(text))) or problem
end

-- Whether `line` continues the complete statement before it, as `:alter{}` or `or 3` does. A line that starts with a
-- bracket or a string is a value of its own, as it is when it is typed.
local function continues(session, statement, line)
  local is_blank = not line:find("%S") or line:find("^%s*%-%-")
  local is_operator = line:find("^%s*[-+*/%%^<>=~&|.:,]") or line:find("^%s*and%f[^%w_]") or line:find("^%s*or%f[^%w_]")
  if session.is_command(statement) or not (is_blank or is_operator) then
    return false
  end
  local chunk, _, is_unfinished = compile_lua(session, statement .. "\n" .. line)
  return chunk ~= nil or is_unfinished
end

local function check_below_command(command_line, line)
  local _, words = options.split((options.words((command_line:gsub("^%s*veena%s", "")))))
  local verb = type(words) == "table" and spellings.find(words)
  if verb and (option_text.continues(line, verb) or option_text.writes(verb) and line:find("^%s*{.*dry_run")) then
    return ("%s is on a line of its own; end the line before it with a backslash"):format(line:match("%S+"))
  end
end

-- Finds options that were meant for a complete statement, but stand on the next line.
---@param session table
---@param statement string
---@param line string
---@return string? problem
function input.check_next_line(session, statement, line)
  local is_table, joined = line:find("^%s*{"), statement:gsub("\\\r?\n", " ")
  if not (is_table or line:find("^%s*%-%-?%a")) then
    return nil
  elseif session.is_command(joined) then
    return check_below_command(joined, line)
  end
  local text = statement .. "\n" .. (is_table and "{}" or line)
  return compile_lua(session, text) and find_stray_option(session, text, "input") or nil
end

-- The statements of a block are checked before the first runs, so the variables that it sets do not exist yet.
local function with_variables_of(session, text)
  local variables = tokens.find_variables((tokens.scan(text)))
  return setmetatable({
    is_defined = function(name) return variables[name] or session.is_defined(name) end,
    is_users_variable = function(name) return variables[name] or session.is_users_variable(name) end,
  }, { __index = session })
end

-- Splits a block into its command lines and Lua statements. It is refused whole if any of them cannot be compiled.
---@param session table
---@param text string
---@return string[]? statements
---@return string? problem
---@return boolean? is_unfinished
function input.split(session, text)
  local statements, problems, is_unfinished = {}, {}, nil
  session = with_variables_of(session, text)
  for line in (text .. "\n"):gmatch("(.-)\n") do
    local previous = statements[#statements]
    local stray = previous and not is_unfinished and input.check_next_line(session, previous, line)
    if stray then
      return nil, stray
    elseif previous and (is_unfinished or continues(session, previous, line)) then
      statements[#statements] = previous .. "\n" .. line
    else
      table.insert(statements, line)
    end
    problems[#statements], is_unfinished = select(2, input.compile(session, statements[#statements]))
  end
  local lines_before = 0
  for i, statement in ipairs(statements) do
    if problems[i] then
      local problem = problems[i]:gsub("^input:(%d+)", function(line) return "input:" .. line + lines_before end)
      return nil, problem, is_unfinished and i == #statements
    end
    lines_before = lines_before + select(2, statement:gsub("\n", "")) + 1
  end
  return statements
end

-- Whether a script uses `...` outside of every function.
local function reads_arguments(text)
  local list = tokens.scan(text)
  for _, token in ipairs(list) do
    local block = token.text == "..." and token
    while block and block.text ~= "function" do
      if not block.parent then
        return true
      end
      block = list[block.parent]
    end
  end
  return false
end

-- Like `loadfile`, for a script.
---@param session table
---@param path string "-" for standard input
---@param arguments? string[] those that the script will get
---@return function? chunk
---@return string? problem
function input.load_file(session, path, arguments)
  ---@type file*?, string?
  local file, problem = io.stdin, nil
  if path ~= "-" then
    file, problem = io.open(path, "rb")
  end
  if not file then
    return nil, "cannot open " .. problem
  end
  local name = path == "-" and "stdin" or path
  local bytes, read_error = files.read_rest(file, SCRIPT_BYTES_MAX)
  if path ~= "-" then
    file:close()
  end
  if read_error then
    return nil, ("cannot read %s: %s"):format(name, read_error)
  elseif not bytes then
    return nil, name .. " is too large: a script can have at most 64 MiB"
  end
  local text, encoding_error = strings.decode(bytes, name)
  if not text then
    return nil, encoding_error
  end
  text = text:gsub("^#[^\n]*", "")
  local chunk, syntax_error = load(text, (path == "-" and "=" or "@") .. name, "t", session.env)
  problem = syntax_error or find_stray_option(session, text, name, true)
  for _, argument in ipairs(arguments or {}) do
    if option_text.lists_dry_run(argument) and not reads_arguments(text) then
      problem = problem or ("%s reads no arguments, so --dry-run would have no effect"):format(name)
    end
  end
  return not problem and chunk or nil, problem
end

return input
