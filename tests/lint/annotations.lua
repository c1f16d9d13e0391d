-- Require LuaLS annotations on public functions: a @param for each parameter, and a @return if a value is returned.
--
--   lua5.4 tests/lint/annotations.lua FILE...
--
-- A function is public if it is defined at the top level as a field of a table, or is exported by name or by `return`.

-- Replaces comments and strings with filler of the same number of lines.
local function blank(text)
	local out, at = {}, 1
	while true do
		local from, to, mark = text:find("([-\"'[])", at)
		if not from then return table.concat(out) .. text:sub(at) end
		local is_comment = text:sub(from, from + 1) == "--"
		local level = text:match("^%[(=*)%[", is_comment and from + 2 or from)
		local filler = is_comment and "" or "_"
		if level then
			to = select(2, text:find("]" .. level .. "]", from, true)) or #text
		elseif is_comment then
			to = (text:find("\n", from, true) or #text + 1) - 1
		elseif mark == '"' or mark == "'" then
			repeat
				to = text:find("[\\" .. mark .. "]", to + 1) or #text
				local is_escape = text:sub(to, to) == "\\"
				to = to + (is_escape and 1 or 0)
			until not is_escape
		else
			filler = mark
		end
		out[#out + 1] = text:sub(at, from - 1) .. filler .. text:sub(from, to):gsub("[^\n]", "")
		at = to + 1
	end
end

local OPENS = { ["function"] = true, ["do"] = true, ["if"] = true, ["repeat"] = true }
local ENDS = { ["end"] = true, ["until"] = true, ["else"] = true, ["elseif"] = true }

-- Does the function whose body starts at `at` return a value? Functions inside it do not count.
local function returns_value(code, at)
	local blocks, nested = { "body" }, 0
	for word, after in code:gmatch("([%w_]+)()", at) do
		if OPENS[word] then
			blocks[#blocks + 1] = word
			nested = nested + (word == "function" and 1 or 0)
		elseif word == "end" or word == "until" then
			nested = nested - (table.remove(blocks) == "function" and 1 or 0)
			if #blocks == 0 then return false end
		elseif word == "return" and nested == 0 and not ENDS[code:match("^[%s;]*([%w_]*)", after)] then
			return true
		end
	end
	return false
end

local function is_exported(code, name)
	local result = code:match("\nreturn%s*(%b{})") or ""
	return code:find("\nreturn " .. name .. "%s*$") or code:find("\n[%w_]+%.[%w_.]+ = " .. name .. " *\n") or
		result:find("= " .. name .. "%s*[,}]")
end

-- The name of the public function that this line of code begins, or nil.
local function public_name(code, line)
	local name = line:match("^local function ([%w_]+)")
	if name then return is_exported(code, name) and name or nil end
	return line:match("^function ([%w_]+[.:][%w_.:]+)") or line:match("^([%w_]+%.[%w_.]+) = function%s*%(") or
		line:match("^return function%s*%(") and "the module's function"
end

local function missing_tags(comment, params, has_result)
	local missing = {}
	if comment:find("---@type ", 1, true) then return missing end
	for param in params:gmatch("[%w_.]+") do
		if param ~= "self" and not param:find("^_") and not comment:find("@param " .. param:gsub("%.", "%%.") .. "[? ]") then
			missing[#missing + 1] = "@param " .. param
		end
	end
	missing[#missing + 1] = has_result and not comment:find("---@return ", 1, true) and "@return" or nil
	return missing
end

local findings = 0
for _, path in ipairs(arg) do
	local file = assert(io.open(path))
	local text = file:read("a")
	file:close()
	local code, source, comment, number = blank(text), text:gmatch("([^\n]*)\n?"), "", 0
	for at, line in code:gmatch("()([^\n]*)\n?") do
		local original, name = source() or "", public_name(code, line)
		number = number + 1
		if name then
			local params, body = code:match("(%b())()", at)
			local missing = missing_tags(comment, params, returns_value(code, body))
			if missing[1] then
				findings = findings + 1
				print(("%s:%d: %s lacks %s"):format(path, number, name, table.concat(missing, ", ")))
			end
		end
		comment = original:find("^%-%-") and comment .. original .. "\n" or ""
	end
end
os.exit(findings == 0)
