-- Prints each health reason, alert and error code that `veena help` does not explain.
-- Usage: veena run explained.lua SOURCE_TREE

local help = require "veena.shell.help"
local terminal = require "veena.text.terminal"

local tree = ...

local function codes_in(path, pattern)
	local codes = {}
	for code in assert(io.open(tree .. "/" .. path)):read("a"):gmatch(pattern) do table.insert(codes, code) end
	assert(codes[1], path .. " was not understood")
	return ipairs(codes)
end

local function expect(code, pattern)
	local lines = {}
	do
		local function collect(line) table.insert(lines, line or "") end
		local _ <close> = terminal.override(_G, "print", collect)
		local _ <close> = terminal.override(terminal, "print_trusted", collect)
		help.print { code }
	end
	if not table.concat(lines, " "):find(pattern) then print(code .. " is not explained") end
end

for _, code in codes_in("src/service/status/reasons.def", '%u, "([%l_]+)", %u') do
	expect(code, code .. ": a health reason %(%l+%)%s+%u.-%s+What to do: %S%S")
end
for _, each in ipairs(require "veena.codes") do expect(each.code, ("HTTP %d: %%S"):format(each.status)) end
for _, code in codes_in("src/service/status/verdict.c", 'add_with_severity%(%s*v, SVC_CRITICAL, "([%l_]+)"') do
	expect(code, "health %-%-without")
end
for _, code in codes_in("lua/commands/learning.lua", 'add%("([%l_]+)"') do expect(code, "health %-%-without") end
for _, code in codes_in("src/service/members/maintenance.c", '%[STOP_[%u_]+%] = { "([%l_]+)"') do
	expect(code, "health %-%-without")
end
for _, name in codes_in("contrib/alerts.yml", "alert: (%w+)") do
	expect(name, name .. ": an alert %(%l+%)%s+%u.-%s+What to do: .*<docs/operations/troubleshooting.md")
end
for _, code in codes_in("docs/reference/http-api.md", "\n| `(%l+)` | The [^|]* | [RS][^|]* |") do
	expect(code, "an error code")
end
expect("unreachable", "%-%-url")
