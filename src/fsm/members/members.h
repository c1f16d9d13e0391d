/* fsm/members/members.h - members as readers want them: one stored record, an ordered list, a small parsed table,
 * counts.
 *
 * A server's row needs nothing but Narad's record; what veena adds (kind, placeable, tags, labels, a broker's session
 * and store) and the counts of partitions stand in x_member. No row there = a server, placeable, without tags, holding
 * nothing.
 *
 * Ownership: strings are borrowed from the transaction; rows of a struct fsm_members from the table, which is counted.
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_MEMBERS_MEMBERS_H
#define FSM_MEMBERS_MEMBERS_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/entry.h"
#include "base/err.h"
#include "codec/field.h"
#include "codec/json.h"
#include "fsm/members/brokers.h"
#include "fsm/serving/observed.h"
#include "fsm/workers/status.h"
#include "model/maintenance.h"
#include "store/store.h"

enum fsm_member_kind {
	FSM_KIND_SERVER = 0, /* a veenad, in the Raft configuration */
	FSM_KIND_BROKER = 1,
	FSM_KIND_WORKER = 2, /* see fsm/workers/workers.h */
};
const char *fsm_member_kind_name(enum fsm_member_kind k); /* "server" */

/* Partitions that name a member, counted over all rows of `assignments`, kept up with each change. */
struct fsm_member_counts {
	uint32_t owned;   /* rows whose owner it is */
	uint32_t coming;  /* rows whose target it is */
	uint32_t leaving; /* owned rows that have a target */
	uint32_t leads;   /* owned rows of replicated partitions */
	uint32_t follows; /* copies of replicated partitions that others lead, or nobody */
};
/* Settled partitions plus moves coming to it; one on its way away does not count. */
static inline uint32_t fsm_member_load(const struct fsm_member_counts *c)
{
	return c->owned - c->leaving + c->coming;
}

/* One member, joined from its record and x_member. */
struct fsm_member {
	struct str id;
	struct str addr;         /* HTTP, host:port */
	struct str cluster_addr; /* Raft; "" for brokers */
	struct str build;
	uint32_t entry_types; /* newest it reports; 0 = none reported (reads as 22) */
	enum fsm_member_kind kind;
	bool alive;          /* status alive */
	bool awaits_verdict; /* See struct fsm_member_extra. */
	bool draining;
	bool placeable;    /* it takes partitions and no operator cordoned it */
	bool offers;       /* the first half: its own report */
	bool last_resort;  /* It would be placeable, but new work is withheld from it. */
	struct str tags;   /* a JSON object; "{}" = none */
	struct str labels; /* the same, operators' */
	enum fsm_broker_status broker_status;
	uint32_t features; /* enum broker_feature */
	raft_index registration;
	bool leased; /* it may still be writing */
	struct fsm_observed observed;
	bool cordoned;
	bool is_redis_agent; /* It has the tag driver=redis, and is not a worker. */
	struct maintenance maintenance;
	struct str topics; /* of a worker; see fsm_names_next */
	struct fsm_worker worker;
};

/* Accepts NULL. */
static inline bool fsm_in_maintenance(const struct fsm_member *m)
{
	return m && m->maintenance.deadline_ms;
}

/* Is the member alive, and its broker neither silent nor stopped? Accepts NULL. It may still have faults;
 * see fsm/serving/serving.h. */
static inline bool fsm_member_is_serving(const struct fsm_member *m)
{
	return m && m->alive && m->broker_status == FSM_BROKER_ACTIVE;
}

/* The servers and brokers, by id in byte order. Immutable and counted. No time and no counts in it: those move without
 * an event. Workers have a table of their own, so that no rule about data, quorums or majorities counts them. */
struct fsm_members {
	raft_index version; /* last index at which a member changed: FSM_DOMAIN_MEMBERS of the transaction */
	size_t count;
	const struct fsm_member *rows;
	const struct fsm_member **by_hash; /* Open addressing, at most half full. NULL: search the rows. */
	size_t hash_mask;
	const struct fsm_members *workers; /* Set by fsm_members_load, in the outer table only. */
	bool has_redis_agents;
};
const struct fsm_member *fsm_members_find(const struct fsm_members *m, struct str id); /* NULL: no such member */
void fsm_members_index(struct fsm_members *m, struct arena *arena); /* Fills `by_hash` of a new table. */
/* Like fsm_members_find, but it also finds a worker, which is not one of `rows`. */
const struct fsm_member *fsm_members_find_any(const struct fsm_members *m, struct str id);
/* Walks every member: the servers and brokers, and then the workers. Use it for whatever concerns members as such,
 * and `rows` only for rules about data and quorums. */
#define FSM_EACH_MEMBER(m, table) for (const struct fsm_member *(m) = NULL; ((m) = fsm_members_next(table, m)) != NULL;)
const struct fsm_member *fsm_members_next(const struct fsm_members *table, const struct fsm_member *previous);
size_t fsm_members_total(const struct fsm_members *table);                                /* the length of that walk */
size_t fsm_members_position(const struct fsm_members *table, const struct fsm_member *m); /* in that walk, from 0 */
/* Is it a server with no broker beside it, in a cluster that has brokers? Nothing would store a partition on it. */
bool fsm_server_lacks_broker(const struct fsm_members *table, const struct fsm_member *m);
bool fsm_has_broker(const struct fsm_members *table); /* of its own, or beside a server */
/* Why no partition may be given to it: 0, or FSM_MEMBER_NOT_FOUND, FSM_TARGET_NOT_ALIVE, FSM_TARGET_DRAINING,
 * FSM_TARGET_NOT_PLACEABLE of fsm/fsm.h. The one rule for requests, policies and the log. */
int fsm_members_receiver(const struct fsm_members *m, struct str id);
/* The same, but it accepts a member of last resort: a replica there is better than none. */
int fsm_members_replica_receiver(const struct fsm_members *m, struct str id);
int fsm_receiver_refusal(bool alive, bool draining, bool placeable);
/* For those without a struct fsm_reader (which shares and keeps them): parses every row. One count is the caller's. */
MUST_CHECK int fsm_members_load(struct store_txn *txn, const struct fsm_members **out);
void fsm_members_unref(const struct fsm_members *m); /* accepts NULL */

/* The record as stored. ERR_NOTFOUND. */
MUST_CHECK int fsm_get_member_record(struct store_txn *txn, struct str id, struct str *record);
/* What veena keeps beside it; the defaults when there is no row. Never ERR_NOTFOUND. */
struct fsm_member_extra {
	enum fsm_member_kind kind;
	bool placeable;   /* offers and not cordoned */
	bool offers;      /* by its own report */
	bool last_resort; /* as in struct fsm_member */
	bool cordoned;    /* by an operator's word */
	/* The broker has stopped cleanly, and the liveness policy has not returned `dead` since. Its status is dead as
	 * soon as it leads nothing, but its replicas are not rebuilt yet. Always false before format 6, which cannot
	 * store that verdict. */
	bool awaits_verdict;
	struct str tags;     /* a JSON object, at least "{}" */
	struct str labels;   /* the same: operators' */
	struct str session;  /* of a broker's newest registration; "" = none */
	struct str store_id; /* of a broker's disk; "" = not said */
	struct fsm_member_counts counts;
	struct fsm_broker broker;
	struct fsm_observed observed;
	struct maintenance maintenance;
	struct str topics; /* as in struct fsm_member */
	struct fsm_worker worker;
};
MUST_CHECK int fsm_get_member_counts(struct store_txn *txn, struct str id, struct fsm_member_counts *out);
MUST_CHECK int fsm_get_member_extra(struct store_txn *txn, struct str id, struct fsm_member_extra *out);
/* Tags or labels as they stand there, in the arena. */
struct str fsm_tags_json(const struct str_map *tags, struct arena *arena);
/* A member's labels (such an object, or "") with a change, as fsm_merge_labels makes it. Fails when `old` is none. */
MUST_CHECK int fsm_merge_member_labels(struct str old, const struct str_map *change, struct arena *arena,
                                       struct str_map *out);

/* What answers and watchers show of it, inside an object the caller opened. */
void fsm_write_member_extra(struct json_writer *w, const struct fsm_member_extra *x, bool alive);

/* Records in order of id. Starts behind `after` (empty: at the first). */
struct fsm_member_iter {
	struct store_cursor *cursor;
	struct store_txn *txn;
	bool started;
	struct str after;
};
MUST_CHECK int fsm_member_iter_open(struct fsm_member_iter *it, struct store_txn *txn, struct str after);
/* ERR_NOTFOUND: the end. */
MUST_CHECK int fsm_member_iter_next(struct fsm_member_iter *it, struct str *id, struct str *record);
void fsm_member_iter_close(struct fsm_member_iter *it); /* accepts a zeroed one; before the transaction ends */

/* Is there a tombstone for this id? `removed_at_s` (may be NULL) in Unix seconds. 0, ERR_NOTFOUND. */
MUST_CHECK int fsm_get_tombstone(struct store_txn *txn, struct str id, int64_t *removed_at_s);

#endif /* FSM_MEMBERS_MEMBERS_H */
