-- Lists the requests that exercise every GET route of the operation table, with each of its parameters.

local harness = require "cluster.harness"

local function read_operations()
	local tables <close> = assert(io.popen((assert(os.getenv("API_TABLES"), "run this with `make bench-waits`"))))
	return assert(harness.http.decode(tables:read("a"))).operations
end

local function samples_of(samples, key)
	return samples[key] or error(("add sample values for %q to tests/bench/cost/samples.lua"):format(key), 0)
end

-- The samples of a path parameter are found by the segment before it too, as in "members/{id}".
local function add_paths(paths, template, samples)
	local key = template:match("%w+/%b{}")
	if not key then
		table.insert(paths, template)
		return paths
	end
	for _, value in ipairs(samples_of(samples, key)) do
		add_paths(paths, (template:gsub("%b{}", tostring(value), 1)), samples)
	end
	return paths
end

local function values_of(param, samples)
	if param.type == "bool" then return { "true", "false" } end
	if not param.values then return samples_of(samples, param.name) end
	local words = {}
	for word in param.values:gmatch("%S+") do table.insert(words, word) end
	return words
end

-- Returns every combination of up to `depth` query parameters. A list that is always paged gets the sample page size.
local function list_queries(op, samples, depth)
	local queries = { { text = "", count = 0 } }
	for _, param in ipairs(op.params) do
		if param.name == "limit" and not param.description:find("not paged") then
			for _, query in ipairs(queries) do query.text = query.text .. "&limit=" .. samples.limit[1] end
		elseif not op.path:find("{" .. param.name .. "}", 1, true) then
			for i = 1, #queries do
				for _, value in ipairs(queries[i].count < depth and values_of(param, samples) or {}) do
					local text = ("%s&%s=%s"):format(queries[i].text, param.name, value)
					table.insert(queries, { text = text, count = queries[i].count + 1 })
				end
			end
		end
	end
	return queries
end

---@param samples table<string, (string|integer)[]>
---@param depth integer the most query parameters to combine
---@return { path: string, targets: string[], is_stream: boolean, needs_session: boolean }[]
return function(samples, depth)
	local routes = {}
	for _, op in ipairs(read_operations()) do
		if op.method == "GET" then
			local targets = {}
			for _, path in ipairs(add_paths({}, op.path, samples)) do
				for _, query in ipairs(list_queries(op, samples, depth)) do
					table.insert(targets, path .. query.text:gsub("^&", "?"))
				end
			end
			table.insert(routes,
				{ path = op.path, targets = targets, is_stream = op.responses:find("_event$") ~= nil, needs_session = op.SESSION })
		end
	end
	return routes
end
