-- What a node that has heard of no cluster yet answers: 503 on every path of topics and users, nothing read, nothing
-- done. contract.lua asks them all at once, since a write waits a while for a leader.

local rows = {}

local function row(code, method, target, body)
	rows[#rows + 1] = { method = method, target = target, body = body, status = 503, code = code,
		holds = code == "no_leader" and { '"outcome":"none"' } or {} }
end

for _, target in ipairs { "/v1/topics", "/v1/topics/t", "/v1/topics/t/schema", "/v1/topics/t/children", "/v1/users",
	"/v1/users/u" } do
	row("not_ready", "GET", target)
end
row("no_leader", "POST", "/v1/topics", '{"name":"t"}')
row("no_leader", "PATCH", "/v1/topics/t", '{"retention_ms":0}')
row("no_leader", "DELETE", "/v1/topics/t")
row("no_leader", "POST", "/v1/topics/t/children", '{"child":"c"}')
row("no_leader", "DELETE", "/v1/topics/t/children/c")
row("no_leader", "POST", "/v1/users", '{"username":"u","password":"pw"}')
row("no_leader", "DELETE", "/v1/users/u")
row("no_leader", "PUT", "/v1/users/u/grants", '{"grants":[]}')
row("no_leader", "PUT", "/v1/users/u/password", '{"new_password":"pw"}')

return rows
