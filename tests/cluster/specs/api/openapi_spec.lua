-- The OpenAPI file as a server serves it, its examples, and what the reference says about paging.

local Fleet = require "cluster.fleet"
local examples = require "openapi.examples"
local harness = require "cluster.harness"
local json = require "dkjson"
local release = require "cluster.release"

local FLAGS = { "--own-partitions", "off", "--max-moves", "0", "--dead-after-s", "3600" }

-- These differ between runs or builds, so only their types are compared.
local VARYING = {}
for name in ([[id topic_id parent_id attach_epoch cluster_id decision_id token value build http_addr cluster_addr
	leader_addr at since until created_at created_at_ms updated_at_ms expires_at_ms heartbeat_age_seconds uptime_s
	contact_ms index version move_id match_index commit_index applied_index log_last free total max build_max cluster_min
	format error]]):gmatch("%S+") do
	VARYING[name] = true
end

local function without_varying(value, name)
	if value == json.null then return "null" end
	if type(value) ~= "table" then return VARYING[name] and type(value) or value end
	local copy = {}
	for key, field in pairs(value) do copy[key] = without_varying(field, key) end
	return copy
end

local function comparable(exchange)
	local copy = {}
	for key, value in pairs(exchange) do
		copy[key] = (key == "sent" or key == "received") and without_varying((harness.http.decode(value))) or value
	end
	return copy
end

local function add_brokers(c)
	Fleet.build(c, { settings = { failover_after_s = 600 }, brokers = 3, broker = function(i)
		return { addr = "127.0.0.1:900" .. i, tags = { rack = ("abc"):sub(i, i) }, heartbeats = false }
	end })
end

local function send(node, row, known)
	local method, path, target = examples.parse(row)
	local sent = row[3] and row[3]:gsub("%$([%u_]+)", known)
	local response = sent and node[method:lower()](node, target, sent) or node[method:lower()](node, target)
	known.TOPIC_ID = known.TOPIC_ID or response.json.id
	assert(response.status < 300 or response.json.code == row[1], target .. ": " .. response.body)
	return { name = row[1], method = method, path = path, request = method .. " " .. target, sent = sent,
		status = response.status, received = response.json and (response.body:gsub("\n$", "")) }
end

local KEY_ORDER = { keyorder = { "name", "method", "path", "request", "sent", "status", "received" } }

local function record(node)
	local file <close>, known = assert(io.open(examples.FILE, "w")), {}
	for _, row in ipairs(examples.REQUESTS) do
		-- Secret scanners would report a real token.
		file:write(json.encode(send(node, row, known), KEY_ORDER):gsub("(veena_%x+_)[%w_-]+", "%1SECRET"), "\n")
	end
end

describe("the OpenAPI file", function()
	harness.case("has examples that a server really returns", { nodes = 1, auth = "pw", flags = FLAGS }, function(c)
		local node, known = c:leader(), {}
		add_brokers(c)
		if os.getenv("REWRITE") then record(node) return end
		local recorded = examples.read()
		assert.equal(#examples.REQUESTS, #recorded)
		for i, row in ipairs(examples.REQUESTS) do
			local function check()
				assert.same(comparable(recorded[i]), comparable(send(node, row, known)))
				return true
			end
			-- Some totals are counted in the background.
			if recorded[i].method == "GET" then harness.eventually(5000, row[2], check) else check() end
		end
	end)

	harness.case("is served to any user", { nodes = 1, auth = "pw" }, function(c)
		local response = c:leader():get("/openapi.yaml", 200)
		assert.equal("application/yaml", response.headers["content-type"])
		assert(response.body == harness.read("contrib/openapi.yaml"), "the served file differs")
		c:leader():get("/ui/openapi.yaml", 404)
	end)

	local title = "generates a TypeScript client that compiles and runs #extended"
	if not os.execute("test -d tests/node_modules") then return pending(title .. " (run npm ci --prefix tests)") end
	harness.case(title, { nodes = 1, auth = "pw" }, function(c)
		local port, sh = c:leader().http_port, require "cluster.shell"(c)
		sh:ok("ln -s $OLDPWD/tests/node_modules . && cp $OLDPWD/tests/openapi/client.mts . && "
			.. "node_modules/.bin/openapi-typescript $OLDPWD/contrib/openapi.yaml -o api.ts && "
			.. "node_modules/typescript-7/bin/tsc --noEmit --strict --skipLibCheck --module nodenext client.mts")
		assert.same({ status = "alive", labels = 0, partitions = 4, replicas = 2, more = true, holds = true, would = true,
			code = "bad_field" }, (json.decode(sh:ok(("node client.mts http://127.0.0.1:%d admin:pw"):format(port)))))
	end)

	harness.case("has the server's routes, request fields and bounds #extended", { nodes = 2, auth = "pw" }, function(c)
		-- The yaml command parses its input in chunks, and can fail where one ends.
		local leader, api = c:leader(), json.decode(release.run("%s", [[node -p 'JSON.stringify(
			require("./tests/node_modules/yaml").parse(fs.readFileSync("contrib/openapi.yaml", "utf8")))']]))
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

	it("does not validate a response with a wrong, missing or undeclared part #extended", function()
		local out = release.run("! echo '%s' | node tests/openapi/validate.mjs /dev/stdin", json.encode {
			{ request = "POST /v1/cluster/snapshot", status = 200, headers = { ["content-type"] = "application/json" } },
			"", (require("mime").b64('{"index":"1","bytes":1,"extra":1}')),
		})
		for _, problem in ipairs { "/index must be integer", "property 'node'", "properties extra", "header X-Veena-Node" } do
			assert.matches(problem, out, 1, true)
		end
	end)
end)

describe("the reference on paging", function()
	it("names exactly the lists that take `limit`, each with its parameter", function()
		local documented, actual = {}, {}
		for lists, parameter in harness.read("docs/reference/http-api.md"):gmatch("\n| (`/v1/[^|]*)| `([%l_]+)` |") do
			for path in lists:gmatch("`(.-)`") do documented[path] = parameter end
		end
		for route, text in pairs(require("docs.page").operations()) do
			local function takes(name) return text:match("%- {? ?name: (" .. name .. ")[,\n]") end
			local path = route:match("^GET (.*)")
			if path and takes("limit") then actual[path] = takes("page_token") or takes("first") or takes("since") or "none" end
		end
		assert.is_not_nil(next(actual))
		assert.same(actual, documented)
	end)

	harness.case("says how each list continues and ends", { nodes = 1, flags = FLAGS }, function(c)
		local node = c:leader()
		local function get(target) return node:get(target, 200).json end
		add_brokers(c)
		node:patch("/v1/cluster/members/b3", { placeable = false }, 200)
		node:post("/v1/topics", { name = "t", partitions = 101 }, 201)
		node:patch("/v1/cluster/members/b3", { placeable = true }, 200)
		local page = get("/v1/assignments")
		assert.equal(100, #page.assignments)
		assert.equal("", get("/v1/assignments?page_token=" .. page.next_page_token).next_page_token)
		assert.equal(101, #get("/v1/topics/t/assignments").assignments)
		assert.equal(1, #get("/v1/topics/t/stats?first=100&limit=50").partitions)
		assert.equal(0, #get("/v1/why/topics/t?first=101&limit=101").partitions)
		for p = 0, 1 do node:post("/v1/topics/t/partitions/" .. p .. "/move", { target = "b3" }, 202) end
		page = get("/v1/cluster/moves?limit=1&page_token=" .. get("/v1/cluster/moves?limit=1").next_page_token)
		assert.same({ 1, 1 }, { #page.moves, page.moves[1].partition })
		assert.is_nil(page.next_page_token)
		assert.equal(1, get("/v1/log?since=0&limit=1").next_since)
		assert.is_nil(get("/v1/log?since=0").next_since)
		page = get("/v1/log?limit=1")
		assert.equal(page.first_index, page.entries[1].index)
		local decision = get("/v1/decisions?kind=placement&limit=1").decisions[1]
		assert.equal(decision.id, get("/v1/decisions?kind=placement&since=" .. decision.index).decisions[1].id)
		node:get("/v1/cluster/members?limit=1", 400)
	end)
end)
