-- A command leaves a server that is not current. If none is, it prints what it has, and warns.

local harness = require "cluster.harness"
local release = require "cluster.release"
local shell = require "cluster.shell"

local CLUSTER = { faults = true, flags = { "--min-voters", "2" } }
-- An election on a busy machine would make the healthy servers stale for a moment too.
local STEADY = { faults = true, steady = true, flags = CLUSTER.flags }
local WARNING = "warning: found no server that is up to date"
local READS = { "veena topics", "veena --json topics get late", "veena dump", "veena -e 'print(topic\"late\".name)'",
	"(timeout 5 veena watch --initial topics || true) | grep -m1 late" }

local function url_of(node) return "http://127.0.0.1:" .. node.http_port end

-- A shell whose first URL is `first`.
local function shell_from(c, first)
	local urls = { url_of(first) }
	for _, node in ipairs(c.nodes) do
		if node ~= first then table.insert(urls, url_of(node)) end
	end
	local sh = shell(c)
	sh.variables = sh.variables .. " VEENA_URL=" .. table.concat(urls, ",")
	return sh
end

local function wait_for_header(node, what, is_wanted)
	harness.eventually(30000, what, function()
		return is_wanted(node:get("/v1/topics", 200, { ["X-Veena-Client"] = "test" }).headers)
	end)
end

local function check_reads_move_on(c, stale, leader)
	leader:post("/v1/topics", { name = "late", partitions = 1, replicas = 1 }, 201)
	wait_for_header(stale, "the server knows that it is stale", function(h) return h["x-veena-stale"] end)
	stale:get("/v1/topics/late", 404)
	local sh = shell_from(c, stale)
	for _, line in ipairs(READS) do assert.not_matches("warning", sh:ok(line, "late")) end
	assert.matches(stale.id, sh:ok("veena --json status"):match('"id":"(%w+)"'), 1, true)
end

describe("a read", function()
	harness.case("leaves a removed server", STEADY, function(c)
		local leader, removed = c:leader(), c:follower()
		leader:delete("/v1/cluster/servers/" .. removed.id, 204)
		removed:wait_said("node.removed")
		harness.eventually(5000, "the server is not ready", function() return removed:get("/readyz").status == 503 end)
		for _, path in ipairs { "/readyz", "/v1/topics", "/v1/cluster/backup", "/v1/watch?initial=true&allow_stale=true" } do
			assert.matches("was removed", removed:get(path, 503).json.error)
		end
		leader:post("/v1/topics", { name = "late", partitions = 1, replicas = 1 }, 201)
		local sh = shell_from(c, removed)
		for _, line in ipairs(READS) do assert.not_matches("warning", sh:ok(line, "late")) end
		assert.matches(removed.id, sh:ok("veena --json status"):match('"id":"(%w+)"'), 1, true)
	end)

	harness.case("leaves an isolated server", STEADY, function(c)
		local leader, isolated = c:leader(), c:follower()
		c:isolate(isolated, true)
		check_reads_move_on(c, isolated, leader)
	end)

	harness.case("leaves a server whose disk hangs, although it hears the leader", STEADY, function(c)
		local leader, hung = c:leader(), c:follower()
		hung:faults { sync = "h" }
		leader:post("/v1/topics", { name = "first", partitions = 1, replicas = 1 }, 201)
		check_reads_move_on(c, hung, leader)
		hung:faults {}
	end)

	harness.case("takes one request on a healthy server", { nodes = 3, steady = true }, function(c)
		c:settle()
		local function count_requests()
			local count = 0
			for _, node in ipairs(c.nodes) do
				for n in node:get("/metrics", 200).body:gmatch('\nveena_http_requests_total{[^}]*"/v1/[^\n]* (%d+)') do
					count = count + tonumber(n)
				end
			end
			return count
		end
		local sh = shell_from(c, c:follower())
		local before = count_requests()
		assert.not_matches("warning", sh:ok("veena --json topics && veena dump"))
		assert.equal(before + 2, count_requests())
	end)

	harness.case("warns without a quorum, and prints the newest data as usual", CLUSTER, function(c)
		local leader, behind = c:leader(), c:follower()
		c:isolate(behind, true)
		leader:post("/v1/topics", { name = "late", partitions = 1, replicas = 1 }, 201)
		local sh = shell_from(c, behind)
		local alone = "export VEENA_URL=" .. url_of(leader) .. "; "
		local usual = sh:ok(alone .. "veena dump")
		for _, node in ipairs(c.nodes) do
			if node ~= leader and node ~= behind then node:kill() end
		end
		local function check_warnings(prefix)
			for i = 1, 4 do
				local errors = sh:ok(prefix .. READS[i] .. " 2>errors | grep late >/dev/null && cat errors", WARNING)
				assert.matches(url_of(leader), errors, 1, true)
			end
			assert.equal(usual, sh:ok(prefix .. "veena dump 2>/dev/null"))
		end
		wait_for_header(leader, "the leader steps down", function(h) return h["x-veena-leader"] == "" end)
		check_warnings("")
		harness.eventually(30000, "watches are refused", function()
			return tonumber(leader:get("/v1/topics").headers["x-veena-contact-ms"]) > 5500
		end)
		check_warnings("")
		check_warnings(alone)
		assert.equal(1, select(2, sh:ok("veena topics get late"):gsub(WARNING, "")))
		sh:exits(1, "veena topics get missing", WARNING)
	end)
end)

describe("a login that a stale server does not know", function()
	harness.case("is tried at the other servers, by a write and a backup too",
		{ faults = true, steady = true, auth = "secret-password" }, function(c)
		local leader, isolated = c:leader(), c:follower()
		c:isolate(isolated, true)
		wait_for_header(isolated, "the server knows that it is stale", function(h) return h["x-veena-stale"] end)
		local token = leader:post("/v1/tokens", { username = "admin" }, 201).json.token
		local function catch_up()
			for _, node in ipairs(c.nodes) do
				if node ~= isolated then node:get("/v1/topics?consistency=strong", 200) end
			end
		end
		catch_up()
		local sh = shell_from(c, isolated)
		sh:write("token", token)
		sh.variables = sh.variables .. " VEENA_TOKEN_FILE=token"
		sh:ok("veena topics create new --partitions 5 --dry-run", "would")
		sh:ok("veena topics create new --partitions 5")
		assert.equal(5, leader:get("/v1/topics/new", 200).json.partitions)
		sh:ok("veena topics", "NAME")
		assert.not_matches("warning", sh:ok("veena backup file"))

		sh:ok("veena --yes tokens revoke $(cat token)")
		catch_up()
		for _, line in ipairs { "veena topics create other", "veena backup file2" } do
			sh:exits(1, line, "unauthenticated")
			sh:exits(1, line .. " --url " .. url_of(isolated), "unauthenticated")
		end
	end)
end)

describe("a read from servers of the last release #extended", function()
	harness.case("leaves a removed one, and warns if it is the only one", { start = false, steady = true,
		flags = CLUSTER.flags }, function(c)
		for _, node in ipairs(c.nodes) do node.program = release.veenad end
		c:start()
		local leader, removed = c:leader(), c:follower()
		leader:delete("/v1/cluster/servers/" .. removed.id, 204)
		wait_for_header(removed, "the server has no leader", function(h) return h["x-veena-leader"] == "" end)
		leader:post("/v1/topics", { name = "late", partitions = 1, replicas = 1 }, 201)
		local sh = shell_from(c, removed)
		for _, line in ipairs(READS) do assert.not_matches("warning", sh:ok(line, "late")) end
		sh:ok("veena topics --url " .. url_of(removed), WARNING)
	end)
end)
