-- The Python package, as pip installs it. worker_conformance_spec.lua checks its use of the protocol.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"
local workers = require "cluster.worker_commands"
local proc, route, wait_for = harness.proc, workers.route, workers.wait_for

local PROGRAM = [[
import os, sys, veena

def work(shard, run):
    if not os.path.exists("fixed"):
        raise RuntimeError("no\ndatabase")
    run.running(port=9000 + shard.number)
    print(f"shard {shard.number} of {run.shard_count}")
    run.sleep()

veena.Worker("jobs", work, addr="127.0.0.1:1", reports_running=True, http=("127.0.0.1", int(sys.argv[1]))).run()
]]

local ROUTES_PROGRAM = [[
import os, threading, time, veena

def wait_until(test):
    deadline = time.monotonic() + 30
    while not test():
        assert time.monotonic() < deadline
        time.sleep(0.01)

def address():
    try:
        return routes.lookup("a").addr
    except veena.Error as error:
        return error.code

def move_to(addr):
    client.request("POST", "/v1/cluster/members", {"id": "b1", "addr": addr})
    wait_until(lambda: address() == addr)

client = veena.Client.from_env()
routes = veena.Routes("t")
move_to("127.0.0.1:2")
move_to("127.0.0.1:3")
if os.fork() == 0:
    client.request("POST", "/v1/cluster/members", {"id": "b1", "addr": "127.0.0.1:9"})
    assert address() == "127.0.0.1:9", "the first lookup used the routes from before the fork"
    move_to("127.0.0.1:4")
    os._exit(0)
assert os.wait()[1] == 0
client.request("DELETE", "/v1/topics/t")
wait_until(lambda: address() == "topic_not_found")
client.request("POST", "/v1/topics", {"name": "t"})
move_to("127.0.0.1:5")
client.request("PATCH", "/v1/topics/t", {"partitions": 17})
wait_until(lambda: routes.lookup("a").shard == veena.shard_of("a", 17))
move_to("127.0.0.1:6")
routes = None
wait_until(lambda: threading.active_count() == 1)
]]

describe("the Python package", function()
	local options = { nodes = 1, tls = true, auth = "secret-of-admin" }
	harness.case("installs, reads the variables of client.env, and reports its shards", options, function(c)
		local n, sh, port = workers.set_up(c, 20, { partitions = 1 }), shell(c), proc.free_ports(1)[1]
		-- Only Debian's interpreter has setuptools without a download. python_programs_spec.lua uses the current one.
		sh:ok("cp -r $OLDPWD/contrib/python source && /usr/bin/python3 -m pip install -q --no-index --no-build-isolation "
			.. "--ignore-requires-python --no-compile --target site ./source && test -e site/veena/py.typed")
		sh:write("program.py", PROGRAM)
		sh:write("password", "\u{feff}\r\nsecret-of-jobs\r\n")
		local python = " VEENA_URL=https://127.0.0.1:" .. proc.free_ports(1)[1] .. ",$N1 "
			.. "VEENA_CACERT=ca.pem VEENA_USER=jobs PYTHONPATH=site exec " .. harness.python() .. " -u "
		local wait, out = sh:start("echo pid $$; VEENA_PASSWORD=secret-of-jobs" .. python .. "program.py " .. port)
		harness.eventually(20000, "health has the exception", function()
			return n:get("/v1/health").body:find("RuntimeError: no database"), harness.read(out)
		end)
		assert.is_false(route(n).alive)
		workers.wait_for_probe(port, " 503 ")
		sh:write("fixed", "")
		workers.wait_for_probe(port, "200 OK")
		sh:ok("VEENA_PASSWORD_FILE=password" .. python .. [[-c 'import veena; print(veena.Routes("jobs").lookup("a"))']],
			"addr='127.0.0.1:9000', alive=True")
		n:patch("/v1/topics/jobs", { partitions = 2 }, 200)
		wait_for(out, "0 of 2")
		proc.kill(tonumber((wait_for(out, "pid (%d+)"))), proc.SIGTERM)
		assert.equal(0, (wait()))
		assert.equal("", route(n).leader)
	end)

	local without_partitions = { nodes = 1, flags = { "--own-partitions", "off" } }
	harness.case("follows routes through a fork, deletion and growth, and ends its thread", without_partitions, function(c)
		local n, sh = c.nodes[1], shell(c)
		Fleet.build(c):add_broker("b1", { heartbeats = false })
		n:post("/v1/topics", { name = "t" }, 201)
		sh:write("program.py", ROUTES_PROGRAM)
		sh:ok("PYTHONPATH=$OLDPWD/contrib/python " .. harness.python() .. " -B program.py")
	end)
end)
