-- tests/lint/openapi.lua - contrib/openapi.yaml, from the routing table, the codes of answers and the field tables.
--
--   lua5.4 tests/lint/openapi.lua ROOT           fails when the file is not what the tables say
--   lua5.4 tests/lint/openapi.lua ROOT --write   writes it
--
-- The tables are C; their rows are regular enough to be read as text, and a row that is not is a finding.

local root, write = arg[1], arg[2] == "--write"

local function read(path)
	local file = assert(io.open(root .. "/" .. path, "rb"))
	local text = file:read("a")
	file:close()
	return text
end

local out = {}
local function put(depth, line, ...)
	out[#out + 1] = ("  "):rep(depth) .. line:format(...)
end

-- { verb, path, op, grant, flags = set, params = list }, as they stand
local function routes()
	local list = {}
	local text = read("src/http/routes.c"):match("http_routes%[%] = {(.-)\n};")
	for row in text:gmatch("{%s*(HTTP_VERB_.-)}%s*,\n") do
		local r = { flags = {}, params = {} }
		local flags, params
		r.verb, r.path, r.op, r.grant, flags, params =
			row:match('^HTTP_VERB_(%u+), "([^"]+)",%s*([%w_]+),%s*SVC_GRANT_(%u+),%s*([%u_%s|]+),%s*"([^"]*)"')
		assert(r.verb, "a row that cannot be read: " .. row)
		for flag in flags:gmatch("HTTP_(%u+_?%u*)") do r.flags[flag] = true end
		for name in params:gmatch("%S+") do r.params[#r.params + 1] = name end
		if not r.flags.PAGE then list[#list + 1] = r end
	end
	local _, rows = text:gsub("HTTP_VERB_", "")
	assert(#list > 0 and rows - #list == 2, "rows were passed over") -- the dashboard's two
	return list
end

local GRANTS = {
	NONE = "anybody, without credentials", ANY = "any user", READ = "who may read the topic",
	CREATE = "who may create a topic of this name", MANAGE = "the topic's owner, or admin",
	MEMBER = "the member itself, or admin", OBSERVE = "observe, or admin", ADMIN = "admin",
}
local NUMBERS = {}
for name in ("partition version limit since attach_epoch"):gmatch("%S+") do NUMBERS[name] = true end
local FLAGS = { dry_run = true, force = true, detail = true, initial = true }

local function put_parameter(name, where)
	local kind = NUMBERS[name] and "integer" or FLAGS[name] and "boolean" or "string"
	put(4, "- { name: %s, in: %s, %sschema: { type: %s } }", name, where, where == "path" and "required: true, " or "",
		kind)
end

local function put_parameters(r)
	local before = #out
	put(3, "parameters:")
	for name in r.path:gmatch("{(%w+)}") do put_parameter(name, "path") end
	for _, name in ipairs(r.params) do put_parameter(name, "query") end
	if r.flags.READ then
		for _, name in ipairs { "min_index", "max_age_ms", "consistency" } do
			put(4, '- { $ref: "#/components/parameters/%s" }', name)
		end
	end
	if r.flags.IF_MATCH then put(4, '- { $ref: "#/components/parameters/if_match" }') end
	if r.flags.WRITE then put(4, '- { $ref: "#/components/parameters/idempotency_key" }') end
	if #out == before + 1 then out[#out] = nil end
end

-- ---- schemas, from the field tables ----

-- name -> { name, kind, sub, flags = set } for each field, and whether it is a request's
local function records()
	local all = {}
	for _, file in ipairs { "records", "bodies", "policies" } do
		local text = read(("src/model/%s.c"):format(file))
		for name, rows in text:gmatch("static const struct field ([%w_]+)_fields%[%] = {(.-)\n};") do
			local fields = { request = file ~= "records" }
			for kind, field, rest in rows:gmatch('FIELD[_SUB]*%(([%w_]+), [%w_]+, [%w_]+,%s*"([%w_]+)",([^)]*)%)') do
				local f = { name = field, kind = kind, flags = {}, sub = rest:match(",%s*([%l_]+)$") }
				for flag in rest:gmatch("%u+[%u_]*") do f.flags[flag:gsub("^FIELD_", "")] = true end
				fields[#fields + 1] = f
			end
			local _, count = rows:gsub("FIELD[_SUB]*%(", "")
			assert(#fields == count, "fields were passed over: " .. name)
			all[name] = fields
		end
	end
	-- An answer joins what Narad keeps of a topic and what is veena's.
	table.move(all.topic_extra, 1, #all.topic_extra, #all.topic + 1, all.topic)
	return all
end
local RECORDS = records()

-- A body is the record of its operation's name, but for these.
local BODIES = { remote_alter = "remote_patch", settings_set = "settings_patch", control_pause = "control_pause_body" }
-- Answers that hold records; behind a colon: the name of a list of them, or none where the list is all.
local ANSWERS = {
	topic_get = "topic", topic_create = "topic", topic_alter = "topic", topic_list = "topic:topics",
	topic_assignment = "assignment", move_set = "assignment",
	topic_assignments = "assignment:assignments", assignment_list = "assignment:assignments",
	user_get = "user", user_create = "user", user_grants = "user", user_list = "user:",
	settings_get = "settings_patch", settings_set = "settings_patch",
}

local KINDS = {
	STR = "type: string", BYTES = "type: string, format: byte", JSON = "", BOOL = "type: boolean",
	I64 = "type: integer, format: int64", U64 = "type: integer, minimum: 0", U32 = "type: integer, minimum: 0",
	STR_LIST = "type: array, items: { type: string }", I64_LIST = "type: array, items: { type: integer }",
	STR_MAP = "type: object, additionalProperties: { type: string%s }",
	OFFSETS_MAP = "type: object, additionalProperties: { type: array, items: { type: integer } }",
	RECORD = "allOf: [%s]", RECORD_LIST = "type: array, items: %s", RECORD_MAP = "type: object, additionalProperties: %s",
}

local used, order = {}, {}
-- Notes that the record's schema is needed, and those of its fields.
local function ref(name)
	if not used[name] then
		used[name] = true
		order[#order + 1] = name
		for _, f in ipairs(assert(RECORDS[name], name)) do
			if f.sub then ref(f.sub) end
		end
	end
	return ('{ $ref: "#/components/schemas/%s" }'):format(name)
end

local function body_of(name)
	local record = BODIES[name] or name
	return RECORDS[record] and RECORDS[record].request and ref(record) or "{ type: object }"
end

local function answer_of(name)
	local record, list = (ANSWERS[name] or ""):match("^([%l_]+)(.*)$")
	if not record then return nil end
	if list == "" then return ref(record) end
	local array = ("{ type: array, items: %s }"):format(ref(record))
	return list == ":" and array or ("{ type: object, properties: { %s: %s } }"):format(list:sub(2), array)
end

-- Of a stored record answers leave out what is secret; what is empty may be missing.
local function put_schema(name)
	local fields, required, rows = RECORDS[name], {}, {}
	for _, f in ipairs(fields) do
		local kind = f.kind:gsub("^OPT_", ""):gsub("_PTR$", "")
		if fields.request or not f.flags.SECRET then
			local of = f.sub and ref(f.sub) or f.flags.NULL_VALUES and ", nullable: true" or ""
			local type = assert(KINDS[kind], f.kind):format(of)
			local more = (f.flags.NULLABLE and ", nullable: true" or "") .. (f.flags.SECRET and ", writeOnly: true" or "")
			rows[#rows + 1] = ("%s: { %s }"):format(f.name, (type .. more):gsub("^, ", ""))
			local may_miss = fields.request or f.kind:find("OPT_") or f.flags.OMIT or f.flags.OPTIONAL or f.flags.NULLABLE
			if f.flags.REQUIRED or not may_miss then required[#required + 1] = f.name end
		end
	end
	put(2, "%s:", name)
	put(3, "type: object")
	if fields.request then put(3, "additionalProperties: false") end
	if #required > 0 then put(3, "required: [%s]", table.concat(required, ", ")) end
	put(3, "properties:")
	for _, row in ipairs(rows) do put(4, "%s", row) end
end

-- ---- operations ----

local named = {}

local function put_operation(r)
	local name = r.op:gsub("^SVC_", ""):lower()
	if named[name] then name = name .. "_" .. r.path:match("{(%w+)}$") end -- an operation with two paths
	named[name] = true
	put(2, "%s:", r.verb:lower())
	put(3, "operationId: %s", name)
	put(3, 'summary: "%s"', (name:gsub("_", " ")))
	put(3, 'description: "For %s.%s"', assert(GRANTS[r.grant], r.grant), r.flags.WRITE
		and " Runs on the leader, whichever node is asked." or r.flags.LEADER and " Answered by the leader." or "")
	put(3, "tags: [%s]", r.path:match("^/v1/cluster/(%w+)") or r.path:match("^/v1/(%w+)") or "health")
	if r.grant == "NONE" then put(3, "security: []") end
	put_parameters(r)
	if r.verb ~= "GET" and r.verb ~= "DELETE" then
		put(3, "requestBody:")
		put(4, "content:")
		put(5, "application/json: { schema: %s }", body_of(name))
		if r.flags.LUA then put(5, "text/x-lua: { schema: { type: string } }") end
	end
	put(3, "responses:")
	local answer = answer_of(name)
	put(4, '"2XX":')
	put(5, "description: done")
	if answer then put(5, "content: { application/json: { schema: %s } }", answer) end
	put(4, 'default: { $ref: "#/components/responses/error" }')
end

local function put_paths()
	local paths, by_path = {}, {}
	for _, r in ipairs(routes()) do
		if not by_path[r.path] then
			by_path[r.path] = {}
			paths[#paths + 1] = r.path
		end
		table.insert(by_path[r.path], r)
	end
	put(0, "paths:")
	for _, path in ipairs(paths) do
		put(1, '"%s":', path)
		for _, r in ipairs(by_path[path]) do put_operation(r) end
	end
end

local HEAD = [[
# The HTTP interface of veena, written by `make openapi` from the routing table; the check compares.
openapi: 3.0.3
info:
  title: veena
  version: v1
  license: { name: Apache-2.0 }
servers:
  - url: http://127.0.0.1:7942
security:
  - basic: []
components:
  securitySchemes:
    basic: { type: http, scheme: basic }
  parameters:
    min_index: { name: min_index, in: query, schema: { type: integer },
      description: "wait up to 3 s until this node has applied it" }
    max_age_ms: { name: max_age_ms, in: query, schema: { type: integer },
      description: "503 when what is read may be older" }
    consistency: { name: consistency, in: query, schema: { type: string },
      description: "strong: a majority confirms it first" }
    if_match: { name: If-Match, in: header, schema: { type: string },
      description: "412 when the record has another ETag" }
    idempotency_key: { name: Idempotency-Key, in: header, schema: { type: string },
      description: "a retry gets the first answer" }
  responses:
    error:
      description: refused, or failed
      content:
        application/json:
          schema: { $ref: "#/components/schemas/error" }
  schemas:
    error:
      type: object
      required: [error, code]
      properties:
        error: { type: string, description: "what, where, what to do" }
        field: { type: string }
        outcome: { type: string, enum: [none, unknown], description: "of a write that failed" }
        index: { type: integer }
        code:
          type: string
          enum:]]

put(0, "%s", HEAD)
for status, code in read("src/service/errors.c"):gmatch('{ (%d+), "([%w_]+)"') do put(6, "- %s # %s", code, status) end
local head = out
out = {}
put_paths()
local paths = out
out = head
table.sort(order)
for _, name in ipairs(order) do put_schema(name) end
table.move(paths, 1, #paths, #out + 1, out)
local text = table.concat(out, "\n") .. "\n"

if write then
	local file = assert(io.open(root .. "/contrib/openapi.yaml", "wb"))
	file:write(text)
	file:close()
elseif read("contrib/openapi.yaml") ~= text then
	print("contrib/openapi.yaml:1: not what the routing table says: run `make openapi`")
	os.exit(1)
end
