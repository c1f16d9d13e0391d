-- Lists in requests are bounded, and the largest values that the server accepts can be read back.
local harness = require "cluster.harness"

local VEENA = os.getenv("VEENA") or "build/veena"
local ALONE = { nodes = 1, alone = true }

local function list(item, count) return "[" .. item:rep(count, ",") .. "]" end

local function veena(node, words)
	local pipe = assert(io.popen(("%s --url 127.0.0.1:%d %s 2>&1 </dev/null"):format(VEENA, node.http_port, words)))
	local out = pipe:read("a")
	assert(pipe:close(), ("veena %s: %s"):format(words, out:sub(-300)))
	return out
end

describe("limits", function()
	harness.case("bound every list", ALONE, function(c)
		local node = c.nodes[1]
		node:post("/v1/users", { username = "ann", password = "pw" }, 201)
		for _, case in ipairs {
			{ node.put, "/v1/users/ann/grants", '{"grants":%s}', '{"action":"observe"}', 10000, 200 },
			{ node.put, "/v1/users/ann/grants", '{"grants":[{"action":"create","patterns":%s}]}', '"a"', 10000, 200 },
			{ node.post, "/v1/cluster/members", '{"id":"b","addr":"127.0.0.1:1","features":%s}', '"x"', 64, 201 },
			{ node.post, "/v1/policies/placement/try", '{"show_params":true,"partitions":%s}', "0", 4096, 200 },
			{ node.post, "/v1/policies/placement/try", '{"show_params":true,"simulate":{"fail":%s}}', '"b"', 1000, 200 },
		} do
			local method, path, body, item, max, status = table.unpack(case)
			assert.matches("at most " .. max, method(node, path, body:format(list(item, max + 1)), 400).json.error)
			method(node, path, body:format(list(item, max)), status)
		end
		assert.matches("ann", veena(node, "users list"))
	end)

	harness.case("let every command read back an extreme schema", ALONE, function(c)
		local node = c.nodes[1]
		node:put("/v1/policies/admission", { source = "return { admit = function() return true end }" }, 200)
		local schemas = {
			deep = ('{"not":'):rep(63) .. "{}" .. ("}"):rep(63),
			numbers = '{"enum":[1e400,18446744073709551617,0.10000000000000000001,1.' .. ("0"):rep(300) .. "1]}",
		}
		for name, schema in pairs(schemas) do
			node:post("/v1/topics", ('{"name":"%s","schema":%s}'):format(name, schema), 201)
			for _, words in ipairs { "topics get ", "schemas list ", "schemas get ", "why ", "log topic " } do
				veena(node, words .. name)
				veena(node, "--json " .. words .. name)
			end
			for _, words in ipairs { "schemas get " .. name, "--json topics get " .. name, "dump" } do
				assert(veena(node, words):gsub("%s", ""):find(schema, 1, true), words .. " changes the schema")
			end
		end
	end)

	harness.case("keep the largest integer in an idempotent replay", ALONE, function(c)
		for _ = 1, 2 do
			assert.matches('"retention_ms":' .. math.maxinteger, c.nodes[1]:post("/v1/topics",
				('{"name":"t","retention_ms":%d}'):format(math.maxinteger), 201, { ["Idempotency-Key"] = "k" }).body)
		end
	end)

	harness.case("refuse to forward a response that exceeds a frame", { nodes = 2 }, function(c)
		local leader, follower, labels = c:leader(), c:follower(), {}
		for i = 1, 32 do labels[i] = ('"k%d":"%s"'):format(i, ("<"):rep(256)) end -- six bytes each when escaped
		local conn = assert(harness.http.connect(leader.http_port))
		for i = 1, 175 do
			conn:send(harness.http.format("POST", "/v1/topics",
				('{"name":"t%d","labels":{%s}}'):format(i, table.concat(labels, ","))))
			local r = conn:receive("HEAD") -- Decoding the bodies would take most of the test's time.
			assert.equal(201, r.status)
			assert(conn.sock:receive(tonumber(r.headers["content-length"])))
		end
		assert.equal("too_large", follower:get("/v1/topics?limit=1000&consistency=leader", 413).json.code)
		follower:get("/v1/topics?limit=1&consistency=leader", 200)
		assert.matches("t175", veena(follower, "topics list"))
	end)
end)
