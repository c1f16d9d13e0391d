-- The values with which each parameter of the read routes is measured. They name the objects of degraded.lua and
-- turns.c that are the most expensive to read. b0002 is down and b0004 is up.
-- "none" matches nothing, which forces a full search.

local WIDE_TOPIC = "topic-000001"

---@param state { width: integer, page: integer, worker: string, decision: string, cluster: string }
---@return table<string, (string|integer)[]>
return function(state)
	local members = { "b0002", "b0004", state.worker }
	local filters = { "b0002", "b0004", "none" }
	return {
		["topics/{topic}"] = { WIDE_TOPIC, "single", "jobs" },
		["members/{id}"] = members,
		["workers/{id}"] = { state.worker },
		["decisions/{id}"] = { state.decision },
		["partitions/{partition}"] = { state.width - 1 },
		["schema/{version}"] = { 1 },
		["policies/{kind}"] = { "rebalance" },
		["remotes/{name}"] = { "far" },
		["users/{username}"] = { "admin" },
		actor = { "none" },
		attach_epoch = { "0123456789abcdef" },
		cluster = { state.cluster },
		domains = { "assignments" },
		first = { 1 },
		group_by = { "rack" },
		id = { "0123456789abcdef" },
		kind = { "placement", "failover" },
		label = { "none=none" },
		lib = { "none" },
		limit = { state.page },
		max_intents = { 1 },
		member = filters,
		owner = filters,
		page_token = { "" },
		partition = { state.width - 1 },
		prefix = { "topic-", "none" },
		replica = filters,
		search = { "none" },
		seen_index = { 1 },
		since = { 1 },
		since_ms = { 1 },
		tag = { "rack=r2" },
		target = filters,
		topic = { WIDE_TOPIC, "none" },
		topics_of = { "b0004" },
		until_ms = { 4102444800000 },
		username = { "admin" },
		version = { 0 },
		without = members,
	}
end
