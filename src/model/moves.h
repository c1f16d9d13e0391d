/* model/moves.h - commands on work in flight: moves, drains and changes of min_in_sync. Thread: any. */
#ifndef MODEL_MOVES_H
#define MODEL_MOVES_H

#include "codec/field.h"

#define OBSTACLE_CODE_MAX 31
#define OBSTACLE_MESSAGE_MAX 400

/* Why a move was started. These numbers are stored. */
enum move_cause {
	MOVE_CAUSE_UNKNOWN,
	MOVE_CAUSE_OPERATOR,
	MOVE_CAUSE_REPAIR,
	MOVE_CAUSE_REPLICA_COUNT,
	MOVE_CAUSE_DRAIN,
	MOVE_CAUSE_POOL,
	MOVE_CAUSE_FULL_DISK,
	MOVE_CAUSE_GOAL,
	MOVE_CAUSE_BALANCE,
	MOVE_CAUSE_COUNT
};

struct str move_cause_name(enum move_cause cause); /* empty for MOVE_CAUSE_UNKNOWN */
enum move_cause move_cause_parse(struct str name); /* MOVE_CAUSE_UNKNOWN for any other word */

/* Record the cause of the move to `target`, which an earlier command of the same entry has started. */
struct cmd_move_cause {
	struct str topic;
	int64_t partition;
	struct str target;
	struct str cause;
};

/* Abort a move of either kind. Unlike the removal of a replica, it cannot hit one whose move has just finished. */
struct cmd_move_cancel {
	struct str topic, expect_id;
	int64_t partition;
	struct str target;
	uint64_t move_id;   /* 0 for a replica */
	bool if_in_flight;  /* Do nothing, instead of refusing the entry, if the move cannot be aborted any more. */
	bool avoids_target; /* The move has stalled, probably because of its target. */
	struct str reason;
};

/* Record what blocks a drain. The first command of a drain also records `bytes` and `yields`. */
struct cmd_drain_status {
	struct str id;
	uint64_t bytes;
	bool yields;              /* It is not expected to finish, so later drains go first. */
	struct str code, message; /* empty if nothing does */
};

/* Set the min_in_sync that a topic is waiting for; 0 clears it. With `activates`, let that value take effect instead,
 * provided that it is still wanted and that every partition has so many replicas in sync. */
struct cmd_min_in_sync_wanted {
	struct str topic, expect_id;
	int64_t min_in_sync;
	bool activates;
};

struct rule_rate {
	struct str member;
	int64_t rate; /* bytes per second; 0 means no limit */
};

/* Replace the copy rates that the rules of the rebalance have given brokers. */
struct cmd_rule_rates {
	struct record_list rates; /* struct rule_rate */
};

extern const struct record_type cmd_move_cancel_type, cmd_drain_status_type, cmd_min_in_sync_wanted_type;
extern const struct record_type cmd_move_cause_type, cmd_rule_rates_type;

#endif /* MODEL_MOVES_H */
