-- The connection rules: every client in each of the situations of tests/connections, and the servers' side.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local http, proc = harness.http, harness.proc

local SITUATIONS = { harness.python(), "-B", "tests/connections/situations.py" }
local NETWORK = { "unshare", "--map-root-user", "--net", "sh", "-c",
	'ip link set lo up && ip address add 192.0.2.1/24 dev lo && exec "$@"', "-" }

-- `make check` runs another variant of each of these situations.
local FURTHER_VARIANTS = {
	leaves_a_missing_page = true,
	leaves_a_gateway_page = true,
	leaves_a_body_cut_off_by_a_proxy = true,
	keeps_its_connection_after_refusal = true,
	sends_no_write_twice_after_a_proxys_page = true,
	keeps_its_addresses_while_dns_hangs = true,
	trusts_an_intermediate_ca = true,
	uses_the_proxy_in_all_proxy_in_upper_case = true,
	bypasses_the_proxy_for_an_address = true,
	bypasses_the_proxy_for_everything = true,
	learns_only_as_a_member_over_http = true,
	leaves_a_learned_address_after_overload = true,
	repeats_a_waiting_heartbeat_without_learning = true,
}

local function make_certificates(c)
	c:make_ca("ca")
	c:make_ca("other")
	c:make_cert("ca", "server", "IP:127.0.0.1,DNS:all.test")
	c:make_cert("ca", "elsewhere", "DNS:elsewhere.test")
	c:make_cert("other", "foreign", "IP:127.0.0.1")
	shell(c):ok("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=intermediate "
		.. "-CA ca.pem -CAkey ca.key -keyout intermediate.key -out intermediate.pem")
	c:make_cert("intermediate", "below", "IP:127.0.0.1")
	local bundle = harness.read(c.dir .. "/other.pem") .. "\n# ours\n" .. harness.read(c.dir .. "/intermediate.pem")
	shell(c):write("bundle.pem", "\u{FEFF}" .. bundle:gsub("\n", "\r\n"))
end

local function append(list, words) return table.move(words, 1, #words, #list + 1, list) end

describe("every client", function()
	local c
	lazy_setup(function()
		c = harness.new { nodes = 0 }
		make_certificates(c)
	end)
	lazy_teardown(function() c:close() end)

	local function run(name, tags)
		local clients = tags:find("members") and "lua,go,python,node" or "lua,go,python,node,command"
		if tags:find("libraries") then clients = "go,python,node" end
		local argv = append(append({}, tags:find("network") and NETWORK or {}), SITUATIONS)
		append(argv, { c.dir, tags:find("python") and "python" or clients, name })
		argv.out = ("%s/%s.log"):format(c.dir, name)
		argv.env = { "RESOLVER_LIBRARY=" .. assert(package.searchpath("resolver", package.cpath)) }
		assert(proc.wait(c:spawn(argv), 70000) == 0, harness.read(argv.out))
	end

	local list <close> = assert(io.popen(table.concat(SITUATIONS, " ")))
	for name, tags in assert(list:read("a"):match(".+")):gmatch("(%S+)([^\n]*)") do
		local title = name:gsub("_", " ") .. ((tags:find("slow") or FURTHER_VARIANTS[name]) and " #extended" or "")
		if tags:find("network") and not os.execute("unshare --map-root-user --net true 2>/dev/null") then
			pending(title .. ": this user cannot make a network namespace")
		else
			it(title, function() run(name, tags) end)
		end
	end
end)

describe("a server", function()
	harness.case("closes the connection with a 503 only while it is not ready", { nodes = 2 }, function(c)
		local leader, follower = c:leader(), c:follower()
		local connection = assert(http.connect(follower.http_port, 30))
		local function ask(method, target, body)
			assert(connection:send(http.format(method, target, body)))
			return assert(connection:receive(method))
		end
		follower:wait_ready()
		local refused = ask("GET", "/v1/topics?min_index=1000000")
		assert.same({ 503, "behind" }, { refused.status, refused.json.code })
		assert.is_nil(refused.headers.connection)
		leader:kill()
		harness.eventually(10000, "no leader", function() return not follower:is_ready() end)
		assert.is_nil(ask("GET", "/v1/topics/missing").headers.connection)
		refused = ask("POST", "/v1/topics", { name = "t" })
		assert.same({ 503, "close" }, { refused.status, refused.headers.connection })
		connection:close()
	end)

	harness.case("that is cut off does not hold up `health --wait` at a name with several addresses", { faults = true,
		start = false }, function(c)
		local sh, port = shell(c), c.nodes[1].http_port
		c.nodes[2].flags = { "--http", "127.0.0.2:" .. port }
		for _, node in ipairs(c.nodes) do node:start() end
		c.nodes[1]:wait_ready()
		c:isolate(c.nodes[1], true)
		harness.eventually(10000, "n1 is not ready", function() return not c.nodes[1]:is_ready() end)
		sh:write("resolver", "up 127.0.0.1,127.0.0.2")
		sh:ok(("LD_PRELOAD=$OLDPWD/%s TEST_RESOLVER=resolver no_proxy='*' veena --url all.test:%d --timeout 40s health "
			.. "--wait --without n1"):format(package.searchpath("resolver", package.cpath), port), "can be stopped now")
	end)

	local options = { joiners = 1, flags = { "--own-partitions", "off" } }
	harness.case("lists the servers to members, and names the members that do not learn", options, function(c)
		local sh, follower, addrs = shell(c), c:follower(), {}
		for i = 1, 3 do addrs[i] = "127.0.0.1:" .. c.nodes[i].http_port end
		table.sort(addrs)
		local function lists_all(response)
			table.sort(response.json.servers)
			assert.same(addrs, response.json.servers)
			return response.json
		end
		harness.eventually(10000, "three members", function()
			return #c:leader():get("/v1/cluster/members", 200).json.members == 3
		end)
		assert.is_nil(sh:ok("veena health --wait --without n1"):find("VEENA_URL"))

		local broker = lists_all(follower:post("/v1/cluster/members", { id = "old", addr = "127.0.0.1:1" }, 201))
		local worker = lists_all(follower:post("/v1/workers", { topics = { "jobs" }, name = "w" }, 201))
		sh:ok("veena health --without n1", "may not learn the servers: old, " .. worker.id)
		lists_all(follower:post("/v1/cluster/members/old/heartbeat", "{}", 200,
			{ ["X-Veena-Session"] = "old:" .. broker.session }))
		lists_all(follower:post(("/v1/workers/%s/heartbeat"):format(worker.id), "{}", 200,
			{ ["X-Veena-Session"] = worker.id .. ":" .. worker.session, ["X-Veena-Learns"] = "true" }))
		assert.same({ learning = { worker.id }, not_learning = { "old" }, unknown = {} },
			follower:get("/v1/cluster/learning?consistency=leader", 200).json)

		for command, code in pairs { ["health --without n1"] = 0, ["--json health --without n1"] = 0,
			["servers add n1 --dry-run"] = 0, ["servers remove n3 --dry-run"] = 1 } do
			local out = sh:exits(code, "veena " .. command, "configured addresses: old")
			assert(out:find("keep VEENA_URL current", 1, true) and not out:find(worker.id, 1, true), out)
		end
		assert.matches('"reasons":%[%]', sh:ok("veena --json health --without n1"):match('"without":(%b{})'))
		assert.is_nil(sh:ok("veena health --without old"):find("learn"))
		sh:exits(2, "VEENA_LEARN_SERVERS=no veena status", "must be on or off")

		datanodes.start(c, "n1", true)
		harness.eventually(10000, "a co-located broker learns", function()
			return c:leader():get("/v1/cluster/learning", 200).json.learning[1] == "n1"
		end)
	end)
end)
