-- Describes an ordinary fleet: brokers in three racks, and topics of three replicas whose sizes differ a thousandfold.

local dice = require "veena.spec.dice"

local ordinary = {}

local RACKS = { "a", "b", "c" }
local WIDTH = 21 -- partitions of each topic
local LARGE_DISK = 4 -- times the small one
local FULLNESS = 0.3

local function describe_broker(shape, number)
	local is_large = shape.has_mixed_disks and (number - 1) // #RACKS % 2 == 1
	return { id = ("b%03d"):format(number), tags = { rack = RACKS[(number - 1) % #RACKS + 1] }, features = { "load" },
		stats = { bytes = 0, capacity = is_large and LARGE_DISK or 1 } }
end

-- Returns a member of the rack for each partition of a topic, in random order and in proportion to the disks.
local function deal(d, rack, held)
	local hand = {}
	for i = 1, WIDTH do
		local best = rack[1]
		for _, m in ipairs(rack) do
			if (held[m] + 1) / m.stats.capacity < (held[best] + 1) / best.stats.capacity then best = m end
		end
		held[best] = held[best] + 1
		table.insert(hand, d:roll(i), best)
	end
	return hand
end

-- `shape` has the numbers of `brokers` and `partitions`, `has_mixed_disks`, and optionally `max_moves`. The second
-- result describes further empty brokers, which continue the pattern of racks and disks.
function ordinary.draw(seed, shape)
	local d = dice.new(seed)
	local description = { members = {}, topics = {}, assignments = {}, settings = { max_moves = shape.max_moves } }
	local racks, held, bytes, units = { {}, {}, {} }, {}, 0, 0
	for number = 1, shape.brokers do
		local m = describe_broker(shape, number)
		description.members[number], held[m], units = m, 0, units + m.stats.capacity
		table.insert(racks[(number - 1) % #RACKS + 1], m)
	end
	for number = 1, shape.partitions // WIDTH do
		local name, size = ("t%04d"):format(number), 1e7 * 1000 ^ d:fraction()
		local hands = { deal(d, racks[1], held), deal(d, racks[2], held), deal(d, racks[3], held) }
		description.topics[number] = { name = name, partitions = WIDTH, replicas = #RACKS }
		for partition = 0, WIDTH - 1 do
			local a = { topic = name, partition = partition, replicas = {},
				stats = { bytes = math.floor(size * (0.75 + d:fraction() / 2)) } }
			for k = 1, #RACKS do
				local m = hands[(partition + k) % #RACKS + 1][partition + 1]
				a.replicas[k], m.stats.bytes, bytes = m.id, m.stats.bytes + a.stats.bytes, bytes + a.stats.bytes
			end
			a.owner_id = a.replicas[1]
			table.insert(description.assignments, a)
		end
	end
	local function with_capacity(m)
		m.stats.capacity = math.floor(m.stats.capacity * bytes / units / FULLNESS)
		return m
	end
	for _, m in ipairs(description.members) do
		with_capacity(m)
	end
	return description, function(count)
		local added = {}
		for i = 1, count do
			added[i] = with_capacity(describe_broker(shape, shape.brokers + i))
		end
		return added
	end
end

return ordinary
