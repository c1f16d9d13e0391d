-- Uses contrib/openapi.yaml as a client would. CI also validates other tests' responses against it.

local harness = require "cluster.harness"
local http = harness.http

local BIN, PASSWORD = "tests/node_modules/.bin/", "correct horse"

local function run(command)
	local pipe = assert(io.popen("{ " .. command .. "; } 2>&1"))
	return pipe:read("a"), pipe:close() == true
end

local function json_of(command)
	local out, ok = run(command)
	return assert(ok and http.decode(out), out)
end

describe("openapi.yaml", function()
	if not os.execute("test -x " .. BIN .. "tsc") then
		pending("needs the npm tools: npm ci --prefix tests")
		return
	end

	harness.case("generates a TypeScript client that compiles and runs", { nodes = 1, auth = PASSWORD }, function(c)
		local node = c:leader()
		local out, ok = run(table.concat({
			"ln -s $PWD/tests/node_modules DIR",
			"cp tests/openapi/client.mts DIR",
			BIN .. "openapi-typescript contrib/openapi.yaml -o DIR/api.ts",
			BIN .. "tsc --strict --skipLibCheck --target es2022 --module nodenext DIR/client.mts",
		}, " && "):gsub("DIR", c.dir))
		assert(ok, out)
		assert.same({ status = "alive", labels = 0, partitions = 4, replicas = 2, more = true, holds = true, would = true,
			code = "bad_field" },
			json_of(("node %s/client.mjs http://127.0.0.1:%d 'admin:%s'"):format(c.dir, node.http_port, PASSWORD)))
	end)

	harness.case("has the server's routes, request fields and bounds", { nodes = 2, auth = PASSWORD }, function(c)
		-- The yaml command parses its input in chunks, and can fail where one ends.
		local leader, api = c:leader(), json_of([[node -p 'JSON.stringify(require("./tests/node_modules/yaml")
			.parse(fs.readFileSync("contrib/openapi.yaml", "utf8")))']])
		local node = c.nodes[1] == leader and c.nodes[2] or c.nodes[1]
		local arguments, fields = { partition = "0", version = "1", kind = "placement" }, 0
		local function rejects(method, path, body, field)
			local r = node[method](node, path, body, 400, { ["X-Veena-Session"] = "id:0123456789abcdef" })
			assert.same({ "bad_field", field }, { r.json.code, r.json.field }, path)
			fields = fields + 1
		end
		node:post("/v1/topics", { name = "topic", schema = { type = "object" } }, 201)
		for template, methods in pairs(api.paths) do
			local path = template:gsub("{([%l_]+)}", function(name) return arguments[name] or name end)
			for method, op in pairs(methods) do
				if op.requestBody and op.operationId ~= "policy_try" then
					local schema = api.components.schemas[op.requestBody.content["application/json"].schema["$ref"]:match("[^/]+$")]
					for name, field in pairs(schema.properties or {}) do
						if field.type then rejects(method, path, { [name] = field.type == "string" and 1 or "x" }, name) end
					end
				elseif method == "get" and not op.responses["200"].content["text/event-stream"] then
					local r = node:get(path)
					assert.not_equal("no_such_path", r.json and r.json.code)
					assert(r.status ~= 200 or op.responses["200"].content[(r.headers["content-type"] or ""):match("[^;]*")], path)
				end
			end
		end
		for schema, request in pairs { topic_create = { "post", "/v1/topics", "new" },
			settings_patch = { "patch", "/v1/settings" } } do
			for name, field in pairs(api.components.schemas[schema].properties) do
				for _, value in pairs { field.minimum and field.minimum - 1, field.maximum and field.maximum + 1 } do
					rejects(request[1], request[2], { name = request[3], [name] = value }, name)
				end
			end
		end
		assert(fields > 100, "fields were skipped")
	end)

	it("does not validate a response with a wrong, missing or undeclared part", function()
		local out, ok = run(("echo '%s' | node tests/openapi/validate.mjs /dev/stdin"):format(http.encode {
			request = "POST /v1/cluster/snapshot", status = 200, body = '{"index":"1","bytes":1,"extra":1}',
			headers = { ["content-type"] = "application/json" },
		}))
		assert.is_false(ok)
		for _, problem in ipairs { "/index must be integer", "property 'node'", "properties extra", "header X-Veena-Node" } do
			assert.matches(problem, out, 1, true)
		end
	end)
end)
