-- The team deploys further services beside the running ones: tenants, shards that warm up, a broken release, and
-- shards of uneven sizes.

local assert = require "luassert"
local harness = require "cluster.harness"
local operator = require "journeys.operator"
local tablex = require "pl.tablex"
local await, run = operator.await, operator.run

local WORKERS = "docs/workers.md"
local PROGRAM = "/opt/jobs/service"
local PROBE = ":7952"

local services = {}

-- Starts the unit veena-worker@NAME on three machines, with a user that may work only on `topics`.
local function deploy(name, topics, options)
	run([[name=%s topics='%s' options="%s --http 127.0.0.1%s" program=%s
		: >services.log
		openssl rand -hex 16 | veena users create $name --user-password-stdin --grant "work:$topics"
		(umask 077; veena tokens create $name >$name.token)
		grep '^VEENA_' jobs.env | sed s/jobs.token/$name.token/ >$name.env
		echo "WORKER_OPTIONS='--topic $topics $options'" >>$name.env
		echo "WORKER_COMMAND=$program" >>$name.env
		for w in w1 w2 w3; do
			scp $name.env $name.token $w:/etc/veena-worker/
			scp clients/service clients/is-ready $w:/opt/jobs/
			ssh $w systemctl enable --now veena-worker@$name
			until veena members get $w-$name; do sleep 0.2; done
		done]], name, topics, options, PROBE, PROGRAM)
end

local function remove(name, topics)
	run("for topic in %s; do veena topics stop $topic && veena --yes topics delete $topic; done", topics)
	run("for w in w1 w2 w3; do ssh $w systemctl disable --now veena-worker@%s; done", name)
	run("veena --yes users delete %s", name)
end

local function await_running(topic, count)
	await(topic .. " runs", ([[veena -e 'local client = require("veena.client").current
		local routes = client:call("GET", "/v1/topics/%s/routes").routes
		for number = 1, %d do assert(routes[number].alive) end']]):format(topic, count))
end

-- Returns an iterator of the event, the shard and the value of each line.
local function read_log() return harness.read(operator.DIR .. "/services.log"):gmatch("(%l+) (%S+) (%S+)\n") end

local function make_restart_command(name, replace)
	replace["@jobs"] = "@" .. name
	replace[":7950"] = PROBE
	return operator.commands(WORKERS, "Restart the workers", { replace = replace })[1]
end

-- Whatever happens to one tenant must restart no other.
function services.tenants()
	deploy("tenants", "tenant.*", "")
	for _, name in ipairs { "acme", "beta", "gamma", "delta" } do
		run("veena topics create tenant.%s --partitions 1 --stateless --labels db-url=postgres://db1/%s", name, name)
		await_running("tenant." .. name, 1)
	end
	operator.follow_inline(WORKERS, "veena restart tenant.acme")
	operator.follow_inline(WORKERS, "veena topics stop tenant.acme")
	operator.follow_inline(WORKERS, "veena topics start tenant.acme")
	await_running("tenant.acme", 1)
	run("veena topics stop tenant.delta && veena --yes topics delete tenant.delta")

	local starts = {}
	for event, shard, label in read_log() do
		if event == "start" then
			assert.equal("postgres://db1/" .. shard:match("%.(%l+)"), label)
			starts[shard] = (starts[shard] or 0) + 1
		end
	end
	assert.same({ ["tenant.acme/0"] = 3, ["tenant.beta/0"] = 1, ["tenant.gamma/0"] = 1, ["tenant.delta/0"] = 1 }, starts)
	remove("tenants", "tenant.acme tenant.beta tenant.gamma")
end

-- In a rolling restart, a shard's old owner must work during the warm-up, and never after its successor.
function services.warm_handover()
	deploy("warm", "warm", ("--warm %s --handover-wait 60s"):format(PROGRAM))
	run("veena topics create warm --partitions 6 --stateless")
	await_running("warm", 6)
	run(make_restart_command("warm", { ["w1 w2 w3"] = "w1" }))

	local shards, handovers = {}, 0
	for event, name, value in read_log() do
		local shard = shards[name] or {}
		shards[name] = shard
		local token = tonumber(value)
		if event == "warming" then
			shard.state = "warming"
		elseif event == "work" and token == shard.token then
			shard.state = shard.state and "overlapped"
		elseif event == "work" then
			if shard.token then
				assert(token > shard.token, name .. " worked with an old token")
				assert(shard.state == "overlapped", name .. " did not run while its successor warmed up")
				handovers = handovers + 1
			end
			shard.token, shard.state = token, nil
		end
	end
	assert(handovers >= 2, "the worker's shards were not handed over")
	remove("warm", "warm")
end

-- The rolling restart must stop at its first machine, and health must blame the release.
function services.broken_release()
	deploy("batch", "batch", "")
	run("veena topics create batch --partitions 6 --stateless")
	await_running("batch", 6)
	local pids = run("cat hosts/w[23]/veena-worker@batch.pid")
	run("mkdir -p broken && sed 's/^release=.*/exit 1/' clients/service >broken/service && chmod +x broken/service")
	run("for w in w1 w2 w3; do scp broken/service $w:/opt/jobs/service.new; done")
	local status = operator.try(make_restart_command("batch", { ["--retry 120"] = "--retry 10",
		["ssh $w systemctl"] = ("ssh $w mv %s.new %s; ssh $w systemctl"):format(PROGRAM, PROGRAM) }))
	assert(status and status ~= 0, "the rollout of a broken release did not fail")
	assert.equal(pids, run("cat hosts/w[23]/veena-worker@batch.pid"))
	await("health blames the release", "veena health | grep 'w1-batch.*(bad_release)'")
	await_running("batch", 6)

	run("scp clients/service w1:/opt/jobs/")
	run(make_restart_command("batch", { ["w1 w2 w3"] = "w1" }))
	remove("batch", "batch")
end

local function count_starts()
	local count = 0
	for event in read_log() do count = count + (event == "start" and 1 or 0) end
	return count
end

local function list_shards(topic, worker)
	local shards = {}
	for number in run("veena assignments %s --no-headers | grep -w %s", topic, worker):gmatch(topic .. "[/ ]+(%d+)") do
		table.insert(shards, number)
	end
	return shards
end

-- One worker gets all three heavy shards. Nothing may restart before their round, which must make the moves of the
-- preview. The round is due after five minutes, so only SCALE=full waits for it.
function services.rounds()
	local SHARDS = 18
	local heavy = { "0", "3", "6" }
	run("mkdir -p heavy/sized && (cd heavy/sized && touch %s)", table.concat(heavy, " "))
	deploy("sized", "sized", "--ready-check /opt/jobs/is-ready")
	operator.follow(WORKERS, "Balance shards by CPU", { replace = { ["=cpu"] = "=memory" } })
	run("veena topics create sized --partitions %d --stateless", SHARDS)
	await_running("sized", SHARDS)
	await("all have reported", ("test $(veena --json stats sized | grep -o memory | wc -l) = %d"):format(SHARDS))

	await("a move waits", "veena why sized | grep 'a round of balancing starts by'")
	await("the decisions show it", "veena decisions --kind rebalance | grep 'a round of balancing starts by'")
	local preview = run("veena simulate"):match("workers of sized:.-\nresult")
	local starts = SHARDS + assert(preview:match("\nmoves +(%d+)"), preview)
	local hour, minute = preview:match("\nmoves that wait .* starts by (%d+):(%d+) UTC")
	local wait_s = (assert(hour, preview) * 3600 + minute * 60 - os.time()) % 86400
	assert(wait_s > 200 and wait_s <= 600, preview)
	assert.equal(SHARDS, count_starts())
	if os.getenv("SCALE") == "full" then
		harness.proc.sleep_ms(200000)
		assert.equal(SHARDS, count_starts())
		harness.proc.sleep_ms(1000 * (wait_s - 200))
	else
		run("veena --yes policy set rebalance balance_after_s=0")
	end

	await("the shards have moved", ("test $(grep -c ^start services.log) -ge %d"):format(starts))
	await("the round ends", "veena simulate | sed -n '/workers of sized:/,/^moves/p' | grep -E '^moves +0$'")
	for _, worker in ipairs { "w1-sized", "w2-sized", "w3-sized" } do
		local count = 0
		for _, number in ipairs(list_shards("sized", worker)) do
			count = count + (tablex.find(heavy, number) and 1 or 0)
		end
		assert.equal(1, count, worker)
	end
	assert.equal(starts, count_starts())
	run("veena --yes policy set rebalance extra_metrics= balance_after_s=")
	remove("sized", "sized")
end

return services
