-- curl, nginx and HAProxy with their default settings.
local harness = require "cluster.harness"
local run = require("cluster.release").run
local stream = require "cluster.stream"
local http = harness.http

local VEENA = os.getenv("VEENA") or "build/veena"
local ADMIN = harness.as("admin:secret-password")
local SECURE = { nodes = 1, alone = true, auth = "secret-password",
	flags = { "--trusted-proxies", "127.0.0.1", "--http-prefix", "/ops/veena", "--log-format", "json" } }

local NGINX = [[
daemon off; master_process off; pid DIR/nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; uwsgi_temp_path DIR; scgi_temp_path DIR;
  server {
    listen 127.0.0.1:PORT;
    location /plain/ { proxy_pass http://NODE/; }
    location /ops/ {
      proxy_pass http://NODE;
      proxy_set_header Host $host;
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme;
    }
  }
}
]]

local HAPROXY = [[
global
  maxconn 100
defaults
  mode http
  timeout connect 5s
  timeout client 30s
  timeout server 30s
  option log-health-checks
listen veena
  bind 127.0.0.1:PORT
  option forwardfor
  option httpchk /readyz
  server n1 NODE check inter 500ms
backend bare
  option httpchk
  server n1 NODE check inter 500ms
]]

-- The TLS settings of docs/operations/deployment.md.
local NGINX_TLS = NGINX:gsub("listen .-\n  }", [[listen 127.0.0.1:PORT ssl;
    ssl_certificate DIR/proxy.pem; ssl_certificate_key DIR/proxy.key;
    location / {
      proxy_pass https://NODE/;
      proxy_ssl_verify on; proxy_ssl_trusted_certificate DIR/root.pem; proxy_ssl_name localhost;
    }
  }]])
local HAPROXY_TLS = HAPROXY:gsub("PORT", "%0 ssl crt DIR/proxy-with-key.pem")
	:gsub("NODE", "%0 ssl verify required ca-file DIR/root.pem")
local HAPROXY_TCP = HAPROXY:gsub("mode http", "mode tcp")
	:gsub("NODE", "%0 check-ssl verify required ca-file DIR/root.pem")

local function start_proxy(c, command, config)
	local port = harness.proc.free_ports(1)[1]
	local path = ("%s/proxy-%d.conf"):format(c.dir, port)
	local log = ("%s/proxy-%d.log"):format(c.dir, port)
	config = config:gsub("%u+", { DIR = c.dir, PORT = port, NODE = "127.0.0.1:" .. c.nodes[1].http_port })
	assert(io.open(path, "w")):write(config):close()
	c:spawn { "/bin/sh", "-c", ('PATH="$PATH:/usr/sbin" exec %s %s'):format(command, path), out = log }
	harness.eventually(5000, command .. " listens", function()
		return http.connect(port), harness.read(log)
	end):close()
	return { http_port = port, log = log }
end

-- Returns the status, the final path and the body.
local function curl(server, path, options)
	local pipe = assert(io.popen(("curl -qsSL -m 15 --noproxy '*' -w '\\n%%{http_code} %%{url_effective}' "
		.. "-u admin:secret-password %s 'http://127.0.0.1:%d%s'"):format(options or "", server.http_port, path)))
	local body, status, final = pipe:read("a"):match("^(.*)\n(%d+) http://[^/]+(.*)$")
	assert(pipe:close(), "curl failed")
	return tonumber(status), final, body
end

-- Creates a topic from the address `from`, with a forged X-Forwarded-For, and returns the address in the audit log.
local function audited_client(node, server, prefix, name, from)
	assert.equal(201, (curl(server, prefix .. "/v1/topics",
		([[--http2 --interface %s -H 'X-Forwarded-For: 127.0.0.9' --json '{"name":"%s"}']]):format(from, name))))
	return harness.eventually(2000, "the audit line", function()
		for text in node:log():gmatch("[^\n]+") do
			local line = assert(http.decode(text))
			if line.op == "topic.create" and line.target == name and line.status == 201 then return line.peer end
		end
	end):match("(.*):")
end

local function watches_pass(node, proxy, prefix)
	local watch = assert(stream.open(proxy, "", prefix .. "/v1/watch", ADMIN))
	node:post("/v1/topics", { name = "watched" }, 201)
	watch:wait(2000, "the event", function(event) return event.key == "watched" end)
	assert(stream.open(proxy, "", prefix .. "/v1/topics/watched/routes/watch", ADMIN))
		:wait(2000, "the routes", function(event) return event.op == "put" end)
end

describe("a reverse proxy", function()
	harness.case("nginx passes watches, the dashboard and the client's address", SECURE, function(c)
		local node, nginx = c.nodes[1], start_proxy(c, "nginx -e stderr -c", NGINX)
		watches_pass(node, nginx, "/plain")
		for _, prefix in ipairs { "/plain", "/ops/veena" } do
			for _, path in ipairs { "", "/", "/ui", "/ui/" } do
				local status, final, page = curl(nginx, prefix .. path)
				assert.same({ 200, prefix .. "/" }, { status, final })
				assert.equal(200, (curl(nginx, final .. page:match('src="(.-)"'))))
			end
		end
		assert.equal("127.0.0.2", audited_client(node, nginx, "/ops/veena", "proxied", "127.0.0.2"))
		assert.equal("127.0.0.3", audited_client(node, node, "", "direct", "127.0.0.3"))

		local _, _, refusal = curl(nginx, "/ops/veena/v1/remotes", ("--json '%s'"):format(http.encode {
			name = "eu", url = "https://eu.example.com", username = "u", password = ("p"):rep(24) }))
		assert.matches("HTTPS", refusal)

		node:post("/v1/users", { username = "ann", password = "right" }, 201)
		local attempt = 0
		harness.eventually(5000, "one client is throttled", function()
			attempt = attempt + 1
			return curl(nginx, "/ops/veena/v1/topics", "--interface 127.0.0.2 -u ann:wrong" .. attempt) == 429
		end)
		assert.equal(200, (curl(nginx, "/ops/veena/v1/topics", "--interface 127.0.0.3 -u ann:right")))
	end)

	harness.case("HAProxy passes health checks, watches and the client's address", SECURE, function(c)
		local node, haproxy = c.nodes[1], start_proxy(c, "haproxy -db -f", HAPROXY)
		harness.eventually(5000, "both health checks pass", function()
			local log = harness.read(haproxy.log)
			return log:find("veena/n1 succeeded") and log:find("bare/n1 succeeded"), log
		end)
		watches_pass(node, haproxy, "")
		assert.equal("127.0.0.2", audited_client(node, haproxy, "", "a", "127.0.0.2"))
		assert.equal("127.0.0.3", audited_client(node, haproxy, "", "b", "127.0.0.3"))
	end)

	harness.case("terminates TLS or passes it through, for servers with certificates of an intermediate CA",
		{ nodes = 1, auth = SECURE.auth, start = false }, function(c)
		c:make_ca("root")
		c:make_ca("public")
		c:make_cert("public", "proxy", "DNS:localhost")
		run("cd %s && cat proxy.pem proxy.key >proxy-with-key.pem && mkdir pki && openssl req -x509 -newkey ed25519 -noenc"
			.. " -subj /CN=mid -CA root.pem -CAkey root.key -keyout pki/ca.key -out pki/ca.pem", c.dir)
		run("%s init %s/pki 127.0.0.1 --san localhost && cd %s/pki && cat ca.pem >>n1/n1.pem", VEENA, c.dir, c.dir)
		c.cacert = c.dir .. "/root.pem"
		c.nodes[1].flags = { "--tls-cert", c.dir .. "/pki/n1/n1.pem", "--tls-key", c.dir .. "/pki/n1/n1.key",
			table.unpack(c:tls_flags("pki/n1/n1", "root")) }
		c:start()

		local function assert_serves(proxy, ca)
			harness.eventually(30000, "the command is served through the proxy", function()
				return pcall(run, "%s --url https://localhost:%d --cacert %s/%s.pem --user admin --password-file %s topics",
					VEENA, proxy.http_port, c.dir, ca, c.dir .. "/admin-password")
			end)
		end
		assert_serves(start_proxy(c, "nginx -e stderr -c", NGINX_TLS), "public")
		for ca, config in pairs { public = HAPROXY_TLS, root = HAPROXY_TCP } do
			local haproxy = start_proxy(c, "haproxy -db -f", config)
			harness.eventually(30000, "the health check passes", function()
				local log = harness.read(haproxy.log)
				return log:find("veena/n1 succeeded"), log
			end)
			assert_serves(haproxy, ca)
		end
	end)

	harness.case("a node without a leader fails the health checks", { start = false }, function(c)
		c.nodes[1]:start():wait_said("start.running")
		assert.equal(200, (curl(c.nodes[1], "/healthz", "-X OPTIONS")))
		for _, target in ipairs { "/readyz", "/", "*" } do
			assert.equal(503, (curl(c.nodes[1], "/", ("-X OPTIONS --request-target '%s'"):format(target))))
		end
	end)

	harness.case("without authentication, browsers need an allowed host", { nodes = 1, alone = true,
		flags = { "--trusted-proxies", "127.0.0.1", "--allowed-hosts", "ops.example" } }, function(c)
		local nginx = start_proxy(c, "nginx -e stderr -c", NGINX)
		for host, status in pairs { ["ops.example:8080"] = 200, ["other.example"] = 403 } do
			local forged = " -H 'X-Forwarded-For: 192.0.2.1'"
			assert.equal(status, (curl(nginx, "/plain/v1/barrier", "--json {} -H Origin:http://" .. host .. forged)))
			assert.equal(status, (curl(c.nodes[1], "/", "-H Accept-Language:en -H Host:" .. host .. forged)))
		end
	end)
end)
