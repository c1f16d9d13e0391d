-- Conditional requests (RFC 9110) and the rarer forms of a request (RFC 9112), through a follower.
local harness = require "cluster.harness"
local http = harness.http

local function raw(node, bytes, method)
	local conn = assert(http.connect(node.http_port))
	assert(conn:send(bytes))
	return assert(conn:receive(method)), conn
end

local function reads(node)
	for _, path in ipairs { "/v1/topics", "/v1/topics/t", "/v1/topics/t/routes", "/v1/policies/placement" } do
		local tag = node:get(path, 200).headers.etag
		assert.equal(tag, node:get(path, 304, { ["If-None-Match"] = "W/" .. tag }).headers.etag)
		node:get(path, 200, { ["If-Match"] = '"x", ' .. tag })
		node:get(path, 412, { ["If-Match"] = "W/" .. tag })
		node:get(path, 412, { ["If-Match"] = '"x"', ["If-None-Match"] = tag })
		node:get(path, 200, { ["If-Modified-Since"] = "Fri, 01 Jan 2100 00:00:00 GMT", Range = "bytes=0-1" })
		assert.equal(304,
			raw(node, ('GET %s HTTP/1.0\r\nIf-None-Match: %s\r\nif-none-match: "x"\r\n\r\n'):format(path, tag)).status)
	end
	for _, untagged in ipairs { "/v1/status", "/v1/settings" } do
		node:get(untagged, 200, { ["If-None-Match"] = '""', ["If-Match"] = "*" })
		node:get(untagged, 304, { ["If-None-Match"] = "*" })
		node:get(untagged, 412, { ["If-Match"] = '""' })
	end
end

local function writes(node)
	local tag = node:get("/v1/topics/t", 200).headers.etag
	node:delete("/v1/topics/t", 412, { ["If-Match"] = "W/" .. tag })
	node:delete("/v1/topics/t", 412, { ["If-None-Match"] = "W/" .. tag })
	node:patch("/v1/cluster/members/n1", { placeable = false }, 412, { ["If-None-Match"] = "*" })
	node:delete("/v1/topics/t", 204, { ["If-Match"] = tag, ["If-None-Match"] = '"x"' })
end

local function forms(node)
	local r, conn = raw(node, "POST /v1/barrier HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n"
		.. "Connection: Upgrade\r\nUpgrade: TLS/1.2\r\nTransfer-Encoding: chunked\r\n\r\n"
		.. "2\r\n{}\r\n0\r\nChecksum: x\r\nContent-Length: 5\r\n\r\n")
	assert.equal(200, r.status)
	assert.equal(200, conn:request("GET", "/healthz").status)
	assert.matches("text/html", raw(node, "GET http://a HTTP/1.0\r\n\r\n").headers["content-type"])
	assert.equal("bad_parameter", raw(node, "GET http://a?x=/healthz HTTP/1.0\r\n\r\n").json.code)
	r, conn = raw(node, "HEAD / HTTP/1.1\r\n\r\n", "HEAD")
	assert.equal(400, r.status)
	assert(conn:is_closed(), "a refused HEAD has no body")
end

harness.case("preconditions and request forms follow the RFCs", { nodes = 2, steady = true }, function(c)
	local node = c:follower()
	harness.eventually(5000, "both servers are members", function()
		return node:get("/v1/cluster/members/n1", 200) and node:get("/v1/cluster/members/n2", 200)
	end)
	node:post("/v1/topics", { name = "t", partitions = 4 }, 201)
	reads(node)
	writes(node)
	forms(node)
end)
