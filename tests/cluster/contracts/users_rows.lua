-- What the API promises of users, as requests of the root user and what must come back, in order: contract.lua plays
-- the list.
--
--   row(METHOD, target below /v1/users, body, status, code or nil, { texts of the answer })

local rows = {}

local function row(method, target, body, status, code, holds)
	rows[#rows + 1] = { method = method, target = "/v1/users" .. target, body = body, status = status, code = code,
		holds = holds or {} }
end

local LONGEST = ("u"):rep(63)
local PASSWORD = ("p"):rep(72)

-- ---- what no user can be ----

for _, name in ipairs { "", ".", "..", "a b", "a/b", "a:b", "\195\164", "@u" .. LONGEST } do
	row("POST", "", ('{"username":"%s","password":"x"}'):format(name), 400, "bad_field", { '"field":"username"' })
end
for _, bad in ipairs {
	{ '', "bad_json" }, { '[]', "bad_json" }, { '{"username":"@a","password":"x"} {}', "bad_json" },
	{ '{}', "bad_field" }, { '{"username":"@a"}', "bad_field" }, { '{"password":"x"}', "bad_field" },
	{ '{"username":7,"password":"x"}', "bad_field" }, { '{"username":"@a","password":""}', "bad_field" },
	{ '{"username":"@a","password":7}', "bad_field" },
	{ '{"username":"@a","password":"' .. PASSWORD .. 'p"}', "bad_field" },
	{ '{"username":"@a","password":"x","root":true}', "unknown_field" },
	{ '{"username":"@a","password":"x","password_hash":"x"}', "unknown_field" },
	{ '{"username":"@a","username":"@b","password":"x"}' },
} do
	row("POST", "", bad[1], 400, bad[2])
end

-- Grants: alike when a user is made and when they are replaced.
local BAD_GRANTS = {
	'{}', '7', '[7]', '[{}]', '[{"action":"fly"}]', '[{"action":"create"}]', '[{"action":"produce","patterns":[]}]',
	'[{"action":"consume","patterns":[""]}]', '[{"action":"create","patterns":["a*b"]}]',
	'[{"action":"create","patterns":["**"]}]', '[{"action":"create","patterns":["a b"]}]',
	'[{"action":"create","patterns":"a"}]', '[{"action":"create","patterns":["' .. ("x"):rep(256) .. '"]}]',
	'[{"action":"admin","patterns":["*"]}]', '[{"action":"observe","patterns":["*"]}]', '[{"action":"member"}]',
	'[{"action":"create","patterns":["a"],"colour":1}]',
}
for _, grants in ipairs(BAD_GRANTS) do
	row("POST", "", '{"username":"@a","password":"x","grants":' .. grants .. "}", 400)
end
row("GET", "/@a", nil, 404, "user_not_found")

row("POST", "", "username=@a", 415, "content_type")
rows[#rows].form = true

-- ---- users ----

row("POST", "", '{"username":"@a","password":"' .. PASSWORD .. '","grants":[{"action":"produce","patterns":["a*","b"]},'
	.. '{"action":"admin"}]}', 201, nil, {
	'{"username":"@a","grants":[{"action":"produce","patterns":["a*","b"]},{"action":"admin"}],"created_at_ms":' })
row("POST", "", '{"username":"@' .. LONGEST .. '","password":"x"}', 201, nil, { LONGEST .. '","created_at_ms":' })
row("POST", "", '{"username":"@","password":"x"}', 201)
row("GET", "", nil, 200, nil, { '{"username":"@"', '{"username":"admin","root":true' })
row("POST", "", '{"username":"@a","password":"x"}', 409, "user_exists")
row("POST", "", '{"username":"admin","password":"x"}', 409, "user_exists")
row("GET", "/@a", nil, 200, nil, { '{"username":"@a","grants":[' })
row("GET", "/admin", nil, 200, nil, { '"root":true' })
row("GET", "/@none", nil, 404, "user_not_found")
row("GET", "/@a?limit=1", nil, 400, "bad_parameter")
row("GET", "?limit=1", nil, 400, "bad_parameter")
row("PATCH", "/@a", "{}", 405, "method_not_allowed")

-- ---- grants ----

for _, grants in ipairs(BAD_GRANTS) do
	row("PUT", "/@a/grants", '{"grants":' .. grants .. "}", 400)
end
row("PUT", "/@a/grants", '{}', 400, "bad_field", { '"field":"grants"' })
row("PUT", "/@a/grants", "grants=", 415, "content_type")
rows[#rows].form = true
row("PUT", "/@a/grants", '{"grants":[],"username":"x"}', 400, "unknown_field")
row("PUT", "/@a/grants", '{"grants":[{"action":"create","patterns":["*"]},{"action":"consume","patterns":["'
	.. ("x"):rep(255) .. '*"]},{"action":"member","patterns":["b-*"]},{"action":"observe"}]}', 200, nil, {
	'{"username":"@a","grants":[{"action":"create","patterns":["*"]},{"action":"consume",',
	'{"action":"member","patterns":["b-*"]},{"action":"observe"}],"created_at_ms":', '"updated_at_ms":' })
row("PUT", "/@a/grants", '{"grants":[]}', 200, nil, { '{"username":"@a","created_at_ms":' })
row("PUT", "/@none/grants", '{"grants":[]}', 404, "user_not_found")
row("PUT", "/admin/grants", '{"grants":[]}', 403, "root_protected")

-- ---- passwords ----

for _, body in ipairs { '{}', '{"new_password":""}', '{"new_password":7}', '{"new_password":"' .. PASSWORD .. 'p"}',
	'{"current_password":"x"}' } do
	row("PUT", "/@a/password", body, 400, "bad_field")
end
row("PUT", "/@a/password", '{"password":"x"}', 400, "unknown_field")
row("PUT", "/@a/password", "new_password=x", 415, "content_type")
rows[#rows].form = true
row("PUT", "/@a/password", '{"new_password":"x"}', 204)
row("PUT", "/@a/password", '{"new_password":"' .. PASSWORD .. '"}', 204)
row("PUT", "/@none/password", '{"new_password":"x"}', 404, "user_not_found")

-- ---- deleting ----

row("DELETE", "/admin", nil, 403, "root_protected")
row("DELETE", "/@none", nil, 404, "user_not_found")
row("DELETE", "/@a?force=true", nil, 400, "bad_parameter")
row("DELETE", "/@a?dry_run=true", nil, 200, nil, {
	'{"dry_run":true,"would":true,"intents":[{"op":"delete","user":"@a","topics_without_owner":[]}],"reasons":[]}' })
row("DELETE", "/admin?dry_run=true", nil, 200, nil, { '"would":false', '"code":"root_protected"' })
row("DELETE", "/@a", nil, 204)
row("DELETE", "/@a", nil, 404, "user_not_found")
row("DELETE", "/@" .. LONGEST, nil, 204)
row("DELETE", "/@", nil, 204)

return rows
