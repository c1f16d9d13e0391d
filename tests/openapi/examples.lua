-- The requests that the OpenAPI file shows as examples, in the order in which openapi_spec.lua sends them
-- to a server with the brokers b1 to b3. That test compares the responses with examples.jsonl. To record them again:
--
--     REWRITE=1 make cluster SPEC=tests/cluster/specs/api/openapi_spec.lua FILTER=examples && make openapi
--
-- A row is { name, method and route, body }. In a route, {name=value} is a parameter. $NAME is a value from an earlier
-- response.
local json = require "dkjson"

local examples = { FILE = "tests/openapi/examples.jsonl" }

local TOPIC, MEMBER, USER = "/v1/topics/{topic=orders}", "/v1/cluster/members/{id=b3}", "/v1/users/{username=ann}"
local PARTITION = TOPIC .. "/partitions/{partition=0}"

examples.REQUESTS = {
	{ "create", "POST /v1/topics", '{"name":"orders","partitions":1,"replicas":2,"labels":{"team":"shop"}}' },
	{ "topic_exists", "POST /v1/topics", '{"name":"orders"}' },
	{ "alter", "PATCH " .. TOPIC, '{"retention_ms":86400000}' },
	{ "get", "GET " .. TOPIC },
	{ "list", "GET /v1/topics?label=team%3Dshop&limit=10" },
	{ "routes", "GET " .. TOPIC .. "/routes" },
	{ "list", "GET " .. TOPIC .. "/assignments" },
	{ "get", "GET " .. PARTITION },
	{ "by_leader", "GET /v1/assignments?owner=b1" },
	{ "why", "GET /v1/why/topics/{topic=orders}" },
	{ "why", "GET /v1/why/topics/{topic=orders}/partitions/{partition=0}" },
	{ "stats", "GET " .. TOPIC .. "/stats" },
	{ "put", "PUT " .. TOPIC .. "/schema/{version=1}", '{"type":"object","required":["id"]}' },
	{ "get", "GET " .. TOPIC .. "/schema/{version=1}" },
	{ "list", "GET " .. TOPIC .. "/schema" },
	{ "create_second", "POST /v1/topics", '{"name":"audit","partitions":1,"replicas":1}' },
	{ "attach", "POST " .. TOPIC .. "/children", '{"child":"audit","delay_ms":60000}' },
	{ "list", "GET " .. TOPIC .. "/children" },
	{ "dry_run", "DELETE " .. TOPIC .. "/children/{child=audit}?dry_run=true" },
	{ "dry_run", "DELETE " .. TOPIC .. "?dry_run=true" },
	{ "delete", "DELETE /v1/topics/{topic=audit}" },

	{ "get", "GET /v1/health" },
	{ "get", "GET /v1/status" },
	{ "by_rack", "GET /v1/summary?group_by=rack" },
	{ "wait", "POST /v1/barrier", "{}" },
	{ "live", "GET /healthz" },
	{ "ready", "GET /readyz" },

	{ "transfer", "POST " .. PARTITION .. "/leader", '{"leader":"b2","topic_id":"$TOPIC_ID","expected_epoch":1}' },
	{ "move", "POST " .. PARTITION .. "/move", '{"target":"b3","from":"b1"}' },
	{ "list", "GET /v1/cluster/moves" },
	{ "abort", "POST /v1/cluster/moves/{topic=orders}/{partition=0}/abort", "{}" },
	{ "pause", "POST /v1/control/{kind=rebalance}/pause", '{"reason":"Black Friday","for_s":86400}' },
	{ "get", "GET /v1/control" },
	{ "resume", "POST /v1/control/{kind=rebalance}/resume", "{}" },

	{ "cordon", "PATCH " .. MEMBER, '{"placeable":false}' },
	{ "get", "GET " .. MEMBER },
	{ "by_tag", "GET /v1/cluster/members?tag=rack%3Da" },
	{ "start", "POST /v1/cluster/maintenance", '{"members":["b3"],"reason":"kernel upgrade"}' },
	{ "list", "GET /v1/cluster/maintenance" },
	{ "stop", "POST /v1/cluster/maintenance/stop", '{"members":["b3"]}' },
	{ "dry_run", "POST " .. MEMBER .. "/decommission?dry_run=true", "{}" },
	{ "list", "GET /v1/cluster/servers" },
	{ "set", "PATCH /v1/settings", '{"max_moves":4}' },
	{ "get", "GET /v1/settings" },

	{ "create", "POST /v1/users",
		'{"username":"ann","password":"correct horse","grants":[{"action":"produce","patterns":["orders"]}]}' },
	{ "replace", "PUT " .. USER .. "/grants", '{"grants":[{"action":"observe"}]}' },
	{ "get", "GET " .. USER },
	{ "list", "GET /v1/users" },
	{ "create", "POST /v1/tokens", '{"username":"ann","note":"monitoring","ttl_s":86400}' },
	{ "list", "GET /v1/tokens?username=ann" },
	{ "dry_run", "DELETE " .. USER .. "?dry_run=true" },
	{ "get", "GET /v1/whoami" },
}

-- Returns the method, the route as the OpenAPI file has it, and the target to request.
function examples.parse(row)
	local method, route = row[2]:match("^(%u+) (.*)$")
	return method, route:match("^[^?]*"):gsub("=[^}]*}", "}"), (route:gsub("{[^=]*=([^}]*)}", "%1"))
end

-- The recorded exchanges. `sent` and `received` are JSON texts, so that they keep the order of their fields.
function examples.read()
	local list = {}
	for line in io.lines(examples.FILE) do table.insert(list, (assert(json.decode(line)))) end
	return list
end

return examples
