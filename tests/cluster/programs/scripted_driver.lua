-- A driver without data, whose callbacks fail when a test creates a file in the brokers' parent directory:
--
--   ID.lead    `lead` raises an error       ID.unready    `lead` returns nil
--   ID.follow  `follow` raises an error     ID.cut        its followers' `follow` raises an error

local uv = require "luv"

local driver = { list = function() return {} end, position = function() return 0, 0 end, drop = function() end }

local function path(p, id, suffix)
	return ("%s/../%s.%s"):format(p.node.options.dir, id, suffix)
end

function driver.lead(p)
	assert(not uv.fs_stat(path(p, p.node.id, "lead")), "cannot write")
	for _, replica in ipairs(p.assignment.replicas or {}) do
		local file <close> = io.open(path(p, replica.id, p.key))
		local epoch, registration = (file and file:read("a") or ""):match("^(%d+) (%d+)\n")
		if tonumber(epoch) == p.epoch then p:fetched(replica.id, 0, tonumber(registration)) end
	end
	return not uv.fs_stat(path(p, p.node.id, "unready")) and 0 or nil
end

function driver.follow(p)
	local fetch = path(p, p.node.id, p.key)
	os.remove(fetch)
	assert(not uv.fs_stat(path(p, p.node.id, "follow")), "cannot append")
	assert(not uv.fs_stat(path(p, p.assignment.owner_id, "cut")), "connection refused")
	assert(assert(io.open(fetch, "w")):write(p.epoch, " ", p.registration, "\n")):close()
end

return driver
