-- Stand in for Kafka's tools, as `lua5.4 kafka_tools.lua TOOL OPTIONS`. They treat throttles and unknown topics as the
-- real ones do. The cluster is the file $HOME/kafka.json, in which each topic has one partition:
--   topics   by name: { id, replicas, configs, target }, where the target is that of a reassignment
--   brokers  by id: the dynamic settings of each broker that is up
--   events   each happens once, before the first call that matches its pattern `at`; see `apply`
--   is_slow  no reassignment ends; otherwise it ends with the second --verify
--   refuses  --execute fails after it has set the throttle
--   broken   a pattern of the calls that fail

local json = require "dkjson"

local PATH = os.getenv("HOME") .. "/kafka.json"
local LISTS = { "leader.replication.throttled.replicas", "follower.replication.throttled.replicas" }
local RATES = { "leader.replication.throttled.rate", "follower.replication.throttled.rate" }

local function read(path) return assert(json.decode(assert(io.open(path)):read("a"))) end

local kafka = read(PATH)
local call = table.concat(arg, " ")

local function option(name) return call:match(name:gsub("%-", "%%-") .. " (%S+)") end

local function has(name) return call:find(name, 1, true) ~= nil end

local function exit(status, message)
	if message then print(message) end
	assert(io.open(PATH, "w")):write(json.encode(kafka)):close()
	os.exit(status)
end

local function sorted(map)
	local keys = {}
	for key in pairs(map) do table.insert(keys, key) end
	table.sort(keys)
	return keys
end

local function subtract(ids, others)
	local rest = {}
	for _, id in ipairs(ids) do
		if not ("," .. table.concat(others, ",") .. ","):find("," .. id .. ",") then table.insert(rest, id) end
	end
	return rest
end

local function apply(event)
	for _, part in ipairs { "topics", "brokers" } do
		for name, value in pairs(event[part] or {}) do kafka[part][name] = value or nil end
	end
	if event.signal then os.execute(('kill -%s "$(cat "$HOME/pid")"'):format(event.signal)) end
	if event.prints then exit(event.status or 0, event.prints) end
end

local function describe_topics()
	for _, name in ipairs(sorted(kafka.topics)) do
		local topic, configs = kafka.topics[name], {}
		for i, key in ipairs(sorted(topic.configs)) do configs[i] = key .. "=" .. topic.configs[key] end
		print(("Topic: %s\t%sPartitionCount: 1\tReplicationFactor: 2\tConfigs: %s"):format(name,
			topic.id and "TopicId: " .. topic.id .. "\t" or "", table.concat(configs, ",")))
		local ids = table.concat(topic.replicas, ",")
		local columns = ids .. "\tIsr: " .. ids
		if topic.target then
			local adding = table.concat(subtract(topic.target, topic.replicas), ",")
			columns = ("%s,%s\tAdding Replicas: %s\tRemoving Replicas: %s"):format(adding, columns, adding,
				table.concat(subtract(topic.replicas, topic.target), ","))
		end
		print(("\tTopic: %s\tPartition: 0\tLeader: %d\tReplicas: %s"):format(name, topic.replicas[1], columns))
	end
end

local function print_configs(heading, configs)
	print(heading .. " are:")
	for _, key in ipairs(sorted(configs)) do print(("  %s=%s sensitive=false synonyms={}"):format(key, configs[key])) end
end

local function configure()
	local name = option("--entity-name")
	if not name then
		for _, id in ipairs(sorted(kafka.brokers)) do
			print_configs("Dynamic configs for broker " .. id, kafka.brokers[id])
		end
		return print_configs("Default configs for brokers in the cluster", { [RATES[1]] = "1" })
	end
	local configs = kafka.brokers[name] or (kafka.topics[name] or {}).configs or exit(1, "Error: no " .. name)
	if has("--describe") then return print_configs("Dynamic configs for topic " .. name, configs) end
	if configs["ssl.key.password"] then exit(1, "All sensitive broker config entries must be specified for --alter") end
	for key in (option("--delete-config") or ""):gmatch("[^,]+") do
		if not configs[key] then exit(1, "Invalid config(s): " .. key) end
		configs[key] = nil
	end
	local added = (option("--add-config") or ""):gsub("%b[]", function(list) return (list:sub(2, -2):gsub(",", ";")) end)
	for pair in added:gmatch("[^,]+") do
		local key, value = assert(pair:match("^(.+)=(.*)"))
		configs[key] = value:gsub(";", ",")
	end
end

local function is_reassigning()
	for _, topic in pairs(kafka.topics) do
		if topic.target then return true end
	end
	return false
end

local function throttle(topic, target)
	for side, ids in ipairs { topic.replicas, subtract(target, topic.replicas) } do
		topic.configs[LISTS[side]] = "0:" .. table.concat(ids, ",0:")
		for _, id in ipairs(ids) do
			for _, key in ipairs(RATES) do kafka.brokers[tostring(id)][key] = option("--throttle") end
		end
	end
end

local function execute(rows)
	if is_reassigning() or not rows[1] then exit(1, "Cannot execute") end
	for _, row in ipairs(rows) do
		if not kafka.topics[row.topic] then exit(1, "Error: Topic " .. row.topic .. " not found.") end
	end
	for _, row in ipairs(has("--throttle") and rows or {}) do throttle(kafka.topics[row.topic], row.replicas) end
	if kafka.refuses then exit(1, "Error reassigning partition(s)") end
	for _, row in ipairs(rows) do kafka.topics[row.topic].target = row.replicas end
end

local function verify(rows)
	local clears = not has("--preserve-throttles") and not is_reassigning()
	for _, row in ipairs(rows) do
		local topic = kafka.topics[row.topic] or { replicas = {} }
		if topic.target then
			print(("Reassignment of partition %s-0 is still in progress."):format(row.topic))
			if not kafka.is_slow then topic.replicas, topic.target = topic.target, nil end
		elseif table.concat(topic.replicas, ",") == table.concat(row.replicas, ",") then
			print(("Reassignment of partition %s-0 is completed."):format(row.topic))
		else
			print("There is no active reassignment, but replica set is this rather than that.")
		end
	end
	if not clears then return end
	for id in pairs(kafka.brokers) do kafka.brokers[id] = {} end
	for _, row in ipairs(rows) do
		local topic = kafka.topics[row.topic] or exit(1, "Error: UnknownTopicOrPartitionException")
		for _, key in ipairs(LISTS) do topic.configs[key] = nil end
	end
end

assert(io.open(os.getenv("HOME") .. "/calls", "a")):write(call, "\n"):close()
if kafka.events[1] and call:find(kafka.events[1].at) then apply(table.remove(kafka.events, 1)) end
if kafka.broken and call:find(kafka.broken) then exit(1, "Error while executing: timed out") end
if arg[1] == "topics" then
	describe_topics()
elseif arg[1] == "configs" then
	configure()
elseif has("--list") then
	print(is_reassigning() and "Current partition reassignments:" or "No partition reassignments found.")
elseif arg[1] == "reassign-partitions" then
	local action = has("--execute") and execute or verify
	action(read(option("--reassignment-json-file")).partitions)
end
exit(0)
