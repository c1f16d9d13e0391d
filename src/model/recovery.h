/* model/recovery.h - log commands and stored records of the recovery hold and the brokers' inventories.
 *
 * Thread: any; the tables are constant.
 */
#ifndef MODEL_RECOVERY_H
#define MODEL_RECOVERY_H

#include "codec/field.h"

#define INVENTORY_ITEMS_MAX 1000 /* per request and per command */
#define INVENTORY_EPOCHS_MAX 64  /* per item */

/* The records of one epoch in a log. */
struct log_epoch {
	uint64_t epoch;
	uint64_t start;    /* offset of the first one */
	struct str writer; /* the member that wrote them, or empty */
};

/* One partition on a broker's disk. */
struct inventory_item {
	struct str topic, topic_id;
	uint32_t partition;
	uint64_t epoch;        /* highest epoch of any record in the log */
	uint64_t leo;          /* log end offset */
	uint64_t leader_epoch; /* of the leaderless assignment that prompted the report, or 0 */
	/* Only in INVENTORY_3: */
	struct record_list epochs; /* struct log_epoch: the newest ones, in order */
	bool unreplicated;         /* the last record was written without replicas */
};

struct cmd_inventory {
	struct str member;
	struct record_list partitions; /* struct inventory_item */
	bool complete;                 /* this session has now reported everything that it stores */
	bool from_predecessor;         /* only in INVENTORY_3: the data belongs to a cluster that this one succeeds */
	uint64_t index;                /* only in INVENTORY_3: how far its watch was when it began to collect, or 0 */
};

/* A broker has acted on `index`. If the log is shorter than that, the cluster was rolled back. */
struct cmd_member_seen {
	struct str member;
	uint64_t index;
	struct str user; /* who sent the request; only in CMD_MEMBER_SEEN_4 */
};

/* An operator's hold, which stops all deletions and asks every broker for a new inventory. */
struct cmd_recovery_hold {
	uint64_t since; /* An inventory counts if its broker had seen this index: the last change of a topic. */
};

struct cmd_recovery_begin {
	bool restored;          /* the state may be stale: end all sessions and hold every partition */
	struct str predecessor; /* cluster id, or "" */
};

/* Creates a topic, adds partitions to it or gives it another id. The new partitions are held. */
struct cmd_recovery_topic {
	struct str topic, id;
	bool exists;          /* the proposer saw a topic of this name, */
	struct str expect_id; /* with this id */
	uint32_t partitions;
	uint32_t replicas; /* of a new topic */
};

/* Puts a held partition back into service. CMD_RECOVERY_PROVISIONAL does so before the leader has reported, and that
 * report can hold the partition again; see fsm/recovery/provisional.c. */
struct cmd_recovery_resume {
	struct str topic, expect_id;
	uint32_t partition;
	struct str_list replicas; /* the leader first; empty: leave the partition to placement */
	struct str_list in_sync;
	/* Only in CMD_RECOVERY_RESUME: */
	bool reported; /* every in-sync replica must still report this log end: */
	uint64_t epoch, leo;
};

/* Holds a partition in service again, because `member` has reported a log that it resumed without. */
struct cmd_recovery_rehold {
	struct str topic, expect_id;
	uint32_t partition;
	uint64_t version; /* of the assignment that the proposer saw */
	struct str member;
	bool is_chosen; /* Resume from that log even if it lacks records that the partition serves. */
};

struct cmd_recovery_finish {
	uint64_t evidence; /* of the struct fsm_recovery that the proposer saw */
};

/* What the restored state knew about a held partition, or the servers when they deleted its topic. */
struct held_partition {
	struct str leader;
	uint64_t epoch;
	struct str_list in_sync;
	bool pinned;
	struct str late_member; /* These two are from struct cmd_recovery_rehold. */
	bool is_chosen;
	struct str_list replicas; /* Only after a deletion; `in_sync` then includes the eligible replicas. */
};

static inline bool recovery_list_has(const struct str_list *list, struct str id)
{
	for (size_t i = 0; i < list->count; i++)
		if (str_eq(list->items[i], id))
			return true;
	return false;
}

extern const struct record_type inventory_item_type, cmd_inventory_type, cmd_member_seen_type, cmd_recovery_begin_type;
extern const struct record_type cmd_recovery_topic_type, cmd_recovery_resume_type, cmd_recovery_finish_type;
extern const struct record_type held_partition_type, log_epoch_type, cmd_inventory_3_type,
    cmd_recovery_provisional_type;
extern const struct record_type cmd_member_seen_4_type, cmd_recovery_hold_type, cmd_recovery_rehold_type;

#endif /* MODEL_RECOVERY_H */
