-- Seeded descriptions of clusters that reach the rare branches of the balancer: disks, loads, pools, weights, versions,
-- moves in flight, and members in every state. Every release's test kit builds the same cluster from them.

local dice = require "veena.spec.dice"

local fleets = {}

local GB = 1e9
local NOW = 1700000000

local function draw_member(d, traits, number)
	local m = { id = ("b%03d"):format(number), tags = {}, labels = {} }
	if traits.racks > 0 and not d:chance(traits.without_rack) then
		m.tags.rack = "r" .. number % traits.racks + 1
	end
	m.tags.shelf = "s" .. d:roll(2)
	m.tags.disk = d:chance(50) and "ssd" or "hdd"
	m.tags.spot = d:chance(25) and "yes" or nil
	m.tags.weight = traits.has_weights and d:pick{ "0", "1", "1", "2", "3" } or nil
	m.tags.pool = traits.has_pools and d:chance(40) and "canary" or nil
	m.tags.data_version = traits.has_versions and tostring(d:roll(2)) or nil
	if traits.has_load then
		m.features = { "load" }
	end
	if d:chance(traits.trouble) then
		local state = d:roll(6)
		m.status = state <= 2 and "dead" or nil
		m.last_heartbeat = state <= 2 and NOW - d:pick{ 30, 500 } or nil
		m.draining = state == 2 or state == 3 or state == 4
		m.labels["veena.allow-fewer-replicas"] = state == 4 and "true" or nil
		m.cordoned = state == 5
		m.maintenance = state == 6 and { reason = "upgrade", since = NOW, ["until"] = NOW + 600 } or nil
	end
	return m
end

local function draw_topic(d, traits, number, topics)
	local name = ({ "orders", "payments" })[number] or ("t%04d"):format(number)
	local topic = { name = name, partitions = d:roll(traits.width), labels = {} }
	topic.labels.pool = traits.has_pools and d:chance(30) and "canary" or nil
	topic.labels.tier = d:chance(30) and "fast" or nil
	topic.labels.balance = d:chance(20) and "off" or nil
	local last = topics[number - 1]
	if number == 2 then
		topic.partitions, topic.replicas = last.partitions, last.replicas
	elseif last and not (last.parent or last.replicas) and d:chance(20) then
		topic.parent, topic.partitions = last.name, last.partitions
	elseif d:chance(traits.replicated) then
		topic.replicas = 1 + d:roll(2)
		topic.min_in_sync = d:roll(2)
	end
	return topic
end

local function draw_holders(d, members, among, count)
	local ids, is_taken = {}, {}
	while #ids < math.min(count, among) do
		local m = members[d:roll(among)]
		if not is_taken[m] then
			is_taken[m] = true
			table.insert(ids, m.id)
		end
	end
	return ids
end

local function draw_assignment(d, traits, members, topic, number)
	local wanted = topic.replicas or 1
	local ids = draw_holders(d, members, traits.holders, wanted + 1)
	local spare = #ids > wanted and table.remove(ids)
	local target = spare and members[tonumber(spare:sub(2))]
	if target and (target.cordoned or target.maintenance) then -- The test kit refuses a move to it.
		spare = nil
	end
	local a = { topic = topic.name, partition = number, owner_id = ids[1], pinned = d:chance(traits.trouble // 8) }
	local fault = d:chance(traits.trouble // 2) and d:roll(5)
	if not topic.replicas then
		a.target_id = fault == 1 and spare or nil
		return a
	end
	a.replicas = {}
	for i, id in ipairs(ids) do
		a.replicas[i] = { id = id, in_sync = i == 1 or fault ~= 2 }
	end
	if fault == 1 and spare then
		table.insert(a.replicas, { id = spare, in_sync = false, coming = true, replaces = d:pick(ids) })
	elseif fault == 4 and spare then
		table.insert(a.replicas, { id = spare })
	end
	return a
end

local function add_loads(d, traits, description)
	local used, total = {}, 0
	for _, a in ipairs(description.assignments) do
		local bytes = d:roll(d:chance(15) and 40 or 4) * GB + d:roll(1000)
		if not d:chance(traits.unreported) then
			a.stats = { bytes = bytes, rate = d:roll(d:chance(10) and 2000 or 100) }
		end
		for _, r in ipairs(a.replicas or { { id = a.owner_id } }) do
			used[r.id] = (used[r.id] or 0) + bytes
			total = total + bytes
		end
	end
	for _, m in ipairs(description.members) do
		if not d:chance(traits.unreported) then
			local capacity = total / #description.members * traits.space * d:pick{ 1, 1, 1.5 }
			m.stats = { bytes = used[m.id] or 0, capacity = math.max(capacity, used[m.id] or 0) }
		end
	end
end

-- `overrides` fixes some of the traits that the seed would draw.
function fleets.draw_brokers(seed, overrides)
	local d = dice.new(seed)
	local traits = {
		members = 2 + d:roll(10), topics = d:roll(8), width = d:pick{ 4, 12, 30 }, replicated = d:pick{ 0, 60, 100, 100 },
		racks = d:pick{ 0, 2, 3, 3, 4 }, without_rack = d:pick{ 0, 0, 15 }, trouble = d:pick{ 0, 10, 30 },
		has_load = d:chance(55), unreported = d:pick{ 0, 0, 15 }, space = d:pick{ 1.25, 1.6, 4 },
		has_weights = d:chance(15), has_pools = d:chance(15), has_versions = d:chance(12),
		max_moves = d:pick{ 1, 2, 4, 8, 8, 32 }, max_transfers = d:pick{ 1, 4, 64, 64 },
	}
	for name, value in pairs(overrides or {}) do
		traits[name] = value
	end
	traits.holders = traits.holders or math.max(3, traits.members - d:pick{ 0, 0, 1, 3 })
	local description = {
		now = NOW, leader_for_s = traits.leader_for_s or d:pick{ 20, 5000, 5000, 5000 },
		members = {}, topics = {}, assignments = {},
		settings = { max_moves = traits.max_moves, max_transfers = traits.max_transfers,
			weight_tag = traits.has_weights and "weight" or nil, pool_tag = traits.has_pools and "pool" or nil,
			subsite_tags = traits.racks > 0 and d:chance(12) and "shelf" or nil },
	}
	for number = 1, traits.members do
		description.members[number] = draw_member(d, traits, number)
	end
	for number = 1, traits.topics do
		local topic = draw_topic(d, traits, number, description.topics)
		description.topics[number] = topic
		for partition = 0, topic.partitions - 1 do
			table.insert(description.assignments, draw_assignment(d, traits, description.members, topic, partition))
		end
	end
	if traits.has_load then
		add_loads(d, traits, description)
	end
	return description
end

function fleets.draw_workers(seed)
	local d = dice.new(seed)
	local description = { now = NOW, members = {}, topics = {}, assignments = {}, settings = { max_moves = 32 } }
	local count, has_load = 1 + d:roll(5), d:chance(50)
	for number = 1, count do
		description.members[number] = { id = "w" .. number, kind = "worker", draining = d:chance(10),
			tags = { disk = d:pick{ "ssd", "hdd" } } }
	end
	for number = 1, d:roll(3) do
		local topic = { name = "jobs" .. number, partitions = d:roll(24), stateless = true }
		description.topics[number] = topic
		for partition = 0, topic.partitions - 1 do
			table.insert(description.assignments, { topic = topic.name, partition = partition,
				owner_id = "w" .. d:roll(count), former_owner_id = d:chance(40) and "w" .. d:roll(count) or nil,
				stats = has_load and { cpu = d:roll(20) / 10 } or nil })
		end
	end
	return description
end

return fleets
