-- Made-up fleets for the benchmark of `veena simulate`, as a dump or as Kafka's files. Each has three racks.

local json = require "dkjson"
local kafka_files = require "cluster.kafka_files"

local RACKS, REPLICAS = 3, 3
local LARGE_TOPICS = { { 48, 1e11 }, { 24, 5e10 }, { 24, 3e10 }, { 50, 2.5e10 } } -- partitions, and bytes of each
-- How many of a hundred other topics have each number of partitions.
local WIDTHS = { { 1, 22 }, { 3, 24 }, { 6, 23 }, { 12, 17 }, { 24, 8 }, { 48, 5 }, { 120, 1 } }

local inputs = {}

function inputs.write(path, text)
	assert(assert(io.open(path, "w")):write(text)):close()
	return path
end

local function log_normal(mean, deviation)
	local normal = math.sqrt(-2 * math.log(1 - math.random())) * math.cos(2 * math.pi * math.random())
	return math.exp(mean + deviation * normal)
end

-- Each broker leads one partition of each topic, and all have about 1 GB, so there is nothing to balance.
function inputs.even_fleet(brokers, partitions)
	local topics = math.max(1, math.floor(partitions / brokers + 0.5))
	local rows = kafka_files.partitions(kafka_files.brokers(brokers, RACKS), RACKS, topics, brokers, REPLICAS, 1)
	for _, row in ipairs(rows) do row.bytes = math.floor(1e9 * (0.75 + math.random() / 2)) end
	return rows
end

local function draw_width()
	local left = math.random(100)
	for _, width in ipairs(WIDTHS) do
		left = left - width[2]
		if left <= 0 then return width[1] end
	end
end

-- Four topics have most of the bytes. A fifth of the others are empty, and the rest range from bytes to gigabytes.
function inputs.uneven_fleet(brokers, small_topics)
	math.randomseed(2) -- On most such fleets, 0.6.0 ends in many nearly empty passes. That of seed 1 is easy.
	local topics = table.move(LARGE_TOPICS, 1, #LARGE_TOPICS, 1, {})
	for _ = 1, small_topics do
		local bytes = math.min(log_normal(14, 3), 1e11)
		if math.random(5) == 1 then bytes = 0 end
		table.insert(topics, { draw_width(), bytes })
	end
	local rows = {}
	for t, topic in ipairs(topics) do
		for _, row in ipairs(kafka_files.partitions(kafka_files.brokers(brokers, RACKS), RACKS, 1, topic[1], REPLICAS, t)) do
			row.topic = "topic-" .. t
			row.bytes = math.floor(topic[2] * log_normal(0, 0.3))
			table.insert(rows, row)
		end
	end
	return rows
end

-- Returns the options that read the files.
function inputs.write_kafka(dir, brokers, rows)
	return ("--from %s --members %s --sizes %s"):format(inputs.write(dir .. "/topics", kafka_files.describe(rows)),
		inputs.write(dir .. "/brokers", kafka_files.list_brokers(kafka_files.brokers(brokers, RACKS))),
		inputs.write(dir .. "/sizes", kafka_files.log_dirs(rows)))
end

-- Returns the option that reads the dump. Only the member b1 has the tag disk=hdd.
function inputs.write_dump(dir, brokers, rows)
	local lines, counts = {}, {}
	for _, broker in ipairs(kafka_files.brokers(brokers, RACKS)) do
		local tags = { rack = broker.rack, disk = "ssd" }
		if broker.id == 1 then tags.disk = "hdd" end
		table.insert(lines, json.encode { kind = "member", name = "b" .. broker.id, tags = tags })
	end
	for _, row in ipairs(rows) do counts[row.topic] = (counts[row.topic] or 0) + 1 end
	for _, row in ipairs(rows) do
		if row.partition == 0 then
			table.insert(lines, json.encode { kind = "topic", name = row.topic, partitions = counts[row.topic],
				replicas = REPLICAS, labels = { tier = "gold" } })
		end
		table.insert(lines, ('{"kind":"assignment","topic":"%s","partition":%d,"replicas":["b%s"],"stats":{"bytes":%d}}')
			:format(row.topic, row.partition, table.concat(row.replicas, '","b'), row.bytes))
	end
	return "--from " .. inputs.write(dir .. "/dump", table.concat(lines, "\n") .. "\n")
end

-- Returns the source of a layout with one more goal, whose `forbids` returns the expression.
function inputs.layout(expression)
	return ('--!veena 2\nreturn require("shipped.layout").with{ name = "mine",\n' ..
		"  forbids = function(plan, p, m, from) return %s end }\n"):format(expression)
end

return inputs
