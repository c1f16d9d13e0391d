-- A driver that stores nothing and measures its agent. Four times a second it replaces DIR/figures.

local json = require "veena.json"
local loop = require "veena.member.loop"
local member = require "veena.member"
local storage = require "veena.member.storage"

local figures = { calls = 0, served = 0, writable = 0, stall = 0, lease_losses = 0, schemas = {} }
local seen, writable, leo = {}, {}, 0

local driver = { options = { { name = "tick", kind = "text" } } }

-- --tick is a number of seconds, or "events".
function driver.configure(options)
	driver.event_driven, driver.tick_s = options.tick == "events", tonumber(options.tick or "")
end

function driver.follow(p)
	figures.calls = figures.calls + 1
	if not seen[p] then seen[p], figures.served = true, figures.served + 1 end
end

function driver.lead(p)
	driver.follow(p)
	if not writable[p] and p:may_write() then writable[p], figures.writable = true, figures.writable + 1 end
	if p.config and p.config.schema then figures.schemas[p.topic] = p.config.schema.title end
	return leo
end

function driver.list()
	local keys = {}
	for p in pairs(seen) do keys[#keys + 1] = p.key end
	return keys
end

function driver.position() return 0, leo end
function driver.drop() end

-- `stall` is the most CPU time that passed between two turns of this coroutine. Deleting the file resets it.
function driver.open(node)
	loop.spawn(function()
		local path, last, had_lease = node.options.dir .. "/figures", os.clock(), false
		for turn = 1, math.maxinteger do
			loop.sleep(0.025)
			local has_lease = member.has_lease(node)
			figures.lease_losses = figures.lease_losses + (had_lease and not has_lease and 1 or 0)
			figures.stall, figures.cpu, figures.time = math.max(figures.stall, os.clock() - last), os.clock(), loop.now()
			last, had_lease = figures.cpu, has_lease
			if turn % 10 == 0 then
				figures.stall = storage.read(path) and figures.stall or 0
				storage.write(path, json.encode(figures), true)
			end
		end
	end)
end

return driver
