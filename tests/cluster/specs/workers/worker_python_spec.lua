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

local RELEASED_PROGRAM = [[
import os, time, worker

def work(shard, is_active):
    print("%s/%d has token %d" % shard)
    w.leaving = True
    while is_active():
        time.sleep(0.01)

class Extended(worker.Worker):
    def run_shard(self, shard):
        print("status", self.call("GET", "/changes?version=1", None, 30)[0])
        super().run_shard(shard)

w = Extended([os.getenv("VEENA_URL")], "unused", ["jobs"], work)
w.run()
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

-- The server responds as 0.4.0 does. Only its stream has the new address.
local OLD_SERVER_PROGRAM = [[
import http.server, json, threading, time, veena

def table(addr):
    return {"routes": [{"partition": 0, "leader": "b1", "addr": addr, "alive": True}]}

RESPONSES = {
    "/v1/topics/t/routes": (200, table("old:1")),
    "/v1/topics/t/routes/watch": (200, {"op": "put", "index": 7, "record": table("new:1")}),
    "/v1/topics/t/routes/watch?changes=true": (400, {"code": "bad_parameter", "error": "unknown parameter"}),
}

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status, body = RESPONSES[self.path]
        self.send_response(status)
        self.send_header("X-Veena-Node", "n1")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode() + b"\n")

server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
routes = veena.Routes("t", veena.Client([f"http://127.0.0.1:{server.server_port}"]))
deadline = time.monotonic() + 30
while routes.lookup("a").addr != "new:1":
    assert time.monotonic() < deadline
    time.sleep(0.01)
server.shutdown()
]]

describe("the Python package", function()
	local options = { nodes = 1, tls = true, auth = "secret-of-admin" }
	harness.case("installs, reads the variables of client.env, and reports its shards", options, function(c)
		local n, sh, port = workers.set_up(c, 20, { partitions = 1 }), shell(c), proc.free_ports(1)[1]
		sh:ok("cp -r $OLDPWD/contrib/python source && /usr/bin/python3 -m pip install -q --no-index --no-build-isolation "
			.. "--target site ./source && test -e site/veena/py.typed")
		sh:write("program.py", PROGRAM)
		sh:write("password", "\u{feff}\r\nsecret-of-jobs\r\n")
		local python = " VEENA_URL=https://127.0.0.1:" .. proc.free_ports(1)[1] .. ",$N1 "
			.. "VEENA_CACERT=ca.pem VEENA_USER=jobs PYTHONPATH=site exec /usr/bin/python3 -u "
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
		sh:ok("PYTHONPATH=$OLDPWD/contrib/python /usr/bin/python3 -B program.py")
	end)

	harness.case("follows the whole tables of a server before 0.5.0", { nodes = 1, start = false }, function(c)
		local sh = shell(c)
		sh:write("program.py", OLD_SERVER_PROGRAM)
		sh:ok("PYTHONPATH=$OLDPWD/contrib/python /usr/bin/python3 -B program.py")
	end)

	harness.case("has a worker.py that reads client.env, and gives up a failing shard", options, function(c)
		local n = workers.set_up(c, 20, { partitions = 1 })
		local _, out = shell(c):start("VEENA_URL=$N1 VEENA_CACERT=ca.pem VEENA_USER=jobs VEENA_PASSWORD=secret-of-jobs "
			.. "WORKER_TOPIC=jobs WORKER_NAME=a WORKER_LOG=missing/log exec /usr/bin/python3 $OLDPWD/contrib/workers/worker.py")
		harness.eventually(60000, "health has the exception", function()
			return n:get("/v1/health").body:find("FileNotFoundError"), harness.read(out)
		end)
	end)

	harness.case("keeps the path and interface of worker.py, and needs no token", { nodes = 1 }, function(c)
		local sh = shell(c)
		sh:ok("veena topics create jobs --partitions 1 --stateless; touch work.log")
		sh:write("program.py", RELEASED_PROGRAM)
		sh:ok("cp $OLDPWD/contrib/workers/worker.py . && /usr/bin/python3 -B program.py", "status 200\njobs/0 has token")
		sh:start("WORKER_TOPIC=jobs WORKER_NAME=a WORKER_LOG=work.log "
			.. "exec /usr/bin/python3 -B $OLDPWD/contrib/workers/worker.py")
		wait_for(c.dir .. "/work.log", "^a jobs 0 %d+\n")
	end)
end)
