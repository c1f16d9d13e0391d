-- The parsers of the Redis driver. Each may raise only its own error.

package.loaded.luv = {}
local aof = dofile "contrib/redis/aof.lua"
local config = dofile "contrib/redis/config.lua"
local glob = dofile "contrib/redis/glob.lua"
local resp = dofile "contrib/redis/resp.lua"

-- It must wait for the rest of a message that is cut short, and must read back what it writes.
local function check_resp(bytes)
	assert(resp.decode(resp.command { bytes }, 1)[1] == bytes)
	local ok, value, after = pcall(resp.decode, bytes, 1)
	if not ok then return assert(value == "Protocol error", value) end
	if value == nil then return assert(after == 1) end
	assert(after > 3 and after <= #bytes + 1)
	for cut = after - 2, 0, -1 - after // 16 do assert(resp.decode(bytes:sub(1, cut), 1) == nil) end
	local written = resp.encode(value)
	local again, stop = resp.decode(written .. "+next", 1)
	assert(stop == #written + 1 and resp.encode(again) == written)
end

local function check_command(bytes)
	local ok, words, after = pcall(resp.decode_command, bytes, 1)
	assert(ok or words == "Protocol error", words)
	assert(not ok or (after > 1) == (words ~= nil))
	for _, word in ipairs(ok and words or {}) do assert(type(word) == "string") end
end

-- An error must name the line.
local function check_files(bytes)
	assert(config.locate("f", bytes, ">>> '" .. bytes:sub(1, 64) .. "'"):find("^f"))
	local ok, result = pcall(config.parse_users, "f", bytes)
	assert(ok or result:find("^f:%d+: "), result)
	for _, file in ipairs(aof.parse_manifest(bytes)) do assert(not file.name:find("/")) end
	local mark = resp.command { "MSET" }
	local start, writes = aof.find_last(mark .. bytes, mark, function() end)
	assert(start and writes >= 0 and writes <= #bytes)
end

return function(bytes)
	check_resp(bytes)
	check_command(bytes)
	check_files(bytes)
	glob.matches(bytes, "+switch-master")
	assert(glob.matches(bytes:sub(1, 64):gsub(".", "\\%0") .. "*", bytes))
	assert(not (resp.info(bytes).role or ""):find("\r"))
end
