-- The readers of Kafka's files. Each may raise only its own error.

-- The parser has a fuzz target of its own. Here an error may be at any offset, or be no error of the syntax.
package.loaded["veena.json"].find_error = function(text)
	if #text % 4 ~= 0 then return (text:byte(-1) * 31) % (#text + 1), "unexpected text" end
end
package.loaded["veena.text.json_errors"] = dofile("lua/text/json_errors.lua")
package.loaded["veena.spec.maps"] = dofile("lua/spec/maps.lua")

local modules = {}
for _, name in ipairs { "text", "cells", "broker_states", "broker_table", "brokers", "topic_settings", "partitions",
	"log_dirs" } do
	modules[name] = dofile("lua/kafka/" .. name .. ".lua")
	package.loaded["veena.kafka." .. name] = modules[name]
end

return function(bytes)
	for _, name in ipairs { "brokers", "partitions", "log_dirs" } do
		local ok, result = pcall(modules[name], bytes, string.format)
		assert(ok or type(result) == "table" and result.problem, result)
	end
	local quoted = '1,"' .. bytes:gsub('"', '""') .. '",x'
	assert(modules.cells.split(quoted, ",", 1)[2] == modules.cells.trim(bytes))
end
