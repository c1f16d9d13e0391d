-- Compares the results of commands with the declarations of their records. records_spec.lua runs it with `veena run`.

local records = require "veena.repl.records"
local terminal = require "veena.text.terminal"

-- Every field that a record stores must be declared, and every column must be readable.
local function check_declared(value, path)
	local kind = records.kind(value)
	for name in pairs(kind and kind.has_field or {}) do
		local _ = value[name]
	end
	for key, part in pairs(value) do
		assert(not kind or kind.has_field[key], ("%s.%s is not declared"):format(path, key))
		if type(part) == "table" then check_declared(part, path .. "." .. key) end
	end
end

-- These titles are not names of fields.
local IS_NO_FIELD = { other = true, utc = true }

local function check_titles(text, row, call)
	local header = text:match("^%u%u[^\n]*")
	for title in (header or ""):gsub("(%u) (%u)", "%1_%2"):gsub("-", "_"):lower():gmatch("[%l_]+") do
		assert(IS_NO_FIELD[title] or records.kind(row).has_field[title], ("%s has no field for %s"):format(call, title))
	end
end

local function check(call)
	local text, ok, result = terminal.capture(assert(_G.load("return " .. call, call, "t", _ENV)))
	assert(ok, result)
	local row = result[1]
	assert(records.kind(row or result), "it returns no record")
	check_declared(result, call)
	-- A change has printed its result already, and a simulation prints charts.
	if text == "" and not call:find("^simulate") then
		check_titles(terminal.capture(_ENV.show, result), row or result, call)
	end
end

local problems = {}
for call in io.lines() do
	local ok, problem = pcall(check, call)
	if not ok then table.insert(problems, ("%s: %s"):format(call, problem.message or problem)) end
end
assert(#problems == 0, table.concat(problems, "\n"))
