-- Which certificates and addresses the command and the agent use. The Go client has its own tests.

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local VEENA = os.getenv("VEENA") or "build/veena"
local SECURED = { nodes = 1, tls = true }

describe("the CA file", function()
	harness.case("applies to the next request, and keeps its contents while it is incomplete", SECURED, function(c)
		local sh = shell(c)
		c:make_ca("other")
		sh:write("steps.lua", [[
			local right, wrong = io.open("ca.pem"):read("a"), io.open("other.pem"):read("a")
			for _, text in ipairs { wrong, wrong .. right, "", wrong .. right:sub(1, 100), false, wrong,
				"\u{FEFF}" .. right:gsub("\n", "\r\n") } do
				assert(text and io.open("trust.pem", "wb"):write(text):close() or os.remove("trust.pem"))
				io.write(pcall(status) and "y" or "n")
			end]])
		assert.equal("nyyyyny", sh:ok("veena --cacert trust.pem run steps.lua"))
		sh:ok("veena --cacert <(cat ca.pem) -e 'status() status()'")
		sh:exits(3, "veena --cacert missing.pem status", "missing.pem")
	end)

	local name = "replaces the system's certificates"
	if not os.execute("test -d /etc/ssl/certs && unshare --map-root-user --mount true 2>/dev/null") then
		return pending(name .. ": this user cannot make a mount namespace")
	end
	harness.case(name, SECURED, function(c)
		local sh = shell(c)
		local private = "unshare --map-root-user --mount sh -c 'mount --bind system /etc/ssl/certs && veena %s status'"
		c:make_ca("other")
		sh:ok("mkdir system && cp ca.pem system/ca-certificates.crt && openssl rehash system")
		sh:ok(private:format(""))
		sh:exits(3, private:format("--cacert other.pem"), "certificate")
	end)
end)

describe("an agent", function()
	harness.case("moves to a server that it has never used while DNS is down", { auth = "dns password" }, function(c)
		local sh, urls = shell(c), {}
		for i, node in ipairs(c.nodes) do urls[i] = ("%s.test:%d"):format(node.id, node.http_port) end
		sh:write("resolver", "up")
		c:spawn { VEENA, "--url", table.concat(urls, ","), "--user", "admin", "--password-file", c.dir .. "/admin-password",
			"run", "contrib/datanode/datanode.lua", "--id", "b1", "--root", c.dir .. "/disks", out = c.dir .. "/b1.log",
			env = { "LD_PRELOAD=" .. assert(package.searchpath("resolver", package.cpath)), "no_proxy=*",
				"TEST_RESOLVER=" .. c.dir .. "/resolver" } }
		local function last_heartbeat()
			local now = os.time()
			return now - datanodes.get(c, "/v1/cluster/members/b1").heartbeat_age_seconds
		end
		harness.eventually(10000, "b1 registers", last_heartbeat)
		for i, outage in ipairs { "fail", "hang" } do
			sh:write("resolver", outage)
			c.nodes[i]:stop()
			local stopped = os.time()
			harness.eventually(10000, "a heartbeat", function() return last_heartbeat() > stopped end)
			c.nodes[i]:start():wait_ready()
		end
	end)
end)
