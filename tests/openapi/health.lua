-- Brings the troubleshooting page in line with reasons.def: each entry gets its severity, scope and remedy.

local GUIDE = "docs/operations/troubleshooting.md"

return function(reasons)
	local guide = assert(io.open(GUIDE)):read("a")
	for _, r in ipairs(reasons) do
		local entry = ("\n### %s\n\n(.-%%*%%*What to do:%%*%%* )[^\n]*"):format(r.code)
		local problem = ("%s needs one entry for %s"):format(GUIDE, r.code)
		local count
		guide, count = guide:gsub(entry, function(text)
			-- An entry without a remedy would match up to that of the next one.
			assert(not text:find("\n#"), problem)
			local cause = text:gsub("^%*%l[%l, ]*%*\n\n", "")
			local facts = ("%s, %s%s"):format(r.severity, r.scope, r.alarm and ", alarm" or "")
			return ("\n### %s\n\n*%s*\n\n%s%s"):format(r.code, facts, cause, r.remedy)
		end)
		assert(count == 1, problem)
	end
	return { [GUIDE] = guide }
end
