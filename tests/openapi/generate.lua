-- Usage: tables | generate.lua [--write]
--
-- Generates contrib/openapi.yaml, the REPL's list of fields, and the manual's tables of audited writes, health reasons
-- and settings.
-- Without --write, it fails if a file is out of date.
package.path = "tests/?.lua;" .. package.path
local yaml = require "openapi.yaml"
local tables = assert(require "dkjson".decode(io.read("a")))
local types = require "openapi.types"(tables)

local GRANTS = {
	NONE = "none", ANY = "any user", READ = "topic owner, or any grant on it", CREATE = "create",
	MANAGE = "topic owner", MEMBER = "member", OBSERVE = "observe or member", ADMIN = "admin", WORK = "work",
}
-- What an operation's description has before its permission.
local NOTES = {
	TOPIC_ROUTES = "To find the shard or partition of a key, take the unsigned CRC-32 of the key's UTF-8 bytes, as in "
		.. "zlib, modulo the number of routes. Test values: `123456789` has the CRC cbf43926 and belongs to shard 2 of 12, "
		.. "and `größe` has 5bd3a989 and belongs to shard 5 of 12. ",
}
local STATUSES = {
	["200"] = "OK", ["201"] = "Created", ["202"] = "Accepted", ["204"] = "Done", ["501"] = "Not supported",
	["503"] = "Unavailable",
}
local TEXT = { schema = types.of("string") }
local NOT_JSON = {
	backup = { ["application/octet-stream"] = { schema = { type = "string", format = "binary" } } },
	lua_source = { ["text/x-lua"] = TEXT },
	metrics = { ["text/plain"] = TEXT },
	routes_event = { ["application/x-ndjson"] = { schema = types.of("routes_event") }, ["text/event-stream"] = TEXT },
	watch_event = { ["application/x-ndjson"] = { schema = types.of("watch_event") }, ["text/event-stream"] = TEXT },
}

-- { the operation flag that selects it, name, type, description }. Capitalized names are headers.
local SHARED_PARAMETERS = {
	{ "LOCAL", "min_index", "uint", "Wait up to 3 seconds until this node has applied this index" },
	{ "LOCAL", "max_age_ms", "uint", "Return 503 if the last contact with the leader is older" },
	{ "LOCAL", "consistency", "(local,leader,strong)", "Read on this node, on the leader, or linearizably" },
	{ "NONE_MATCH", "If-None-Match", "string", "If the ETag matches, return 304 to a read and 412 to a write" },
	{ "IF_MATCH", "If-Match", "string", "Return 412 unless the ETag matches" },
	{ "IDEM_KEY", "Idempotency-Key", "string", "A retry with the same key gets the first response",
		max = tables.limits.IDEM_KEY_MAX },
	{ "SESSION", "X-Veena-Session", "string", "ID:SESSION from the registration; required of brokers" },
	{ "HEARTBEAT", "X-Veena-Learns", "string", "true if the member uses the list `servers`" },
	{ "WATCH", "Last-Event-ID", "uint", "Resume after this index; overrides since and initial" },
}
local RESPONSE_HEADERS = {
	{ "ALL", "X-Veena-Node", "string", "The responding node" },
	{ "ALL", "X-Veena-Cluster", "string", "Its cluster id; empty before it has joined" },
	{ "ALL", "X-Veena-Index", "uint", "The log index that a read reflects, or at which a write committed" },
	{ "READ", "X-Veena-Leader", "string", "The leader; empty if unknown" },
	{ "READ", "X-Veena-Contact-Ms", "int", "Time since the last contact with the leader; -1 if there was none" },
	{ "READ", "X-Veena-Stale", "(true)", "This node may lack recent changes; only for a request with X-Veena-Client" },
	{ "TAGGED", "ETag", "string", "For If-Match and If-None-Match, if the resource has one" },
	{ "WRITE", "X-Veena-Applied", "(no)", "The write committed, but this node has not applied it yet" },
	{ "IDEM_KEY", "Idempotency-Replayed", "(true)", "This is the stored response to an earlier request" },
	{ "ERROR", "Retry-After", "uint", "Seconds to wait before a retry" },
}

local components = {
	securitySchemes = { basic = { type = "http", scheme = "basic" }, bearer = { type = "http", scheme = "bearer" } },
	schemas = types.used, parameters = {}, headers = {}, responses = {},
}

local function component(section, name, value)
	components[section][name] = value
	return { ["$ref"] = ("#/components/%s/%s"):format(section, name) }
end

local function json_content(notation) return { ["application/json"] = { schema = types.of(notation) } } end

local function headers(flags)
	local map = {}
	for _, h in ipairs(RESPONSE_HEADERS) do
		if h[1] == "ALL" or flags[h[1]] then
			map[h[2]] = component("headers", h[2],
				{ schema = types.of(h[3]), description = h[4], required = h[1] == "ALL" or nil })
		end
	end
	return map
end

local function parameter(p, where)
	local schema = types.of(p.values and "(" .. p.values .. ")" or p.name == "kind" and "policy_kind" or p.type)
	schema.minimum = p.min or schema.minimum
	schema[p.type == "string" and "maxLength" or "maximum"] = p.max
	return { name = p.name, ["in"] = where, required = where == "path" or nil, schema = schema,
		description = p.description }
end

local function parameters(op)
	local list = {}
	for i, p in ipairs(op.params) do list[i] = parameter(p, i <= op.path_params and "path" or "query") end
	for _, p in ipairs(SHARED_PARAMETERS) do
		if op[p[1]] then
			list[#list + 1] = component("parameters", p[2]:lower():gsub("-", "_"), parameter(
				{ name = p[2], type = p[3], description = p[4], max = p.max }, p[2]:find("^%u") and "header" or "query"))
		end
	end
	return list[1] and list
end

-- Even an empty body is required: generated clients send Content-Type only with a body, and get 415 without it.
local function request_body(op)
	if op.method == "GET" or op.method == "DELETE" then return nil end
	local record = op.body and types.define(op.body_column:match("%((.*)%)"), op.body, true)
	local content = json_content(record or op.document or "empty")
	if op.LUA then content["text/x-lua"] = TEXT end
	return { required = true, content = content }
end

local function responses(op)
	local failure = component("responses", "error", { description = "The request was rejected or failed",
		content = json_content("error"), headers = headers { ERROR = true, READ = true, IDEM_KEY = true, WRITE = true } })
	local map, name = { ["4XX"] = failure, ["5XX"] = failure }, op.responses:match("%l[%w_]*")
	local function add(status, description, content)
		map[status] = { description = description, headers = headers(op), content = content }
	end
	for status in op.responses:gmatch("%d%d%d") do
		assert(name or status == "204", op.name .. " names no response schema")
		add(status, STATUSES[status], status ~= "204" and (NOT_JSON[name] or json_content(name)) or nil)
	end
	if op.DRY_RUN and map["200"] then
		add("200", "OK, or the result of a dry run", json_content(name .. "|dry_run"))
	elseif op.DRY_RUN then
		add("200", "The result of a dry run" .. (op.name == "SERVER_REMOVE" and ", or of a change with warnings" or ""),
			json_content("dry_run"))
	end
	if op.READ then
		map["304"] = component("responses", "not_modified",
			{ description = "The ETag matches", headers = headers { READ = true, TAGGED = true } })
	end
	return map
end

-- Requires a description for every field that `node` can reach. Only the recovery routes return a `recovery`.
local is_described = { recovery = true }
local function check_described(node)
	local name = type(node["$ref"]) == "string" and node["$ref"]:match("/schemas/(.*)")
	if name and not is_described[name] then
		is_described[name] = true
		for field, schema in pairs(types.used[name].properties or {}) do
			assert(schema.description, ("descriptions.lua lacks %s.%s"):format(name, field))
		end
		check_described(types.used[name])
	end
	for _, child in pairs(node) do
		if type(child) == "table" then check_described(child) end
	end
end

local function add_example(paths, example)
	local operation = assert(paths[example.path][example.method:lower()], example.name)
	local function add(holder, value)
		local media = holder.content["application/json"]
		media.examples = media.examples or {}
		media.examples[example.name] = { summary = example.request, value = yaml.literal(value) }
	end
	local response = operation.responses[tostring(example.status)] or components.responses.error
	check_described { operation, components.responses.error }
	if example.sent and example.status < 400 then add(operation.requestBody, example.sent) end
	if example.received then add(response, example.received) end
end

local paths, rules, writes = {}, {}, {}
for _, op in ipairs(tables.operations) do
	op.path_params = select(2, op.path:gsub("{", ""))
	op.READ, op.TAGGED = op.method == "GET" and op.grant ~= "NONE", op.LOCAL or op.LEADER or op.WRITE
	op.NONE_MATCH = op.READ or op.IF_MATCH and op.name ~= "SCHEMA_PUT"
	op.WATCH = op.responses:find("watch_event")
	op.HEARTBEAT = op.name:find("_HEARTBEAT$")
	for _, p in ipairs(op.params) do op.DRY_RUN = op.DRY_RUN or p.name == "dry_run" end
	paths[op.path] = paths[op.path] or {}
	paths[op.path][op.method:lower()] = {
		operationId = op.name:lower(),
		summary = op.summary,
		description = (NOTES[op.name] or "") .. ("Permission: %s."):format(assert(GRANTS[op.grant], op.grant))
			.. ((op.WRITE or op.LEADER) and " Any node forwards this request to the leader." or ""),
		tags = { op.path:match("^/v1/cluster/(%w+)") or op.path:match("^/v1/(%w+)") or "health" },
		security = op.grant == "NONE" and yaml.EMPTY_LIST or nil,
		parameters = parameters(op),
		requestBody = request_body(op),
		responses = responses(op),
	}
	if op.WRITE or op.audit then
		local rule = not op.admission and "Exempt: " .. op.exemption
			or op.admission == op.audit and "The same `op`" or "`" .. op.admission .. "`"
		if not writes[rule] then rules[#rules + 1], writes[rule] = rule, {} end
		table.insert(writes[rule], "`" .. (op.audit or op.method .. " " .. op.path) .. "`")
	end
end
for _, example in ipairs(require "openapi.examples".read()) do add_example(paths, example) end
for i, rule in ipairs(rules) do rules[i] = ("| %s | %s |"):format(rule, table.concat(writes[rule], ", ")) end

local files = {}
files["contrib/openapi.yaml"] = "# Generated by `make openapi` from ops.def. Do not edit.\n" .. yaml.encode {
	openapi = "3.0.3",
	info = { title = "veena", version = "v1",
		description = "The HTTP API of veena. Later releases may add response fields and error codes.",
		license = { name = "Apache-2.0", url = "https://www.apache.org/licenses/LICENSE-2.0" } },
	servers = { { url = "http://127.0.0.1:7942" } },
	security = { { basic = yaml.EMPTY_LIST }, { bearer = yaml.EMPTY_LIST } },
	paths = paths,
	components = components,
} .. "\n"
files["lua/records/api.lua"] = require "openapi.records"(types.used)
files["docs/reference/routes.md"] = ([[
# Routes, audit and admission

Generated by `make docs`. [openapi.yaml](../../contrib/openapi.yaml) lists every route,
with its permission, parameters and fields.

## Audit and admission

| The admission policy sees | Writes, by their `op` in the audit log, or their route if they have none |
|---|---|
%s
]]):format(table.concat(rules, "\n"))

for path, text in pairs(require "openapi.health"(tables.reasons)) do files[path] = text end
for path, text in pairs(require "openapi.settings"()) do files[path] = text end

for path, text in pairs(files) do
	if arg[1] == "--write" then
		assert(assert(io.open(path, "w")):write(text)):close()
	elseif assert(io.open(path)):read("a") ~= text then
		print(path .. " is out of date; run make openapi")
		os.exit(1)
	end
end
