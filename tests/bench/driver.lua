-- The driver of the real agents in `make bench-fleet`. It stores nothing, and its followers catch up at once.

local driver, node = { event_driven = true, tick_s = 1 }, nil

function driver.open(opened) node = opened end

function driver.lead(p)
	p.stats = { bytes = 1000000000 }
	for _, replica in ipairs(p.assignment.replicas or {}) do
		local member = node.view.members[replica.id]
		if replica.id ~= node.id and member and member.status == "alive" then p:fetched(replica.id, 0) end
	end
	return 0
end

function driver.follow() end
function driver.list() return {} end
function driver.position() return 0, 0 end
function driver.drop() end

function driver.load()
	local bytes = 0
	for _ in pairs(node.partitions) do bytes = bytes + 1000000000 end
	return { bytes = bytes, capacity = 1e15 }
end

return driver
