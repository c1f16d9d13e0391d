-- Brings the manual in line with reasons.def: the reference gets its table, and each troubleshooting entry its remedy.

local REFERENCE, GUIDE = "docs/reference/health.md", "docs/operations/troubleshooting.md"

-- Replaces the only match of the pattern, except for its first capture.
local function replace(text, pattern, replacement, problem)
	local result, count = text:gsub(pattern, function(kept) return kept .. replacement end)
	assert(count == 1, problem)
	return result
end

return function(reasons)
	local rows, guide = {}, assert(io.open(GUIDE)):read("a")
	for i, r in ipairs(reasons) do
		rows[i] = ("| [`%s`](../operations/troubleshooting.md#%s) | %s | %s | %s |\n")
			:format(r.code, r.code, r.severity, r.scope, r.alarm and "yes" or "no")
		local entry = ("(\n### %s\n.-%%*%%*What to do:%%*%%* )[^\n]*"):format(r.code)
		local problem = ("%s needs one entry for %s"):format(GUIDE, r.code)
		-- An entry without a remedy would match up to that of the next one.
		assert(not assert(guide:match(entry), problem):find("\n#", 2), problem)
		guide = replace(guide, entry, r.remedy, problem)
	end
	local reference = replace(assert(io.open(REFERENCE)):read("a"), "(| Scope | Alarm |\n[|-]*\n).-\n\n",
		table.concat(rows) .. "\n", REFERENCE .. " lacks its table")
	return { [REFERENCE] = reference, [GUIDE] = guide }
end
