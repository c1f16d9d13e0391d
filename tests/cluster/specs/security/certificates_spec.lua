-- `veena init`, and certificates through their life. docs_spec.lua runs the manual's setup and CA rotation.

local harness = require "cluster.harness"
local run = require("cluster.release").run
local proc, read = harness.proc, harness.read

local VEENA, VEENAD = os.getenv("VEENA") or "build/veena", os.getenv("VEENAD") or "build/veenad"

local function assert_fails(status, words, format, ...)
	local text = run(format .. "; test $? = " .. status, ...)
	assert(text:find(words, 1, true), text)
end

local function wait_alarms(node, wanted)
	harness.eventually(5000, "the alarms are: " .. wanted, function()
		local codes = {}
		for _, alarm in ipairs(node:status().alarms) do codes[#codes + 1] = alarm.code:match("^certificate_(.*)") end
		return table.concat(codes, " ") == wanted, table.concat(codes, " ")
	end)
end

describe("veena init", function()
	harness.case("writes valid, private files and replaces none", { nodes = 1, start = false }, function(c)
		local dir = ("'%s/my $cluster'"):format(c.dir)
		for hosts, words in pairs {
			[""] = "list the hosts", ["a a"] = "already used", ["0.0.0.0"] = "invalid host", ["10.0.0.300"] = "invalid host",
			["https://a"] = "invalid host", ["a:65535"] = "1 to 65535", ["../x=a"] = "invalid id", ["ca=a"] = "generated file",
			["a localhost"] = "loopback", ["--renew"] = "earlier run", ["a --san a,b"] = "--san", ["a --days 0"] = "--days",
		} do
			assert_fails(2, words, "%s init %s %s", VEENA, dir, hosts)
		end
		run("test ! -e %s && %s init %s --in-place 192.0.2.1,a.example v6=[2001:db8::1]:9000", dir, VEENA, dir)
		local function kept() return run("cd %s && cat ca.* secret admin n1/*", dir) end
		local before = kept()
		assert_fails(2, "already used by node n1", "%s init %s 192.0.2.1", VEENA, dir)
		run("%s init %s b.example", VEENA, dir)
		assert.equal(before, kept())
		assert.equal("", run("find %s -perm /077", dir))
		for _, id in ipairs { "n1", "n2", "v6", "n4" } do
			assert.equal("", run("set -a; . %s/%s/%s.env; %s --check-config >/dev/null", dir, id, id, VEENAD))
		end
		run("cd %s && openssl verify -x509_strict -CAfile ca.pem n2/n2.pem && grep JOIN n4/n4.env && rm ca.key", dir)
		assert_fails(1, "ca.key", "%s init %s --renew", VEENA, dir)
		assert.matches("created a new CA", run("rm %s/ca.pem && %s init %s --renew", dir, VEENA, dir))
		assert.not_matches("created a new CA", run("%s init %s --renew", VEENA, dir))
	end)

	harness.case("issues and renews the certificates of Redis agents", { nodes = 1, start = false }, function(c)
		local dir = c.dir .. "/cluster"
		assert_fails(2, "earlier run", "%s init %s --redis r1=192.0.2.9", VEENA, dir)
		run("%s init %s 192.0.2.1 --san meta.example", VEENA, dir)
		for hosts, words in pairs { ["192.0.2.9"] = "ID=HOST", ["n1=192.0.2.9"] = "already used", ["ca=a"] = "generated" } do
			assert_fails(2, words, "%s init %s --redis %s", VEENA, dir, hosts)
		end
		run("%s init %s --redis r1=192.0.2.8 && %s init %s --redis r1=192.0.2.9 --san proxy.example",
			VEENA, dir, VEENA, dir)
		assert_fails(2, "already used", "%s init %s r1=192.0.2.2", VEENA, dir)
		assert.equal("ca.pem\nr1.key\nr1.pem\n", run("ls %s/r1", dir))
		local function show() return run("openssl x509 -text -in %s/r1/r1.pem", dir) end
		local before = show()
		assert.not_matches("meta.example", before)
		run("%s init %s --renew", VEENA, dir)
		assert.not_equal(before, show())
		assert.matches("proxy.example", show())
		assert.matches("DNS:meta.example\n", run("openssl x509 -text -in %s/n1/n1.pem", dir))
		run("cd %s && openssl verify -CAfile ca.pem -verify_ip 192.0.2.9 r1/r1.pem", dir)
		assert.equal("", run("find %s -perm /077", dir))
	end)
end)

describe("certificates", function()
	harness.case("of an intermediate CA work; expired ones raise alarms", { nodes = 2, start = false }, function(c)
		local dir, n1, n2 = c.dir .. "/pki", table.unpack(c.nodes)
		c:make_ca("root")
		run("mkdir %s && cd %s && openssl req -x509 -newkey ed25519 -noenc -subj /CN=mid -CA ../root.pem -CAkey ../root.key"
			.. " -keyout ca.key -out ca.pem", dir, dir)
		run("%s init %s 127.0.0.1:1 127.0.0.1:3 --days 10", VEENA, dir)
		for _, node in ipairs(c.nodes) do node.flags = c:tls_flags(("pki/%s/%s"):format(node.id, node.id), "pki/ca") end
		c:start()
		local function not_after()
			return tonumber(n1:get("/metrics").body:match('\nveena_raft_tls_cert_not_after_seconds{kind="leaf"} (%d+)'))
		end
		local valid_until, ca = not_after(), read(dir .. "/ca.pem")
		assert.near(os.time() + 10 * 86400, valid_until, 600)
		wait_alarms(n1, "")

		run("cd %s && openssl req -new -key n1/n1.key -subj /CN=n1 | openssl x509 -req -CA ca.pem -CAkey ca.key -days 0"
			.. " -out n1/n1.pem", dir)
		assert_fails(2, "n1.pem expired at", "%s --check-config", table.concat(n1:argv(), " "))
		n1:signal(proc.SIGHUP)
		wait_alarms(n1, "reload_failed")
		assert.equal(valid_until, not_after())
		n1:stop()
		n1:start()
		wait_alarms(n1, "expired")

		run("%s init %s --renew", VEENA, dir)
		assert.equal(ca, read(dir .. "/ca.pem"))
		n1:signal(proc.SIGHUP)
		wait_alarms(n1, "")
		n1:wait_ready()
		n2:wait_ready()
	end)
end)
