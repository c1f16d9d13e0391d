-- The steps of the week, in order. README.md describes their fields.

local clients = require "journeys.clients"
local harness = require "cluster.harness"
local machines = require "journeys.machines"
local operator = require "journeys.operator"
local pauses = require "journeys.pauses"
local redis = require "journeys.redis"
local services = require "journeys.services"
local setup = require "journeys.setup"
local await, follow, run = operator.await, operator.follow, operator.run

local ROUTINE, REDIS, WORKERS = "docs/operations/routine.md", "docs/redis.md", "docs/workers.md"
local RECOVERY = "docs/operations/recovery.md"
local SECURITY = "docs/operations/security.md"

local WORKERS_OFF_S = 18
-- Partitions resume as soon as `adopt` has run. Shards wait until the leases of the lost cluster have ended.
local RESTORE_OUTAGE_S = { produce = 15, consume = 15, wait = 15, ["no-wait"] = 15, jobs = 30, http = 30 }

local steps = {}

local function step(name, fields, action)
	fields.name, fields.run = name, action
	table.insert(steps, fields)
end

local function await_replicas(member)
	await(member .. " gets work", ("veena assignments --no-headers | grep -E ' %s(\\*|-)'"):format(member))
end

local function owner_of(partition)
	return assert(run("veena assignments %s --json", partition):match('"owner_id":"(%w+)'))
end

step("quiet", { rest_s = 20 }, function() end)

step("rule", {}, function()
	await_replicas("b[123]")
	follow("docs/getting-started.md", "Brokers and records", { only = "policy push" })
	await("the hard disks are empty", "veena assignments >list && ! grep -w 'b[123]' list")
end)

step("deploy", {}, function()
	run("sed -i s/^release=.*/release=2/ job")
	follow(WORKERS, "Deploy a new release")
	clients.check_release("2")
	follow(WORKERS, "Restart the workers") -- The rule is still active, and must not keep the shards from them.
end)

step("rollback", { needs = "rule" }, function()
	operator.follow_inline("docs/getting-started.md", "veena policy rollback layout")
	await_replicas("b[123]")
end)

step("folder", {}, (require "journeys.folder"))

-- The deploy must stop at the first machine, and the same loop must bring the old release back.
step("bad-deploy", {}, function()
	run("cp job job.good && sed -i 's/^release=.*/exit 1/' job")
	local status = operator.try(operator.commands(WORKERS, "Deploy a new release")[1])
	assert(status and status ~= 0, "the deploy of a broken release did not fail")
	run("cmp job.good hosts/w2/opt/jobs/job")
	await("health reports the failure", "veena health | grep shard_failed")
	clients.await_progress()
	run("mv job.good job")
	follow(WORKERS, "Deploy a new release")
	follow(WORKERS, "Restart the workers", { replace = { ["w1 w2 w3"] = "w1" } })
end)

-- This release of the cache listens, but fails its live check. The reload must stop at its first shard.
step("unhealthy-deploy", {}, function()
	local server = "hosts/w1/usr/share/veena/contrib/workers/cache/server.py"
	local reload = "ssh w1 systemctl reload veena-worker@web"
	run("cp %s server.good && sed -i s/NO_CONTENT/INTERNAL_SERVER_ERROR/ %s", server, server)
	local status, output = operator.try(reload)
	run("mv server.good " .. server)
	assert(status ~= 0 and output:find("GET /-/live returned 500", 1, true), "the reload did not fail: " .. output)
	assert(not output:find("restarted web/"), "the reload went past its first shard: " .. output)
	run(reload)
	follow(WORKERS, "Restart the workers",
		{ replace = { ["w1 w2 w3"] = "w1", ["@jobs"] = "@web", [":7950"] = ":7951" } })
end)

step("tenants", {}, services.tenants)

step("warm-handover", {}, services.warm_handover)

step("broken-release", {}, services.broken_release)

step("rounds", {}, services.rounds)

step("restart-servers", {}, function() follow(ROUTINE, "Restart the servers") end)

step("restart-brokers", {}, function() follow(ROUTINE, "Restart the brokers") end)

step("restart-web", {}, setup.restart_web)

step("grow", {}, function()
	setup.add_broker("b7", "a", "ssd")
	machines.add("r5", "w4")
	follow(REDIS, "Set up", { only = "start_agent", replace = {
		["r1 10.0.1.1"] = "r5 10.0.5.1", ["start_agent r2 10.0.2.1 b"] = "", ["start_agent r3 10.0.3.1 c"] = "" } })
	follow(WORKERS, "Run workers under systemd", { only = "systemctl", replace = { ["w1 w2 w3"] = "w4" } })
	follow("docs/reference/worker-clients.md", "Run a sharded server under systemd",
		{ only = "systemctl", replace = { ["1 2 3"] = "4" } })
	follow(ROUTINE, "Add replicas to a topic")
	for _, member in ipairs { "b7", "r5", "w4-jobs", "w4-web" } do await_replicas(member) end
end)

step("shrink", { needs = "grow" }, function()
	follow(ROUTINE, "Replace a broker")
	run("ssh b7 systemctl disable --now example-broker@b7")
	follow(ROUTINE, "Replace a broker", { replace = { b7 = "r5" } })
	run("ssh r5 systemctl disable --now veena-redis@r5")
	run("for topic in jobs web; do ssh w4 systemctl disable --now veena-worker@$topic; done")
	await("the members are gone", "veena members >list && ! grep -E '^(b7|r5|w4)' list")
end)

-- The clients must not notice that the copies are slow, and health must not take them for stalled.
step("limited-drain", {}, function()
	setup.add_broker("b9", "a", "ssd")
	await_replicas("b9")
	run("veena --yes settings set max_copy_rate=20kB")
	follow(ROUTINE, "Replace a broker", { replace = { b7 = "b9" } })
	run("ssh b9 systemctl disable --now example-broker@b9")
	run("veena --yes settings set max_copy_rate=0")
end)

-- The ledger checks that the old shards have ended before the first new one works.
step("add-shards", {}, function()
	follow(WORKERS, "Add shards", { replace = { ["--partitions 12"] = "--partitions 20" } })
	clients.expect("jobs", "jobs", 16, 19)
	await("all shards run", "test $(veena assignments jobs --no-headers | wc -l) = 20 && veena health")
	clients.await_progress()
	assert(clients.ledger.jobs.count == 20, "the shards did not get the new count")
end)

step("rebalance-rule", {}, (require "journeys.growth"))

-- The rest outlasts a lease, so that a member which still used its old token would stop working.
step("rotate-tokens", { rest_s = 12 }, function()
	for _, token in ipairs {
		{ user = "brokers", dir = "/etc/veena" },
		{ user = "redis", dir = "/etc/veena-redis" },
		{ user = "jobs", dir = "/etc/veena-worker" },
	} do
		local hosts = run("cd hosts && ls */%s/%s.token | cut -d/ -f1 | xargs", token.dir, token.user):match("[^\n]+")
		run("cp %s.token revoked.token", token.user)
		follow(SECURITY, "Rotate a token",
			{ replace = { brokers = token.user, ["b1 b2 b3"] = hosts, ["/etc/veena"] = token.dir } })
		await("the old token is refused", "veena --token-file revoked.token whoami 2>&1 | grep unauth")
	end
end)

step("backup", {}, function()
	follow(RECOVERY, "Back up")
	redis.back_up_and_restore()
end)

step("redis-import", {}, redis.import)

step("redis-settings", {}, redis.change_settings)

step("redis-limits", { needs = "redis-settings" }, redis.reach_limits)

step("redis-password", {}, redis.rotate_password)

-- No other step stalls a client for long enough to test that health reports it.
step("stop-workers", { outage_s = { jobs = WORKERS_OFF_S } }, function()
	run("for w in w1 w2 w3; do ssh $w systemctl stop veena-worker@jobs; done")
	harness.proc.sleep_ms(1000 * WORKERS_OFF_S)
	run("for w in w1 w2 w3; do ssh $w systemctl start veena-worker@jobs; done")
end)

-- The worst machine to lose: it hosts the Raft leader, a partition's leader, a Redis primary and two workers.
step("dead-machine", { event = "dead_machine" }, function()
	local leader = run("veena -e 'print(status().leader)'"):match("%w+")
	local broker, agent, worker, primaries = owner_of("orders/0"), owner_of("cache/0"), owner_of("web/0"), {}
	for number = 0, 5 do primaries["cache/" .. number] = owner_of("cache/" .. number) == agent end
	local began = operator.now()
	machines.power_off { leader, broker, agent, worker }
	clients.ledger:note_crash(began, operator.now(), primaries)
	clients.await_progress()
	local recovered = operator.now()
	await(broker .. " is marked dead", ("veena members | grep '^%s .* dead'"):format(broker))
	clients.await_progress()
	local problem = clients.ledger:find_wrong_health(recovered, false)
	assert(not problem, problem)
	machines.power_on()
	-- The broker gets its leaderships back when its delay ends, which must not be during the next step.
	await(broker .. " takes work again", ([[veena --json members get %s | grep '"placeable": *true']]):format(broker))
end)

-- The topic has two replicas, so it takes writes again only if the slow one leaves the in-sync set.
step("slow-disk", { event = "slow_disk" }, function()
	local broker, period_s = owner_of("clicks/0"), pauses.setting("failover_after_s")
	machines.slow_down_disk(broker, 3.5)
	await(broker .. " is set aside", ("veena members get %s | grep 'set aside.*rule slow'"):format(broker))
	await("it leaves the in-sync set", ("veena assignments clicks/0 >list && ! grep '%s\\*' list"):format(broker))
	run("veena health | grep '%s.*(replica_stalled)'", broker)
	clients.await_progress()
	local recovered = operator.now()
	harness.proc.sleep_ms(1000 * period_s)
	clients.await_progress()
	local pause_s = clients.ledger:longest_pauses(operator.now(), recovered + period_s / 2).produce
	assert(pause_s < 3, ("a write still waited for %.1f s"):format(pause_s))
	machines.repair_disk(broker)
	run("veena members uncordon %s", broker)
end)

-- The rack is stopped without maintenance, as by an operating system's update, and for longer than dead_after_s.
step("reboot-rack", {}, function()
	local function list_replicas()
		return run([[veena -e 'for _, a in ipairs(assignments()) do
			for _, replica in ipairs(a.replicas or {}) do print(a.topic, a.partition, replica.id) end
		end' | sort]])
	end
	run("veena --yes policy push liveness usr/share/veena/contrib/policies/site_grace/liveness.lua")
	run("veena --yes policy set rebalance replace_dead_after_s=20")
	await("the moves end", "veena moves -q >list && ! grep . list")
	local before = list_replicas()
	run("restart-site a stop")
	harness.proc.sleep_ms(1000 * (pauses.setting("dead_after_s") + pauses.setting("failover_after_s")))
	run("veena members get b1 | grep 'liveness rule site_grace'")
	run("restart-site a start && veena health --wait --timeout 90s")
	assert(list_replicas() == before, "replicas were rebuilt within the grace period")
	run("veena simulate --since 10m --json >replay.json && grep -q replayed replay.json")
	run("veena policy fixture --since 10m incident && grep -q 'event = \"stop\", member = \"b1\"' incident/*_spec.lua")
	run("veena --yes policy rollback liveness && veena --yes policy set rebalance replace_dead_after_s=")
end)

step("replace-server", {}, function()
	machines.add("n4")
	follow(ROUTINE, "Replace a server")
end)

step("renew-certs", { needs = "replace-server" }, function()
	follow(SECURITY, "Rotate certificates and secrets", { only = "do scp cluster/$n/$n.pem" })
	await("n1 serves its new certificate", [[serial=$(openssl x509 -noout -serial <cluster/n1/n1.pem)
		openssl s_client -connect 10.0.0.1:7942 | openssl x509 -noout -serial | grep -x $serial]])
end)

-- A leader that was moved away with a write in flight keeps that record in its old copy. The hold cannot know that the
-- record was never acknowledged, so the operator must give it up. A producer has only one write in flight.
local CHECK_LOGS_AT_RISK = [[veena -e 'for _, difference in ipairs(recovery.status().differences) do
	for _, log in ipairs(difference.logs) do
		local is_last_write = difference.kind == "diverged" and log.at_risk_from == log.leo - 1
		assert(is_last_write or not log.at_risk, log.member .. " has records at risk")
	end
end']]

local function finish_recovery()
	local status, output = operator.try("veena --yes recovery finish")
	if status == 0 then return end
	assert(output:find("and 0 member(s) have not reported (data_loss)", 1, true), output)
	run(CHECK_LOGS_AT_RISK)
	run("veena --yes recovery finish --accept-data-loss")
end

-- The backup lacks a topic, and the clients write on until the servers stop.
step("restore", { needs = "replace-server", outage_s = RESTORE_OUTAGE_S }, function()
	run("veena backup tuesday.backup && veena topics create late -p 2 -r 3 --min-in-sync 2")
	run("veena health --wait --timeout 90s && seq 5 | example-broker produce late 0")
	follow(RECOVERY, "Restore from a backup")
	await("every broker has reported", "veena -e 'assert(#recovery.status().waiting_for == 0)'")
	run("veena recovery adopt | grep 'veena topics alter late --retention-ms'")
	await("the adopted topic has the default minimum", [[veena -e 'assert(topic("late").min_in_sync == 2)']])
	clients.await_progress()
	finish_recovery()
	run("test $(example-broker consume late 0 | wc -l) = 5 && veena --yes topics delete late")
end)

return steps
