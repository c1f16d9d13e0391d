-- The data node, with callbacks that raise an error while the file ROOT/ID/failing exists.
-- While ROOT/ID/stuck exists, it silently fetches nothing.

package.path = "contrib/datanode/?.lua;" .. package.path
local member = require "veena.member"
local uv = require "luv"

local run = member.run
function member.run(driver, args)
	for _, name in ipairs { "lead", "follow" } do
		local callback = driver[name]
		driver[name] = function(p)
			assert(not uv.fs_stat(p.node.options.dir .. "/failing"), "the disk is read-only")
			if name == "lead" or not uv.fs_stat(p.node.options.dir .. "/stuck") then return callback(p) end
		end
	end
	return run(driver, args)
end

assert(loadfile "contrib/datanode/datanode.lua")(...)
