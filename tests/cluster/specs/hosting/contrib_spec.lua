-- Checks the files in contrib/, and the metric and log event names in the manual, against the daemon.

local harness = require "cluster.harness"
local proc, read = harness.proc, harness.read

describe("contrib", function()
	harness.case("names series and log lines that are there", { nodes = 1 }, function(c)
		local node = c:leader()
		node:post("/v1/topics", { name = "t", partitions = 3 }, 201)
		local metrics = node:get("/metrics", 200).body
		for _, file in ipairs { "contrib/grafana.json", "contrib/alerts.yml", "docs/operations/setup.md",
			"docs/operations/monitoring.md", "docs/operations/troubleshooting.md" } do
			for name in read(file):gmatch("veena_[%l_]+") do
				assert(metrics:find("\n" .. name .. "[ {]") or metrics:find("\n# TYPE " .. name .. " "),
					file .. ": no series is called " .. name)
			end
		end

		-- The rules of `promtool check metrics`, those that a new series may break.
		for name, kind in metrics:gmatch("# TYPE (%S+) (%l+)") do
			assert(metrics:find("# HELP " .. name .. " %S"), name .. " has no help")
			assert.equal(kind == "counter", name:find("_total$") ~= nil, name .. " is a " .. kind)
			assert(not name:find("%u") and not name:find("_ms$") and not name:find("_ms_") and not name:find("_" .. kind),
				name .. " has a unit or a type that is not to be in a name")
		end

		local known = {}
		for cell in read("docs/reference/log-events.md"):match("\n| Event (.*)"):gmatch("\n| (`[^|]+) |") do
			for name in cell:gsub(" exit=%d", ""):gmatch("`([%w:;,._ ]+)`") do
				-- A line may go on behind a semicolon.
				assert(os.execute(("grep -rqF -e '\"%s\"' -e '\"%s; ' src"):format(name, name)), "nothing logs " .. name)
				known[name] = true
			end
		end
		local logged = assert(io.popen([[grep -rhoE 'log_(warn|error)\("[^"]*(refused|stopped)[^"]*"' src]]))
		for line in logged:lines() do
			local name = line:match('"(.*)"')
			assert(known[name], "docs/reference/log-events.md does not say what to do about " .. name)
		end
		logged:close()
	end)

	it("make install puts in place what runs from there", function()
		local dir = assert(proc.mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-install-"))
		local function run(command)
			local ok = os.execute(("{ %s; } >%s/out 2>&1"):format(command, dir))
			return read(dir .. "/out"), ok
		end
		local ok, err = pcall(function()
			-- Whatever the umask is: others must read the unit.
			local out, done = run("umask 077; MAKEFLAGS= make install PREFIX=/usr DESTDIR=" .. dir)
			assert(done, out)
			for path, mode in pairs {
				["bin/veenad"] = 755, ["bin/veena"] = 755, ["share/doc/veena/three-nodes"] = 755,
				["share/man/man1/veena.1"] = 644, ["share/man/man8/veenad.8"] = 644, ["lib/lua/5.4/veena/spec.so"] = 644,
				["lib/systemd/system/veenad@.service"] = 644, ["lib/sysusers.d/veena.conf"] = 644,
				["lib/systemd/system/veena-servers.target"] = 644,
				["lib/tmpfiles.d/veena.conf"] = 644, ["share/veena/policies/placement.lua"] = 644,
				["share/doc/veena/alerts.yml"] = 644, ["share/doc/veena/grafana.json"] = 644,
				["share/doc/veena/openapi.yaml"] = 644, ["share/doc/veena/CHANGELOG.md"] = 644,
				["share/bash-completion/completions/veena"] = 644, ["share/zsh/site-functions/_veena"] = 644,
			} do
				assert.equal(mode .. "\n", run(("stat -c %%a %s/usr/%s"):format(dir, path)), path)
				assert(#read(dir .. "/usr/" .. path) > 0, path .. " is empty")
			end
			assert.equal("", (run(("find %s -name '*.h' -o -name '*.mk'"):format(dir))), "a file of the build is installed")
			for path in run(("find %s/usr/share -name '*.md'"):format(dir)):gmatch("[^\n]+") do
				assert.same({}, require("docs.page").broken_links(path, read(path)), path)
			end
			local unit = dir .. "/usr/lib/systemd/system/veenad@.service"
			assert(read(unit):find("\nExecStart=/usr/bin/veenad ", 1, true))
			-- Where it is missing it finds nothing. A line with a number is about a setting, others about this machine.
			out = run("systemd-analyze verify --man=no " .. unit)
			assert(not out:find("veenad@.service:%d"), out)
			assert.matches("\nWants=veena-servers.target\nBefore=veena-servers.target\n", read(unit), 1, true)
			for path in run(("ls %s/usr/lib/systemd/system/veena-*.service"):format(dir)):gmatch("[^\n]+") do
				assert.matches("\nAfter=veena-servers.target\n", read(path), 1, true)
			end
			for _, command in ipairs { "--version", "help", "policy test ../share/veena/contrib/policies/quiet" } do
				-- Nothing of the tree that is tested may help.
				out, done = run(("cd %s/usr/bin && env -u LUA_PATH -u LUA_CPATH ./veena %s"):format(dir, command))
				assert(done and #out > 0, command .. ": " .. out)
			end
		end)
		os.execute("rm -rf " .. dir)
		assert(ok, err)
	end)

	it("the unit hides no file of /proc that the daemon reads", function()
		local unit = read("contrib/systemd/veenad@.service")
		local reads = os.execute([[grep -rhoE '"/proc/[^"]+"' src | grep -qvF '"/proc/self/']])
		assert(not reads or not unit:find("\nProcSubset=pid"), "src/ reads more of /proc than ProcSubset=pid leaves")
	end)

	-- What the filter lacks shows on somebody's machine only, maybe under load only.
	harness.case("and lets it make every system call that it makes, busy too", { nodes = 1, start = false }, function(c)
		local function members_of(set, out)
			local pipe = assert(io.popen("systemd-analyze syscall-filter " .. set))
			for word in pipe:read("a"):gmatch("\n    ([%w_@-]+)") do
				if word:sub(1, 1) == "@" then members_of(word, out) else out[word] = true end
			end
			pipe:close()
			return out
		end
		local allowed = {}
		for words in read("contrib/systemd/veenad@.service"):gmatch("\nSystemCallFilter=([^\n]+)") do
			for word in words:gsub("^~", ""):gmatch("%S+") do
				for call in pairs(word:sub(1, 1) == "@" and members_of(word, {}) or { [word] = true }) do
					allowed[call] = words:sub(1, 1) ~= "~" or nil
				end
			end
		end
		assert(allowed.read and not allowed.reboot, "systemd-analyze names no system calls")

		local node, calls = c.nodes[1], c.dir .. "/calls"
		node.under = { "strace", "-D", "-f", "-qq", "-c", "-U", "name", "-o", calls }
		c:start()
		local load = c:spawn { "lua5.4", "tests/cluster/programs/flood.lua", "t", c.dir .. "/answers", "0", "64",
			tostring(node.http_port) }
		harness.eventually(20000, "it is busy", function() return node:status().applied_index > 500 end)
		node:post("/v1/cluster/snapshot", {}, 200)
		node:get("/v1/cluster/backup", 200)
		proc.kill(load, proc.SIGKILL)
		proc.wait(load, 5000)
		node:stop()
		local made = harness.eventually(5000, "the list of its calls", function()
			local text = read(calls)
			return text:find("total", 1, true) and text
		end)
		assert(made:find("\nsched_setscheduler\n"), made) -- it was busy enough
		for call in made:gmatch("\n([%l%d_]+)") do
			assert(allowed[call] or call == "total" or call == "syscall", "the unit's SystemCallFilter refuses " .. call)
		end
	end)

	it("three-nodes starts a cluster in one command, and says why it does not", function()
		local dir = assert(proc.mkdtemp((os.getenv("TMPDIR") or "/tmp") .. "/veena-three-"))
		local env = { "PORT=" .. proc.free_ports(1)[1] }
		local pid = assert(proc.spawn { "contrib/three-nodes", dir, out = dir .. "/out", env = env })
		local ok, err = pcall(function()
			harness.eventually(20000, "three nodes", function()
				return read(dir .. "/out"):find("Three nodes run", 1, true)
			end)
			-- The first ones answer where these want to; they are others.
			local again = assert(proc.spawn { "contrib/three-nodes", dir .. "/again", out = dir .. "/why", env = env })
			assert.equal(1, proc.wait(again, 20000))
			assert(read(dir .. "/why"):find("is in use by another process", 1, true), read(dir .. "/why"))
		end)
		proc.kill(pid, proc.SIGTERM)
		local code = proc.wait(pid, 20000)
		os.execute("rm -rf " .. dir)
		assert(ok, err)
		assert.equal(0, code)
	end)
end)
