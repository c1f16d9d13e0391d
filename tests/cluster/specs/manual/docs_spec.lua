-- Runs the commands in the manual as a reader would type them. Addresses are replaced, and tests/docs/hosts stands in
-- for the servers' machines; `make deb-trial` runs the runbook on real ones. author_spec.lua runs the policy guide.

local harness = require "cluster.harness"
local page = require "docs.page"
local terminal = require "docs.terminal"
local proc, read = harness.proc, harness.read

local BIN = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "")

local function write(path, text) assert(assert(io.open(path, "wb")):write(text)):close() end

-- Maps the manual's local ports 7942 to 7983 to those of the test cluster, and its machines to loopback addresses.
local function translate(c, text)
	return (text:gsub("127%.0%.0%.1:79(%d)([23])%f[%D]", function(tens, digit)
		return "127.0.0.1:" .. c.nodes[tens - 3][digit == "2" and "http_port" or "cluster_port"]
	end):gsub("%-%-cacert /etc/veena/", "--cacert cluster/")
		:gsub("10%.0%.0%.", ("127.%d.%d."):format(c.nodes[1].http_port // 256, c.nodes[1].http_port % 256)))
end

local function open_terminal(c, variables)
	assert(os.execute(("ln -s $(realpath %s.) %s/build"):format(BIN, c.dir)))
	terminal.open(c.dir, ('PATH="%s/build:$PATH" %s'):format(c.dir, translate(c, variables or "")))
end

local function spawn(c, command, out) return c:spawn { "sh", "-c", terminal.script(c.dir, command), out = out } end

-- Returns the exit status and the output.
local function execute(c, command)
	local out = c.dir .. "/out"
	os.remove(out)
	return proc.wait(spawn(c, command, out), 60000), read(out)
end

-- Either of the tour's two SSD brokers may end up as the leader.
local function mask_ssds(text) return (text:gsub("b[34]", "ssd"):gsub("%s+$", "")) end

-- Runs a step and compares the output, if the page shows any. Repeats a single command that reached no server, and a
-- list of replicas or routes that has not settled.
local function run(c, step)
	local command = translate(c, step.command)
	if command:find("^%w+%(%)") then write(c.dir .. "/functions", command) end
	local shown = page.normalize(table.concat(step.prints or {}, "\n"))
	local code, output
	harness.eventually(30000, command, function()
		code, output = execute(c, command)
		if command:find("^veena topics get") and shown ~= "" then
			return mask_ssds(table.concat(step.prints, "\n")) == mask_ssds(output), output
		elseif command:find("^curl .*/routes$") then
			return shown == page.normalize(output), output
		end
		return code ~= 3 or command:find("^%(set"), output
	end)
	assert(code == 0, ("%s: %s"):format(command, output))
	if shown ~= "" then assert.equal(shown, page.normalize(output), command) end
end

local function run_page(c, path)
	local steps = page.steps(path)
	assert(#steps > 0, path .. " has no commands")
	for _, step in ipairs(steps) do run(c, step) end
end

local function use_hosts(c)
	run(c, { command = terminal.USE_HOSTS })
	-- At the real cost, a busy machine may not verify a password before the login times out.
	if harness.CHEAP_HASHES then
		run(c, { command = ('export HOSTS_PRELOAD="$(cd "$CHECKOUT" && realpath %s)"'):format(harness.CHEAP_HASHES) })
	end
	return setmetatable({}, { __close = function(_, failure)
		execute(c, 'kill $(cat brokers.pid) || true; for n in n1 n2 n3 n4; do ssh $n systemctl stop veenad@$n; done')
		if failure then os.execute(("tail -n 20 %s/hosts/*/*.log >&2"):format(c.dir)) end
	end })
end

-- Without brokers the topic would stay unplaced, so it is deleted again.
local WRITE_EVERYWHERE = [[for url in $(echo $VEENA_URL | tr , ' '); do
	veena --url $url topics create probe && veena --url $url --yes topics delete probe || exit
done]]

local CHECK_VOTERS = "veena health --wait | grep '^voters  *3 of 3 healthy, fault tolerance 1$' && veena servers"

-- After a recovery or restore, these partitions have no leader, and their broker is down.
local ADD_PARTITIONS = ([[veena topics create held --partitions 2 --replicas 1
veena run %s/contrib/datanode/datanode.lua --id b9 --addr 127.0.0.1:9009 --root held >b9.log 2>&1 &
trap "kill -9 $!" EXIT
until veena assignments held | grep -q b9; do sleep 0.2; done]]):format(os.getenv("PWD"))

-- A broker of each library runs through the rotation of the CA and the restarts after it.
local START_BROKERS = ([[options="--url $VEENA_URL --token-file brokers.token --cacert trusted.pem"
timeout 300 example-broker serve $options --id bgo --addr 127.0.0.1:%%d --dir bgo >bgo.log 2>&1 &
echo $! >brokers.pid
timeout 300 veena $options run %s/contrib/datanode/datanode.lua --id blua --root blua >blua.log 2>&1 &
echo $! >>brokers.pid
for _ in $(seq 300); do veena members get bgo && veena members get blua && exit; sleep 0.1; done 2>/dev/null
cat bgo.log blua.log && false]]):format(os.getenv("PWD"))

local STOP_BROKERS = [[restarted=$(date +%s)
for id in bgo blua; do
	heard="print(os.time() - members.get('$id').heartbeat_age_seconds)"
	until [ "$(veena -e "$heard")" -gt $restarted ]; do sleep 0.1; done
done
kill $(cat brokers.pid) && rm brokers.pid
for id in bgo blua; do until veena --yes members lost $id; do sleep 0.1; done; done]]

local DEFAULT_ADDRESSES = "VEENA_URL=http://127.0.0.1:7942 VEENA_HTTP=127.0.0.1:7942 VEENA_CLUSTER=127.0.0.1:7943"

-- Stands in for make: it runs the last line of the target's recipe, without the build.
local FLEET_FUNCTIONS = ([[make() { case $1 in fleet) %s ;; fleet-clean) %s ;; *) false ;; esac; }]])
	:format(read("contrib/go/go.mk"):match("\nfleet:.-BIN=%S+ ([^\n]+)\nfleet%-clean:[^\n]*\n\t@([^\n]+)"))

local GETTING_STARTED = "docs/getting-started.md"

-- Any shard may go to any worker, so a table counts by its sorted rows, without the random ends of the workers' ids.
local function summarize_shards(text)
	local rows = {}
	for row in text:gsub("%-" .. ("%x"):rep(12), ""):gsub("jobs[/ ]+%d", "shard"):gsub(" +", " "):gmatch("[^\n]+") do
		table.insert(rows, (row:gsub("[%d.]+ seconds", ""):gsub("^ ", "")))
	end
	table.sort(rows)
	return table.concat(rows, "\n")
end

-- A reader runs `veena` on a terminal, where it prints other tables than into a pipe, and may ask questions.
local function on_terminal(line)
	if not line:find("^veena ") or line:find("&") then return line end
	return "NO_COLOR=1 TERM=xterm SHELL=/bin/sh script -qec " .. terminal.quote("stty cols 120; " .. line)
		.. " /dev/null </dev/null"
end

-- Returns what stays on the screen, without the lines of progress that were erased.
local function as_seen(output) return (output:gsub("[^\n]*\27%[K", ""):gsub("\27%[[%d;]*m", ""):gsub("\r", "")) end

describe("the commands in", function()
	harness.case("README.md work without a warning", { nodes = 1, start = false, alone = true }, function(c)
		open_terminal(c, DEFAULT_ADDRESSES)
		spawn(c, "exec " .. assert(read("Makefile"):match("exec %$%(B%)/(veenad %-%-dev)")), c.nodes[1].log_path)
		run(c, { command = "veena health --wait" })
		local _ <close> = setmetatable({}, { __close = function() execute(c, "kill $hdd $ssd $spare") end })
		local steps, directory = page.steps("README.md"), "."
		assert(#steps > 10 and #steps < 20, "the tour has " .. #steps .. " commands")
		for _, step in ipairs(steps) do
			local line = translate(c, step.command):gsub("& (%l+=%$!)$", "& export %1")
			local command = ("cd %s\n%s\n(exit $?)\ncd %s"):format(directory, on_terminal(line), c.dir)
			local shown, code, output = summarize_shards(table.concat(step.prints, "\n")), nil, nil
			harness.eventually(30000, line, function()
				code, output = execute(c, command)
				return shown == "" or shown == summarize_shards(as_seen(output)), output
			end)
			assert(code == 0 and not output:find("warning"), ("%s: %s"):format(line, output))
			directory = step.command:match("cd (%S+)$") or directory
			if step.command:find("^veena policy push") then
				harness.eventually(30000, "the reason", function()
					return select(2, execute(c, "veena why jobs")):find("ssd_only")
				end)
			elseif step.command:find("^veena policy undo") then
				harness.eventually(30000, "shards on both workers", function()
					return select(2, execute(c, "veena assignments jobs")):find("hdd%-")
				end)
			end
		end
		harness.eventually(30000, "the workers have left", function()
			return not select(2, execute(c, "veena members")):find("worker")
		end)
	end)

	harness.case("the brokers' tour work, and leave no trace #extended",
		{ nodes = 1, start = false, alone = true }, function(c)
		local port = harness.eventually(5000, "consecutive ports", function()
			local free = proc.free_ports(6)
			return free[6] == free[1] + 5 and free[1]
		end)
		c.nodes[1].http_port = port
		open_terminal(c, "VEENA_URL=http://127.0.0.1:7942 PORT=" .. port)
		assert(os.execute(("ln -s $PWD/contrib %s/"):format(c.dir)))
		run(c, { command = FLEET_FUNCTIONS })
		local _ <close> = setmetatable({}, { __close = function() execute(c, "make fleet-clean") end })
		local steps = page.steps(GETTING_STARTED)
		assert(#steps < 14, "the tour is too long")
		local remove = table.remove(steps)
		for _, step in ipairs(steps) do
			step.command = step.command:gsub("example%-broker %l+", "%0 --url $VEENA_URL")
			if step.command:find("^veena policy push") then -- A reader takes longer than the restarted broker does.
				run(c, { command = "veena health --wait" })
				run(c, { command = "while veena simulate 2>&1 | grep -q 'no load report'; do sleep 0.1; done" })
			end
			run(c, step)
		end
		run(c, { command = "veena health --wait && veena why clicks/0 | grep '^cause.*ssd_only'" })
		run(c, { command = [[veena -e 'topic"clicks"' | grep 'b[34]\* b[34]\*']] })
		for _, command in ipairs { "why clicks/0", "simulate --fail b3", "policy rollback layout" } do
			assert(read(GETTING_STARTED):find("`veena " .. command .. "`", 1, true), command)
			run(c, { command = "veena " .. command })
		end

		-- The next step that `make run` suggests does something visible.
		local create, work = read("Makefile"):gsub("\\%$%$", "$"):match('@echo "  ([^"]+)"%s+@echo "  ([^"]+)"')
		run(c, { command = create })
		local worker = spawn(c, "exec " .. translate(c, work), c.dir .. "/worker.log")
		harness.eventually(20000, work, function() return read(c.dir .. "/worker.log"):find("running shard 5") end)
		proc.kill(worker, proc.SIGTERM)
		assert.equal(0, proc.wait(worker, 60000))

		-- Another fleet reports the busy port, and a directory without a fleet is kept.
		run(c, { command = "! FLEET=other contrib/go/fleet start 2>why && grep -q 'port is in use' why" })
		run(c, { command = "mkdir kept && ! FLEET=kept contrib/go/fleet remove && test -d kept" })
		run(c, remove)
		run(c, { command = 'test ! -e data-fleet && ! pgrep -f "$PWD/[d]ata-fleet"' })
	end)

	harness.case("setup.md start three servers on one machine", { nodes = 4, start = false }, function(c)
		open_terminal(c)
		local init = assert(read("docs/operations/setup.md"):match("`(veena init [^`]+ %-%-in%-place)`"))
		init = init:gsub(":79(%d)3", function(tens) return ":" .. c.nodes[tens - 3].cluster_port end)
		local code, printed = execute(c, translate(c, init))
		assert(code == 0, printed)
		local servers = {}
		for start in printed:gmatch("\n  %((set %-a; [^\n]+)%) &") do
			table.insert(servers, spawn(c, start, c.nodes[#servers + 2].log_path))
		end
		assert.equal(3, #servers)
		run(c, { command = assert(printed:match("\nconnect:\n  ([^\n]+)")) })
		run(c, { command = CHECK_VOTERS })
		run(c, { command = WRITE_EVERYWHERE })
		run(c, { command = "veena servers transfer n3 && veena servers | grep 'n3 .*leader'" })

		proc.kill(servers[3], proc.SIGKILL)
		harness.eventually(30000, "a write without the former leader", function()
			local status, output = execute(c, "veena topics get payments || veena topics create payments")
			return status == 0, output
		end)
	end)

	harness.case("the HTTP API's guide work", { nodes = 1, auth = "secret", tls = true }, function(c)
		c:leader()
		open_terminal(c, ("VEENA_URL=https://127.0.0.1:%d VEENA_CACERT=%s VEENA_USER=admin VEENA_PASSWORD=secret")
			:format(c.nodes[1].http_port, c.cacert))
		local _ <close> = setmetatable({}, { __close = function() execute(c, "kill $worker $watch") end })
		local steps = page.steps("docs/http-api.md")
		assert(#steps > 15, "commands were skipped")
		for _, step in ipairs(steps) do
			step.command = step.command:gsub("& (%l+=%$!)$", "& export %1")
			if step.command:find("routes$") or step.command:find("routes%.log") and step.prints[1] then
				harness.eventually(30000, step.command, function()
					local _, output = execute(c, step.command)
					local function masked(text) return page.normalize(text:gsub("w1%-%x+", "w1")) end
					return masked(table.concat(step.prints, "\n")) == masked(output), output
				end)
			else
				run(c, step)
			end
		end
		assert.equal(read("contrib/openapi.yaml"), read(c.dir .. "/openapi.yaml"))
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

	harness.case("the runbook, and the pages that use its cluster, work", { nodes = 1, start = false }, function(c)
		open_terminal(c)
		local _ <close> = use_hosts(c)
		local steps, rotations = page.runbook(), 0
		for i, step in ipairs(steps) do
			if step.command == "veena backup tuesday.backup" then run(c, { command = ADD_PARTITIONS }) end
			run(c, step)
			if step.section == "Three servers" and steps[i + 1].section ~= step.section then
				run(c, { command = CHECK_VOTERS })
				local access = page.steps_between("docs/operations/security.md", nil, "Rotate certificates and secrets")
				for _, each in ipairs(access) do run(c, each) end
				for _, name in ipairs { "operations/cli", "reference/configuration" } do
					run_page(c, "docs/" .. name .. ".md")
				end
				-- Those pages leave topics, and the procedures expect a healthy cluster.
				run(c, { command = "for t in $(veena topics list -o name); do veena --yes topics delete $t; done" })
				run(c, { command = "veena settings set dead_after_s=10" }) -- shortens the replacement
			elseif step.command:find("^%(set") and step.section == "Rotate certificates and secrets" then
				run(c, { command = WRITE_EVERYWHERE })
				rotations = rotations + 1
				if rotations == 4 then run(c, { command = STOP_BROKERS }) end
			elseif step.command:find("^cp cluster/ca.pem trusted.pem") then
				run(c, { command = START_BROKERS:format(c.nodes[1].cluster_port) })
			end
		end
		assert(#steps > 25 and rotations == 4, "commands were skipped")
		run(c, { command = "veena health | grep leaderless" })
		run(c, { command = "veena settings get dead_after_s | grep -w 10" })
	end)
end)
