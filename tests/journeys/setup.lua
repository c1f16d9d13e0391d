-- Builds the cluster by the manual, and starts its clients.

local clients = require "journeys.clients"
local machines = require "journeys.machines"
local operator = require "journeys.operator"
local follow, run = operator.follow, operator.run

local SETUP, REDIS, WORKERS = "docs/operations/setup.md", "docs/redis.md", "docs/workers.md"

local setup = {}

function setup.add_broker(id, rack, disk)
	machines.add(id)
	run([[id=%s options="--listen %s:9092 --tag rack=%s --tag disk=%s"
		echo "OPTIONS='$options --url $VEENA_URL --cacert /etc/veena/ca.pem --token-file /etc/veena/brokers.token'" >$id.env
		scp $id.env brokers.token cluster/ca.pem $id:/etc/veena/
		ssh $id systemctl enable --now example-broker@$id
		until veena members get $id; do sleep 0.2; done]], id, machines.address(id), rack, disk)
end

function setup.servers(release)
	operator.open()
	operator.install(release)
	machines.create_network()
	machines.add("n1", "n2", "n3", "c1")
	follow(SETUP, "Three servers")
	clients.start("monitor", "monitor.py", "observe")
end

function setup.brokers()
	follow(SETUP, "Connect brokers", { only = "create brokers" })
	for i, rack in ipairs { "a", "b", "c" } do
		setup.add_broker("b" .. i, rack, "hdd")
		setup.add_broker("b" .. i + 3, rack, "ssd")
	end
	follow(SETUP, "Connect brokers", { only = "topics create" })
	follow("docs/getting-started.md", "Brokers and records", { only = "topics create" })
	for topic, count in pairs { orders = 6, clicks = 1 } do
		clients.start(topic, ("records.py %s %d"):format(topic, count), ("produce:%s consume:%s"):format(topic, topic))
		clients.expect("produce", topic, 0, count - 1)
		clients.expect("consume", topic, 0, count - 1)
	end
end

function setup.redis(replace)
	machines.add("r1", "r2", "r3")
	follow(REDIS, "Set up", { replace = replace })
	clients.start("keys", "keys.py write")
	clients.expect("wait", "cache", 0, 2)
	clients.expect("no-wait", "cache", 3, 5)
end

function setup.jobs(replace)
	machines.add("w1", "w2", "w3")
	follow(WORKERS, "Run workers under systemd", { replace = replace })
	clients.read_events()
	clients.expect("jobs", "jobs", 0, 15)
end

function setup.web(replace)
	follow("docs/reference/worker-clients.md", "Run a sharded server under systemd", { replace = replace })
	clients.start("browser", "web.py 8", "consume:web")
	clients.expect("http", "web", 0, 7)
end

function setup.restart_web()
	follow(WORKERS, "Restart the workers", { replace = { ["@jobs"] = "@web", [":7950"] = ":7951" } })
end

function setup.everything()
	setup.servers("new")
	setup.brokers()
	setup.jobs()
	setup.web()
	setup.redis()
end

return setup
