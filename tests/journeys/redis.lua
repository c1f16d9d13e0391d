-- The steps that follow docs/redis.md after its setup.

local clients = require "journeys.clients"
local harness = require "cluster.harness"
local machines = require "journeys.machines"
local operator = require "journeys.operator"
local await, follow, run = operator.await, operator.follow, operator.run

local GUIDE = "docs/redis.md"
local INSTALLED = { ["/usr/share"] = "usr/share" }

local redis = {}

local function assert_fails(command, text)
	local status, output = operator.try(command)
	assert(status == 1 and output:find(text, 1, true), ("expected %q from %s, but got: %s"):format(text, command, output))
end

function redis.back_up_and_restore()
	clients.await_progress()
	local began = operator.now()
	follow(GUIDE, "Back up and restore", { replace = INSTALLED })
	clients.check_restored("restored", began)
	run("veena --yes topics delete restored")
	-- If this replaced any shard, the audit would miss the writes since the backup.
	run("truncate -s -20 cache.backup/cache-5.rdb")
	assert_fails("$SHARDS restore cache cache.backup --replace", "cache-5.rdb: the file is truncated")
end

function redis.import()
	local old = ("REDISCLI_AUTH=old-secret redis-cli -e -h %s "):format(machines.address("c1"))
	follow(GUIDE, "Back up and restore", { only = "veena init" })
	follow(GUIDE, "Back up and restore", { only = "export", replace = INSTALLED })
	run([[echo old-secret >old.password
		ssh c1 redis-server --daemonize yes --pidfile pid --requirepass old-secret --repl-diskless-sync-delay 0]])
	await("the old Redis runs", old .. "set key imported")
	-- The reference advises this pause, because a handover would interrupt the import.
	run("veena control pause rebalance import")
	follow(GUIDE, "Import an existing Redis")
	run("python3 clients/keys.py get sessions-0 key | grep -x imported")
	assert_fails(old .. "set key late", "NOREPLICAS")
	run(old .. "shutdown nosave && veena --yes topics delete sessions && veena control resume rebalance")
end

-- The agent r1 gets further settings through a pattern. They slow its servers down as a large shard would: the delay
-- per key adds up to about two seconds for a load, and four for an AOF rewrite.
local function slow_down_r1()
	local keys = tonumber(run("python3 clients/keys.py list cache | wc -l")) // 6 + 100
	run([[dir=$PWD/hosts/r1/etc/veena-redis
		echo "include $dir/*.included" >>$dir/redis.conf
		printf '%%s\n' 'appendfsync everysec' 'key-load-delay %d' 'rdb-key-save-delay %d' \
			'loading-process-events-interval-bytes 1024' >$dir/slow.included]], 2000000 // keys, 4000000 // keys)
end

function redis.change_settings()
	local function on_r1(command)
		return run("python3 clients/servers.py run r1 %s", command)
	end
	follow(GUIDE, "Change a setting")
	slow_down_r1()
	run("veena control pause rebalance settings")
	follow("docs/operations/routine.md", "Restart the brokers", { replace = { ["a b c"] = "b c a",
		["restart-site $site"] = "restart-site $site; [ $site != a ] || python3 clients/servers.py await-login r1" } })
	assert(not on_r1("INFO persistence"):find("'aof_rewrite_in_progress': 1"), "a replica is in sync, but cannot lead")
	run("grep 'warning: appendfsync is everysec' hosts/r1/veena-redis@r1.log")
	run("scp redis.conf r1:/etc/veena-redis/")
	on_r1("CONFIG SET appendfsync always key-load-delay 0 rdb-key-save-delay 0")
	run("veena control resume rebalance")
end

-- The balancer is paused, so that only a failover could change the epoch.
function redis.reach_limits()
	local function epoch() return assert(run("veena assignments cache/0 --json"):match('"leader_epoch":(%d+)')) end
	run("veena control pause rebalance limits")
	await("the moves end", "veena moves -q >list && ! grep . list")
	clients.await_progress()
	local before = epoch()
	clients.start("pool", "keys.py crowd cache-0")
	await("health shows the full pool", "veena health >list && grep 'cache-0.*maxclients' list")
	harness.proc.sleep_ms(6000) -- A replica that has failed is replaced after half a lease.
	follow(GUIDE, "Monitor")
	run("ssh c1 systemctl stop client@pool")
	assert(epoch() == before, "a full pool caused a failover")
	run("veena control resume rebalance")
end

-- The clients use the first line of the operator's redis.users, so they switch when the old line is removed there.
function redis.rotate_password()
	local add, distribute, remove, distribute_again = table.unpack(operator.commands(GUIDE, "Rotate a password"))
	run("cp redis.users old.users")
	run(add)
	run(distribute)
	await("the new password works", "python3 clients/servers.py accept redis.users | grep -x all")
	run(remove)
	clients.await_progress()
	run(distribute_again)
	await("the old password is refused", "python3 clients/servers.py accept old.users | grep -x none")
end

return redis
