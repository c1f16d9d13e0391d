-- Turns the notation of schemas.lua, and the compiled field tables, into OpenAPI schemas.
local descriptions = require "openapi.descriptions"
local yaml = require "openapi.yaml"

local SCALARS = {
	string = { type = "string" }, bool = { type = "boolean" }, number = { type = "number" }, any = {},
	int = { type = "integer", format = "int64" }, uint = { type = "integer", format = "int64", minimum = 0 },
}
-- Published schema names that differ from the record's name in messages.
local RENAMED = { report = "replica_report", ["change of remote limits"] = "remote_limits_patch" }
local NEVER_SENT = { password_hash = true, credential = true }

local function merge(a, b)
	local out = {}
	for key, value in pairs(a) do out[key] = value end
	for key, value in pairs(b or {}) do out[key] = value end
	return out
end

local function split(text, pattern)
	local list = {}
	for word in text:gmatch(pattern) do list[#list + 1] = word end
	return list
end

local function add_field(object, name, schema, required)
	object.properties[name] = schema
	if required then
		object.required = object.required or {}
		table.insert(object.required, name)
	end
end

-- OpenAPI 3.0 ignores whatever stands beside a reference, so a described reference is wrapped.
local function describe_fields(object, name)
	for field, text in pairs(descriptions[name] or {}) do
		local schema = assert(object.properties[field], ("descriptions.lua: %s has no field %s"):format(name, field))
		object.properties[field] = merge(schema["$ref"] and { allOf = { schema } } or schema, { description = text })
	end
end

return function(tables)
	local types = { used = {} }
	local notes = require "openapi.fields"(tables.limits)
	local defined = merge(require "openapi.schemas", { empty = { type = "object", additionalProperties = false } })
	local codes = {}
	for _, code in ipairs(tables.codes) do codes[code] = true end
	defined.error_code = { type = "string", enum = yaml.keys(codes) }
	defined.policy_kind = { type = "string", enum = tables.policy_kinds }
	defined.settings = { type = "object", properties = {} }
	for name, bounds in pairs(tables.settings) do
		defined.settings.properties[name] = SCALARS.int
		notes["settings_patch." .. name] = bounds
	end
	for _, name in ipairs { "site_tag", "subsite_tags", "pool_tag", "weight_tag", "max_disk" } do
		defined.settings.properties[name] = name == "max_disk" and SCALARS.number or SCALARS.string
		notes["settings_patch." .. name] = defined.settings.properties[name]
	end

	-- A topic option has its bounds from TOPIC_OPTION_MAP, and its help text unless it is described here.
	for name, option in pairs(tables.topic_options) do
		notes["topic_create." .. name] = merge(option, notes[name])
		notes["topic_alter." .. name] = merge(option, notes[name])
		descriptions.topic[name] = descriptions.topic[name] or option.description
	end

	local function add_record(object, name, record, is_request)
		for _, f in ipairs(record.fields) do
			if not NEVER_SENT[f.name] then
				local sub = f.sub and (RENAMED[f.sub.name] or f.sub.name:gsub(" ", "_"))
				if sub and (is_request or not defined[sub]) then types.define(sub, f.sub, is_request) end
				local schema = types.of((f.null_values and "string~{}" or f.type:format(sub)) .. (f.nullable and "~" or ""))
				if is_request then
					schema = merge(schema, notes[name .. "." .. f.name] or notes[f.name])
					assert(not (schema.items or schema.additionalProperties) or schema.maxItems or schema.maxProperties,
						("the list %s.%s needs a bound, in the server and in fields.lua"):format(name, f.name))
					if f.secret then schema.format = "password" end
				end
				add_field(object, f.name, schema, f.required or not (is_request or f.omitted))
			end
		end
		return object
	end

	function types.define(name, record, is_request)
		assert(type(defined[name]) ~= "string", name .. " names both a request and a response")
		defined[name] = add_record({ type = "object", properties = {} }, name, record, is_request)
		if is_request then defined[name].additionalProperties = false end
		describe_fields(defined[name], name)
		if types.used[name] then types.used[name] = defined[name] end
		return name
	end

	local function add_fields(object, text)
		for word in text:gmatch("%S+") do
			local sign, name, optional, notation = word:match("^([+@]?)([%w_]+)(%??):?(.*)$")
			if sign == "+" then
				add_fields(object, defined[name])
				describe_fields(object, name)
			elseif sign == "@" then
				add_record(object, name, tables.records[name], false)
			else
				add_field(object, name, types.of(notation == "" and "string" or notation), optional == "")
			end
		end
		return object
	end

	local function resolve(name)
		local text = assert(defined[name], "tests/openapi/schemas.lua has no schema " .. name)
		if type(text) == "table" then return text end
		text = text:gsub("%s+|", "|")
		if not text:find("[%s:@]") then return types.of(text) end
		local object = add_fields({ type = "object", properties = {} }, text)
		describe_fields(object, name)
		for field, schema in pairs(object.properties) do
			assert(schema.description or not descriptions[name], ("descriptions.lua lacks %s.%s"):format(name, field))
			object.properties[field] = merge(schema, notes[name .. "." .. field])
		end
		return object
	end

	function types.of(text)
		if text:find("|") then
			local list = split(text, "[^|]+")
			for i, one in ipairs(list) do list[i] = types.of(one) end
			return { anyOf = list }
		elseif text:find("~$") then -- OpenAPI 3.0 ignores `nullable` beside a reference, so copy the schema
			text = text:sub(1, -2)
			return merge(defined[text] and resolve(text) or types.of(text), { nullable = true })
		elseif text:find("%[%]$") then
			return { type = "array", items = types.of(text:sub(1, -3)) }
		elseif text:find("{}$") then
			return { type = "object", additionalProperties = types.of(text:sub(1, -3)) }
		elseif text:find("^%(") then
			return { type = "string", enum = split(text, "[^(), ]+") }
		elseif SCALARS[text] then
			return merge(SCALARS[text])
		end
		types.used[text] = types.used[text] or resolve(text)
		return { ["$ref"] = "#/components/schemas/" .. text }
	end

	add_fields(defined.settings, "from_placement?:string[] +write_warnings")
	describe_fields(defined.settings, "settings")
	return types
end
