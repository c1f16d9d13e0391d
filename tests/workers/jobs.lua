-- The job runner of contrib/workers/jobs under `veena worker`, against a real PostgreSQL.
--
-- Workers are killed, frozen and cut off, servers fail over, and veena is restored. Beside each runner, a probe logs
-- work for the conformance tester, which fails on two owners. The database is then audited.

local kit = require "veena.conformance.kit"
local process = require "veena.conformance.process"
local random = require "veena.conformance.workers.random"
local uv = require "luv"

local FAILOVER_S = math.tointeger(os.getenv("FAILOVER_S") or 4)
local SEED = math.tointeger(os.getenv("CHAOS_SEED") or os.getenv("SEED") or os.time() % 1000000)
local EXAMPLE = "contrib/workers/jobs/"

local dir = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/veena-postgres-XXXXXX"))
local _ <close> = setmetatable({}, { __close = function() os.execute("rm -rf " .. dir) end })
for name, value in pairs{ PGHOST = dir, PGPORT = "5432", PGUSER = "jobs", PGDATABASE = "postgres" } do
	uv.os_setenv(name, value)
end
uv.os_unsetenv("PGHOSTADDR")
uv.os_unsetenv("PGSERVICE")

local function sql(text)
	return tonumber(kit.run({ "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", text }, 60))
end

-- It listens only on a socket in `dir`. PostgreSQL refuses to run as root.
local function start_postgres(w)
	local bin = kit.run{ "sh", "-c", "ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1" }:match("%S+")
	local function command(program, ...)
		local user = uv.getuid() == 0 and { "--reuid=nobody", "--regid=nogroup", "--clear-groups" } or {}
		return table.move({ bin .. "/" .. program, ... }, 1, select("#", ...) + 1, #user + 2,
			{ "setpriv", table.unpack(user) })
	end
	if uv.getuid() == 0 then kit.run{ "chown", "nobody", dir } end
	kit.run(command("initdb", "--no-sync", "-A", "trust", "-U", "jobs", dir .. "/data"), 300)
	local server = process.start(w, command("postgres", "-D", dir .. "/data", "-k", dir, "-h", "", "-F"),
		w.dir .. "/postgres.log")
	w:wait("PostgreSQL did not start", function() return pcall(sql, "SELECT 1") end)
	sql(kit.read_file(EXAMPLE .. "schema.sql"))
	return setmetatable({}, { __close = function()
		uv.kill(server.pid, "sigquit") -- SIGKILL would leak its shared memory.
		for _ = 1, 200 do kit.sleep(server.status and 0 or 0.05) end
	end })
end

local SUBMIT = [[DO $$ BEGIN LOOP
	INSERT INTO jobs (topic, shard, account, amount)
		SELECT 'jobs', n % 6, 'a' || n, 1 + (random() * 99)::int FROM generate_series(0, 5) n;
	COMMIT;
	PERFORM pg_sleep(0.05);
END LOOP; END $$]]

-- Results that were stored with a lower token than an earlier one of their shard.
local STALE_WRITES = [[SELECT count(*) FROM (SELECT done_by, max(done_by) OVER (PARTITION BY shard ORDER BY done_order)
	AS highest FROM jobs WHERE done_by IS NOT NULL) done WHERE done_by < highest]]

local function count_rejections(w)
	return select(2, kit.read_file(w.dir .. "/postgres.log"):gsub("ERROR: +token %d+ of %S+ is stale", ""))
end

-- With write_without_lease, an owner that is cut off keeps writing beside its successor.
local function overlap(f, what, is_done)
	f:wait_served()
	local owner = f:owner()
	f.log.excused[owner.id] = true
	local heal = owner:disturb{ mode = "lose" }
	f.world:wait(what, is_done)
	owner:kill()
	heal()
	f:add(1)
end

require "run"(FAILOVER_S, ("%s worker --topic jobs -- sh -c 'tests/workers/probe & exec %srunner.py'")
	:format(uv.exepath(), EXAMPLE), function(f)
	local w = f.world
	local _ <close> = start_postgres(w)
	kit.run({ EXAMPLE .. "runner.py", "submit", "jobs", "6", "123456789", "7" }, 60)
	assert(sql("SELECT shard FROM jobs") == 2, "submit does not use the documented hash")
	process.start(w, { "psql", "-X", "-c", SUBMIT }, w.dir .. "/submit.log")
	f:add(random.workers)
	f:create_topic()
	f:wait_served()
	w.servers:backup()
	random.run(f, SEED, 15 * FAILOVER_S)
	f:wait_served()
	w.servers:rebuild("restore")
	f:wait_served()
	local faults = 0
	for _, event in ipairs(w.timeline) do
		faults = faults + (("kill freeze lose hold restore"):find(event.text:match("^%a+"), 1, true) and 1 or 0)
	end
	print(("%d faults (CHAOS_SEED=%d), %d steps of work: no two owners under valid leases; %d late steps after a freeze")
		:format(faults, SEED, f.log.lines, f.log.late_lines))

	w.servers:call("PATCH", "/v1/topics/jobs", { write_without_lease = true })
	w:sleep(f.lease_s)
	local before = count_rejections(w)
	overlap(f, "the database rejected no stale token", function() return count_rejections(w) > before end)
	local last = sql("SELECT max(id) FROM jobs")
	w:wait("jobs were left", function()
		return sql("SELECT count(*) FROM jobs WHERE done_by IS NULL AND id <= " .. last) == 0
	end)
	local stale, wrong = sql(STALE_WRITES), sql([[SELECT count(*) FROM accounts FULL JOIN (SELECT account, sum(amount)
		FROM jobs WHERE done_by IS NOT NULL GROUP BY account) done USING (account) WHERE balance IS DISTINCT FROM sum]])
	print(("%d jobs done under %d tokens: %d stale writes accepted, %d rejected, %d wrong balances"):format(last,
		sql("SELECT count(DISTINCT (shard, done_by)) FROM jobs WHERE done_by IS NOT NULL"), stale,
		count_rejections(w), wrong))
	assert(stale == 0 and wrong == 0, "the database accepted a stale write")

	sql([[CREATE OR REPLACE FUNCTION fence(my_topic text, my_shard integer, my_token bigint) RETURNS void
		LANGUAGE sql AS '']])
	overlap(f, "the audit found no stale write without the fence", function() return sql(STALE_WRITES) > 0 end)
	print("without the fence, the same audit finds stale writes")
end)
