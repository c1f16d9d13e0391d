-- Bounds and descriptions of request fields, by "record.field" or by "field". `limits` holds the compiled constants.
return function(limits)
	local function range(minimum, maximum, description)
		return { minimum = minimum, maximum = maximum, description = description }
	end
	local function name(length) return { maxLength = length, pattern = "^[A-Za-z0-9._-]*$" } end
	local function about(description) return { description = description } end
	local member, password = name(limits.MEMBER_ID_MAX), { minLength = 1, maxLength = limits.PASSWORD_MAX }
	local default = range(0, nil, "0 selects the default")
	return {
		["topic_create.name"] = name(limits.TOPIC_NAME_MAX),
		["topic_create.owner"] = about("Ignored: the caller becomes the owner"),
		["topic_create.partitions"] = range(0, limits.TOPIC_PARTITIONS_MAX,
			"At least 3 unless replicas is given; 0 selects the default"),
		["topic_alter.partitions"] = range(0, limits.TOPIC_PARTITIONS_MAX, "Can only grow; 0 leaves it unchanged"),
		parent = name(limits.TOPIC_STORED_NAME_MAX),
		child = name(limits.TOPIC_STORED_NAME_MAX),
		retention_ms = range(0, nil, "At least one hour, or 0 to keep records forever"),
		visibility_timeout_ms = default,
		max_in_flight_per_partition = default,
		max_acked_ahead_per_partition = default,
		fanout_delay_ms = range(0, limits.TOPIC_DELAY_MAX_MS),
		delay_ms = range(0, limits.TOPIC_DELAY_MAX_MS),
		schema = about("A JSON Schema"),
		schema_base_version = range(0, nil, "Fail unless this is the latest schema version"),
		replicas = range(1, limits.TOPIC_REPLICAS_MAX),
		min_in_sync = range(1, limits.TOPIC_REPLICAS_MAX, "In-sync replicas needed to acknowledge a write"),
		replica_lag = range(0, nil, "Maximum lag of an in-sync replica; 0 selects the cluster setting"),
		unclean = about("Allow an out-of-sync replica to become leader, which can lose data"),
		stats = { type = "object", maxProperties = 16, additionalProperties = { type = "number", minimum = 0 },
			description = "Named numbers, such as bytes and capacity" },
		["stats_report.partitions"] = { maxItems = 1000 },
		["inventory.partitions"] = { maxItems = 1000 },
		["policy_try.partitions"] = { maxItems = limits.TOPIC_PARTITIONS_MAX },
		["policy_try.lib"] = { maxProperties = limits.POLICY_MODULES_MAX },
		["scenario.drain"] = { maxItems = 1000 },
		["scenario.fail"] = { maxItems = 1000 },
		kinds = { maxProperties = limits.POLICY_KIND_COUNT },
		features = { maxItems = limits.MEMBER_FEATURES_MAX },
		grants = { maxItems = limits.GRANTS_MAX },
		patterns = { maxItems = limits.GRANTS_MAX, description = "The limit applies to all grants together" },
		labels = { maxProperties = limits.LABELS_MAX },
		tags = { maxProperties = limits.LABELS_MAX },

		["member_register.id"] = member,
		["server_set.id"] = member,
		target = member, leader = member, replica = member, add = member, remove = member, to = member,
		addr = about("HOST:PORT"),
		cluster_addr = about("HOST:PORT"),
		store_id = { maxLength = limits.IDEM_KEY_MAX, description = "Identifies the broker's disk" },
		topic_id = about("Fail unless the topic has this id"),
		["member_leave.mode"] = { enum = { "restart", "remove" } },
		phase = { enum = { "copying", "frozen" } },
		reports = { minItems = 1, maxItems = 1000 },
		leo = about("Log end offset: the offset after the last durable record"),
		reason = { maxLength = limits.MEMBER_REASON_MAX },

		source = { maxLength = limits.POLICY_SOURCE_MAX },
		lib = { maxProperties = limits.POLICY_MODULES_MAX, description = "Lua modules by name" },
		note = { maxLength = limits.POLICY_NOTE_MAX },
		for_s = range(1, limits.CONTROL_PAUSE_MAX_S),

		["user_create.username"] = name(limits.USER_NAME_MAX),
		["token_create.username"] = name(limits.USER_NAME_MAX),
		["token_create.note"] = { maxLength = 256 },
		ttl_s = range(1, 3153600000, "Lifetime in seconds; without it the token does not expire"),
		password = password,
		new_password = password,
		["grant.action"] = { enum = { "produce", "consume", "create", "admin", "member", "observe" } },
		["remote_create.name"] = { maxLength = limits.REMOTE_NAME_MAX, pattern = "^[a-z][a-z0-9-]*$" },
		url = { maxLength = limits.REMOTE_URL_MAX },
		ca_pem = { maxLength = limits.REMOTE_CA_MAX },
		lanes = range(1, limits.REMOTE_LANES_MAX),
		["child_attach.from"] = { enum = { "", "attach", "unconsumed", "earliest" } },
	}
end
