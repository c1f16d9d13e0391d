-- Starts the programs in clients/ on the machine c1, feeds their events to the ledger, and reads their data back.

local Ledger = require "journeys.ledger"
local harness = require "cluster.harness"
local operator = require "journeys.operator"

local ledger = Ledger.new()
local clients = { ledger = ledger }

-- The file is open only during a read. Otherwise every service would inherit it, and share its position.
local function open_events() return assert(io.open(operator.DIR .. "/events.log", "a+")) end

local position
do
	local events <close> = open_events()
	position = events:seek("end")
end

-- A line that is still being written is read again by the next call.
function clients.read_events()
	local events <close> = open_events()
	events:seek("set", position)
	for line in events:lines("L") do
		if line:sub(-1) ~= "\n" then break end
		ledger:add(line:sub(1, -2))
		position = position + #line
	end
end

-- Declares streams, so that one which never logs anything counts as stalled.
function clients.expect(client, topic, first, last)
	for number = first, last do ledger:stream(client, topic .. "/" .. number, operator.now()) end
end

-- Runs `command` as a veena user of its own, which has only `grants`. The clients are always of the new release.
function clients.start(name, command, grants)
	if grants then
		operator.run([[name=%s
			openssl rand -hex 16 | veena users create $name --user-password-stdin %s
			veena tokens create $name >$name.token
			for url in $(echo $VEENA_URL | tr , ' '); do veena --url $url barrier; done]],
			name, grants:gsub("%S+", "--grant %0"))
	end
	-- Only Debian's interpreter has redis-py, but it is too old for the veena package.
	local python = os.getenv("PYTHON")
	if command:match("^keys%.py") then python = "/usr/bin/python3" end
	-- redis-py reads all of the system's CA certificates for each connection, which takes a tenth of a second of CPU.
	-- On a busy machine that would make up most of a pause, so SSL_CERT_FILE leaves it only the cluster's CA.
	operator.run([[name=%s contrib=/usr/share/veena/contrib
		printf '%%s\n' VEENA_URL=$VEENA_URL VEENA_CACERT=$VEENA_CACERT VEENA_TOKEN_FILE=$PWD/$name.token "COMMAND='%s'" \
			SSL_CERT_FILE=$VEENA_CACERT PYTHON=%s PYTHONPATH=$contrib/python:$contrib/workers/cache >$name.env
		scp $name.env c1:/etc/veena/
		ssh c1 "dpkg -i $PWD/veena.deb && systemctl start client@$name"]], name, command, python)
end

-- Waits until every client has succeeded on every shard since the call.
function clients.await_progress()
	local since = operator.now()
	harness.eventually(20000, "all clients work", function()
		clients.read_events()
		return ledger:works_after(since)
	end)
end

local function read_partition(shard)
	operator.await("reading " .. shard, ("/run/new/bin/example-broker consume %s >read"):format(shard:gsub("/", " ")))
	local values, offset = {}, 0
	for value in io.lines(operator.DIR .. "/read") do
		values[tostring(offset)] = value
		offset = offset + 1
	end
	return values
end

-- Returns the keys and values of a Redis topic, under the names of the shards of `cache`.
local function read_redis(topic)
	operator.await("reading " .. topic, ("python3 clients/keys.py list %s >read"):format(topic))
	local shards = {}
	for number = 0, 5 do shards["cache/" .. number] = {} end
	for line in io.lines(operator.DIR .. "/read") do
		local number, key, value = line:match("(%d+) (%S+) (.*)")
		shards["cache/" .. number][key] = value
	end
	return shards
end

-- Reads back everything that was acknowledged or consumed so far, and returns the number of newly lost writes.
function clients.audit()
	local began, count = operator.now(), 0
	clients.read_events()
	local stored = read_redis("cache")
	for _, stream in pairs(ledger.streams) do
		if #stream.writes > 0 then
			stored[stream.shard] = stored[stream.shard] or read_partition(stream.shard)
			count = count + ledger:audit(stream, stored[stream.shard], began)
		end
	end
	return count
end

-- Fails unless `topic` has every key that was written to `cache` before `time`.
function clients.check_restored(topic, time)
	local stored = read_redis(topic)
	for name, stream in pairs(ledger.streams) do
		if stored[stream.shard] then
			assert(#Ledger.find_lost(stream, stored[stream.shard], time) == 0, "the backup lacks writes of " .. name)
		end
	end
end

-- Fails unless every shard of `jobs` runs this release of the script.
function clients.check_release(release)
	clients.await_progress()
	for name, stream in pairs(ledger.streams) do
		assert(stream.client ~= "jobs" or stream.release == release, name .. " does not run release " .. release)
	end
end

return clients
