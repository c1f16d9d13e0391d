/* Field tables of the commands in moves.h. */
#include "model/moves.h"

static const char *const cause_names[MOVE_CAUSE_COUNT] = {
	[MOVE_CAUSE_UNKNOWN] = "",
	[MOVE_CAUSE_OPERATOR] = "operator",
	[MOVE_CAUSE_REPAIR] = "repair",
	[MOVE_CAUSE_REPLICA_COUNT] = "replica_count",
	[MOVE_CAUSE_DRAIN] = "drain",
	[MOVE_CAUSE_POOL] = "pool",
	[MOVE_CAUSE_FULL_DISK] = "full_disk",
	[MOVE_CAUSE_GOAL] = "goal",
	[MOVE_CAUSE_BALANCE] = "balance",
};

struct str move_cause_name(enum move_cause cause)
{
	return str_of(cause_names[cause]);
}

enum move_cause move_cause_parse(struct str name)
{
	for (enum move_cause cause = MOVE_CAUSE_OPERATOR; cause < MOVE_CAUSE_COUNT; cause++) {
		if (str_is(name, cause_names[cause]))
			return cause;
	}
	return MOVE_CAUSE_UNKNOWN;
}

static const struct field move_cause_fields[] = {
	FIELD(STR, cmd_move_cause, topic, "topic", 0),
	FIELD(I64, cmd_move_cause, partition, "partition", 0),
	FIELD(STR, cmd_move_cause, target, "target", 0),
	FIELD(STR, cmd_move_cause, cause, "cause", 0),
};
const struct record_type cmd_move_cause_type = RECORD_TYPE("move cause", cmd_move_cause, move_cause_fields);

static const struct field move_cancel_fields[] = {
	FIELD(STR, cmd_move_cancel, topic, "topic", 0),
	FIELD(STR, cmd_move_cancel, expect_id, "expect_id", 0),
	FIELD(I64, cmd_move_cancel, partition, "partition", 0),
	FIELD(STR, cmd_move_cancel, target, "target", 0),
	FIELD(U64, cmd_move_cancel, move_id, "move_id", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_move_cancel, if_in_flight, "if_in_flight", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_move_cancel, avoids_target, "avoids_target", FIELD_OMITEMPTY),
	FIELD(STR, cmd_move_cancel, reason, "reason", FIELD_OMITEMPTY),
};
const struct record_type cmd_move_cancel_type = RECORD_TYPE("cancel move", cmd_move_cancel, move_cancel_fields);

static const struct field drain_status_fields[] = {
	FIELD(STR, cmd_drain_status, id, "id", 0),
	FIELD(U64, cmd_drain_status, bytes, "bytes", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_drain_status, yields, "yields", FIELD_OMITEMPTY),
	FIELD(STR, cmd_drain_status, code, "code", FIELD_OMITEMPTY),
	FIELD(STR, cmd_drain_status, message, "message", FIELD_OMITEMPTY),
};
const struct record_type cmd_drain_status_type = RECORD_TYPE("drain status", cmd_drain_status, drain_status_fields);

static const struct field min_in_sync_wanted_fields[] = {
	FIELD(STR, cmd_min_in_sync_wanted, topic, "topic", 0),
	FIELD(STR, cmd_min_in_sync_wanted, expect_id, "expect_id", 0),
	FIELD(I64, cmd_min_in_sync_wanted, min_in_sync, "min_in_sync", 0),
	FIELD(BOOL, cmd_min_in_sync_wanted, activates, "activates", FIELD_OMITEMPTY),
};
const struct record_type cmd_min_in_sync_wanted_type =
    RECORD_TYPE("wanted min_in_sync", cmd_min_in_sync_wanted, min_in_sync_wanted_fields);

static const struct field rule_rate_fields[] = {
	FIELD(STR, rule_rate, member, "member", 0),
	FIELD(I64, rule_rate, rate, "rate", 0),
};
static const struct record_type rule_rate_type = RECORD_TYPE("rate of a rule", rule_rate, rule_rate_fields);

static const struct field rule_rates_fields[] = {
	FIELD_SUB(RECORD_LIST, cmd_rule_rates, rates, "rates", 0, rule_rate),
};
const struct record_type cmd_rule_rates_type = RECORD_TYPE("rates of rules", cmd_rule_rates, rule_rates_fields);
