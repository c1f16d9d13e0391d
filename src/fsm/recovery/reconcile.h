/* fsm/recovery/reconcile.h - compares the metadata with the brokers' inventories and plans the commands that reconcile
 * them. It only reads: automatic resumption, status, adopt, release, finish and their dry runs all use this one plan.
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_RECOVERY_RECONCILE_H
#define FSM_RECOVERY_RECONCILE_H

#include "fsm/members/members.h"
#include "fsm/protocol/resume.h"
#include "fsm/recovery/floor.h"
#include "fsm/recovery/guesses.h"
#include "fsm/recovery/recovery.h"
#include "model/entry.h"
#include "model/recovery.h"

#define RECONCILE_COMMANDS_MAX 2000

/* Bounds the time and memory that applying one entry takes. */
static inline bool reconcile_entry_is_full(const struct entry_builder *b)
{
	return b->count >= RECONCILE_COMMANDS_MAX || entry_builder_size(b) >= 1u << 20;
}

#define DIFFERENCE_MAP(X)                                                                                              \
	X(AGREES, "agrees")                 /* the restored leader has the newest log */                               \
	X(LEADER_CHANGED, "leader_changed") /* another replica has it */                                               \
	X(MOVED, "moved")                   /* members that the metadata does not name store the partition */          \
	X(UNREPORTED, "unreported")         /* the planned leader has not reported the partition */                    \
	X(NEW_TOPIC, "new_topic")                                                                                      \
	X(NEW_PARTITION, "new_partition")                                                                              \
	X(RECREATED, "recreated") /* the topic takes the id under which brokers store it */                            \
	X(CONFLICT, "conflict")   /* the name has several ids, and an operator must choose */                          \
	X(DIVERGED, "diverged")   /* the partition resumed without this log, which is at risk */                       \
	X(ADOPTING, "adopting")   /* the partition is held again, and waits for its brokers to report */               \
	X(STALE, "stale")         /* a prefix of the resumed log, or a log of a deleted topic */

enum difference_kind {
#define DIFFERENCE_ENUM(id, name) DIFFERENCE_##id,
	DIFFERENCE_MAP(DIFFERENCE_ENUM)
#undef DIFFERENCE_ENUM
	    DIFFERENCE_COUNT
};
const char *difference_name(enum difference_kind kind);

/* One partition. Valid only during the callback. */
struct difference {
	enum difference_kind kind;
	struct str topic, topic_id;
	uint32_t partition;
	struct str restored_leader;
	struct reported_log *logs; /* newest first */
	size_t log_count;
	/* The commands that resolve the difference, in this order. Each may be NULL. */
	const struct cmd_recovery_topic *adopt;
	const struct floor_plan *floor;
	const struct cmd_topic_replicas *raise; /* for CMD_RECOVERY_REPLICAS */
	const struct cmd_recovery_resume *resume;
	const struct cmd_recovery_rehold *rehold;
	struct str newest_member; /* If `adopt` creates the topic: the member with its newest log, in any partition. */
	bool is_held_again;
	bool starts_empty; /* See struct resume_plan. */
	bool is_outdated;  /* No replica that was in sync when the topic was deleted has reported a log. */
	bool is_missing;   /* `logs` has one log, which is at risk and which its member no longer reports. */
	bool can_choose;   /* An operator can have the partition resume from a log at risk, by naming its member. */
	/* No log of this partition of a deleted topic was reported, and this former replica has yet to report. */
	struct str awaited_replica;
	struct str absent_member; /* A rehold would be possible, but this broker is not running. */
};

struct reconcile_options {
	struct str topic;              /* only this topic; absent: all */
	struct opt_u64 partition;      /* only this partition */
	struct str topic_id;           /* the id that wins a conflict */
	struct str leader;             /* the leader to name, whatever was reported */
	struct str chosen;             /* the member whose log at risk a partition in service is to resume from */
	struct str_list kept_settings; /* See floor_plan. */
	bool replace;                  /* a single reported id wins over the id in the metadata */
	bool held_only;                /* skip topics without held partitions */
	bool skip_settled;             /* skip topics that have nothing to adopt or resume */
	bool keep_topics;              /* plan no new topic, partition or id */
	/* If set, a walk over all topics starts after the one named here and pauses after a few thousand partitions. It
	 * leaves the name to continue from, or nothing at the end. */
	struct buf *position;
	/* Returns false to stop. */
	bool (*visit)(void *arg, const struct difference *d);
	/* Optional. It gets each topic that exists or is adopted, before its differences. */
	void (*visit_topic)(void *arg, const struct topic_guesses *g);
	void *arg;
};

/* Visits the differences in topic order. */
MUST_CHECK int fsm_reconcile(struct store_txn *txn, const struct reconcile_options *o);

/* True if the member may store data and has not sent a complete inventory. Any such member blocks every held partition,
 * because any partition may have moved to it since the backup. */
bool fsm_recovery_waits_for(struct store_txn *txn, const struct fsm_member *member);
/* Returns the first such member, or an empty string. */
struct str fsm_recovery_find_unreported(struct store_txn *txn, const struct fsm_members *members);
/* Returns such a member if the topic is older than a restore, or an empty string. The topic may have grown since the
 * backup, so partitions that are added now could start empty although that member stores them. */
struct str fsm_recovery_blocks_growth(struct store_txn *txn, const struct fsm_members *members, struct str topic);
/* True if lifting the hold endangers no record of this member, although it has not reported. */
bool fsm_recovery_can_end_without(struct store_txn *txn, const struct fsm_recovery *hold, struct str member);

#endif /* FSM_RECOVERY_RECONCILE_H */
