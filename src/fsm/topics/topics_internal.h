/* fsm/topics/topics_internal.h - the commands on topics and schemas, and the storage of their rows. */
#ifndef FSM_TOPICS_TOPICS_INTERNAL_H
#define FSM_TOPICS_TOPICS_INTERNAL_H

#include "fsm/fsm_internal.h"

fsm_command_fn fsm_topic_create, fsm_topic_update, fsm_topic_delete, fsm_topic_create_with, fsm_topic_update_if;
fsm_command_fn fsm_topic_delete_if, fsm_topic_labels, fsm_schema_put, fsm_schema_put_if, fsm_child_attach;
fsm_command_fn fsm_child_detach, fsm_child_attach_if, fsm_child_detach_if, fsm_topic_replicas, fsm_recovery_replicas;
fsm_command_fn fsm_topic_options, fsm_topic_stateless, fsm_topic_durability, fsm_min_in_sync_wanted;

/* ---- packed.c: the rows of x_topic ---- */

#define SLOT_REPLICAS_MAX 4

/* A replica set that is stored in its partition's slot, and has no row in x_replicas. */
struct slot_replicas {
	uint64_t epoch;
	uint8_t count;
	uint8_t states; /* two bits each of enum fsm_replica_state, the first replica's lowest */
	struct str ids[SLOT_REPLICAS_MAX];
};

struct slot {
	struct str owner;  /* "" = unplaced */
	struct str target; /* "" = no move */
	raft_index version;
	raft_index move_id;
	bool leaderless; /* no owner, but copies */
	bool pinned;     /* the rebalance leaves it alone; its row does not say so, and goes without asking */
	const struct slot_replicas *replicas; /* NULL: see x_replicas */
};

struct packed {
	bool replicated, stateless, stopped;
	struct fsm_topic_versions changed;
	uint32_t schema_version;
	uint32_t count;
	struct slot *slots; /* arena */
	struct str tail;
};

MUST_CHECK bool packed_decode(struct str bytes, struct arena *a, struct packed *out);
/* One slot of an encoded row; its replicas go into `replicas`. False: the row has no such slot. */
MUST_CHECK bool packed_get_slot(struct str row, uint32_t partition, struct slot *out, struct slot_replicas *replicas);
/* Replaces one slot of an encoded row. False: it names other members now, so the row must be encoded again. */
MUST_CHECK bool packed_patch_slot(struct buf *row, uint32_t partition, const struct slot *now, raft_index index);
/* False: these replicas need a row in x_replicas. */
MUST_CHECK bool packed_fit_replicas(const struct place *p, struct slot_replicas *out);
void packed_expand_replicas(const struct slot_replicas *from, struct fsm_replicas *out);
/* Canonical: equal contents, equal bytes. */
void packed_encode(const struct packed *p, struct buf *out);
static inline bool slot_is_unplaced(const struct slot *s)
{
	return s->owner.len == 0 && !s->leaderless;
}
/* How many slots wait for an owner: those that have neither owner nor copies, unless the topic is stopped. */
uint32_t packed_unplaced(const struct packed *p);
/* What a reader wants of it; name and record are the caller's to fill. */
MUST_CHECK bool packed_read_topic(struct str bytes, struct fsm_topic *out);

/* ---- topic_state.c: a topic's record and packed list together ---- */

struct topic_state {
	struct topic rec;
	struct packed packed;
};
MUST_CHECK int topic_load(struct apply *a, struct str name, struct topic *out); /* the record; ERR_NOTFOUND */
/* The same if it is the incarnation that is meant; else FSM_TOPIC_NOT_FOUND, FSM_TOPIC_CHANGED. */
MUST_CHECK int topic_record_load(struct apply *a, struct str name, struct str expect_id, struct topic *out);
MUST_CHECK int topic_state_load(struct apply *a, struct str name, struct topic_state *out);
MUST_CHECK int topic_state_insert(struct apply *a, const struct topic *rec);
/* The same, where nothing but placements of the new topic comes next in the entry: the last one stores its list. */
MUST_CHECK int topic_state_begin(struct apply *a, const struct topic *rec);
/* In place of the stored `old`; keeps slots and indexes in step. */
MUST_CHECK int topic_rewrite(struct apply *a, const struct topic *old, const struct topic *now);
/* Only what veena adds to the record changed. */
MUST_CHECK int topic_state_retail(struct apply *a, struct topic_state *t);
/* Record, rows and indexes; partners are the caller's business. */
MUST_CHECK int topic_state_erase(struct apply *a, const struct topic *rec);
/* Rows a former topic of this name left behind. */
MUST_CHECK int topic_state_clear_rows(struct apply *a, struct str name);
MUST_CHECK int packed_store(struct apply *a, struct str name, const struct packed *before, const struct packed *now);
MUST_CHECK int packed_load(struct apply *a, struct str name, struct packed *out); /* ERR_NOTFOUND */

/* ---- labels.c ---- */

MUST_CHECK int topic_extra_load(struct apply *a, struct str name, struct topic_extra *out); /* defaults when absent */
bool topic_extra_is_default(const struct topic_extra *x);
/* How a command on them begins and ends: the topic, if it is the incarnation that is meant; stored, told and shown. */
MUST_CHECK int topic_extra_begin(struct apply *a, struct str name, struct str expect_id, struct topic_state *t,
                                 struct topic_extra *x);
MUST_CHECK int topic_extra_end(struct apply *a, struct topic_state *t, const struct topic_extra *x);

/* ---- fanout.c ---- */

MUST_CHECK int fanout_check_config(struct apply *a, const struct topic *old, const struct topic *now);
MUST_CHECK int fanout_release(struct apply *a, const struct topic *gone); /* partners of a topic that is deleted */

struct fanout_link {
	struct str parent, child, epoch;
	int64_t delay_ms;
	struct i64_list offsets;
	bool by_value; /* compare schema histories as JSON values and hold adoption to the budgets */
};
/* Every rule of an attach, in order. `child` is read from the store, or (create with link) given with its first schema.
 */
MUST_CHECK int fanout_judge(struct apply *a, const struct fanout_link *l, const struct topic *new_child,
                            struct str new_schema);
MUST_CHECK int fanout_attach(struct apply *a, const struct fanout_link *l);

/* The parent lists one more child. */
MUST_CHECK int fanout_list_child(struct apply *a, struct str parent, struct str child);
bool fanout_delay_fits(int64_t retention_ms, int64_t delay_ms);

/* ---- schemas.c ---- */

struct schema_history {
	struct fsm_schema *items; /* by version */
	size_t count;
	uint64_t bytes;
};
/* Into the arena; `documents` false leaves their bytes out and keeps their lengths. */
MUST_CHECK int schema_load(struct apply *a, struct str topic, bool documents, struct schema_history *out);
MUST_CHECK int schema_append(struct apply *a, struct str topic, uint32_t version, struct str document);
/* The topic gets the versions that were there before it. */
MUST_CHECK int schema_take_over(struct apply *a, struct str topic);
/* Do the budgets allow `document` as the first version of a new topic? */
MUST_CHECK int schema_judge_first(struct apply *a, struct str topic, struct str document);
MUST_CHECK int schema_cluster_bytes(struct apply *a, uint64_t *out);

/* ---- minimum.c ---- */

MUST_CHECK int minimum_forget(struct apply *a, struct str topic);

/* Only a topic that cannot have any data yet may become stateless. */
bool topic_may_become_stateless(struct apply *a, const struct topic_state *t, const struct topic_extra *x);

#endif /* FSM_TOPICS_TOPICS_INTERNAL_H */
