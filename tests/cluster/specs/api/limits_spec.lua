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
		local titles, row = veena(node, "users list"):match("^(.-)\n(ann.*)")
		assert(#titles < 1000 and #row > 20000, "a wide cell is printed whole, and does not pad the other rows")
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
		local follower = c:follower()
		local function try(count, status) -- JSON escapes each "<" as six bytes, and the response has the list twice.
			local source = "local s = string.rep('<', 60000) return { place = function() end, params = { list = { %s } } }"
			return follower:post("/v1/policies/placement/try",
				{ show_params = true, source = source:format(("s"):rep(count, ",")) }, status)
		end
		assert.equal("too_large", try(12, 413).json.code)
		try(0, 200)
	end)
end)
