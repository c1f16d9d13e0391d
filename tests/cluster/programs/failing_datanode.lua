-- The data node, with callbacks that raise an error while the file ROOT/ID/failing exists.
-- While ROOT/ID/stuck exists, it silently fetches nothing. While ROOT/ID/slow exists, it fetches every 0.7 s.

package.path = "contrib/datanode/?.lua;" .. package.path
local member = require "veena.member"
local uv = require "luv"

local function may_fetch(p)
	local dir = p.node.options.dir
	if uv.fs_stat(dir .. "/slow") and uv.now() < (p.state.fetched_ms or 0) + 700 then return false end
	p.state.fetched_ms = uv.now()
	return not uv.fs_stat(dir .. "/stuck")
end

local run = member.run
function member.run(driver, args)
	for _, name in ipairs { "lead", "follow" } do
		local callback = driver[name]
		driver[name] = function(p)
			assert(not uv.fs_stat(p.node.options.dir .. "/failing"), "the disk is read-only")
			if name == "lead" or may_fetch(p) then return callback(p) end
		end
	end
	return run(driver, args)
end

assert(loadfile "contrib/datanode/datanode.lua")(...)
