-- The parsers of the Redis driver. Each may raise only its own error.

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

return function(bytes)
	check_resp(bytes)
end
