-- What the API promises of assignments and their moves, as requests and what must come back, in order: contract.lua
-- plays the list. The servers take no partitions and nothing moves by itself: brokers "@a", "@b" and "@c" own what the
-- rows say.
--
--   row(METHOD, target, body, status, code or nil, { texts of the answer }, session's id)

local rows = {}

local function row(method, target, body, status, code, holds, session)
	rows[#rows + 1] = { method = method, target = target, body = body, status = status, code = code, holds = holds or {},
		session = session }
end

local function get(target, status, code, holds)
	row("GET", target, nil, status, code, holds)
end

local function member(id, verb, body, status, code, session)
	row("POST", "/v1/cluster/members/" .. id .. "/" .. verb, body, status, code, nil, session)
end

local function register(id)
	row("POST", "/v1/cluster/members", ('{"id":"%s","addr":"h:1"}'):format(id), 201)
end

-- `at` is a partition of the topic "@t", with a query maybe, or TOPIC/PARTITION.
local function path_of(at, verb)
	local topic, partition, query = (at:find("/", 1, true) and at or "@t/" .. at):match("^(.-)/([^?]*)(.*)$")
	return ("/v1/topics/%s/partitions/%s/%s%s"):format(topic, partition, verb, query)
end

local function move(at, body, status, code, holds)
	row("POST", path_of(at, "move"), body, status, code, holds)
end

local function progress(at, body, status, code, holds, session)
	row("POST", path_of(at, "move/progress"), body, status, code, holds, session)
end

local function complete(at, body, status, code, holds, session)
	row("POST", path_of(at, "move/complete"), body, status, code, holds, session)
end

local function abort(at, status, code, holds)
	row("POST", "/v1/cluster/moves/" .. at, nil, status, code, holds)
end

local NO_PARTITION = { "x", "-1", "1.0", "2147483648" }
local LONG = ("m"):rep(64)

-- ---- reads ----

register("@a")
row("POST", "/v1/topics", '{"name":"@t"}', 201)
register("@b")
register("@c")
get("/v1/topics/@t/partitions/2", 200, nil, {
	'{"topic":"@t","topic_id":"', '"partition":2,"state":"placed","owner_id":"@a","version":' })
get("/v1/topics/@t/assignments", 200, nil, { '{"assignments":[{"topic":"@t","topic_id":"$topic_id","partition":0,',
	'"partition":2,"state":"placed","owner_id":"@a","version":' })
get("/v1/topics/@none/assignments", 404, "topic_not_found")
get("/v1/topics/@none/partitions/0", 404, "topic_not_found")
get("/v1/topics/@t/partitions/3", 404, "partition_not_found")
get("/v1/topics/@t/partitions/2147483647", 404, "partition_not_found")
for _, partition in ipairs(NO_PARTITION) do
	get("/v1/topics/@t/partitions/" .. partition, 400, "bad_parameter", { '"field":"partition"' })
end
get("/v1/topics/@t/assignments?role=child", 400, "bad_parameter")
get("/v1/topics/@t/partitions/0?limit=1", 400, "bad_parameter")
get("/v1/assignments?prefix=@t", 200, nil, {
	'{"assignments":[{"topic":"@t",', '"partition":2', '"next_page_token":""}' })
get("/v1/assignments?prefix=@t&limit=2", 200, nil, { '"partition":1,', '"next_page_token":"@t:1"' })
get("/v1/assignments?prefix=@t&page_token=@t:1", 200, nil, { '{"assignments":[{"topic":"@t","topic_id":"$topic_id",'
	.. '"partition":2,' })
for _, query in ipairs { "owner=@a", "member=@a", "state=placed", "owner=@a&member=@a&state=placed&prefix=@" } do
	get("/v1/assignments?" .. query, 200, nil, { '{"assignments":[{"topic":"@t",' })
end
for _, query in ipairs { "owner=@b", "target=@a", "replica=@a", "member=@b", "state=unplaced", "state=moving",
	"state=leaderless", "state=owner_dead", "owner=@a&state=moving", "prefix=@u" } do
	get("/v1/assignments?" .. query, 200, nil, { '{"assignments":[]' })
end
for _, query in ipairs { "state=lost", "state=", "limit=0", "limit=x", "page_token=x", "colour=red",
	"prefix=" .. ("p"):rep(256), "owner=@a&owner=@b" } do
	get("/v1/assignments?" .. query, 400)
end
row("POST", "/v1/assignments", "{}", 405, "method_not_allowed")
row("GET", path_of("0", "move"), nil, 405, "method_not_allowed")

-- ---- moves: what none can say, and what does not fit the state ----

for _, bad in ipairs {
	{ '', "bad_json" }, { '[]', "bad_json" }, { '{"target":"@b"} x', "bad_json" }, { '{}', "bad_field" },
	{ '{"pin":true}', "bad_field" }, { '{"target":""}', "bad_field" }, { '{"target":7}', "bad_field" },
	{ '{"target":null}', "bad_field" }, { '{"target":"a b"}', "bad_field" }, { '{"target":".."}', "bad_field" },
	{ '{"target":"' .. LONG .. '"}', "bad_field" }, { '{"target":"@b","topic_id":7}', "bad_field" },
	{ '{"target":"@b","expected_target":7}', "bad_field" }, { '{"target":"@b","pin":"yes"}', "bad_field" },
	{ '{"target":"@b","force":true}', "unknown_field" }, { '{"target":"@b","target":"@c"}' },
} do
	move("0", bad[1], 400, bad[2])
end
for _, partition in ipairs(NO_PARTITION) do move(partition, '{"target":"@b"}', 400, "bad_parameter") end
move("0?dry_run=1", '{"target":"@b"}', 400, "bad_parameter")
move("0?force=true", '{"target":"@b"}', 400, "bad_parameter")
move("3", '{"target":"@b"}', 404, "partition_not_found")
move("@none/0", '{"target":"@b"}', 404, "topic_not_found")
move("0", '{"target":"@none"}', 404, "member_not_found")
move("0", '{"target":"@a"}', 409, "already_owner")
move("0", '{"target":"n1"}', 409, "target_not_placeable", { "n1" })
move("0", '{"target":"@b","topic_id":"0000000000000000"}', 409, "topic_changed")
move("0", '{"target":"@b","expected_target":"@c"}', 409, "move_changed")
move("0?dry_run=true", '{"target":"@a"}', 200, nil, { '"would":false,"intents":[]', '"code":"already_owner"' })
move("0?dry_run=true", '{"target":"@b","pin":true}', 200, nil, {
	'{"dry_run":true,"would":true,"intents":[{"op":"move","topic":"@t","partition":0,"from":"@a","to":"@b","pin":true}],'
	.. '"reasons":[]}' })
get("/v1/topics/@t/partitions/0", 200, nil, { '"state":"placed","owner_id":"@a","version":' })
row("POST", "/v1/topics", '{"name":"@r","partitions":1,"replicas":2}', 201)
move("@r/0", '{"target":"@none"}', 404, "member_not_found")
row("DELETE", "/v1/topics/@r", nil, 204)

-- ---- a move under way ----

get("/v1/cluster/moves", 200, nil, { '{"moves":[]}' })
move("0", '{"target":"@b","topic_id":"$topic_id","expected_target":""}', 202, nil, {
	'"partition":0,"state":"moving","owner_id":"@a","target_id":"@b","move_id":' })
move("0", '{"target":"@b"}', 202, nil, { '"target_id":"@b","move_id":$move_id,"version":$move_id,"log_epoch":1}' })
move("0", '{"target":"@c"}', 409, "move_in_flight")
move("0", '{"target":"@c","expected_target":"@c"}', 409, "move_changed")
move("0", '{"target":"@c","expected_target":"@b"}', 202, nil, { '"target_id":"@c"' })
get("/v1/topics/@t/partitions/0", 200, nil, { '"state":"moving"', '"target_id":"@c","move_id":$move_id,' })
for _, query in ipairs { "target=@c", "member=@c", "state=moving" } do
	get("/v1/assignments?" .. query, 200, nil, { '{"assignments":[{"topic":"@t"', '"partition":0,' })
end
for _, query in ipairs { "", "?detail", "?detail=true", "?detail=false" } do
	local has_detail = query == "?detail" or query == "?detail=true"
	local rest = "}]}"
	if has_detail then rest = ',"cause":"operator"}],"queue":{"unknown":"max_moves","message":"max_moves is 0"}}' end
	get("/v1/cluster/moves" .. query, 200, nil, { '{"moves":[{"topic":"@t","partition":0,"from":"@a","to":"@c",'
		.. '"from_status":"alive","to_status":"alive","topic_id":"$topic_id","move_id":$move_id' .. rest })
end
get("/v1/cluster/moves?detail=maybe", 400, "bad_parameter")
get("/v1/cluster/moves?role=child", 400, "bad_parameter")

-- ---- progress: the leader alone remembers it, and shows it in its list ----

for _, bad in ipairs {
	{ '', "bad_json" }, { '{}', "bad_field" }, { '{"move_id":$move_id,"phase":"copying"}', "bad_field" },
	{ '{"topic_id":"$topic_id","phase":"copying"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"phase":"done"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":-1,"phase":"copying"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":"$move_id","phase":"copying"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"phase":"copying","copied_bytes":-1}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"phase":"copying","total_bytes":"9"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"phase":"copying","target":"@c"}', "unknown_field" },
} do
	progress("0", bad[1], 400, bad[2])
end
local COPYING = '{"topic_id":"$topic_id","move_id":$move_id,"phase":"copying","copied_bytes":5,"total_bytes":9}'
progress("x", COPYING, 400, "bad_parameter")
progress("0?dry_run=true", COPYING, 400, "bad_parameter")
progress("3", COPYING, 404, "partition_not_found")
progress("@none/0", COPYING, 404, "topic_not_found")
progress("1", COPYING, 409, "move_changed") -- it does not move
progress("0", '{"topic_id":"0000000000000000","move_id":$move_id,"phase":"copying"}', 409, "topic_changed")
progress("0", '{"topic_id":"$topic_id","move_id":$move_id0,"phase":"copying"}', 409, "move_changed")
progress("0", COPYING, 400, "bad_parameter", { "X-Veena-Session" }, "@b")
progress("0", COPYING, 409, "session_replaced", nil, "@c:0123456789abcdef")
progress("0", COPYING, 200, nil, { '"state":"moving"', '"target_id":"@c","move_id":$move_id,' }, "@c")
progress("0", '{"topic_id":"$topic_id","move_id":$move_id,"phase":"frozen"}', 200)

-- ---- the flip ----

for _, bad in ipairs {
	{ '', "bad_json" }, { '{}', "bad_field" },
	{ '{"move_id":$move_id,"expected_owner":"@a","target":"@c"}', "bad_field" },
	{ '{"topic_id":"$topic_id","expected_owner":"@a","target":"@c"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"target":"@c"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"expected_owner":"@a"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"expected_owner":"@a","target":"a b"}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"expected_owner":"@a","target":"@c","force":1}', "bad_field" },
	{ '{"topic_id":"$topic_id","move_id":$move_id,"expected_owner":"@a","target":"@c","pin":true}', "unknown_field" },
} do
	complete("0", bad[1], 400, bad[2])
end
local function flip(owner, target, id, more)
	return ('{"topic_id":"$topic_id","move_id":%s,"expected_owner":"%s","target":"%s"%s}')
		:format(id or "$move_id", owner, target, more or "")
end
complete("x", flip("@a", "@c"), 400, "bad_parameter")
complete("0?dry_run=true", flip("@a", "@c"), 400, "bad_parameter")
complete("3", flip("@a", "@c"), 404, "partition_not_found")
complete("@none/0", flip("@a", "@c"), 404, "topic_not_found")
complete("1", flip("@a", "@c"), 409, "move_changed")
complete("0", flip("@a", "@c", "$move_id0"), 409, "move_changed")
complete("0", flip("@b", "@c"), 409, "move_changed")
complete("0", flip("@a", "@b"), 409, "move_changed")
complete("0", flip("@a", "@none"), 409, "move_changed")
complete("0", '{"topic_id":"0000000000000000","move_id":$move_id,"expected_owner":"@a","target":"@c"}', 409,
	"topic_changed")
complete("0", flip("@a", "@c"), 400, "bad_parameter", { "X-Veena-Session" }, "@a")
complete("0", flip("@a", "@c"), 409, "session_replaced", nil, "@c:0123456789abcdef")
complete("0", flip("@a", "@c"), 200, nil, { '"state":"placed","owner_id":"@c","version":' }, "@c")
complete("0", flip("@a", "@c"), 200, nil, { '"state":"placed","owner_id":"@c","version":' }) -- asked again
get("/v1/topics/@t/partitions/0", 200, nil, { '"state":"placed","owner_id":"@c","version":' })

-- ---- what a broker asks before it deletes its copy ----

get("/v1/confirm/topics/@t/partitions/0?id=$topic_id&member=@c", 200, nil, { '"holds":true,"as":"owner"' })
get("/v1/confirm/topics/@t/partitions/0?id=$topic_id&member=@a", 200, nil, { '"holds":false,"as":null' })
get("/v1/confirm/topics/@t/partitions/x", 400, "bad_parameter")
-- What names nothing is no question: "gone" would let a copy be deleted.
for _, nothing in ipairs { "?member=", "?member=a%20b", "?id=", "?id=zz" } do
	get("/v1/confirm/topics/@t/partitions/0" .. nothing, 400, "bad_parameter")
end
for _, nothing in ipairs { "@t?id=", "@t?attach_epoch=", "a%20b" } do
	get("/v1/confirm/topics/" .. nothing, 400, "bad_parameter")
end
get("/v1/confirm/topics/@none", 200, nil, { '"exists":false' })

-- ---- pins, alone and with a move ----

move("1", '{"target":"@a","pin":true}', 202, nil, { '"state":"placed","owner_id":"@a","pinned":true,' })
move("1", '{"target":"@a","pin":true}', 202, nil, { '"state":"placed","owner_id":"@a","pinned":true,' }) -- asked again
move("1", '{"target":"@b","pin":false}', 202, nil, { '"target_id":"@b","move_id":' })
move("1", '{"target":"@b","pin":true}', 202, nil, { '"target_id":"@b","move_id":$move_id,"pinned":true,' })
get("/v1/cluster/moves", 200, nil, { '"move_id":$move_id,"pinned":true}]}' })

-- ---- aborts ----

abort("@t/0/abort", 404, "no_move")
abort("@t/3/abort", 404, "partition_not_found")
abort("@t/x/abort", 400, "bad_parameter")
abort("@none/0/abort", 404, "topic_not_found")
abort("@t/1/abort?target=@c", 409, "move_changed")
abort("@t/1/abort?dry_run=maybe", 400, "bad_parameter")
abort("@t/1/abort?force=true", 400, "bad_parameter")
abort("@t/0/abort?dry_run=true", 200, nil, { '"would":false,"intents":[]', '"code":"no_move"' })
abort("@t/1/abort?dry_run=true", 200, nil, {
	'"would":true,"intents":[{"op":"abort","topic":"@t","partition":1,"from":"@a","to":"@b"}],"reasons":[],'
	.. '"predictions":[{"code":"aborts","message":"this change aborts 1 move; each target discards'
	.. ' what it has copied"},{"code":"replans","message":"unless the rebalance is paused, it may start other moves"}]}' })
abort("@t/1/abort?target=@b", 202, nil, { '{"move":{"topic":"@t","partition":1,"from":"@a","to":"@b",', '"note":"' })
get("/v1/topics/@t/partitions/1", 200, nil, { '"state":"placed","owner_id":"@a","pinned":true,' })
for _ = 1, 2 do move("1", '{"target":"@a","pin":false}', 202, nil, { '"owner_id":"@a","version":' }) end
move("1", '{"target":"@b"}', 202)
move("2", '{"target":"@c"}', 202)
row("POST", "/v1/cluster/moves/abort", '{"topic":"@t"}', 400, "unknown_field") -- or all others would go too
row("POST", "/v1/cluster/moves/@t/1/abort", '{"target":"@c"}', 400, "unknown_field", { '"field":"target"' })
row("POST", "/v1/cluster/moves/@t/1/abort", '{', 400, "bad_json")
for _, nothing in ipairs { "{}", "[]" } do
	row("POST", "/v1/cluster/moves/@t/0/abort", nothing, 404, "no_move")
end
abort("abort?dry_run=1", 400, "bad_parameter")
abort("abort?target=@b", 400, "bad_parameter")
abort("abort?dry_run=true", 200, nil, { '"would":true,"intents":[{"op":"abort","topic":"@t","partition":1,',
	'{"op":"abort","topic":"@t","partition":2,' })
abort("abort", 202, nil, { '{"moves":[{"topic":"@t","partition":1,', '{"topic":"@t","partition":2,', '"more":false}' })
abort("abort", 200, nil, { '{"moves":[],"more":false}' })
get("/v1/assignments?prefix=@t&state=moving", 200, nil, { '"assignments":[]' })

-- ---- members that drain or are dead ----

member("@a", "decommission", nil, 204)
move("0", '{"target":"@a"}', 409, "target_draining", { "@a" })
row("DELETE", "/v1/cluster/members/@a/decommission", nil, 204)
move("1", '{"target":"@b"}', 202)
member("@a", "leave", '{"mode":"restart"}', 200, nil, "@a")
move("0", '{"target":"@a"}', 409, "target_not_alive", { "@a" })
complete("1", flip("@a", "@b"), 409, "source_dead")
complete("1", flip("@a", "@b", nil, ',"force":true'), 409, "source_dead", { "120 s" })
get("/v1/cluster/moves", 200, nil, { '"from_status":"dead","to_status":"alive","blocked":"source_dead","topic_id"' })
get("/v1/cluster/moves?detail", 200, nil, { '"blocked":"source_dead","way_out":"' })
get("/v1/assignments?state=owner_dead", 200, nil, { '"partition":2,"state":"owner_dead","owner_id":"@a"' })
member("@b", "leave", '{"mode":"restart"}', 200, nil, "@b")
get("/v1/cluster/moves?detail=true", 200, nil, { '"blocked":"target_dead","way_out":"' })
abort("@t/1/abort", 202, nil, { '"blocked":"target_dead"' })

-- ---- partitions without an owner ----

member("@c", "leave", '{"mode":"restart"}', 200, nil, "@c")
for _, id in ipairs { "@a", "@b", "@c" } do member(id, "lost", '{"accept_data_loss":true}', 200) end
get("/v1/topics/@t/partitions/0", 200, nil, { '"state":"unplaced","owner_id":"","version":' })
get("/v1/assignments?prefix=@t&state=unplaced", 200, nil, { '"partition":0,', '"partition":2,' })
get("/v1/confirm/topics/@t/partitions/0?member=@c", 200, nil, { '"holds":true,"as":"unplaced"' })
move("0", '{"target":"@b"}', 404, "partition_not_found")
progress("0", COPYING, 404, "partition_not_found")
complete("0", flip("@a", "@c"), 404, "partition_not_found")
abort("@t/0/abort", 404, "partition_not_found")
row("DELETE", "/v1/topics/@t", nil, 204)

return rows
