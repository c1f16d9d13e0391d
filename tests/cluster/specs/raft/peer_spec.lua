-- Who speaks to the port between nodes without belonging there: recorded, reflected, forged and broken hellos against a
-- real cluster with a secret on plain links. Each is refused with its reason, and the cluster does not notice.

local harness = require "cluster.harness"
local http = harness.http

local SECRET = "only the nodes of this test know it" -- the harness's

-- src/net/hello.h, src/net/link.h
local HELLO, REPLY, PROOF, WELCOME, REFUSED = 0xff01, 0xff02, 0xff03, 0xff04, 0xff05
local WHY = { format = 1, version = 2, cluster = 3, self = 4, purpose = 5, no_secret = 6, proof = 8 }

local function frame(type, body, length) return string.pack("<I4I2I2", length or #body, type, 0) .. body end

-- A hello as a dialler's. `with`: what it says instead of the truth.
local function hello(with)
	local h = { version = 1, purpose = 1, flags = 2, cluster = 0, incarnation = 4711, name = "stranger",
		addr = "127.0.0.1:1", nonce = ("n"):rep(32) }
	for key, value in pairs(with or {}) do h[key] = value end
	return string.pack("<I4I2BBI8I8", 0x636e6576, h.version, h.purpose, h.flags, h.cluster, h.incarnation) .. h.nonce
		.. string.pack("<I4s1s2", 169, h.name, h.addr)
end

local function proof(secret, side, first, second)
	local path = os.tmpname()
	local file = assert(io.open(path, "wb"))
	assert(file:write("veena hello 1\0", side, string.pack("<s2s2", first, second)))
	file:close()
	local pipe = assert(io.popen(("openssl dgst -sha256 -mac HMAC -macopt hexkey:%s -binary %s"):format(
		secret:gsub(".", function(c) return ("%02x"):format(c:byte()) end), path)))
	local bytes = pipe:read("a")
	pipe:close()
	os.remove(path)
	return bytes
end

-- Type and body of the next frame; nil when the node closed.
local function receive(conn)
	local head = conn.sock:receive(8)
	if not head then return nil end
	local length, type = string.unpack("<I4I2", head)
	return type, length > 0 and assert(conn.sock:receive(length)) or ""
end

-- Says hello and proves it; the bytes of that, and the node's own hello. Nothing when the node hung up on the way.
local function greet(conn, with, secret)
	local mine = hello(with)
	conn:send(frame(HELLO, mine))
	local _, theirs = receive(conn)
	if not theirs then return end
	local answer = frame(PROOF, proof(secret or SECRET, "D", mine, theirs))
	conn:send(answer)
	return frame(HELLO, mine) .. answer, theirs
end

local TRIES = 5

-- What the node says to the words of `talk` in the end: its frame's type, with the number of a refusal. It gives each
-- three seconds and hangs up without a word then: on a machine that stood still the same is said again.
local function answer_to(node, talk, may_be_silent)
	for _ = 1, TRIES do
		local conn = assert(http.connect(node.cluster_port, 30))
		local first, second = talk(conn)
		local type, body = receive(conn)
		local why = type == REFUSED and string.unpack("<I2", body) or nil
		if type ~= WELCOME then assert(not receive(conn), "it goes on") end
		conn:close()
		if type or may_be_silent then return type, why, first, second end
	end
end

describe("the port between nodes", function()
	harness.case("takes nobody who cannot prove to belong", { auth = "correct horse" }, function(c)
		local node = c:leader()
		local count, own = #node:get("/v1/cluster/servers", 200).json, tonumber(node:status().cluster_id, 16)

		local function is_refused(what, why, talk)
			local type, said = answer_to(node, talk)
			assert.equal(REFUSED, type, what)
			assert.equal(why, said, what)
		end

		-- Who knows the secret is let in: all below is refused for what it is, not for a mistake made here.
		local type, _, recorded, theirs = answer_to(node, function(conn) return greet(conn) end)
		assert.equal(WELCOME, type)

		-- The same words once more; a proof by another secret; the node's own hello, back under its name and as it was.
		is_refused("replayed", WHY.proof, function(conn)
			conn:send(recorded)
			receive(conn)
		end)
		is_refused("guessed", WHY.proof, function(conn) greet(conn, {}, "a guess that is long enough for one") end)
		is_refused("reflected", WHY.self, function(conn) conn:send(frame(HELLO, theirs)) end)
		is_refused("reflected as it was", WHY.format, function(conn) conn:send(frame(REPLY, theirs)) end)

		for what, case in pairs {
			["another cluster"] = { WHY.cluster, hello { cluster = own ~ 1 } },
			["another version"] = { WHY.version, hello { version = 2 } },
			["an older version"] = { WHY.version, hello { version = 0 } },
			["an unknown purpose"] = { WHY.purpose, hello { purpose = 3 } },
			["no secret"] = { WHY.no_secret, hello { flags = 0 } },
			["a name that breaks the log"] = { WHY.format, hello { name = "a\nlevel=error" } },
			["a name that is longer than it"] = { WHY.format, hello():sub(1, 62) },
		} do
			is_refused(what, case[1], function(conn) conn:send(frame(HELLO, case[2])) end)
		end

		-- A later release may append fields to its hello. It must still prove that it knows the secret.
		is_refused("a longer hello without a proof", WHY.format, function(conn)
			conn:send(frame(HELLO, hello() .. "x"))
			assert.equal(REPLY, (receive(conn)))
			conn:send(frame(1, "\144"))
		end)

		-- No frame counts before the hello, none may be large, and a part of one is none.
		is_refused("a vote first", WHY.format, function(conn) conn:send(frame(1, "\144")) end)
		is_refused("a proof first", WHY.format, function(conn) conn:send(frame(PROOF, ("p"):rep(32))) end)
		for what, bytes in pairs {
			["a frame of 4 GiB"] = frame(HELLO, "", 0xffffffff),
			["a hello over its bound"] = frame(HELLO, "", 513),
			["half a hello"] = frame(HELLO, hello()):sub(1, 40),
			["HTTP"] = "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
			["TLS"] = "\22\3\1\2\0\1\0\1\252\3\3" .. ("x"):rep(100),
		} do
			assert.is_nil(answer_to(node, function(conn)
				conn:send(bytes)
				conn.sock:shutdown("send")
			end, true), what)
		end

		-- Who knows the secret and takes a server's name is not that server: it has another incarnation. What it says as a
		-- peer is looked at before it is believed, and it has no clients.
		local follower = c:follower().id
		assert.equal(WELCOME, (answer_to(node, function(conn)
			greet(conn, { name = follower, cluster = own })
			conn:send(frame(1, "\221\255\255\255\255") .. frame(4, "\144") .. frame(77, "x"))
		end)))
		assert.equal(WELCOME, (answer_to(node, function(conn)
			greet(conn, { name = follower, cluster = own, purpose = 2 })
		end)))
		node:wait_said("not a server of this cluster")

		-- Nobody noticed.
		c:leader():post("/v1/topics", { name = "after", partitions = 3 }, 201)
		c:settle()
		assert.equal(count, #c:leader():get("/v1/cluster/servers", 200).json)
		assert.is_nil(node:log():find("\nlevel=error", 1, true))
	end)
end)
