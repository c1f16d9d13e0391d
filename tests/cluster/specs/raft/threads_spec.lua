-- What several threads of a daemon write and read, all of it at once: CI runs this on one that is built for
-- the thread sanitizer and ends at the first race. Who has ended answers nobody and does not stop in order.

local harness = require "cluster.harness"
local http = harness.http

local WAVES = harness.scaled(15, 100)
local CONNECTIONS = 30 -- over all nodes
local LUA = { ["Content-Type"] = "text/x-lua" }
local PLACEMENT = "return { place = function(c, _, ps) local o, m = {}, c:members{ status = 'alive' } "
	.. "for i, p in ipairs(ps) do o[p] = m[i %% #m + 1].id end return o end } -- %d"

-- The requests that are under way together. Where placement is paused the sweep has something to do in the next wave.
local function wave(n)
	local last = n - 1
	local all = {
		{ "POST", "/v1/control/placement/" .. (n % 2 == 1 and "pause" or "resume"), { reason = "a test" } },
		{ "PUT", "/v1/policies/placement", PLACEMENT:format(n), LUA },
		{ "POST", "/v1/policies/rebalance/try", {} },
		{ "PATCH", "/v1/settings", { max_moves = n } },
		{ "POST", "/v1/cluster/members", { id = "b" .. n, addr = "127.0.0.1:9092" } },
		{ "POST", "/v1/users", { username = "u" .. n, password = "a long password", grants = {} } },
		{ "POST", "/v1/topics", { name = "copies" .. n, partitions = 6, replicas = 2 } },
		{ "PATCH", "/v1/topics/t" .. last .. "-1", { retention_ms = 3600000 + n, labels = { n = tostring(n) } } },
		{ "PUT", "/v1/topics/t" .. last .. "-2/schema/1", { type = "object" } },
		{ "DELETE", "/v1/topics/t" .. last .. "-3" },
		{ "GET", "/v1/topics?consistency=strong" },
		{ "GET", "/v1/confirm/topics/t" .. last .. "-1" },
	}
	for _, path in ipairs { "topics", "assignments", "status", "decisions", "log", "policies", "cluster/members",
		"cluster/servers", "cluster/backup", "why/topics/copies" .. last } do
		all[#all + 1] = { "GET", "/v1/" .. path }
	end
	all[#all + 1] = { "GET", "/metrics" }
	for k = 1, CONNECTIONS - #all do
		all[#all + 1] = { "POST", "/v1/topics", { name = "t" .. n .. "-" .. k, partitions = 6 } }
	end
	return all
end

describe("threads", function()
	harness.case("share what they share in order", { auth = "open sesame", flags = { "--http-threads", "3" } }, function(c)
		local conns, watchers, done = {}, {}, {}
		local function connect(i) return assert(http.connect(c.nodes[i % 3 + 1].http_port, 60)) end
		for i = 1, CONNECTIONS do conns[i] = connect(i) end
		for i = 1, 3 do
			watchers[i] = connect(i)
			assert(watchers[i]:send(http.format("GET", "/v1/watch?initial=true", nil, c:with_credentials())))
		end
		local transfers = 0
		for n = 1, WAVES do
			local requests = wave(n)
			for i, r in ipairs(requests) do
				assert(conns[i]:send(http.format(r[1], r[2], r[3], c:with_credentials(r[4]))))
			end
			for i, r in ipairs(requests) do
				local answer = assert(conns[i]:receive(r[1]))
				-- A slow node may be unable to; but it must have understood.
				assert(answer.status < 400 or answer.status >= 500 or answer.status == 404 or answer.status == 409,
					("%s %s: %d %s"):format(r[1], r[2], answer.status, answer.body))
				done[i] = done[i] or answer.status < 300
				if answer.headers.connection == "close" then conns[i] = connect(i) end
			end
			table.insert(conns, 1, table.remove(conns)) -- each thread gets a bit of everything
			if n % 3 == 0 then
				-- An empty table would be sent as a list. A transfer between slow nodes can time out.
				local answer = c:leader():post("/v1/cluster/leader", "{}")
				if answer.status == 200 then transfers = transfers + 1 end
			end
		end
		assert(transfers > 0, "the leadership was never transferred")
		for i, r in ipairs(wave(WAVES)) do assert(done[i], r[1] .. " " .. r[2] .. " never succeeded") end
		c:settle()
		for _, node in ipairs(c.nodes) do node:stop() end
	end)
end)
