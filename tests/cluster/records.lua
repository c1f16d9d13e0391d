-- Checks the records that data nodes acknowledged for the replicated topic "orders".

local datanodes = require "cluster.datanodes"
local harness = require "cluster.harness"

local records = {}

function records.assignments(c)
	local list = datanodes.get(c, "/v1/topics/orders/assignments")
	return list and list.assignments or {}
end

local function acknowledgements(c, ids, a)
	local all = {}
	for _, id in ipairs(ids) do
		for _, line in ipairs(datanodes.lines(c, id, "acknowledged", a)) do all[#all + 1] = line end
	end
	return all
end

function records.wait_progress(c, ids, list)
	local before = {}
	for i, a in ipairs(list) do before[i] = #acknowledgements(c, ids, a) end
	harness.eventually(30000, "every partition acknowledges a record", function()
		for i, a in ipairs(list) do
			if #acknowledgements(c, ids, a) == before[i] then return nil, "partition " .. a.partition .. " does not" end
		end
		return true
	end)
end

-- Asserts that each leader has every record that any broker acknowledged, at its offset, and returns their number.
-- This also rules out conflicting acknowledgements. One reads "OFFSET: RECORD". Stop the data nodes first.
function records.check(c, ids)
	local count = 0
	for _, a in ipairs(records.assignments(c)) do
		local log = datanodes.lines(c, a.owner_id, "live", a)
		for _, line in ipairs(acknowledgements(c, ids, a)) do
			local offset, record = line:match("^(%d+): (.*)$")
			assert(log[tonumber(offset)] == record, ("%s/%d: leader %s lacks the acknowledged record %s")
				:format(a.topic, a.partition, a.owner_id, record))
			count = count + 1
		end
	end
	return count
end

-- Cuts each log of a stopped data node to a fraction of its length, as a power cut would.
function records.truncate(c, id, list, fraction)
	for _, a in ipairs(list) do
		local log = datanodes.lines(c, id, "live", a)
		if #log > 0 then
			local path = ("%s/disks/%s/live/%s-%s-%d.log"):format(c.dir, id, a.topic, a.topic_id, a.partition)
			local file <close> = assert(io.open(path, "wb"))
			for i = 1, math.floor(#log * fraction) do assert(file:write(log[i], "\n")) end
		end
	end
end

return records
