-- Lists what a client written for an old OpenAPI document would miss in a new one: removals, changed types, and values
-- of a response that its enumerations lack.

local openapi = {}

local function resolve(doc, node)
	while node and node["$ref"] do
		local path = node["$ref"]
		node = doc
		for part in path:gmatch("/([^/]+)") do node = node[part] end
	end
	return node
end

local function set_of(list)
	local set = {}
	for _, item in ipairs(list or {}) do set[item] = true end
	return set
end

-- Merges allOf. Of alternatives, it keeps every property, and the type and required fields of the first.
local function flatten(doc, schema)
	schema = resolve(doc, schema)
	local flat = { properties = {}, required = set_of(schema.required), type = schema.type, enum = schema.enum,
		items = schema.items, additionalProperties = schema.additionalProperties, source = schema }
	for name, property in pairs(schema.properties or {}) do flat.properties[name] = property end
	for i, part in ipairs(schema.allOf or schema.oneOf or schema.anyOf or {}) do
		part = flatten(doc, part)
		flat.type, flat.items = flat.type or part.type, flat.items or part.items
		for name, property in pairs(part.properties) do flat.properties[name] = flat.properties[name] or property end
		for name in pairs((schema.allOf or i == 1) and part.required or {}) do flat.required[name] = true end
		flat.enum = flat.enum or schema.allOf and part.enum
	end
	return flat
end

-- `kind` is "request", "response" or "text". Parameters and headers are text, so only their values can break.
local function compare_schemas(s, where, old, new, kind)
	if not old or not new then return old and s.report(where, "is no longer described") end
	old, new = flatten(s.old, old), flatten(s.new, new)
	if s.active[old.source] then return end
	if old.type and new.type and old.type ~= new.type and kind ~= "text" then
		return s.report(where, ("changed from %s to %s"):format(old.type, new.type))
	end
	for _, value in ipairs(new.enum and old.enum or {}) do
		if not set_of(new.enum)[value] then s.report(where, "lost the value " .. tostring(value)) end
	end
	local is_error_code = set_of(old.enum).forbidden -- Clients must expect new ones.
	local is_closed = kind == "response" and not is_error_code
	for _, value in ipairs(is_closed and old.enum and new.enum or {}) do
		if not set_of(old.enum)[value] then s.report(where, "gained the value " .. tostring(value)) end
	end
	s.active[old.source] = true
	for name, property in pairs(old.properties) do
		local at = where .. "." .. name
		if not new.properties[name] then
			s.report(at, "was removed")
		else
			compare_schemas(s, at, property, new.properties[name], kind)
		end
		if kind == "response" and old.required[name] and not new.required[name] then s.report(at, "became optional") end
	end
	for name in pairs(kind == "request" and next(old.properties) and new.required or {}) do
		if not old.required[name] then s.report(where .. "." .. name, "became required") end
	end
	compare_schemas(s, where .. "[]", old.items, new.items, kind)
	if type(old.additionalProperties) == "table" and type(new.additionalProperties) == "table" then
		compare_schemas(s, where .. ".*", old.additionalProperties, new.additionalProperties, kind)
	end
	s.active[old.source] = nil
end

local function compare_content(s, where, old, new, kind)
	for media, content in pairs(old and old.content or {}) do
		local now = new and new.content and new.content[media]
		if now then
			compare_schemas(s, where, content.schema, now.schema, kind)
		else
			s.report(where, "lost " .. media)
		end
	end
end

local function parameters_of(doc, operation)
	local map = {}
	for _, p in ipairs(operation.parameters or {}) do
		p = resolve(doc, p)
		map[p.name] = p["in"] ~= "path" and p or nil
	end
	return map
end

local function compare_operations(s, where, old, new)
	local before, after = parameters_of(s.old, old), parameters_of(s.new, new)
	for name, p in pairs(before) do
		compare_schemas(s, where .. " parameter " .. name, p.schema, (after[name] or {}).schema, "text")
	end
	for name, p in pairs(after) do
		if p.required and not (before[name] or {}).required then s.report(where, "requires the parameter " .. name) end
	end
	compare_content(s, where .. " request", old.requestBody, new.requestBody, "request")
	for status, response in pairs(old.responses) do
		local now = resolve(s.new, new.responses[status])
		response = resolve(s.old, response)
		local at = where .. " " .. status
		if not now then
			s.report(at, "was removed")
		else
			compare_content(s, at, response, now, "response")
			for name in pairs(response.headers or {}) do
				if not (now.headers or {})[name] then s.report(at, "lost the header " .. name) end
			end
		end
	end
end

-- Returns a sorted list of sentences, empty if `new` is compatible.
function openapi.breaks(old, new)
	local found, paths = {}, {}
	local s = { old = old, new = new, active = {} }
	function s.report(where, what) found[#found + 1] = where .. " " .. what end
	for path, item in pairs(new.paths) do paths[path:gsub("%b{}", "{}")] = item end
	for path, item in pairs(old.paths) do
		for method, operation in pairs(item) do
			local where, now = method:upper() .. " " .. path, (paths[path:gsub("%b{}", "{}")] or {})[method]
			if now then compare_operations(s, where, operation, now) else s.report(where, "was removed") end
		end
	end
	table.sort(found)
	return found
end

return openapi
