-- Extracts commands and links from Markdown pages.

local page = {}

local function continues(command)
	return command:find("\\$") or command:find("^%(set %-e") and not command:find("%)$")
end

-- Returns the indented `$ ` commands of a page as { command, prints, section }. A command includes its continuation
-- lines, here-document or `(set -e ...)` block; `prints` lists the output lines shown below it. After the comment
-- `# on HOST`, a command runs there through ssh.
function page.steps(path)
	local steps, step, section, terminator, host = {}, nil, nil, nil, nil
	for line in io.lines(path) do
		local text = line:match("^    (.*)") or line == "" and "" or nil
		section = line:match("^## (.*)") or section
		host = text and (text:match("^# on (%w+)$") or host)
		if terminator or step and continues(step.command) then
			step.command = step.command .. "\n" .. text
			if text == terminator then terminator = nil end
		elseif text and text:find("^%$ ") then
			step = { command = text:sub(3), prints = {}, section = section, host = host }
			steps[#steps + 1] = step
			terminator = text:match("<<'?(%w+)")
		elseif text and step then
			table.insert(step.prints, text)
		else
			step = nil
		end
	end
	for _, each in ipairs(steps) do
		if each.host then each.command = ("ssh %s '%s'"):format(each.host, each.command:gsub("'", "'\\''")) end
	end
	return steps
end

-- Returns the commands under a heading, which must have some: its `$ ` commands, and each indented block without a
-- prompt. The operator's pages omit the prompt where a command needs brokers, which `page.runbook` does not start.
function page.commands(path, heading)
	local commands = {}
	for _, step in ipairs(page.steps(path)) do
		if step.section == heading then table.insert(commands, step.command) end
	end
	local file <close> = assert(io.open(path))
	local section = (file:read("a") .. "\n## "):match("\n## " .. heading:gsub("%p", "%%%0") .. "\n(.-\n)## ") or ""
	for block in section:gmatch("\n?(.-)\n\n") do
		if block:find("^    [^$#]") then table.insert(commands, (block:sub(5):gsub("\n    ", "\n"))) end
	end
	assert(#commands > 0, ("%s has no commands under %q"):format(path, heading))
	return commands
end

-- Returns the steps of a page from the heading `from` up to, but not including, the heading `before`. Each heading must
-- have steps. Without them, the range starts or ends with the page.
function page.steps_between(path, from, before)
	local steps = page.steps(path)
	local function first_step(heading)
		for i, step in ipairs(steps) do
			if step.section == heading then return i end
		end
		error(("%s has no steps under %q"):format(path, heading))
	end
	local first = 1
	local last = #steps
	if from then first = first_step(from) end
	if before then last = first_step(before) - 1 end
	assert(first <= last, path .. " has no steps in that range")
	return table.move(steps, first, last, 1, {})
end

-- The steps of the operator's pages, in the order in which they continue one another.
function page.runbook()
	local parts = {
		{ page = "setup" },
		{ page = "recovery", before = "Recover from the loss of a quorum" },
		{ page = "routine" },
		{ page = "security", from = "Rotate certificates and secrets", before = "Reset a lost admin password" },
		{ page = "recovery", from = "Recover from the loss of a quorum", before = "Undo a delete" },
		{ page = "security", from = "Reset a lost admin password" },
	}
	local steps = {}
	for _, part in ipairs(parts) do
		local path = "docs/operations/" .. part.page .. ".md"
		for _, step in ipairs(page.steps_between(path, part.from, part.before)) do table.insert(steps, step) end
	end
	return steps
end

-- Returns the text of each operation in the API's description, by its route, such as "GET /v1/topics".
function page.operations()
	local operations, path, route = {}, nil, nil
	for line in io.lines("contrib/openapi.yaml") do
		local method = path and line:match("^    (%l+):$")
		if not line:find("^   ") then
			path = line:match('^  "?(/[^"]*)"?:$')
			route = nil
		elseif method then
			route = method:upper() .. " " .. path
			operations[route] = ""
		elseif route then
			operations[route] = operations[route] .. line .. "\n"
		end
	end
	return operations
end

-- Masks what differs between runs: random ids, numbers and column widths.
function page.normalize(output)
	return (output:gsub(("%x"):rep(16), "0"):gsub("%d[%d.:-]*", "#"):gsub("[ -]+", " "):gsub("%s+$", ""))
end

-- An indented block is code if it follows a blank line. Within a list, the first four spaces only continue the item.
local function without_code_blocks(text)
	local prose = {}
	local in_list = false
	local may_start_code = true
	for line in ("\n" .. text):gsub("\n```.-\n```", ""):gmatch("\n([^\n]*)") do
		local indent = #line:match("^ *")
		if in_list then indent = indent - 4 end
		if line == "" then
			may_start_code = true
		elseif indent < 4 or not may_start_code then
			if line:find("^[-*] ") or line:find("^%d+%. ") then
				in_list = true
			elseif may_start_code and line:find("^%S") then
				in_list = false
			end
			may_start_code = false
			table.insert(prose, "\n" .. line)
		end
	end
	return table.concat(prose)
end

local function has_anchor(text, anchor)
	for heading in without_code_blocks(text):gmatch("\n#+ ([^\n]+)") do
		if heading:lower():gsub("[^%w _-]", ""):gsub(" ", "-") == anchor then return true end
	end
	return text:find(('<a id="%s">'):format(anchor), 1, true) ~= nil
end

-- Returns the file and the anchor that a relative link in the page `path` leads to. The anchor may be empty.
function page.resolve(path, link)
	local name, anchor = link:match("^([^#]*)#?(.*)$")
	if name == "" then return path, anchor end
	local file = path:gsub("[^/]+$", "") .. name:gsub("^%./", "")
	local steps_up
	repeat file, steps_up = file:gsub("[^/]*[^/.]/%.%./", "", 1) until steps_up == 0
	return file, anchor
end

-- Returns the relative links in `text`, the contents of `path`, as { text, file, anchor }.
local function links(path, text)
	local list = {}
	for link in without_code_blocks(text):gsub("`[^`\n]*`", ""):gmatch("%]%(([^)]+)%)") do
		local file, anchor = page.resolve(path, link)
		if not link:find("^https?://") then list[#list + 1] = { text = link, file = file, anchor = anchor } end
	end
	return list
end

-- Lists the relative links in `text`, the contents of `path`, whose file or heading does not exist.
function page.broken_links(path, text)
	local broken = {}
	for _, link in ipairs(links(path, text)) do
		local file <close> = io.open(link.file)
		if not file or link.anchor ~= "" and not has_anchor(file:read("a") or "", link.anchor) then
			broken[#broken + 1] = link.text
		end
	end
	return broken
end

-- Returns the set of pages that a reader reaches from `path` by following links.
function page.reachable(path, reached)
	reached = reached or {}
	local file <close> = not reached[path] and path:find("%.md$") and io.open(path)
	if file then
		reached[path] = true
		for _, link in ipairs(links(path, file:read("a"))) do page.reachable(link.file, reached) end
	end
	return reached
end

return page
