/* fsm/partitions/move_list.h - moves in flight, of replicated and unreplicated partitions alike.
 *
 * An unreplicated partition moves while its row has a target. A replica moves from the time it is added until it has
 * caught up and the replica that it replaces is gone.
 *
 * Ownership: results are in the arena.   Thread: any, each with its own transaction.
 */
#ifndef FSM_PARTITIONS_MOVE_LIST_H
#define FSM_PARTITIONS_MOVE_LIST_H

#include "fsm/partitions/assignments.h"
#include "fsm/partitions/move_trend.h"
#include "fsm/partitions/progress.h"
#include "fsm/reports/reports.h"
#include "model/entry.h"

#define FSM_MOVES_MAX 10000 /* that are listed, counted or supervised at a time */
#define FSM_MOVE_WATCH_VALID_MS 15000
#define FSM_MOVE_ALARM_MAX 512 /* bytes of FSM_REPORT_MOVE_ALARM */

/* The field `partition` in the key of FSM_REPORT_MOVE_ALARM. */
enum fsm_move_alarm { FSM_MOVE_ALARM_STALLED, FSM_MOVE_ALARM_LOSING };

/* The partitions that the rebalance keeps changing. */
struct fsm_churn_alarm {
	uint64_t count;
	char message[FSM_MOVE_ALARM_MAX];
};

enum fsm_move_kind { FSM_MOVE_OWNER, FSM_MOVE_REPLACE, FSM_MOVE_ADD, FSM_MOVE_KIND_COUNT };
extern const char *const fsm_move_kind_names[FSM_MOVE_KIND_COUNT];

struct fsm_move {
	struct str topic, topic_id;
	uint32_t partition;
	enum fsm_move_kind kind;
	struct str from;    /* the member that gives up its data; for FSM_MOVE_ADD the same as `source` */
	struct str source;  /* the owner, from which the data is copied; empty without a leader */
	struct str target;  /* the member that receives it */
	raft_index move_id; /* 0 for a replica */
	enum move_cause cause;
	bool pinned;
	bool caught_up; /* Only the leadership has yet to leave `from`. */
};

struct fsm_moves {
	struct fsm_move *items;
	size_t count;
	bool more;
};

/* Up to `max` moves after `after` (NULL: from the start), by topic and partition. A partition's moves stay together. */
MUST_CHECK int fsm_list_moves(struct store_txn *txn, const struct fsm_place *after, size_t max, struct arena *arena,
                              struct fsm_moves *out);
/* None if the partition does not exist. */
MUST_CHECK int fsm_list_partition_moves(struct store_txn *txn, struct str topic, uint32_t partition,
                                        struct arena *arena, struct fsm_moves *out);
/* The command that aborts a move, and does nothing if the move has ended. */
struct cmd_move_cancel fsm_move_cancel_command(const struct fsm_move *m);
struct fsm_report_key fsm_move_key(enum fsm_report_kind kind, const struct fsm_move *m);

/* What brokers have reported to the Raft leader. The bytes of a replica are estimated from its offset. Where the target
 * knows no total, the partition's reported size stands in for it. */
struct fsm_move_status {
	bool is_reported;
	struct fsm_move_progress progress; /* `total_bytes` may be known without a report of the target */
	uint64_t copied_records, total_records;
	bool has_remaining;
	uint64_t remaining_bytes; /* the measure of a move's progress; 0 if it is unknown */
	uint64_t size_age_ms;     /* of the load report, if an unreplicated partition's total comes from one */
};
struct fsm_move_status fsm_get_move_status(struct store_txn *txn, struct fsm_reports *reports,
                                           struct fsm_progress *log_ends, raft_term term, const struct fsm_move *m);

/* What the supervisor knows about a partition's first move: the value of FSM_REPORT_MOVE_WATCH. */
struct fsm_move_watch {
	uint64_t move;        /* fsm_move_identity */
	uint64_t turn;        /* in which the supervisor last saw it */
	uint64_t position;    /* changes whenever the move makes progress */
	uint64_t since_ms;    /* monotonic time of that change */
	uint64_t idle_ms;     /* for how long neither this move nor another to its target has made progress */
	uint64_t is_stalled;  /* The liveness policy has given it up. */
	uint64_t attempts;    /* earlier moves of the partition that stalled */
	uint64_t first_total; /* the leader's log end at the first report about a new replica */
	struct fsm_move_trend trend;
};
uint64_t fsm_move_identity(const struct fsm_move *m);
/* False unless this server is supervising the move. */
bool fsm_get_move_watch(struct fsm_reports *reports, const struct fsm_move *m, struct fsm_move_watch *out);
bool fsm_move_is_losing(struct fsm_reports *reports, const struct fsm_move *m);

/* With whom a member's moves have stalled in the last hour, since one of them last advanced. */
struct fsm_move_stalls {
	char peer[MEMBER_ID_MAX + 1]; /* the latest; empty if there is none */
	bool has_others;
};
struct fsm_move_stalls fsm_get_move_stalls(struct fsm_reports *reports, struct fsm_report_key key, int64_t now_ms);

#endif /* FSM_PARTITIONS_MOVE_LIST_H */
