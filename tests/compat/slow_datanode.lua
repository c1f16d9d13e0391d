-- The data node of the last release, slow but healthy. While the file ROOT/slow exists, its first call of `follow` or
-- `copy` in a term takes SLOW_S, and so does a takeover. It reports no progress.

local tree = os.getenv("OLD_TREE") .. "/contrib/datanode/"
package.path = tree .. "?.lua;" .. package.path
local loop = require "veena.member.loop"
local member = require "veena.member"

local SLOW_S = 7

local function is_slow(p)
	local file <close> = io.open(p.node.options.root .. "/slow")
	return file ~= nil
end

local run = member.run
function member.run(driver, args)
	driver.reports_progress = nil -- The data node promises this, and the delays below would break the promise.
	for _, name in ipairs { "lead", "follow", "copy" } do
		local callback = driver[name]
		driver[name] = function(p, ...)
			local ready_at = p.state.ready_at or loop.now() + (is_slow(p) and SLOW_S or 0)
			p.state.ready_at = ready_at
			if loop.now() < ready_at and name == "lead" then return nil end
			if loop.now() < ready_at then loop.sleep(ready_at - loop.now()) end
			return callback(p, ...)
		end
	end
	return run(driver, args)
end

assert(loadfile(tree .. "datanode.lua"))(...)
