-- Plays a list of requests, and what must come back, against the leader and then against a
-- follower of the same cluster: both must answer as the row says, and both alike.
--
-- A row: { method, target, body, status, code (nil: none), holds = texts of the answer, session = id }. In targets,
-- bodies and texts "@" is a letter that differs between the two runs, so that both live in one cluster; "$topic_id" or
-- any other "$..._id" is the one that was last shown under that name. `session` sends the session that the last
-- registration of this id gave; with a colon in it, just that. `by` names who asks: "NAME:PASSWORD" instead of the root
-- user, or "nobody". `form` sends it as a browser sends a form.
--
-- Writes go under an Idempotency-Key: what was done is asked for again, and must be answered as before.

local harness = require "cluster.harness"
local http = harness.http

local contract = {}

-- A kept connection to one node, as its cluster's root user where it has users: ask(method, target, body, headers) ->
-- answer. Policies have a quarter of a second by the clock: one that a busy machine held up for so long is asked again.
function contract.client_of(node)
	local conn = assert(http.connect(node.http_port))
	return function(method, target, body, headers)
		headers = node.cluster:with_credentials(headers) or {}
		if not headers["Content-Type"] then headers["X-Veena-Client"] = "spec" end
		local r, err
		repeat
			r, err = conn:request(method, target, body, headers)
			if not r then error(("%s: %s %s: %s"):format(node.id, method, target, err), 2) end
		until r.status ~= 503 or r.json.code ~= "policy_failed"
		return r
	end
end

local function with_letter(text, letter)
	return text and (text:gsub("@", letter))
end

local function note_ids(shown, body)
	for name, id in body:gmatch('"(%l+_id)":"?(%x+)') do shown[name] = id end
end

-- What may differ between two answers to the same request: ids, indexes, times, and our letter, a capital one, which
-- no other word begins with.
local function plain(body, letter)
	return (body:gsub('"id":"%x+"', '"id":"-"'):gsub('"attach_epoch":"%x+"', '"attach_epoch":"-"')
		:gsub('"parent_id":"%x+"', '"parent_id":"-"'):gsub('"index":%d+}', '"index":0}')
		:gsub('"created_at":%d+', '"created_at":0'):gsub('"version":%d+,"leader_epoch', '"version":0,"leader_epoch')
		:gsub('"session":"%x+"', '"session":"-"'):gsub('"heartbeat_age_seconds":%d+', '"heartbeat_age_seconds":0')
		:gsub('"index":%d+,', '"index":0,'):gsub('"(%w+_at_ms)":%d+', '"%1":0')
		:gsub('"topic_id":"%x+"', '"topic_id":"-"'):gsub('"move_id":%d+', '"move_id":0')
		:gsub('"version":%d+([,}])', '"version":0%1'):gsub('"at":%d+', '"at":0')
		:gsub('"registration":%d+', '"registration":0'):gsub('"revoked_index":%d+', '"revoked_index":0')
		:gsub('"' .. letter, '"@'):gsub(" " .. letter, " @"):gsub("/" .. letter, "/@"))
end

local function headers_of(row, sessions, letter)
	local id = with_letter(row.session, letter)
	local headers = row.by == "nobody" and { Authorization = false } or row.by and harness.as(with_letter(row.by, letter))
		or {}
	headers["X-Veena-Session"] = id and (id:find(":", 1, true) and id or id .. ":" .. (sessions[id] or "0123456789abcdef"))
	headers["Content-Type"] = row.form and "application/x-www-form-urlencoded" or nil
	return headers
end

-- Is the answer what the row says? `filled` puts letters and ids into its texts.
local function judge(i, row, r, filled)
	local what = ("row %d: %s %s %s %s"):format(i, row.by or "", row.method, row.target, (row.body or ""):sub(1, 200))
	assert(r.status == row.status, ("%s: %d instead of %d: %s"):format(what, r.status, row.status, r.body))
	assert(r.status < 400 or r.json.code == row.code or not row.code,
		("%s: code %s instead of %s"):format(what, r.json and r.json.code, row.code))
	for _, text in ipairs(row.holds) do
		text = filled(text)
		assert(r.body:find(text, 1, true), ("%s: no %s in %s"):format(what, text, r.body))
	end
end

-- These write no entry that could carry their answer, and take no key.
local function changes_servers(target)
	return target:find("/forget", 1, true) or target:find("^/v1/cluster/servers") or target == "/v1/cluster/leader"
end

local function play(node, ROWS, letter)
	local ask = contract.client_of(node)
	local answers, sessions, shown = {}, {}, {}
	local function filled(text)
		return text and (with_letter(text, letter):gsub("%$(%l+_id)", shown))
	end
	for i, row in ipairs(ROWS) do
		local target, body, headers = filled(row.target), filled(row.body), headers_of(row, sessions, letter)
		local has_entry = row.method ~= "GET" and not changes_servers(row.target)
		headers["Idempotency-Key"] = has_entry and letter .. i or nil
		local r = ask(row.method, target, body, headers)
		judge(i, row, r, filled)
		if has_entry and r.status < 300 then
			local again = ask(row.method, target, body, headers)
			local first = r.status == 201 and r.body:gsub('"lease_ms":%d+', '"lease_ms":0') or r.body
			assert(not again.headers["idempotency-replayed"] or again.body == first,
				("row %d: %s %s\nfirst: %s\nagain: %s"):format(i, row.method, target, r.body, again.body))
		end
		answers[i] = plain(r.body, letter)
		note_ids(shown, r.body)
		if r.status == 201 and r.json.session then sessions[r.json.member.id] = r.json.session end
		-- A connection that was too much for the server is closed.
		if r.status == 413 then ask = contract.client_of(node) end
	end
	return answers
end

function contract.check(c, ROWS)
	local leader, follower = c:leader(), c:follower()
	local direct = play(leader, ROWS, "Q")
	local forwarded = play(follower, ROWS, "Z")
	for i, row in ipairs(ROWS) do
		assert(direct[i] == forwarded[i], ("row %d: %s %s\nleader:   %s\nfollower: %s")
			:format(i, row.method, row.target, direct[i], forwarded[i]))
	end
	c:settle()
end

-- Asks all at once, on connections of their own: for a node that is slow to say no.
function contract.check_at_once(node, ROWS)
	local conns = {}
	for i, row in ipairs(ROWS) do
		conns[i] = assert(http.connect(node.http_port))
		assert(conns[i]:send(http.format(row.method, row.target, row.body, { ["X-Veena-Client"] = "spec" })))
	end
	for i, row in ipairs(ROWS) do
		judge(i, row, assert(conns[i]:receive(row.method)), function(text) return text end)
		conns[i]:close()
	end
end

return contract
