-- Who may do what, as requests and what must come back, in order: contract.lua plays the list in a cluster with users.
--
--   row(METHOD, target, body, status, code or nil, { texts of the answer }, NAME or nil)
--
-- NAME is one of the users made here, or "nobody", who gives no password; without it the root user asks.

local rows = {}

local function row(method, target, body, status, code, holds, name)
	rows[#rows + 1] = { method = method, target = target, body = body, status = status, code = code, holds = holds or {},
		by = name and (name == "nobody" and name or "@" .. name .. ":pw") }
end

local function user(name, grants)
	row("POST", "/v1/users", ('{"username":"@%s","password":"pw","grants":%s}'):format(name, grants), 201)
end

user("boss", '[{"action":"admin"}]')
user("ann", '[{"action":"create","patterns":["@a*"]}]')
user("watcher", '[{"action":"observe"}]')
row("POST", "/v1/topics", '{"name":"@a1"}', 201, nil, { '"owner":"@ann"' }, "ann")
row("POST", "/v1/topics", '{"name":"@a2"}', 201, nil, { '"owner":"@ann"' }, "ann")
row("POST", "/v1/topics", '{"name":"@x1"}', 201, nil, { '"owner":"admin"' })

local CODES = { [401] = "unauthenticated", [403] = "forbidden" }
for _, asked in ipairs {
	{ "POST", "/v1/topics", '{"name":"@a1"}', ann = 409, watcher = 403, boss = 409 },
	{ "POST", "/v1/topics", '{"name":"@x2","partitions":1}', ann = 400, watcher = 400, boss = 400 },
	{ "POST", "/v1/topics", '{"name":"@x1"}', ann = 403, watcher = 403, boss = 409 },
	{ "POST", "/v1/topics", '{"name":"@a3","parent":"@x1"}', ann = 403, watcher = 403 },
	{ "PATCH", "/v1/topics/@a1", '{"retention_ms":7200000}', ann = 200, watcher = 403, boss = 200 },
	{ "PATCH", "/v1/topics/@x1", '{"retention_ms":7200000}', ann = 403, watcher = 403, boss = 200 },
	{ "DELETE", "/v1/topics/@x1", ann = 403, watcher = 403 },
	{ "DELETE", "/v1/topics/@nothing", ann = 404, watcher = 404, boss = 404 },
	{ "GET", "/v1/topics/@x1", ann = 403, watcher = 200, boss = 200 },
	{ "GET", "/v1/topics", ann = 200, watcher = 200, boss = 200 },
	{ "GET", "/v1/topics/@x1/schema", ann = 403, watcher = 200, boss = 200 },
	{ "PUT", "/v1/topics/@x1/schema/1", "true", ann = 403, watcher = 403, boss = 200 },
	{ "POST", "/v1/topics/@a1/children", '{"child":"@x1"}', ann = 403, watcher = 403 },
	{ "POST", "/v1/topics/@a1/children", '{"child":"@a2"}', watcher = 403, ann = 200, boss = 409 },
	{ "GET", "/v1/topics/@x1/children", ann = 403, watcher = 200, boss = 200 },
	{ "DELETE", "/v1/topics/@a1/children/@a2", watcher = 403, boss = 204 },
	{ "GET", "/v1/assignments", ann = 403, watcher = 200, boss = 200 },
	{ "GET", "/v1/users", ann = 403, watcher = 403, boss = 200 },
	{ "GET", "/v1/users/@ann", ann = 403, watcher = 403, boss = 200 },
	{ "GET", "/v1/log", ann = 403, watcher = 403 },
	{ "GET", "/v1/replay", ann = 403, watcher = 403 },
	{ "POST", "/v1/users", '{"username":"@boss","password":"x"}', ann = 403, watcher = 403, boss = 409 },
	{ "POST", "/v1/users", '{"username":"@n","password":"x","grants":[{"action":"admin"}]}',
		ann = 403, watcher = 403, boss = 403 },
	{ "PUT", "/v1/users/@ann/grants", '{"grants":[{"action":"fly"}]}', ann = 400, boss = 400 },
	{ "PUT", "/v1/users/@boss/grants", '{"grants":[]}', ann = 403, boss = 403 },
	{ "PUT", "/v1/users/admin/grants", '{"grants":[]}', ann = 403, boss = 403 },
	{ "DELETE", "/v1/users/admin", ann = 403, boss = 403 },
	{ "DELETE", "/v1/users/@boss", ann = 403, boss = 403 },
	{ "PUT", "/v1/users/admin/password", '{"new_password":"x"}', ann = 403, boss = 403 },
	{ "PUT", "/v1/users/@ann/password", '{"new_password":"x"}', ann = 403, watcher = 403 },
	{ "PUT", "/v1/users/@ann/password", '{"new_password":"x","current_password":"wrong"}', ann = 403, watcher = 403 },
	{ "PUT", "/v1/users/@nobody/password", '{"new_password":"x"}', ann = 403, boss = 404 },
	{ "DELETE", "/v1/cluster/servers/n9", ann = 403, watcher = 403, boss = 404 },
	{ "POST", "/v1/cluster/leader", '{"to":"n9"}', ann = 403, watcher = 403, boss = 404 },
} do
	asked.nobody = 401
	for _, name in ipairs { "nobody", "watcher", "ann", "boss" } do
		local status = asked[name]
		local code = CODES[status]
		if name == "boss" and asked[2]:find("/admin", 1, true) then code = "root_protected" end
		if status then row(asked[1], asked[2], asked[3], status, code, nil, name) end
	end
end

-- What a user sees in a list is what it may read.
row("GET", "/v1/topics?prefix=@x", nil, 200, nil, { '{"topics":[],"next_page_token":""}' }, "ann")
row("GET", "/v1/topics?prefix=@x", nil, 200, nil, { '{"topics":[{"name":"@x1"' }, "watcher")
row("GET", "/v1/topics?prefix=@a", nil, 200, nil, { '{"topics":[{"name":"@a1"', '{"name":"@a2"' }, "ann")

row("PUT", "/v1/users/@ann/password", '{"new_password":"new","current_password":"pw"}', 204, nil, nil, "ann")
row("GET", "/v1/topics/@a1", nil, 401, "unauthenticated", nil, "ann")

-- Some lists above are of everything there is: the next run begins with nothing.
for _, target in ipairs { "topics/@a1", "topics/@a2", "topics/@x1", "users/@ann", "users/@watcher", "users/@boss" } do
	row("DELETE", "/v1/" .. target, nil, 204)
end

return rows
