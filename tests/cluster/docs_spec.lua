-- Runs the commands in the manual as a reader would type them. Only addresses, directories, file ownership and systemd
-- are replaced. author_spec.lua runs the policy guide.

local harness = require "cluster.harness"
local page = require "docs.page"
local proc, read = harness.proc, harness.read

local BIN = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "")

local function write(path, text) assert(assert(io.open(path, "wb")):write(text)):close() end

-- Maps the manual's machines 10.0.0.N, and its local ports 7942 to 7983, to the ports of the test cluster.
local function translate(c, text)
	local function address(i, last_digit)
		return "127.0.0.1:" .. c.nodes[tonumber(i)][last_digit == "2" and "http_port" or "cluster_port"]
	end
	if text:find("^veena init ") then
		text = text:gsub("10%.0%.0%.(%d)", function(i) return address(i, "2") .. ":" .. c.nodes[tonumber(i)].cluster_port end)
	end
	return (text:gsub("127%.0%.0%.1:79(%d)([23])%f[%D]", function(tens, digit) return address(tens - 3, digit) end)
		:gsub("10%.0%.0%.(%d):794([23])", address)
		:gsub("runuser %-u veena %-%- ", ""):gsub("install %-g veena", "install")
		:gsub("/var/lib/veena/", c.dir .. "/"):gsub("/backup/", c.dir .. "/"):gsub("/etc/veena/", c.dir .. "/etc/"))
end

-- The file `session` carries exported variables from one command to the next, and `functions` shell functions.
local function open_terminal(c, variables)
	assert(os.execute(("ln -s $(realpath %s.) %s/build"):format(BIN, c.dir)))
	write(c.dir .. "/session", ('export PATH="%s/build:$PATH" %s\n'):format(c.dir, translate(c, variables or "")))
	write(c.dir .. "/functions", "")
end

local function spawn(c, command, out)
	local script = "cd %s\n. ./session\n. ./functions\nset -e\n%s\nexport -p >session"
	return c:spawn { "sh", "-c", script:format(c.dir, command), out = out }
end

-- Returns the exit status and the output.
local function execute(c, command)
	local out = c.dir .. "/out"
	os.remove(out)
	return proc.wait(spawn(c, command, out), 60000), read(out)
end

-- Runs a step and compares the output, if the page shows any. Repeats a command that reached no server (exit status 3).
local function run(c, step)
	local command = translate(c, step.command)
	if command:find("^%w+%(%)") then write(c.dir .. "/functions", command) end
	local code, output
	harness.eventually(20000, command, function()
		code, output = execute(c, command)
		return code ~= 3, output
	end)
	assert(code == 0, ("%s: %s"):format(command, output))
	local shown = page.normalize(table.concat(step.prints or {}, "\n"))
	if shown ~= "" then assert.equal(shown, page.normalize(output), command) end
end

local function run_page(c, path)
	local steps = page.steps(path)
	assert(#steps > 0, path .. " has no commands")
	for _, step in ipairs(steps) do run(c, step) end
end

local function reload(node)
	local function count()
		local n = 0
		for what in node:log():gmatch("reload%.certificate([^\n]*)") do
			assert(not what:find("error"), what)
			n = n + 1
		end
		return n
	end
	local before = count()
	node:signal(proc.SIGHUP)
	harness.eventually(10000, node.id .. " has read its certificates", function() return count() == before + 2 end)
end

local function systemctl(c, action, id)
	for _, node in ipairs(c.nodes) do
		if action == "reload" and node.pid and (id == "*" or id == node.id) then
			reload(node)
		elseif id == node.id then
			if action ~= "start" then node:stop() end
			node.env = {}
			for line in io.lines(c.dir .. "/etc/" .. id .. ".env") do table.insert(node.env, translate(c, line)) end
			if action == "stop" then return end
			-- Wait as Type=notify does. The nodes share one etc/ here, and the next step may overwrite its files.
			local logged = #node:log()
			node:start():wait_said("start.running", 10000, logged + 1)
		end
	end
end

local function assert_writable(c, prefix)
	c.credentials = "admin:" .. read(c.dir .. "/cluster/admin"):match("[^\n]+")
	for _, node in ipairs(c.nodes) do
		if node.pid then
			harness.eventually(10000, node.id .. " accepts a write", function()
				return node:post("/v1/topics", { name = prefix .. node.id, partitions = 3 }, 201)
			end)
			node:delete("/v1/topics/" .. prefix .. node.id, 204) -- Without brokers it would stay unplaced.
		end
	end
end

local DEFAULT_ADDRESSES = "VEENA_URL=http://127.0.0.1:7942 VEENA_HTTP=127.0.0.1:7942 VEENA_CLUSTER=127.0.0.1:7943"

describe("the commands in", function()
	harness.case("README.md work", { nodes = 1 }, function(c)
		local readme = read("README.md")
		c:leader()
		open_terminal(c, DEFAULT_ADDRESSES)
		for command in readme:match("another terminal:\n(.-)\n## "):gmatch("\n    ([^\n]+)") do
			run(c, { command = command })
		end
		write(c.dir .. "/ssd.lua", readme:match("```lua\n(.-)```"))
		run_page(c, "README.md")
		for command in read("Makefile"):gmatch('@echo "  ([^"]+)"') do
			assert(readme:find("\n    " .. command .. "\n", 1, true), "make run suggests " .. command)
		end
	end)

	harness.case("getting-started.md work", { nodes = 5, start = false }, function(c)
		open_terminal(c, DEFAULT_ADDRESSES)
		local count, watched = 0, c.dir .. "/watched"
		for line in translate(c, read("docs/getting-started.md")):gmatch("\n    ([^\n]+)") do
			if line:find("^build/veenad ") then
				spawn(c, "exec " .. line, c.nodes[1].log_path)
			elseif line:find(" watch ", 1, true) then
				spawn(c, "exec " .. line, watched)
			else
				-- Servers take a moment to start, join and become voters.
				harness.eventually(20000, line, function()
					local code, output = execute(c, line:gsub("^%u=", "export %0"))
					return code == 0 and not output:find('"code":', 1, true), output
				end)
			end
			count = count + 1
		end
		assert(count > 25, "commands were skipped")
		harness.eventually(5000, "the watch shows the last topic", function()
			return read(watched):find("ledger", 1, true)
		end)
	end)

	harness.case("narad.md work", { nodes = 1 }, function(c)
		local node = c:leader()
		node:post("/v1/topics", { name = "orders" }, 201)
		node:stop()
		open_terminal(c)
		run(c, { command = "mkdir metastore && veena export --drop --data n1 metastore/fsm.db" })
		run_page(c, "docs/reference/narad.md")
		assert(read(c.dir .. "/fsm.db"):find('"name":"orders"', 1, true))
	end)

	harness.case("the runbook, and the pages that use its cluster, work", { nodes = 4, start = false }, function(c)
		open_terminal(c)
		assert(os.execute("mkdir " .. c.dir .. "/etc"))
		c.peers, c.auth_flags, c.cacert = nil, {}, c.dir .. "/etc/ca.pem"
		local steps, rotations = page.runbook(), 0
		for i, step in ipairs(steps) do
			local action, id = step.command:match("^systemctl (%a+) '?veenad@([%w*]+)'?$")
			if action then
				systemctl(c, action, id)
			elseif step.command:find("^env .*check%-config") then
				local file = c.dir .. "/etc/n1.env"
				write(file, translate(c, read(file)))
				run(c, step)
			else
				run(c, step)
			end
			if step.section == "Set up a cluster" and steps[i + 1].section ~= step.section then
				for _, name in ipairs { "operations/security", "brokers/README", "operations/cli", "reference/configuration" } do
					run_page(c, "docs/" .. name .. ".md")
				end
				-- Those pages leave a stopped broker and its topics, and the procedures expect a healthy cluster.
				run(c, { command = "for t in $(veena topics list -o name); do veena --yes topics delete $t; done" })
				run(c, { command = "veena --yes decommission b1 --wait" })
				run(c, { command = "veena settings set dead_after_s=10" }) -- shortens the replacement
			elseif action and step.section == "Rotate certificates and secrets" then
				assert_writable(c, ("t%d-"):format(i))
				rotations = rotations + 1
			end
		end
		assert(#steps > 60 and rotations > 0, "commands were skipped")
	end)
end)
