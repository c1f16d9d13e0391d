-- `veena policy test` runs a folder's specs with busted. `veena policy env` lets users run busted themselves.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local coverage = require "veena.policy.coverage"
local directory = require "veena.directory"
local files = require "veena.client.files"
local folder = require "veena.policy.folder"
local fs = require "veena.fs"
local output = require "veena.text.output"
local runner = require "veena.policy.runner"
local terminal = require "veena.text.terminal"

local commands = {}

local PASSED_ON = { "filter", "filter-out", "tags", "exclude-tags" }

-- busted's other options that take a value, which must not be mistaken for a path.
local TAKES_VALUE = {}
for name in ([[-p --pattern --exclude-pattern -e -C --directory -f --config-file -m --lpath --cpath -r --run --repeat
  --seed --lang --loaders --helper --lua -Xoutput -Xhelper --coverage-config-file --name --exclude-names-file
  --log-success]]):gmatch("%S+") do
  TAKES_VALUE[name] = true
end

local function has_policy(dir)
  for _, name in ipairs(directory.list(dir) or {}) do
    if folder.kind_of(name) then
      return true
    end
  end
  return false
end

-- A spec runs in the nearest folder above it that has a policy, as it does when that whole folder is tested. Without
-- one, it runs in the current directory. Returns the folder, and the spec's path from there.
local function locate_spec(path)
  local dir, rest = folder.parent(path), path:match("[^/]*$")
  while not has_policy(dir) do
    local name = dir:match("[^/]*$")
    if dir == "." or dir == "/" or name == ".." then
      return ".", path
    end
    dir, rest = folder.parent(dir), name .. "/" .. rest
  end
  return dir, rest
end

-- Returns the nearest folder with a policy above a directory of specs, or else that directory.
local function find_enclosing_folder(dir)
  local real = fs.resolve(dir) or "/"
  local relative = dir
  while not has_policy(real) do
    if real == "/" then
      return dir
    end
    local is_named = relative ~= "." and not relative:find("%.%.$") and not relative:find("/%.$")
    real, relative = folder.parent(real), is_named and folder.parent(relative) or folder.join(relative, "..")
  end
  return has_policy(relative) and relative or real
end

-- Returns a list of { dir, roots }: one run of busted for each folder.
local function group_paths(paths)
  local runs, by_dir = {}, {}
  for _, path in ipairs(paths[1] and paths or { "." }) do
    local dir, root = path:gsub("(.)/+$", "%1"), "."
    if not files.exists(path) then
      client.fail(EXIT.FAILED, ("%s: no such file or directory"):format(path))
    elseif not directory.exists(path) then
      dir, root = locate_spec(path)
    end
    if not by_dir[dir] then
      by_dir[dir] = { dir = dir, roots = {} }
      table.insert(runs, by_dir[dir])
    end
    table.insert(by_dir[dir].roots, root:find("^%-") and "./" .. root or root)
  end
  return runs
end

local function list_busted_options(call)
  local words, has_pattern = {}, false
  for _, name in ipairs(PASSED_ON) do
    for _, value in ipairs(call.options[name] or {}) do
      table.insert(words, ("--%s=%s"):format(name, value))
    end
  end
  if call.options.output and call.options.output ~= "table" then -- That is veena's name for its default format.
    table.insert(words, "--output=" .. call.options.output)
  end
  for _, word in ipairs(call.foreign or {}) do
    has_pattern = has_pattern or word:find("^%-%-pattern") or word:find("^%-p")
    table.insert(words, word)
  end
  words[#words + 1] = not has_pattern and "--pattern=_spec" or nil
  return words
end

local function run_all(busted, runs, options, prelude)
  local has_passed = true
  for _, run in ipairs(runs) do
    has_passed = busted:run(run.dir, options, run.roots, prelude) and has_passed
  end
  return has_passed
end

-- A machine-readable --output must have the standard output to itself.
local function show_coverage(call, rows, lcov_path)
  local text = terminal.capture(function()
    print("")
    output.table({ "FILE", "LINES", "RUN", "COVERAGE", "NOT RUN" }, rows, { wrap = true })
    print("wrote " .. lcov_path)
  end)
  terminal.write_trusted((call.options.output or call.global.json) and io.stderr or io.stdout, text)
end

local function run_with_coverage(call, busted, runs, options)
  local dirs = {}
  for i, run in ipairs(runs) do
    dirs[i] = coverage.has_files(run.dir) and run.dir or find_enclosing_folder(run.dir)
  end
  local list, lcov_path = coverage.list_files(dirs), call.options["lcov-file"] or "lcov.info"
  files.make_directory(folder.parent(lcov_path))
  files.write(lcov_path, "") -- A wrong path fails before the specs run.
  local prelude <close> = files.temporary(".lua")
  local counts <close> = files.temporary()
  files.write(prelude.path, coverage.prelude(list, counts.path))
  local has_passed = run_all(busted, runs, options, prelude.path)
  coverage.add_counts(list, files.read(counts.path))
  local rows, tracefile = coverage.report(list)
  files.write(lcov_path, tracefile)
  show_coverage(call, rows, lcov_path)
  return has_passed
end

local function run_test(_, call)
  local runs, options = group_paths(call.args), list_busted_options(call)
  local busted <close> = runner.open(call.options.isolated)
  if call.options.coverage or call.options["lcov-file"] then
    return run_with_coverage(call, busted, runs, options) and 0 or EXIT.FAILED
  end
  return run_all(busted, runs, options) and 0 or EXIT.FAILED
end

commands.test = {
  name = "policy test",
  args = { "[DIR|FILE...]" },
  options = {
    { name = "filter", kind = "list", value = "PATTERN", help = "Run only the tests whose names match a Lua pattern" },
    { name = "filter-out", kind = "list", value = "PATTERN", help = "Skip the tests whose names match" },
    { name = "tags", short = "t", kind = "list", value = "TAGS", help = "Run only the tests with these #tags" },
    { name = "exclude-tags", kind = "list", value = "TAGS", help = "Skip the tests with these #tags" },
    { name = "output", short = "o", kind = "text", value = "FORMAT", help = "busted's format, such as TAP or junit" },
    { name = "coverage", short = "c", kind = "flag", help = "List the lines that no spec ran, and write lcov.info" },
    { name = "lcov-file", kind = "text", value = "F", help = "Like --coverage, but write this file" },
    { name = "isolated", kind = "flag", help = "Run the specs without veena's variables, and with an empty HOME" },
  },
  foreign_options = TAKES_VALUE,
  about = "Run specs (*_spec.lua) with busted, which gets any further options",
  example = "veena policy test my-policies --coverage",
  run = run_test,
}

local function print_environment()
  print(runner.describe_for_shell())
end

commands.env = {
  name = "policy env",
  about = "Print shell settings for running busted directly",
  example = "eval $(veena policy env)",
  run = print_environment,
}

return commands
