-- Seeded properties of the code that reads the REPL's Lua. arguments_spec.lua runs this file with `veena run`.

local completer = require "veena.repl.completer"
local input = require "veena.repl.input"
local locals = require "veena.repl.locals"
local probes = require "veena.repl.probes"
local repl = require "veena.repl.main"
local stray_options = require "veena.repl.stray_options"
local verbs = require "veena.shell.verbs"

local _, session = repl.environment(require("veena.client").current.global)
math.randomseed(1)

local function pick(list, most, separator)
	local parts = {}
	for i = 1, math.random(most) do parts[i] = list[math.random(#list)] end
	return table.concat(parts, separator), parts
end

-- Statements that are entered one at a time do what they do in one file.
local STATEMENTS = { "local a = a + 1", "local a, b = b, a", "a = a * 2", "local function f() b = b + 1 return b end",
	"local f = function() local b = a return b end", "a = f()", "do local a = 9 end", "local k <const> = 7 b = b + k",
	"local k <const> = a", "a = a + k", "local b = #'local a' + #[[ end ]] --[[ local ]] a = b",
	"local t = { a, b } a = #t",
	"local a\na = 1", "for i = 1, 2 do local b = i a = a + b end", "local b = f()\n+ 1; a = b", "g = f", "b = g()",
	"local b = (function() return a end)() repeat local a = 1 until a", "local a = -a if a then b = 1 end -- local" }
local function environment()
	return { a = 1, b = 2, k = 3, f = function() return 4 end, g = function() return 5 end }
end
for _ = 1, 300 do
	local file, lines = pick(STATEMENTS, 12, ";\n")
	local kept, env = locals.new(), environment()
	for _, line in ipairs(lines) do assert(kept:load(line, env))() end
	local result = "return a .. ' ' .. b .. ' ' .. f()"
	assert(_G.load(file .. "\n" .. result, "=file", "t", environment())() == kept:load(result, env)(), file)
end
local kept, env = locals.new(), { error = error }
assert(not pcall(kept:load("local preview = true error('later')", env)) and kept:load("return preview", env)())

-- Probes change no result, and no order of evaluation.
local OPERANDS = { "t.n", "t.inner.n", "t['inner'].n", "t.none", "step().n", "t:get().n", "t.s:upper()", "#t.s", "-t.n",
	"not t.none", "(t).n", "1", "'a'", "true", "nil", "select('#', t.two())", "select('#', t.n, t.none)", "t\n.n --[[.]]",
	"t[t.key].n", "t[t.key]", "t.s:find(t.s)", "t.s:match'a'", "#t.two()", "t",
	"get{ t.n }.n", "(function() t.inner.n = t.n return t.n end)()", "ipairs(t.two())" }
local OPERATORS = { " == ", " ~= ", " and ", " or ", " + ", " .. ", ", " }
local function evaluate(text, calls)
	local t = { n = 1, s = "a", key = "inner", inner = { n = 2 }, two = function() return {}, 2 end }
	function t.get() return t end
	local function step()
		t.n = t.n + 1
		return t
	end
	local globals = { t = t, step = step, get = t.get, select = select }
	function globals.ipairs(...) return select("#", ...) end
	local results = table.pack(pcall(assert(locals.new():load(text, globals, calls))))
	for i = 1, results.n do results[i] = tostring(results[i]):gsub("0x%x+", "") end
	return results[1] == "true" and table.concat(results, " ") or "failed"
end
for _ = 1, 2000 do
	local text = "return " .. pick(OPERANDS, 4, "\0"):gsub("\0", function() return (pick(OPERATORS, 1, "")) end)
	assert(evaluate(text) == evaluate(probes.insert(text)), text)
end

-- No text crashes a reader.
local PIECES = { " ", "\n", "\t", "(", ")", "{", "}", "[", "]", "[[", "]]", "[=[", '"', "'", "\\", "--", "-", ".", ":",
	",", "=", "#", ";", "1", "0x1p", "local ", "function ", "end ", "do ", "x", "dry_run", "dry-run", "topics", "alter",
	"string", "\xff", "\n--a'", "topics.delete()", "topics delete t\n" }
for _ = 1, 3000 do
	local text = pick(PIECES, 8, "")
	local ok, problem = pcall(function()
		stray_options(text, session)
		probes.insert(text)
		input.split(session, text)
		input.check_next_line(session, "topics delete t", text)
		completer.complete(session, text)
	end)
	assert(ok, ("%q: %s"):format(text, problem))
end

for name in pairs(require "veena.repl.readers") do assert(verbs.find(name), name .. " is not a command") end
