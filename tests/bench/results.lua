-- A table of figures from several rounds, with their medians and ranges, in Markdown.

local Results = {}
Results.__index = Results

function Results:record(side, name, value)
	if not self.rows[name] then
		self.rows[name] = { name = name }
		table.insert(self.rows, self.rows[name])
	end
	local row = self.rows[name]
	row[side] = row[side] or {}
	table.insert(row[side], value)
	io.stderr:write(("%s, %s: %s: %.3f\n"):format(self.title, side, name, value))
end

local function rounded(value)
	return (math.abs(value) >= 100 and "%.0f" or "%.3g"):format(value)
end

local function summarize(values)
	if not values then return nil, "-" end
	table.sort(values)
	local median = (values[(#values + 1) // 2] + values[#values // 2 + 1]) / 2
	local range = values[2] and (" (%s to %s)"):format(rounded(values[1]), rounded(values[#values])) or ""
	return median, rounded(median) .. range
end

-- Returns a side's median of a row, or nil if it has no figure. The default side is ours.
function Results:median(name, side)
	return self.rows[name] and (summarize(self.rows[name][side or self.ours]))
end

function Results:print()
	local function line(cells) print("| " .. table.concat(cells, " | ") .. " |") end
	local head = { self.title, self.ours }
	for _, other in ipairs(self.others) do table.move({ other, other .. " / " .. self.ours }, 1, 2, #head + 1, head) end
	line(head)
	print(("|---"):rep(#head) .. "|")
	for _, row in ipairs(self.rows) do
		local ours, our_text = summarize(row[self.ours])
		local cells = { row.name, our_text }
		for _, other in ipairs(self.others) do
			local theirs, their_text = summarize(row[other])
			cells[#cells + 1] = their_text
			cells[#cells + 1] = theirs and ours and ours > 0 and ("%.2f"):format(theirs / ours) or "-"
		end
		line(cells)
	end
	print()
end

-- Each of the other sides is divided by ours.
return function(title, ours, ...)
	return setmetatable({ title = title, ours = ours, others = { ... }, rows = {} }, Results)
end
