-- The Node client. worker_conformance_spec.lua checks its use of the protocol, and connections_spec.lua its failover.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local json = require "dkjson"
local shell = require "cluster.shell"
local workers = require "cluster.worker_commands"
local proc, OPTIONS, route = harness.proc, workers.OPTIONS, workers.route
local wait_for, wait_for_route = workers.wait_for, workers.wait_for_route

local NO_CLUSTER = { nodes = 1, start = false }
local SECURE = { nodes = 1, tls = true, auth = "secret-of-admin" }

local PRELUDE = [[
import assert from "node:assert/strict";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import net from "node:net";
import { setTimeout } from "node:timers/promises";
import { Client, Routes, Worker, shardOf } from "./veena.mjs";

console.log(`pid ${process.pid}`);

async function until(test) {
  const deadline = performance.now() + 30_000;
  while (!test()) {
    assert(performance.now() < deadline, `timed out: ${test}`);
    await setTimeout(10);
  }
}
]]

-- Starts the program in the cluster's directory, with these assignments of variables.
local function start(c, program, variables)
	local sh = shell(c)
	sh:write("veena.mjs", harness.read("contrib/node/veena.mjs"))
	sh:write("program.mjs", PRELUDE .. program)
	local wait, out = sh:start(("%s exec node program.mjs"):format(variables or "VEENA_TOKEN=" .. (c.token or "")))
	return { wait = wait, out = out, pid = tonumber((wait_for(out, "^pid (%d+)\n"))), sh = sh }
end

-- The program must exit by itself, so the client may leave no timer or connection behind.
local function finish(w)
	local status, output = w.wait()
	assert.equal(0, status, output)
	assert.not_matches("Warning", output)
	return output
end

local function stop(w)
	proc.kill(w.pid, proc.SIGTERM)
	return finish(w)
end

describe("a Node worker", function()
	harness.case("reads the variables of client.env, reports its shards, and restarts them after growth", SECURE,
		function(c)
			local n = workers.set_up(c, 20, { partitions = 1 })
			shell(c):write("password", "\u{feff}\r\nsecret-of-jobs\r\n")
			local w = start(c, [[
const worker = new Worker("jobs", async (shard, signal) => {
  if (!fs.existsSync("fixed")) throw new Error(`no\ndatabase ${"ö".repeat(200)}`);
  assert.throws(() => shard.running(65536), RangeError);
  shard.running(9000 + shard.number);
  console.log(`shard ${shard.number} of ${shard.count} owns a: ${shard.owns("a")}`);
  await once(signal, "abort");
}, { addr: "127.0.0.1:1", reportsRunning: true });
assert.equal(worker.whyUnready(), "it has no lease");
const running = worker.run();
await until(() => worker.whyUnready() === undefined);
console.log("ready");
await running;
assert.equal(worker.whyUnready(), "it is leaving");
]], ("VEENA_URL=https://127.0.0.1:%d,$N1 VEENA_CACERT=ca.pem VEENA_USER=jobs VEENA_PASSWORD_FILE=password")
				:format(proc.free_ports(1)[1]))
			assert.matches("^Error: no database ööö.*ö$", wait_for_route(n, "fault", "failed").fault_reason)
			wait_for(w.out, "restarting it in 0.5 s.*restarting it in 1 s.*releasing the shard after 3 failures")
			assert.not_matches("\nready\n", harness.read(w.out))
			w.sh:write("fixed", "")
			wait_for(w.out, "shard 0 of 1 owns a: true.*\nready\n")
			assert.equal("127.0.0.1:9000", wait_for_route(n, "alive", true).addr)
			n:patch("/v1/topics/jobs", { partitions = 2 }, 200)
			wait_for(w.out, "shard 0 of 2 owns a: false")
			wait_for(w.out, "shard 1 of 2 owns a: true")
			stop(w)
			assert.equal("", route(n).leader)
		end)

	harness.case("logs work that fails while it stops, unless it rethrows the abort", OPTIONS, function(c)
		workers.set_up(c, 20, { partitions = 5 })
		local w = start(c, [[
const ENDINGS = [
  () => {},
  (signal) => signal.throwIfAborted(),
  (signal) => setTimeout(1000, undefined, { signal }),
  () => Promise.reject(new Error("the last upload was lost")),
  () => setTimeout(60_000, undefined, { signal: AbortSignal.timeout(1) }),
];
let started = 0;
const worker = new Worker("jobs", async (shard, signal) => {
  if (++started === ENDINGS.length) worker.stop();
  await once(signal, "abort");
  await ENDINGS[shard.number](signal);
});
await worker.run();
]])
		local output, failed = finish(w), {}
		for number in output:gmatch("jobs/(%d): the work failed while it stopped") do table.insert(failed, number) end
		table.sort(failed)
		assert.same({ "3", "4" }, failed)
		assert.matches("jobs/3: [^\n]*Error: the last upload was lost", output)
		assert.not_matches("restarting", output)
	end)

	harness.case("keeps a shard and its lease until the work has stopped", OPTIONS, function(c)
		local n = workers.set_up(c, 3, { partitions = 1 })
		local w = start(c, [[
await new Worker("jobs", async (shard, signal) => {
  console.log("started");
  await once(signal, "abort");
  await setTimeout(shard.leaseLeftMs() + 500);
  console.log(`stopping with a lease: ${shard.leaseLeftMs() > 0}`);
  await until(() => fs.existsSync("return"));
}, { name: "slow" }).run();
]])
		wait_for(w.out, "started")
		local successor = workers.start(c, "next", "exec sleep 100", "--ready-after", "0")
		proc.kill(w.pid, proc.SIGTERM)
		assert.equal("true", wait_for(w.out, "stopping with a lease: (%a+)\n"))
		assert.matches("^slow", route(n).leader)
		w.sh:write("return", "")
		finish(w)
		wait_for(successor.out, "jobs/0: running")
	end)

	harness.case("exits after a second signal, although its work never returns", OPTIONS, function(c)
		workers.set_up(c, 3, { partitions = 1 })
		local w = start(c, [[
await new Worker("jobs", async (shard, signal) => {
  console.log("started");
  await once(signal, "abort");
  await setTimeout(1100);
  console.log("stuck");
  await until(() => false);
}).run();
]])
		wait_for(w.out, "started")
		proc.kill(w.pid, proc.SIGTERM)
		wait_for(w.out, "stuck")
		proc.kill(w.pid, proc.SIGTERM)
		local status, output = w.wait()
		assert.equal(1, status)
		assert.matches("exiting without a handover", output)
	end)

	harness.case("knows at once that a blocked event loop has cost its lease", OPTIONS, function(c)
		workers.set_up(c, 3, { partitions = 1 })
		finish(start(c, [[
let seen;
const worker = new Worker("jobs", async (shard, signal) => {
  if (seen) {
    worker.stop();
    return once(signal, "abort");
  }
  const leftMs = shard.leaseLeftMs();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, leftMs + 20);
  seen = [leftMs > 0 && leftMs <= 3000, signal.aborted, shard.isActive(), signal.aborted, shard.leaseLeftMs()];
}, { outliveLease: true });
await worker.run();
assert.deepEqual(seen, [true, false, false, true, 0]);
]]))
	end)

	harness.case("counts a suspension against its lease, but not a jump of only the date or the uptime", OPTIONS,
		function(c)
			workers.set_up(c, 20, { partitions = 1 })
			finish(start(c, [[
import os from "node:os";

function advance(clock, name, amount) {
  const read = clock[name];
  clock[name] = () => read() + amount;
}

const seen = [];
const worker = new Worker("jobs", async (shard) => {
  advance(Date, "now", 60_000);
  seen.push(shard.isActive());
  advance(os, "uptime", 60);
  seen.push(shard.isActive());
  advance(Date, "now", 60_000);
  advance(os, "uptime", 60);
  seen.push(shard.isActive());
  worker.stop();
});
await worker.run();
assert.deepEqual(seen, [true, true, false]);
]]))
		end)

	harness.case("works on without a server only under write_without_lease", OPTIONS, function(c)
		local n = workers.set_up(c, 3, { partitions = 1 })
		n:post("/v1/topics", { name = "free", partitions = 1, stateless = true, write_without_lease = true }, 201)
		local w = start(c, [[
const shards = {};
const worker = new Worker(["jobs", "free"], async (shard, signal) => {
  shards[shard.topic] = shard;
  await once(signal, "abort");
});
const running = worker.run();
await until(() => shards.jobs && shards.free);
console.log("started");
await until(() => shards.jobs.leaseLeftMs() === 0);
assert.deepEqual([shards.jobs.isActive(), shards.free.isActive(), shards.free.leaseLeftMs()], [false, true, Infinity]);
worker.stop();
await running;
assert(!shards.free.isActive());
]], "VEENA_USER=admin VEENA_PASSWORD=secret-of-admin")
		wait_for(w.out, "started")
		n:kill()
		finish(w)
	end)

	harness.case("fails if its registration is refused", OPTIONS, function(c)
		workers.set_up(c, 20, { partitions = 1 })
		finish(start(c, [[
await assert.rejects(new Worker("other", async () => {}).run(), { name: "VeenaError", status: 403 });
assert.equal(process.listenerCount("SIGTERM"), 0);
]]))
	end)
end)

describe("the Node client", function()
	harness.case("hashes keys as the manual and the API's description do", NO_CLUSTER, function(c)
		local rows = {}
		for key, crc, of_12 in harness.read("docs/http-api.md"):gmatch("\n| `([^`]+)` | `(%x+)` | (%d+) |") do
			rows[key] = { tonumber(crc, 16), tonumber(of_12) }
		end
		local count = 0
		local pattern = "`([^` ]+)` has [%a ]-(%x+) and belongs to shard (%d+) of 12"
		for key, crc, of_12 in harness.read("contrib/openapi.yaml"):gmatch(pattern) do
			assert.same(rows[key], { tonumber(crc, 16), tonumber(of_12) })
			count = count + 1
		end
		assert.equal(2, count)
		finish(start(c, ([[
for (const [key, expected] of Object.entries(%s)) {
  assert.deepEqual([shardOf(key, 2 ** 32), shardOf(Buffer.from(key), 12)], expected);
}
assert.equal(shardOf("", 12), 0);
assert.throws(() => shardOf("a", 0), RangeError);
assert.throws(() => shardOf(7, 12), TypeError);
]]):format(json.encode(rows))))
	end)

	harness.case("follows routes through moves, deletion and growth", { nodes = 1,
		flags = { "--own-partitions", "off" } }, function(c)
		Fleet.build(c):add_broker("b1", { heartbeats = false })
		c.nodes[1]:post("/v1/topics", { name = "t" }, 201)
		finish(start(c, [[
await assert.rejects(Routes.follow("missing"), { code: "topic_not_found" });
const client = Client.fromEnv();
const routes = await Routes.follow("t");

function address() {
  try {
    return routes.lookup("a").addr;
  } catch (error) {
    return error.code;
  }
}

async function moveTo(addr) {
  await client.request("POST", "/v1/cluster/members", { id: "b1", addr });
  await until(() => address() === addr);
}

await moveTo("127.0.0.1:2");
await moveTo("127.0.0.1:3");
await client.request("DELETE", "/v1/topics/t");
await until(() => address() === "topic_not_found");
await client.request("POST", "/v1/topics", { name: "t" });
await moveTo("127.0.0.1:4");
await client.request("PATCH", "/v1/topics/t", { partitions: 17 });
await until(() => routes.lookup("a").shard === shardOf("a", 17));
await moveTo("127.0.0.1:5");
routes.close();
]]))
	end)

	harness.case("takes no routes from a server that lags", NO_CLUSTER, function(c)
		finish(start(c, [[
const streams = [{ index: 7, addr: "first:1" }, { index: 6, addr: "lagging:1" }, { index: 8, addr: "last:1" }];
const table = (addr) => ({ routes: [{ partition: 0, leader: "w", addr, alive: true }] });
const server = http.createServer((request, response) => {
  response.setHeader("X-Veena-Node", "n1");
  if (!request.url.includes("watch")) return response.end(JSON.stringify(table("first:1")));
  const { index, addr } = streams.shift();
  response.end(`${JSON.stringify({ op: "put", index, record: table(addr) })}\n`);
});
await once(server.listen(0, "127.0.0.1"), "listening");
const routes = await Routes.follow("t", { client: new Client(`127.0.0.1:${server.address().port}`) });
const seen = new Set();
await until(() => seen.add(routes.lookup("a").addr).has("last:1"));
assert.deepEqual([...seen], ["first:1", "last:1"]);
routes.close();
server.close();
]]))
	end)

	harness.case("reloads its token and CA, tunnels through a proxy, and rejects bad settings", SECURE, function(c)
		workers.set_up(c, 20, { partitions = 1 })
		c:make_ca("other")
		c:make_cert("ca", "far", "DNS:far.test")
		finish(start(c, [[
fs.writeFileSync("token", "veena_wrong\n");
fs.copyFileSync("other.pem", "trusted.pem");
const client = new Client(process.env.VEENA_URL, { tokenFile: "token", cacert: "trusted.pem" });
await assert.rejects(client.request("GET", "/v1/whoami"), { code: "unreachable", message: /certificate/ });
fs.copyFileSync("ca.pem", "trusted.pem");
await assert.rejects(client.request("GET", "/v1/whoami"), { status: 401 });
fs.writeFileSync("token", process.env.VEENA_TOKEN);
assert.equal((await client.request("GET", "/v1/whoami")).user, "jobs");
fs.writeFileSync("token", "");
fs.rmSync("trusted.pem");
assert.equal((await client.request("GET", "/v1/whoami")).user, "jobs");

const { createServer } = await import("node:https");
const far = createServer({ cert: fs.readFileSync("far.pem"), key: fs.readFileSync("far.key") }, (_, response) => {
  response.writeHead(200, { "X-Veena-Node": "far", Connection: "close" }).end('{"node": "far"}');
});
const tunnels = [];
const proxy = http.createServer().on("connect", (request, socket) => {
  tunnels.push(`${request.url} ${request.headers["proxy-authorization"]}`);
  socket.on("error", () => {}).write("HTTP/1.1 200 OK\r\n\r\n");
  socket.pipe(net.connect(far.address().port, "127.0.0.1").on("error", () => {})).pipe(socket);
});
for (const server of [far, proxy]) await once(server.listen(0, "127.0.0.1").unref(), "listening");
Object.assign(process.env, { https_proxy: `http://ann:pw@127.0.0.1:${proxy.address().port}`, no_proxy: "" });
const distant = new Client("https://wrong.test:7942,https://far.test:7942", { cacert: "ca.pem" });
await assert.rejects(distant.request("GET", "/"), /altnames/);
assert.deepEqual(await distant.request("GET", "/"), { node: "far" });
assert.deepEqual(tunnels, ["wrong.test:7942 Basic YW5uOnB3", "far.test:7942 Basic YW5uOnB3"]);

assert.throws(() => new Client(""), /no server URL/);
assert.throws(() => new Client("ftp://127.0.0.1"), /not a server URL/);
assert.throws(() => new Client("http://ann:secret@127.0.0.1"), /must not contain a login/);
assert.throws(() => new Client("127.0.0.1", { token: "a b" }), /malformed/);
assert.throws(() => new Client("127.0.0.1", { tokenFile: "token" }), /token is empty/);
assert.throws(() => new Client("127.0.0.1", { cacert: "far.key" }), /does not hold PEM certificates/);
]]))
	end)
end)

describe("the Node package", function()
	-- Starts the counter with this script, and checks it.
	local function check_counter(c, sh, script)
		local n, port = workers.set_up(c, 20, { partitions = 2 }), proc.free_ports(1)[1]
		local host = ("127.79.%d.%d"):format(port // 256, port % 256)
		local wait, out = sh:start(("echo pid $$; VEENA_TOKEN=%s exec node %s jobs %s 18100")
			:format(c.token, script, host))
		local curl = "curl -s --noproxy '*' -w %{http_code} "
		harness.eventually(20000, "both shards run", function()
			local routes = n:get("/v1/topics/jobs/routes", 200).json.routes
			return routes[1].alive and routes[2].alive, harness.read(out)
		end)
		local address = json.decode(sh:ok(("VEENA_TOKEN=%s veena --json route jobs a"):format(c.token))).addr
		assert.matches('^{"shard":1,"token":%d+,"count":1}\n200$', sh:ok(curl .. address .. "/?key=a"))
		sh:ok(curl .. address .. "/?key=a", '"count":2}')
		sh:ok(curl .. host .. ":18100/?key=a", "another shard\n421")
		sh:ok(curl .. address, "missing\n400")
		stop { wait = wait, pid = tonumber((wait_for(out, "pid (%d+)\n"))) }
	end

	harness.case("has an example whose shard refuses the keys of others", OPTIONS, function(c)
		check_counter(c, shell(c), "$OLDPWD/contrib/node/counter.mjs")
	end)

	harness.case("installs from a packed archive #extended", OPTIONS, function(c)
		local sh = shell(c)
		local install = harness.read("contrib/node/README.md"):match("\n    (npm install[^\n]*)")
		sh:write("package.json", "{}")
		sh:ok("mkdir contrib && cp -r $OLDPWD/contrib/node contrib && export npm_config_offline=true npm_config_audit=false "
			.. "npm_config_update_notifier=false && " .. install .. " && mv contrib/node/counter.mjs . && rm -r contrib")
		assert.equal("README.md\npackage.json\nveena.d.mts\nveena.mjs\n", sh:ok("LC_ALL=C ls node_modules/veena"))
		assert.equal("veena\n", sh:ok("ls node_modules"))
		check_counter(c, sh, "counter.mjs")

		local tsc = "tests/node_modules/typescript/bin/tsc"
		if os.execute("test -e " .. tsc) then
			sh:write("main.mts", [[
import { Worker, type WarmingShard } from "veena";
const warm = async (shard: WarmingShard) => [shard.number];
await new Worker("jobs", async (shard, signal, rows) => {
  rows.push(shard.token);
  // @ts-expect-error The state has the type that `warm` returns.
  rows.push(signal);
}, { warm }).run();
]])
			sh:ok("node $OLDPWD/" .. tsc .. " --strict --noEmit --module nodenext --types node "
				.. "--typeRoots $OLDPWD/tests/node_modules/@types main.mts")
		end
	end)
end)
