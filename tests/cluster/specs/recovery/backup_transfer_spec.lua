-- `veena ship`, and the Helm chart's scripts that use it.

local harness = require "cluster.harness"
local shell = require "cluster.shell"
local socket = require "socket"
local proc = harness.proc

local NO_SERVER = { nodes = 1, start = false }

-- Writes the directory `name` as cert-manager would, with an intermediate CA and without its root.
local function issue(c, sh, name, usage)
	c:make_ca(name .. "-root")
	sh:write("ca.ext", "basicConstraints=critical,CA:true\n")
	sh:write("leaf.ext", ("subjectAltName=DNS:localhost\nextendedKeyUsage=%s\n"):format(usage or "serverAuth,clientAuth"))
	local function sign(file, issuer, issuer_key, extensions)
		sh:ok(("openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=%s -keyout %s/%s.key "
			.. "| openssl x509 -req -days 2 -CA %s -CAkey %s -set_serial 1 -extfile %s -out %s/%s.crt")
			:format(file, name, file, issuer, issuer_key, extensions, name, file))
	end
	sh:ok("mkdir " .. name)
	sign("ca", name .. "-root.pem", name .. "-root.key", "ca.ext")
	sign("tls", name .. "/ca.crt", name .. "/ca.key", "leaf.ext")
end

describe("a backup transfer", function()
	harness.case("restores through the chart's scripts with an intermediate CA", { nodes = 1, alone = true }, function(c)
		local sh, port = shell(c), proc.free_ports(1)[1]
		issue(c, sh, "tls")
		sh:ok("veena topics create kept --partitions 1 && veena backup monday.backup && mkdir volume")
		for _, name in ipairs{ "receive-backup", "send-backup" } do
			local script = harness.read("contrib/helm/veena/files/" .. name):gsub("/data/", "volume/")
				:gsub("/etc/veena/", ""):gsub("7944", port):gsub("sleep 3", "sleep 0.2")
			sh:write(name, 'probe() { if [ -e restored ]; then echo "ready veena-0"; fi; }\n' .. script)
		end
		sh:ok("timeout 30 sh -e send-backup monday.backup localhost & "
			.. "VEENA_ID=veena-0 timeout 30 sh -e receive-backup && touch restored && wait $!", "sent monday.backup")
		sh:ok("test -d volume/veena/snapshots && ! ls volume/received*")
	end)

	harness.case("outlasts strangers, and copies every byte", NO_SERVER, function(c)
		local sh, port = shell(c), proc.free_ports(1)[1]
		issue(c, sh, "tls")
		issue(c, sh, "other")
		sh:ok("head -c 3000001 /dev/urandom >sent && cp tls/ca.crt other/")
		local receiver = c:spawn{ os.getenv("VEENA") or "build/veena", "ship", "receive", c.dir .. "/received",
			tostring(port), "--tls-dir", c.dir .. "/tls", out = c.dir .. "/receiver.log" }
		local probe = harness.eventually(10000, "it listens", function() return socket.connect("127.0.0.1", port) end)
		probe:send("GET / HTTP/1.0\r\n\r\n")
		local silent = assert(socket.connect("127.0.0.1", port))
		local send = "veena ship send %s %s " .. port .. " --tls-dir %s"
		sh:exits(1, send:format("sent", "localhost", "other"), "cannot transfer")
		sh:exits(1, send:format("sent", "127.0.0.1", "tls"), "mismatch")
		sh:exits(1, send:format("missing", "localhost", "tls"), "No such file")
		sh:ok("! ls received*")
		sh:ok(send:format("sent", "localhost", "tls"))
		assert.equal(0, proc.wait(receiver, 10000))
		sh:ok("cmp sent received")
		probe:close()
		silent:close()
	end)

	harness.case("succeeds after a lookup that outlasts the timeout of the connection #extended", NO_SERVER, function(c)
		local sh = shell(c)
		local port = proc.free_ports(1)[1]
		issue(c, sh, "tls")
		sh:write("sent", "bytes")
		sh:write("resolver", "hang")
		c:spawn{ os.getenv("VEENA") or "build/veena", "ship", "receive", c.dir .. "/received", tostring(port),
			"--tls-dir", c.dir .. "/tls", out = c.dir .. "/receiver.log" }
		harness.eventually(30000, "it listens", function() return socket.connect("127.0.0.1", port) end):close()
		sh:ok(("(sleep 6; echo up >next; mv next resolver) & LD_PRELOAD=$OLDPWD/%s TEST_RESOLVER=resolver "
			.. "veena ship send sent localhost %d --tls-dir tls"):format(package.searchpath("resolver", package.cpath), port))
		sh:ok("cmp sent received")
	end)

	harness.case("is rehearsed with the name and the certificates that it will need", NO_SERVER, function(c)
		local sh = shell(c)
		issue(c, sh, "tls")
		issue(c, sh, "server-only", "serverAuth")
		sh:write("a.backup", "bytes")
		local check = "veena ship check a.backup "
		sh:ok("VEENA_URL=https://localhost:7942,https://other:7942 " .. check .. "--tls-dir tls", "to localhost")
		sh:exits(1, check .. "veena-0 --tls-dir tls", "mismatch")
		sh:exits(1, check .. "localhost --tls-dir server-only", "purpose")
		sh:exits(1, check .. "localhost --tls-dir missing", "missing/ca.crt")
		sh:exits(2, check .. "localhost", "tls-dir is missing")
	end)
end)
