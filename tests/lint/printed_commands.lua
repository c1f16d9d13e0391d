-- Find a command that lua/ formats as text, and that a space or a quote in a value would therefore break.

-- These put only names of veena's own commands and parameters into a command.
local EXEMPT = { "^lua/text/command_line%.lua$", "^lua/shell/help%.lua$", "^lua/repl/", "^lua/spec/" }

local PATTERNS = {
	"`veena [^`\"]*%%[sq]", -- "run `veena why %s`"
	"`veena [^`\"]*\" %.%. [%w(]", -- "run `veena why " .. name
	"`veena [^`\"]* \", [%w(]", -- write("run `veena why ", name)
	"[\":] ?veena [%l-]+ [%l-]* ?%%[sq]", -- "reproduce: veena policy check %s"
	"\"veena [%l-]+ [%l-]* ?\" %.%. [%w(]", -- "veena help " .. code
}

local function matches_any(text, patterns)
	for _, pattern in ipairs(patterns) do
		if text:find(pattern) then return true end
	end
	return false
end

-- `tree` has the functions `list`, `read` and `find` of lint.lua.
return function(tree)
	for _, path in ipairs(tree.list("find lua -name '*.lua' 2>/dev/null")) do
		local number = 0
		for line in (matches_any(path, EXEMPT) and "" or tree.read(path)):gmatch("(.-)\n") do
			number = number + 1
			if not line:find("^%s*%-%-") and matches_any(line, PATTERNS) then
				tree.find(path, number, "build a printed command from its words, with lua/text/command_line.lua")
			end
		end
	end
end
