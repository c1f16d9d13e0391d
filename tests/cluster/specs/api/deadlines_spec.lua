-- Deadlines and expiry: wall clocks that jump, disks that hang, and retries under an Idempotency-Key.

local harness = require "cluster.harness"

local YEAR_S = 365 * 86400

local function key(name, headers)
	headers = headers or {}
	headers["Idempotency-Key"] = name
	return headers
end

local function pause_of(node, kind)
	for _, pause in ipairs(node:status().paused) do
		if pause.kind == kind then return pause end
	end
end

local function has_alarm(node, code)
	for _, alarm in ipairs(node:status().alarms) do
		if alarm.code == code then return true end
	end
	return false
end

describe("a wall clock that jumps", function()
	harness.case("changes no pause or idempotency key, and raises an alarm", { faults = true }, function(c)
		local first, other = c:leader(), c:follower()
		first:post("/v1/control/rebalance/pause", { reason = "long", for_s = 3600 }, 200)
		first:post("/v1/topics", { name = "kept" }, 201, key("k"))
		local function check_nothing_expired(node, name, clock_s)
			node:post("/v1/topics", { name = name }, 201, key(name)) -- also purges expired keys
			node:post("/v1/topics", { name = "kept" }, 201, key("k"))
			assert.near(os.time() + clock_s + 3600, pause_of(node, "rebalance")["until"], 120)
		end

		first:faults { clock_s = YEAR_S }
		check_nothing_expired(first, "ahead", YEAR_S)
		harness.eventually(5000, "both report the skew", function()
			return has_alarm(first, "clock_skew") and has_alarm(other, "clock_skew")
		end)

		first:post("/v1/control/placement/pause", { reason = "short", for_s = 1 }, 200)
		first:faults { clock_s = -YEAR_S }
		check_nothing_expired(first, "behind", -YEAR_S)
		harness.eventually(3000, "the short pause ends", function() return not pause_of(other, "placement") end)

		first:stop()
		check_nothing_expired(c:leader(), "corrected", 0)
		c:settle()
	end)
end)

describe("followers that cannot append", function()
	harness.case("are not ready or fresh, and writes time out", { faults = true }, function(c)
		local leader, stuck = c:leader(), c:follower()
		stuck:faults { sync = "h" }
		leader:post("/v1/topics", { name = "committed" }, 201)
		for _, node in ipairs(c.nodes) do
			if node ~= leader then node:faults { sync = "h" } end
		end
		local r = assert(harness.http.request(leader.http_port, "POST", "/v1/topics", { name = "late" }, key("k"), 40))
		assert.same({ 503, "outcome_unknown" }, { r.status, r.json.code })

		assert.matches("cannot append", stuck:get("/readyz", 503).body)
		assert.equal("stale", stuck:get("/v1/topics/committed?max_age_ms=3000", 503).json.code)
		assert.equal("stale", stuck:get("/v1/watch", 503).json.code)

		for _, node in ipairs(c.nodes) do node:faults {} end
		c:settle()
		stuck:wait_ready():post("/v1/topics", { name = "late" }, 201, key("k"))
	end)
end)

describe("a retry under an Idempotency-Key", function()
	harness.case("never does what the first attempt refused", { auth = "correct horse" }, function(c)
		local node = c:follower()
		local function as_guest(name) return key(name, harness.as("guest:guest password")) end
		local missing = node:delete("/v1/topics/a", 404, key("delete"))
		node:post("/v1/topics", { name = "a" }, 201)
		node:post("/v1/topics", { name = "b" }, 201)
		node:post("/v1/topics", { name = "b" }, 409, key("create"))
		node:delete("/v1/topics/b", 204)
		node:post("/v1/users", { username = "guest", password = "guest password" }, 201)
		for _ = 1, 2 do node:post("/v1/topics", { name = "c" }, 403, as_guest("forbidden")) end
		node:put("/v1/users/guest/grants", { grants = { { action = "admin" } } }, 200)

		c:leader():stop()
		c:leader()
		local again = node:delete("/v1/topics/a", 404, key("delete"))
		assert.same({ missing.body, "true" }, { again.body, again.headers["idempotency-replayed"] })
		node:post("/v1/topics", { name = "b" }, 409, key("create"))
		node:post("/v1/topics", { name = "c" }, 403, as_guest("forbidden"))
		assert.same({ "a" }, node:topic_names())
		node:post("/v1/topics", { name = "c" }, 201, as_guest("new"))
	end)
end)
