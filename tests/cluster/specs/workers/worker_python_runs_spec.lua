-- How the Python package runs work: forked children, the watchdog, asyncio and load reports.

local harness = require "cluster.harness"
local shell = require "cluster.shell"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, route = harness.proc, workers.OPTIONS, workers.route
local wait_for, wait_for_route = workers.wait_for, workers.wait_for_route

local PRELUDE = [[
import asyncio, multiprocessing, os, signal, sys, time, veena
print("pid", os.getpid())

def wait_for_file(name):
    while not os.path.exists(name):
        time.sleep(0.01)
]]

local function start(c, partitions, program)
	local n, sh = workers.set_up(c, 20, { partitions = partitions }), shell(c)
	sh:write("program.py", PRELUDE .. program)
	local wait, out = sh:start(("VEENA_TOKEN=%s PYTHONPATH=$OLDPWD/contrib/python exec %s -Bu program.py")
		:format(c.token, harness.python()))
	return n, { wait = wait, out = out, pid = tonumber((wait_for(out, "pid (%d+)\n"))), sh = sh }
end

local function stop(w)
	proc.kill(w.pid, proc.SIGTERM)
	assert.equal(0, (w.wait()), harness.read(w.out))
	return harness.read(w.out)
end

describe("a Python worker", function()
	harness.case("gives forked children the default signal handlers", OPTIONS, function(c)
		local _, w = start(c, 1, [[
def work(shard, run):
    codes = set()
    for _ in range(20):
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(100,))
        child.start()
        child.terminate()
        child.join()
        codes.add(child.exitcode)
    if os.fork() == 0:
        is_default = signal.getsignal(signal.SIGINT) is signal.default_int_handler
        is_ignored = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
        os.write(1, f"child {is_default} {is_ignored} {codes}\n".encode())  # in one piece, beside the parent's warning
        os._exit(0)
    run.sleep()

signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGHUP, signal.SIG_IGN)
veena.Worker("jobs", work).run()
]])
		assert.equal("True True {-15}", wait_for(w.out, "child (.-)\n"))
		stop(w)
	end)

	harness.case("reports a missed watchdog at once, and restarts the work after it has returned", OPTIONS, function(c)
		local n, w = start(c, 1, [[
def work(shard, run):
    print("start")
    time.sleep(0.8)  # The watchdog does not count yet.
    run.running()
    if not os.path.exists("return"):
        print("active", run.is_active())
        run.sleep()
        wait_for_file("return")
    for _ in range(30):
        run.alive()
        time.sleep(0.05)
    print("fed", run.is_active())
    while run.sleep(0.05):
        run.alive()

veena.Worker("jobs", work, reports_running=True, watchdog=0.7, watchdog_grace=100).run()
]])
		assert.matches("the watchdog was not fed for 0.7 s", wait_for_route(n, "fault", "failed").fault_reason)
		assert.matches("active True", harness.read(w.out))
		assert.not_matches("start.*start", harness.read(w.out))
		w.sh:write("return", "")
		wait_for(w.out, "restarting it.*fed True")
		assert.is_true(route(n).alive)
		stop(w)
	end)

	for _, moment in ipairs { "runs", "stops" } do
		local tag = moment == "runs" and "" or " #extended"
		harness.case("exits with its children if work hangs while it " .. moment .. tag, OPTIONS, function(c)
			local _, w = start(c, 1, ([[
def work(shard, run):
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(100,))
    child.start()
    print("child", child.pid)
    if "%s" == "stops":
        worker.stop()
        while run.sleep(0.05):
            run.alive()
    wait_for_file("never")

worker = veena.Worker("jobs", work, watchdog=0.5, watchdog_grace=0.1)
worker.run()
]]):format(moment))
			assert.equal(1, (w.wait()))
			workers.wait_ended(wait_for(w.out, "child (%d+).*exiting.*in wait_for_file"))
		end)
	end

	for name, condition in pairs { ["a restart"] = "starts > 1", ["the first start, once it has to leave"] = "True" } do
		harness.case("exits if work hangs in " .. name .. " #extended", OPTIONS, function(c)
			local _, w = start(c, 1, ([[
starts = 0

def work(shard, run):
    global starts
    starts += 1
    if %s:
        if starts == 1:
            worker.stop()
        wait_for_file("never")
    run.running()
    run.sleep()

worker = veena.Worker("jobs", work, reports_running=True, watchdog=0.5, watchdog_grace=1)
worker.run()
]]):format(condition))
			wait_for(w.out, "exiting.*in wait_for_file")
			assert.equal(1, (w.wait()))
		end)
	end

	for name, call in pairs { to_thread = "await asyncio.to_thread(job)",
		["its own executor"] = "await asyncio.get_running_loop().run_in_executor(pool, job)",
		["a child task"] = "asyncio.create_task(child()); await asyncio.Event().wait()" } do
		local tag = name == "a child task" and "" or " #extended"
		harness.case("keeps the shard of a cancelled coroutine until its work has ended in " .. name .. tag,
			OPTIONS, function(c)
			local n, w = start(c, 1, ([[
import concurrent.futures, contextvars
pool = concurrent.futures.ThreadPoolExecutor()

def job():
    print("job started")
    wait_for_file("finish")

async def child():
    try:
        print("job started")
        await asyncio.Event().wait()
    finally:
        await asyncio.to_thread(job)

async def work(shard, run):
    shared = contextvars.Context().run(asyncio.create_task, asyncio.sleep(1000))
    try:
        %s
    finally:
        print("cancelled")
        tasks.append(shared)

async def main():
    await veena.Worker("jobs", work).run_async()
    print("shared task ended", tasks[0].done())

tasks = []
asyncio.run(main())
]]):format(call))
			wait_for(w.out, "job started")
			proc.kill(w.pid, proc.SIGTERM)
			wait_for(w.out, "cancelled")
			proc.sleep_ms(500) -- A wrong release needs time to arrive.
			local owner = route(n).leader
			w.sh:write("finish", "")
			assert.not_equal("", owner)
			assert.equal(0, (w.wait()), harness.read(w.out))
			assert.equal("", route(n).leader)
			assert.matches("shared task ended False", harness.read(w.out))
		end)
	end

	harness.case("restarts a coroutine that fails while its thread waits for the run to stop #extended",
		OPTIONS, function(c)
		local _, w = start(c, 1, [[
async def work(shard, run):
    print("start")
    async def fail_once():
        if not os.path.exists("failed"):
            open("failed", "w").close()
            await asyncio.sleep(0.2)
            raise KeyError("key")
    await asyncio.gather(asyncio.to_thread(run.sleep), fail_once())

veena.Worker("jobs", work).run()
]])
		wait_for(w.out, "KeyError: 'key'; restarting it.*start")
		stop(w)
	end)

	harness.case("exits if a call of a coroutine that has ended misses the watchdog #extended", OPTIONS, function(c)
		local _, w = start(c, 1, [[
async def work(shard, run):
    await asyncio.wait_for(asyncio.to_thread(wait_for_file, "never"), 0.2)

veena.Worker("jobs", work, watchdog=0.5, watchdog_grace=0.1).run()
]])
		assert.equal(1, (w.wait()))
		assert.matches("TimeoutError.*missed the watchdog; exiting", harness.read(w.out))
	end)

	harness.case("lets the cleanup of child tasks start and await further tasks", OPTIONS, function(c)
		local _, w = start(c, 1, [[
async def child(name):
    try:
        print("started", name)
        await asyncio.Event().wait()
    finally:
        tasks.append(asyncio.create_task(asyncio.Event().wait()))  # Nothing awaits this one.
        await asyncio.create_task(asyncio.sleep(0.5))
        print("flushed", name)

async def work(shard, run):
    tasks.append(asyncio.create_task(child("created")))
    own = asyncio.create_task(child("cancelled"))
    try:
        await asyncio.gather(child("gathered"), asyncio.sleep(1000))
    finally:
        own.cancel()

tasks = []
veena.Worker("jobs", work).run()
]])
		wait_for(w.out, "started gathered")
		local out = stop(w)
		for _, name in ipairs { "created", "gathered", "cancelled" } do assert.matches("flushed " .. name, out) end
	end)

	harness.case("cancels a child task that has survived the failure of a TaskGroup #extended", OPTIONS, function(c)
		local _, w = start(c, 1, [[
async def fail():
    raise KeyError("key")

async def child():
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
    except Exception:
        await asyncio.sleep(0.5)
        print("reconnected")
    await asyncio.Event().wait()

async def work(shard, run):
    task = asyncio.create_task(child())
    await asyncio.Event().wait()

veena.Worker("jobs", work).run()
]])
		wait_for(w.out, "reconnected")
		stop(w)
	end)

	harness.case("lets a coroutine clean up when the program's main returns #extended", OPTIONS, function(c)
		local n, w = start(c, 1, [[
async def work(shard, run):
    started.set()
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(1)
        print("cleaned up")

async def main():
    global started
    started = asyncio.Event()
    task = asyncio.create_task(veena.Worker("jobs", work).run_async())
    await started.wait()

asyncio.run(main())
]])
		assert.equal(0, (w.wait()), harness.read(w.out))
		assert.matches("^pid %d+\ncleaned up\n$", harness.read(w.out))
		assert.equal("", route(n).leader)
	end)

	harness.case("cancels a coroutine, waits for its cleanup, and notices a blocked loop", OPTIONS, function(c)
		local n, w = start(c, 1, [[
async def work(shard, run):
    if not os.path.exists("return"):
        await asyncio.sleep(3)
        print("idle", run.is_active())
        wait_for_file("return")
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0.3)
        print("cleaned up")

veena.Worker("jobs", work, watchdog=2, watchdog_grace=100).run()
]])
		assert.matches("watchdog", wait_for_route(n, "fault", "failed").fault_reason)
		assert.matches("idle True", harness.read(w.out))
		w.sh:write("return", "")
		wait_for_route(n, "alive", true)
		assert.matches("cleaned up\n.*restarting it.*cleaned up\n$", stop(w))
		assert.equal("", route(n).leader)
	end)

	harness.case("runs in the program's loop, where failures stay with their shard", OPTIONS, function(c)
		local n, w = start(c, 3, [[
seen = set()

async def work(shard, run):
    assert asyncio.get_running_loop() is loop
    if shard.number not in seen:
        seen.add(shard.number)
        if shard.number == 0:
            sys.exit(3)
        elif shard.number == 1:
            raise KeyError("key")
        run.alive()  # From now on, a loop that turns is not enough.
        await asyncio.Event().wait()
    print(f"again {shard.number}")  # Another thread's log line cannot split a single write.
    await asyncio.Event().wait()

async def main():
    global loop
    loop = asyncio.get_running_loop()
    worker = veena.Worker("jobs", lambda shard, run: work(shard, run), watchdog=0.7)
    task = asyncio.create_task(worker.run_async(handle_signals=False))
    loop.add_signal_handler(signal.SIGTERM, task.cancel)
    await asyncio.wait([task])
    print("cancelled", task.cancelled())

asyncio.run(main())
]])
		for number, reason in ipairs { "RuntimeError: the work called sys.exit%(3%)", "KeyError", "the watchdog" } do
			wait_for(w.out, ("jobs/%d: %s.*again %d"):format(number - 1, reason, number - 1))
		end
		assert.matches("cancelled True", stop(w))
		assert.equal("", route(n).leader)
	end)

	harness.case("reports the load of the shards whose numbers are valid", OPTIONS, function(c)
		local n, w = start(c, 4, [[
veena.worker.LOAD_INTERVAL_S = 0.1
LOADS = [{"jobs_per_s": 12}, {"jobs_per_s": 0.5}, {"jobs_per_s": float("nan")}, {"Jobs": 1}]
veena.Worker("jobs", lambda shard, run: run.sleep(), load=lambda shard: LOADS[shard.number]).run()
]])
		harness.eventually(20000, "the worker has the sum", function()
			return n:get("/v1/cluster/stats", 200).body:find('"jobs_per_s":12.5'), harness.read(w.out)
		end)
		assert.matches('"jobs_per_s":0.5', n:get("/v1/topics/jobs/stats", 200).body)
		assert.matches("cannot report 'Jobs'", stop(w))
	end)
end)
