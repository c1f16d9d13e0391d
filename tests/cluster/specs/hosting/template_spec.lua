-- All servers run with the same settings, as under one pod template or one configuration role.

local harness = require "cluster.harness"
local release = require "cluster.release"
local run, eventually = release.run, harness.eventually

local VEENA = os.getenv("VEENA") or "build/veena"

local function assert_refuses(node, status, words)
	assert.equal(status, (node:start():wait_exit()))
	node:wait_said(words)
end

local function wait_for_voters(c, count)
	eventually(20000, count .. " voters", function()
		return c:leader():get("/v1/health", 200).json.quorum.healthy_voters == count
	end)
end

describe("with the same settings on all servers,", function()
	harness.case("one outside --peers joins, and says so if it is restarted after its removal", {
		joiners = 1, auth = "template password", tls = true,
	}, function(c)
		local n4 = c.nodes[4]
		n4.joiner = false
		n4:start():wait_ready()
		wait_for_voters(c, 4)
		n4:stop()
		run("%s --yes servers remove n4", release.cli(c, VEENA))
		for _ = 1, 2 do
			local logged = #n4:log()
			n4:start():wait_said("node.removed", 4000, logged)
			eventually(2000, "readiness gives the reason", function()
				return n4:get("/readyz", 503).body:find("was removed from the cluster", 1, true)
			end)
			assert.matches('n4 was removed[^}]*"remedy":"Stop this server', n4:get("/v1/health", 200).body)
			n4:stop()
		end
		n4:wipe()
		n4:start():wait_ready()
		wait_for_voters(c, 4)
	end)

	harness.case("a restore forms one cluster, and a failed one forms none", { auth = "template password" }, function(c)
		local n1, n2, n3 = table.unpack(c.nodes)
		local old = c:leader():status().cluster_id
		n1:post("/v1/topics", { name = "orders" }, 201)
		run("%s backup %s/backup", release.cli(c, VEENA), c.dir)
		for _, node in ipairs(c.nodes) do
			node:kill()
			node:wipe()
		end

		run("! %s restore %s/mistyped --data %s", VEENA, c.dir, n1.data)
		assert_refuses(n1, 3, "did not finish")
		run("%s restore %s/backup --data %s", VEENA, c.dir, n2.data)
		assert_refuses(n2, 2, "restore only on the server with the lowest id")
		n2:wipe()

		n2:start()
		n3:start()
		run("%s restore %s/backup --data %s", VEENA, c.dir, n1.data)
		n1:start()
		wait_for_voters(c, 3)
		assert.not_equal(old, n3:status().cluster_id)
		n3:get("/v1/topics/orders?consistency=strong", 200)

		-- `recover` works on any survivor.
		for _, node in ipairs(c.nodes) do node:kill() end
		n1:wipe()
		n2:wipe()
		run("%s --yes recover --data %s --id n3", VEENA, n3.data)
		c:start()
		wait_for_voters(c, 3)
		n1:get("/v1/topics/orders?consistency=strong", 200)
	end)

	harness.case("certificates behind a replaced link are loaded without a signal", {
		nodes = 1, alone = true, start = false,
	}, function(c)
		local node = c.nodes[1]
		local function publish(name)
			run("cd %s && ln -s %s new && mv -T new current", c.dir, name)
		end
		local function days_left()
			local expiry = node:get("/metrics").body:match('\nveena_raft_tls_cert_not_after_seconds{kind="leaf"} (%d+)')
			return math.floor((tonumber(expiry) - os.time()) / 86400 + 0.5)
		end
		run("%s init %s/pki 127.0.0.1 --days 100 && cp -r %s/pki/n1 %s/first", VEENA, c.dir, c.dir, c.dir)
		run("%s init %s/pki --renew --days 200 && cp -r %s/pki/n1 %s/broken", VEENA, c.dir, c.dir, c.dir)
		run("cp %s/first/n1.key %s/broken/", c.dir, c.dir)
		publish("first")
		node.flags = c:tls_flags("current/n1", "current/ca")
		c:start()
		publish("broken")
		node:wait_said("keeping the previous certificate", 5000)
		assert.equal(100, days_left())
		publish("pki/n1")
		eventually(5000, "the renewed certificate is active", function() return days_left() == 200 end)
		assert.is_nil(node:get("/v1/status", 200).body:find("certificate_reload_failed", 1, true))
	end)

	harness.case("the command takes its login from the environment", {
		nodes = 1, alone = true, auth = "template password", start = false,
	}, function(c)
		local node = c.nodes[1]
		node.env = { "VEENA_URL=127.0.0.1:" .. node.http_port, "VEENA_USER=admin",
			"VEENA_PASSWORD_FILE=" .. c.dir .. "/admin-password" }
		c:start()
		assert.matches("admin", run("%s %s whoami", table.concat(node.env, " "), VEENA))
		assert.is_nil(node:log():find("config.ignored", 1, true))
	end)
end)
