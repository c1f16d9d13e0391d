-- Checks that need the command's own modules and no server. habits_spec.lua runs this file with `veena run`.

local completion = require "veena.shell.completion"
local help = require "veena.shell.help"
local json = require "veena.json"
local literal = require "veena.text.literal"
local options = require "veena.shell.options"
local output = require "veena.text.output"
local repl = require "veena.repl.main"
local spellings = require "veena.shell.spellings"
local terminal = require "veena.text.terminal"
local verbs = require "veena.shell.verbs"

local global = require("veena.client").current.global

local function equal(expected, got, what)
	assert(expected == got, ("%s: expected %s, got %s"):format(what, expected, got))
end

local function offers(line, word)
	local words = " " .. table.concat(completion.candidates(line, error), " ") .. " "
	assert(words:find(" " .. word .. " ", 1, true), ("%q does not complete to %s"):format(line, word))
end

local function typed(line)
	local text, ok, code = terminal.capture(repl.evaluate, global, line)
	assert(ok and code == 0, line)
	return text
end

local sections = " "
for _, section in ipairs(help.SECTIONS) do sections = sections .. section[2] .. " " end

-- Every command has a help section, completion and help, and its example runs in the REPL in both syntaxes.
for _, verb in ipairs(verbs.all()) do
	assert(sections:find(" " .. verb.name:match("%S+") .. " ", 1, true), verb.name .. " is in no section of the help")
	equal(verb, verbs.find(verb.alias or verb.name), verb.name)
	offers(verb.name:sub(1, -2), verb.name:match("%S+$"))
	for _, option in ipairs(verb.options or {}) do offers(verb.name .. " --", "--" .. option.name) end
	assert(typed("help " .. verb.name):find("veena " .. help.usage(verb), 1, true), verb.name)
	if help.chunk(verb.example) and verb.name ~= "repl" then
		local calls = {}
		local _ <close> = terminal.override(verb, "run", function(_, call)
			calls[#calls + 1] = literal { call.args, call.options }
		end)
		typed((verb.example:gsub("^veena (%a)", "%1"):gsub("%s+[<>|&].*", "")))
		equal(1, #calls, verb.example)
		if not verb.show then -- These return records, without calling `run`.
			typed(help.chunk(verb.example))
			equal(calls[1], calls[2], verb.example)
		end
	end
end

for line, name in pairs {
	["topic ls"] = "topics list", ["ls topics"] = "topics list", ["get topics"] = "topics list",
	["describe topic x"] = "topics get", ["topics rm x"] = "topics delete", ["server rm n1"] = "servers remove",
	["user add x"] = "users create", ["topic update x"] = "topics alter", ["policies get drain"] = "policy show",
	["member drain b1"] = "members decommission", ["settings list"] = "settings get", nodes = "members list",
	["why ls"] = "why", ["members rm b1"] = false, ["topics orders"] = false, ["rm status"] = false,
} do
	equal(name, (spellings.find((options.words(line))) or { name = false }).name, line)
end

for _, case in ipairs {
	{ "a-ms", "7d", 604800000 }, { "a_s", "2h 2m", 7320 }, { "a-s", "1.5m", 90 }, { "a-ms", "5 ms", 5 },
	{ "a-s", "12", 12 }, { "retention-ms", "forever", 0 }, { "max_bytes", "1.5 KiB", 1536 }, { "bytes_per_s", "2MB", 2e6 },
	{ "a-mib", "4G", 4096 }, { "a-s", "1500ms" }, { "a-ms", "0.5ms" }, { "a-s", "1M" }, { "a-s", "1h30" }, { "a-s", "" },
	{ "a-s", "-1s" }, { "a-s", "1.s" }, { "a-gib", "1GB" }, { "bytes", "16EiB" }, { "bytes", "8EiB" }, { "bytes", "1s" },
	{ "bytes", "1KiBs" }, { "partitions", "3s" }, { "a-ms", "forever" },
} do
	equal(case[3], options.integer(case[1], case[2]), case[1] .. "=" .. case[2])
end

local names = { "b-10", "b", "b-2", "a9", "b-02", "b-2a" }
table.sort(names, output.natural_less)
equal("a9 b b-02 b-2 b-2a b-10", table.concat(names, " "), "natural order")
assert(select(2, help.unknown { "cluster" }:gsub(",", "")) < 4, "too many suggestions")

-- Seeded properties: printed durations and quoted words read back, no line crashes a parser, and escaping is complete.
local PIECES = { "a", " ", "'", '"', "\\", "-", "--", "=", "#", "~/", ";", "\27", "\r", "\n", "\x9b", "\xc2", "\u{9b}",
	"\u{202e}", "\u{e9}", "\x7f", "topics ", "create ", "-o", "--url" }
math.randomseed(1)
for _ = 1, 500 do
	local ms, text = math.random(0, 1000) * ({ 1, 1000, 3600000 })[math.random(3)], ""
	equal(ms, options.integer("a-ms", output.duration_ms(ms)), "duration")
	for _ = 1, math.random(0, 8) do text = text .. PIECES[math.random(#PIECES)] end
	equal(text, options.words(require("veena.client.files").quoted(text))[1], "quoted word")
	options.read_verb(verbs.find("topics create"), (options.words(text)))
	completion.candidates(text, error)
	for _, code in utf8.codes(terminal.escape(text)) do
		assert(code == 10 or code >= 32 and code < 127 or code == 0xe9, text)
	end
	if utf8.len(text) then equal(text, json.decode(terminal.escape(json.encode(text))), "escaped JSON") end
end

-- A command's lookup loads only the sections of its group, and a section must name all of its groups.
local index, loaded = require("veena.shell.command_index").new(), {}
for _, name in ipairs { "a list", "b", "a get", "stray" } do
	index.add_section(name == "stray" and "c" or name:match("%S+"), function(add)
		table.insert(loaded, name)
		add { name = name }
	end)
end
assert(index.has_group("b") and not index.has_group("d") and not index.find("d") and not loaded[1])
equal("a get", index.find("a get").name, "find")
equal("a list,a get", table.concat(loaded, ","), "loaded sections")
assert(select(2, pcall(index.all)):find('add "stray" to the groups', 1, true))

-- A table aligns by characters, escapes its cells, and has no trailing spaces, also past the first batch of lines.
local rows = { { "é€", 1, "x" }, { "", 1.0, "a\tb " }, { "\xff", false }, { ("w"):rep(6), nil, " " } }
equal("A       B      C\né€      1      x\n-       1.0    a\\x09b\n\\xff    false  -\nwwwwww  -\n",
	terminal.capture(output.table, { "A", "B", "C" }, rows), "table")
local numbers, lines = {}, { "N" }
for i = 1, 2500 do numbers[i], lines[i + 1] = { i }, i end
equal(table.concat(lines, "\n") .. "\n", terminal.capture(output.table, { "N" }, numbers), "long table")

local raw = setmetatable({}, { __json = function() return "1.50" end })
equal('{"":{},"B":[],"a":[{"x":null,"y":1.50},2],"a\\n":true}',
	json.encode_sorted { ["a\n"] = true, a = { { y = raw, x = json.null }, 2 }, B = json.array {}, [""] = {} }, "sorted")
local cycle = {}
cycle.again = cycle
assert(not pcall(json.encode_sorted, cycle) and not pcall(json.encode_sorted, { [true] = 1 }))
