/* fsm/fsm_internal.h - what the files of fsm/ share: the state in memory, the context a command runs in, the calls that
 * write. Nothing above this folder includes it.
 */
#ifndef FSM_FSM_INTERNAL_H
#define FSM_FSM_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "base/entry.h"
#include "base/err.h"
#include "fsm/causes.h"
#include "fsm/changes/changes.h"
#include "fsm/checkpoints.h"
#include "fsm/formats.h"
#include "fsm/fsm.h"
#include "fsm/idem.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/policies/policies.h"
#include "fsm/protocol/partition.h"
#include "fsm/reader.h"
#include "fsm/settings.h"
#include "fsm/topics/topics.h"
#include "fsm/users/users.h"
#include "model/commands.h"
#include "model/entry.h"
#include "model/records.h"
#include "model/rules.h"
#include "raft/raft.h"
#include "store/store.h"

/* ---- where a store stands: written to fsm_meta and x_meta with every batch ---- */

/* See recovery/tokens.c. */
struct fsm_tokens {
	uint64_t offset; /* version minus index */
	uint64_t floor;  /* No earlier cluster is known to have issued a higher token. */
};

struct fsm_state {
	raft_index applied;
	raft_term term;
	uint32_t max_entry_type;
	uint32_t migrated;                   /* newest format whose migration has finished */
	uint64_t clock_offset;               /* see times.c; stored in x_state */
	struct fsm_tokens tokens;            /* stored in x_state */
	uint64_t digest[STORE_DB_COUNT];     /* x_meta and fsm_meta stay 0: see digest.c */
	raft_index domain[FSM_DOMAIN_COUNT]; /* last changed */
	uint64_t schema_bytes;               /* of all documents of all topics */
	int64_t settings[FSM_SETTING_COUNT]; /* as their rows say */
};

/* state.c */
MUST_CHECK int fsm_state_load(struct store_txn *txn, struct fsm_state *out);
MUST_CHECK int fsm_state_save(struct store_txn *txn, const struct fsm_state *s);
MUST_CHECK int fsm_save_conf(struct store_txn *txn, raft_index index, const void *bytes, size_t len);
/* Fills `e` with the sentence kept in the transaction and returns `rc`. */
int fsm_txn_err(struct store_txn *txn, int rc, struct err *e);

/* ---- what a command runs in ---- */

/* Who was found alive or not since a member was last written: each partition's record says so of its owner. */
struct members_seen {
	uint64_t known[4]; /* one bit per item */
	struct {
		char id[MEMBER_ID_MAX + 1];
		bool alive;
	} items[256]; /* by hash of the id */
};

/* Effects of a batch that has not committed. NULL while judging. */
struct fsm_work {
	struct fsm_state state;
	struct buf notes;                   /* changes noted so far, in changes.c's encoding */
	struct buf sealed, record, members; /* scratch of notes.c */
	struct buf value;                   /* struct apply's, lent to one entry after the other */
	struct buf topic;                   /* the x_topic row that slots.c has open */
	struct arena decoded;               /* its slots, until the next topic is decoded */
	uint64_t time_ms;                   /* of the last entry that has one */
	uint64_t writes;                    /* puts and deletes so far */
	bool nested;                        /* each entry in a child transaction */
	bool quiet;                         /* nobody will ask what this batch changed: see fsm_expect */
	struct members_seen seen;
	struct fsm_checkpoints checkpoints;
};

/* A ciphertext that an entry carries: it stands in the log, so it counts against its key even when the entry is
 * refused.
 */
struct seal {
	struct seal *next; /* of the same entry, in its order */
	struct str kv;
	int64_t at_ms;
};

struct places_open; /* rows.c */
struct open_topic;  /* slots.c */

struct apply {
	struct store_txn *txn;
	struct arena *arena; /* of the entry; what is read is copied into it, since a write moves what is borrowed */
	raft_index index;    /* of the entry; 0 while judging */
	uint64_t time_ms;    /* the leader's, from the entry: the only clock here */
	struct fsm_hint *hint;
	struct fsm_work *work;
	struct fsm_reports *reports; /* may be NULL; no result or stored byte may depend on it */
	struct seal *seals;          /* of the entry so far, in its arena */
	struct buf value;            /* scratch of the put calls; owned */
	struct err err;              /* sentence of a failure that is not the store's */
	/* The record that was read last, until one is written: a topic's commands come one after the other. */
	const struct topic *judged;
	/* The same for its options. */
	struct str extra_topic;
	struct topic_extra extra;
	/* What placements share, written behind the last of them; see places.c. */
	struct places_open *places;
	struct open_topic *open_topic;
	bool next_places;               /* the next command is a placement */
	bool places_follow;             /* and this one is one too */
	uint32_t step_partitions;       /* of an earlier MEMBER_STEP in this entry, or 0 */
	const struct entry_view *entry; /* NULL while judging */
	struct entry_cause *cause;      /* in the arena, once a partition has changed */
};

/* Drops the cached values, which point into the arena. Call it before that arena is freed. */
static inline void apply_clear_caches(struct apply *a)
{
	a->judged = NULL;
	a->extra_topic = STR_LIT("");
	a->places = NULL;
	a->open_topic = NULL;
	a->cause = NULL;
}

/* Every check of a command stands before its first write; there it asks this and, when only judged, is done. */
static inline bool is_judging(const struct apply *a)
{
	return !a->work;
}

/* The version of the assignments that this entry changes; 0 during validation. */
static inline uint64_t version_of(const struct apply *a)
{
	return a->work ? a->index + a->work->state.tokens.offset : 0;
}

void fsm_work_fini(struct fsm_work *w);
void fsm_apply_fini(struct apply *a);

/* Runs one decoded command: 0, an enum fsm_refusal, or ERR_*. apply.c */
MUST_CHECK int fsm_run_command(struct apply *a, unsigned type, const void *command);

/* A command's function: checks in the facts' order, then is_judging, then effects. types.c has the table. */
typedef int fsm_command_fn(struct apply *a, const void *command);
fsm_command_fn *fsm_command_of(unsigned type); /* NULL: known, not carried out by this release */

fsm_command_fn fsm_topic_create, fsm_topic_update, fsm_topic_delete;
fsm_command_fn fsm_topic_create_with, fsm_topic_update_if, fsm_topic_delete_if, fsm_topic_labels;
fsm_command_fn fsm_schema_put, fsm_schema_put_if;
fsm_command_fn fsm_child_attach, fsm_child_detach, fsm_child_attach_if, fsm_child_detach_if;
fsm_command_fn fsm_user_create, fsm_user_seed_root, fsm_user_update, fsm_user_set_password, fsm_user_set_grants;
fsm_command_fn fsm_user_delete, fsm_user_delete_release, fsm_setting_set, fsm_setting_set_2, fsm_setting_set_3;
fsm_command_fn fsm_migrate_to_2, fsm_migrate_to_3, fsm_migrate_to_4, fsm_migrate_to_5;
fsm_command_fn fsm_policy_push, fsm_policy_return, fsm_control_pause;
fsm_command_fn fsm_policy_push_4, fsm_policy_return_4, fsm_fleet_settings_set, fsm_cause;
fsm_command_fn fsm_partition_assign, fsm_partition_place, fsm_partition_prune;
fsm_command_fn fsm_topic_replicas, fsm_replicas_place, fsm_leader_change, fsm_in_sync_change, fsm_replicas_change;
fsm_command_fn fsm_recovery_replicas;
fsm_command_fn fsm_move_target, fsm_move_complete, fsm_move_abort;
fsm_command_fn fsm_move_set_if, fsm_move_complete_if, fsm_move_abort_if, fsm_partition_pin;
fsm_command_fn fsm_member_join, fsm_member_heartbeat, fsm_member_dead, fsm_member_dead_if, fsm_member_draining;
fsm_command_fn fsm_member_remove_if;
fsm_command_fn fsm_member_remove, fsm_member_readmit, fsm_member_set_extra, fsm_member_cordon, fsm_member_labels;
fsm_command_fn fsm_member_register, fsm_member_session, fsm_member_lost;
fsm_command_fn fsm_remote_child_attach, fsm_remote_child_state;
fsm_command_fn fsm_remote_create, fsm_remote_change, fsm_remote_delete;

/* ---- put.c: the one way to write ---- */

enum put_flag {
	PUT_QUIET = 1, /* no note: a heartbeat that changes only its time */
	PUT_NEW = 2,   /* nothing lies under the key as far as is known: saves looking for it */
};

MUST_CHECK int fsm_put(struct apply *a, enum store_db db, struct str key, struct str value, unsigned flags);
MUST_CHECK int fsm_put_record(struct apply *a, enum store_db db, struct str key, const struct record_type *t,
                              const void *rec, unsigned flags);
MUST_CHECK int fsm_del(struct apply *a, enum store_db db, struct str key); /* nothing there: 0, no note */
/* What no single put says: a change of `domain` under `key`. */
void fsm_note(struct apply *a, enum fsm_domain domain, struct str key, enum fsm_op op);
/* Moves a domain's version without a note. */
void fsm_touch(struct apply *a, enum fsm_domain domain);

/* Reads into the arena. ERR_NOTFOUND. */
MUST_CHECK int fsm_get_copy(struct apply *a, enum store_db db, struct str key, struct str *value);
/* Same, decoded; ERR_CORRUPT (with a sentence) when the stored bytes are no such record. */
MUST_CHECK int fsm_get_record(struct apply *a, enum store_db db, struct str key, const struct record_type *t,
                              void *out);
/* Who the refusal is about; cut if long. */
void fsm_set_hint(struct apply *a, struct str name);
int fsm_corrupt(struct apply *a, enum store_db db, struct str key, const char *what);

/* ---- keys; each writes into `out` of STORE_KEY_MAX bytes and returns a str over it ---- */

#define PARTITION_MAX 65535u /* what a key can hold */

/* first \0 second */
struct str key_pair(uint8_t *out, struct str first, struct str second);
/* topic \0 u16be */
struct str key_place(uint8_t *out, struct str topic, uint32_t partition);
/* member \0 topic \0 u16be */
struct str key_held(uint8_t *out, struct str member, struct str topic, uint32_t partition);
/* lower(name) \0 name */
struct str key_fold(uint8_t *out, struct str name);
/* Splits topic \0 u16be. */
bool key_place_parse(struct str key, struct str *topic, uint32_t *partition);

/* The first byte of a binary row is its layout. Readers accept every layout from 0.1.0's to the newest. Writers use the
 * oldest one that can hold the value, so a row without new fields keeps the bytes that older releases read. */
#define FORMAT_X_TOPIC 3
#define FORMAT_X_TOPIC_NEWEST 4
#define FORMAT_X_MEMBER 3
#define FORMAT_X_MEMBER_NEWEST 3
#define FORMAT_X_REPLICAS 1
#define FORMAT_X_REPLICAS_NEWEST 1

/* ---- x_topic: packed owners ---- */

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
	bool replicated, stateless;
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
uint32_t packed_unplaced(const struct packed *p); /* how many slots have neither owner nor copies */
/* What a reader wants of it; name and record are the caller's to fill. */
MUST_CHECK bool packed_read_topic(struct str bytes, struct fsm_topic *out);

/* ---- topic_store.c: a topic as apply handles it, record and packed list together ---- */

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

/* ---- remotes.c ---- */

/* Counts the seals of an entry that was refused, which left nothing else. */
MUST_CHECK int remote_count_refused(struct apply *a);
/* Nothing to the index by remotes unless the topic is a stub: `was` and `is` say what stood and what shall stand. */
MUST_CHECK int remote_index_stub(struct apply *a, struct str name, const struct remote_link *was,
                                 const struct remote_link *is);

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

/* ---- places.c: one row of `assignments` with everything derived from it ---- */

MUST_CHECK int place_load(struct apply *a, struct str topic, int64_t partition, struct place *out); /* ERR_NOTFOUND */
uint8_t place_roles(const struct place *p, struct str member); /* bits of enum fsm_role */
/* Pins a partition of a live topic, or lets it go. */
MUST_CHECK int place_pin(struct apply *a, struct str topic, uint32_t partition, bool pinned);
/* The row becomes `now` (owner "": goes, and its pin with it). */
MUST_CHECK int place_store(struct apply *a, const struct place *before, const struct place *now);
/* facts.c: load the facts, and pass the event to partition_apply. The second also stores the result. */
MUST_CHECK int place_decide(struct apply *a, const struct place *p, const struct partition_event *e,
                            struct partition_change *out);
MUST_CHECK int place_apply(struct apply *a, const struct place *p, const struct partition_event *e);
/* The list of a topic that has none yet, for the placements that follow. */
void places_begin(struct apply *a, struct str topic, const struct packed *packed);

/* May a partition be given to this member? assignments.c */
MUST_CHECK int judge_placeable_owner(struct apply *a, struct str owner);
MUST_CHECK int judge_single(struct apply *a, struct str topic); /* no copies of its partitions are wanted */

/* ---- replicas.c ---- */

/* These two know only x_replicas; place_load and place_store also use the slots. Loads into the arena. */
MUST_CHECK int replicas_load(struct apply *a, struct str topic, uint32_t partition, struct fsm_replicas *out);
MUST_CHECK int replicas_save(struct apply *a, const struct place *before, const struct place *now);
/* Copies that nobody leads have no row in `assignments`: theirs go here. */
MUST_CHECK int replicas_clear_topic(struct apply *a, struct str topic);

/* ---- copies.c: what is derived from copies ---- */

MUST_CHECK int copies_update(struct apply *a, const struct place *before, const struct place *now);
/* The topic wants another number of copies, which is stored behind this. */
MUST_CHECK int copies_want(struct apply *a, const struct topic_state *t, int64_t was, int64_t is);
/* redundancy.c. Call redundancy_update_topic before `now` is stored. */
MUST_CHECK int redundancy_update_place(struct apply *a, const struct place *before, const struct place *now);
MUST_CHECK int redundancy_update_topic(struct apply *a, const struct topic_state *t, const struct topic_extra *now);
MUST_CHECK int redundancy_backfill(struct apply *a, struct str key);
/* The first parts of the keys in x_pending, which have the form of key_held. */
#define PENDING_HANDOVER STR_LIT("handover")
#define PENDING_MINIMUM STR_LIT("min_in_sync")
#define PENDING_DRAIN STR_LIT("drain")
MUST_CHECK int handover_backfill(struct apply *a, struct str key);
MUST_CHECK int slots_backfill(struct apply *a, struct str key);
MUST_CHECK int minimum_forget(struct apply *a, struct str topic);
MUST_CHECK int drain_forget(struct apply *a, struct str id);
/* Iterates over an index that is keyed by key_place. */
MUST_CHECK int place_index_open(struct fsm_place_iter *it, struct store_txn *txn, enum store_db db,
                                const struct fsm_place *after);
/* The same for the keys of key_held that start with `member`. */
MUST_CHECK int place_prefix_open(struct fsm_place_iter *it, struct store_txn *txn, enum store_db db, struct str member,
                                 const struct fsm_place *after);
/* Lowers `least`, which starts zeroed, to the iterator's first partition, and closes it. `rc` is that of opening. */
MUST_CHECK int place_take_least(struct fsm_place_iter *it, int rc, struct fsm_place *least);
/* First part of a key of x_unsettled: so many copies, too few; 0 = too many. */
struct str copies_rank(size_t count);
/* That of a row as it ought to be; "" = none. */
MUST_CHECK int copies_rank_of(struct apply *reader, const struct place *row, struct str *rank);

/* ---- x_member ---- */

struct member_row {
	enum fsm_member_kind kind;
	bool offers;         /* takes partitions, by its own report */
	bool cordoned;       /* shall get none, by an operator's word */
	struct str tags;     /* JSON object or "" for none: its own report */
	struct str labels;   /* the same: operators' */
	struct str session;  /* of its newest registration; "" = a server, or none yet */
	struct str store_id; /* of its disk; "" = not said */
	struct fsm_member_counts counts;
};
extern const struct member_row member_row_default; /* of a member without a row; its counts are 0 */
bool member_row_is_default(const struct member_row *row);
MUST_CHECK bool member_row_decode(struct str bytes, struct member_row *out);
MUST_CHECK int member_row_load(struct apply *a, struct str id, struct member_row *out); /* defaults when absent */
MUST_CHECK int member_row_store(struct apply *a, struct str id, const struct member_row *row);

/* ---- members.c, for brokers.c ---- */

MUST_CHECK int member_load(struct apply *a, struct str id, struct member *out); /* FSM_MEMBER_NOT_FOUND */
/* The same, and what veena keeps beside it. */
MUST_CHECK int member_load_whole(struct apply *a, struct str id, struct member *m, struct member_row *row);
/* `old` NULL: a new member. Judges only while judging. */
MUST_CHECK int member_store(struct apply *a, const struct member *old, const struct member *now);
/* Record and what veena keeps go, a tombstone comes; partitions that name it go on counting. */
MUST_CHECK int member_erase(struct apply *a, struct str id, int64_t at);
MUST_CHECK int member_forget(struct apply *a, struct str id); /* the same without a tombstone */
bool are_tags(const struct str_map *tags);
struct str tags_json(struct apply *a, const struct str_map *tags); /* "" for none; in the arena */

/* ---- history.c ---- */

MUST_CHECK int history_update_member(struct apply *a, const struct member *old, const struct member *now);
MUST_CHECK int history_update_place(struct apply *a, const struct place *before, const struct place *now);

/* ---- formats.c ---- */

enum fsm_format format_of(struct apply *a); /* the format that this command may write */
MUST_CHECK int format_load_migrated(struct store_txn *txn, uint32_t *format);

/* ---- checksums.c ---- */

MUST_CHECK int checksum_put(struct apply *a, enum store_db db, struct str key, uint64_t hash);
MUST_CHECK int checksum_del(struct apply *a, enum store_db db, struct str key);
MUST_CHECK int checksum_backfill(struct apply *a, enum store_db db, struct str key);
store_verify_fn checksum_verify;
MUST_CHECK int checksum_check_all(struct store_txn *txn);

/* ---- digest.c ---- */

uint64_t digest_of(struct str key, struct str value);
void digest_checkpoint(const struct fsm_state *s, struct fsm_checkpoints *into);
bool digest_leaves_out(enum store_db db, struct str key);

struct place;

/* ---- notes.c: what watchers are told of an entry ---- */

/* A change of `key`. A record that is empty is the one that the entry leaves; `members`: see struct fsm_change. */
void notes_add(struct apply *a, enum fsm_domain domain, enum fsm_op op, struct str key, struct str record,
               struct str members);
/* A delete of `key`, whose last record is `record` (empty: nothing to show). */
void notes_gone(struct apply *a, enum fsm_domain domain, struct str key, struct str record, struct str members);
/* Who holds a partition before and after a change of its row. */
void notes_holders(struct apply *a, const struct place *before, const struct place *now);
/* The servers that differ between two configurations. */
void notes_servers(struct apply *a, const struct raft_conf *before, const struct raft_conf *now);
void notes_put_server(const struct raft_server *s, struct buf *out);
/* The partitions of a topic that differ between the two lists. */
MUST_CHECK int notes_partitions(struct apply *a, struct str topic, struct str id, const struct packed *before,
                                const struct packed *now);
/* A topic and the number behind it, of "orders/3". */
bool notes_split_row(struct str key, struct str *topic, uint32_t *number);
/* The record under `key` of a domain, as the transaction has it now, appended; ERR_NOTFOUND: nothing to show. */
MUST_CHECK int notes_render(struct store_txn *txn, struct arena *arena, enum fsm_domain domain, struct str key,
                            struct buf *out);
/* Ends an entry: of the notes from offset `from` on, one for each key, with the records as they are now. */
MUST_CHECK int notes_seal(struct apply *a, size_t from);

/* ---- idem.c ---- */

/* FSM_IDEMPOTENT: an answer is kept under this entry's key already. */
MUST_CHECK int idem_judge(struct apply *a, const struct entry_header *h);
MUST_CHECK int idem_keep(struct apply *a, const struct entry_header *h); /* the entry's commands were applied */

/* ---- settings.c ---- */

#define SETTING_UNSET INT64_MIN
MUST_CHECK int settings_load(struct store_txn *txn, int64_t *out);
void settings_write(struct json_writer *w, struct str name, int64_t value);

/* ---- causes.c, and its use in history.c ---- */

struct entry_cause {
	struct fsm_cause cause;
	bool creates_topic;
	struct str noted_topic;
};

/* Returns FSM_EFFECT_UNKNOWN for what only follows from an earlier change, such as the end of a move. */
enum fsm_effect cause_classify(const struct place *before, const struct place *now);
MUST_CHECK int cause_of_entry(struct apply *a, enum fsm_effect change, struct entry_cause **out);
MUST_CHECK int history_forget_topic(struct apply *a, struct str topic);
MUST_CHECK int history_note_raise(struct apply *a, const struct topic_state *t, int64_t old_count);

/* ---- fleet.c ---- */

bool fleet_are_valid(const struct str_map *values);
MUST_CHECK int fleet_store(struct apply *a, const struct str_map *values);
MUST_CHECK int fleet_render(struct store_txn *txn, struct str name, struct buf *out); /* as watchers see it */

/* ---- policies.c ---- */

/* As watchers are shown them. ERR_NOTFOUND. */
MUST_CHECK int policies_render(struct store_txn *txn, struct arena *arena, enum policy_kind kind, struct buf *out);
MUST_CHECK int control_render(struct store_txn *txn, struct arena *arena, struct str kind, struct buf *out);

/* ---- change_record.c ---- */

/* Append the compact record of a partition, up to its replicas. False: only JSON will do. */
MUST_CHECK bool change_put_short(struct buf *out, raft_index index, struct str topic_id, const struct fsm_owner *o,
                                 bool alive, bool shows_log_epoch);

/* ---- changes.c ---- */

struct changes; /* the list */
struct change_note {
	raft_index index;
	enum fsm_domain domain;
	enum fsm_op op;
	struct str key, record, members;
	bool of_workers;
};
/* `bytes`: more than this is kept only for the newest entries' sake; 0 = default. */
struct changes *changes_new(size_t bytes, raft_index floor);
void changes_free(struct changes *c); /* no place may be left; accepts NULL */
void changes_encode(struct buf *notes, const struct change_note *n);
/* Walks encoded notes; the first time *at is 0. False: the end. The strings point into `notes`. */
bool changes_decode(const struct buf *notes, size_t *at, struct change_note *out);
void changes_publish(struct changes *c, const struct buf *notes);
void changes_restart(struct changes *c, raft_index floor);
bool changes_are_read(struct changes *c); /* somebody has a place in the list */

/* ---- times.c ---- */

#define FSM_TIMES_MAX 4096
struct fsm_time {
	raft_index index;
	uint64_t time_ms;
};
struct fsm_times {
	_Atomic uint64_t steady_base; /* steady time minus this process's monotonic time */
	pthread_mutex_t lock;
	uint64_t step_ms;
	size_t count;
	struct fsm_time items[FSM_TIMES_MAX];
};
fsm_command_fn fsm_clock_step, fsm_idem_response, fsm_idem_amend;
uint64_t steady_time_of(const struct apply *a); /* of the entry being applied; not during validation */
void times_note(struct fsm_times *t, raft_index index, uint64_t time_ms); /* apply thread */
void times_restart(struct fsm_times *t); /* behind entries that were never applied here */

/* ---- struct fsm ---- */

struct fsm {
	struct store *store;
	uint32_t max_entry_type;

	/* apply thread */
	struct fsm_state state; /* as committed */
	struct fsm_work work;
	struct arena arena;
	raft_index expected; /* see fsm_expect */
	raft_index loud;     /* up to here changes are noted all the same: somebody came to read them */

	/* published */
	_Atomic raft_index applied;
	_Atomic raft_term term;
	_Atomic uint32_t max_type, migrated;
	_Atomic raft_index domain[FSM_DOMAIN_COUNT];
	struct changes *changes;
	_Atomic int64_t settings[FSM_SETTING_COUNT];
	struct fsm_times times;
	struct fsm_reports *reports;
	pthread_mutex_t checkpoints_lock;
	struct fsm_checkpoints checkpoints;

	/* readers */
	pthread_mutex_t readers_lock; /* the list; not taken by a read */
	struct fsm_reader *readers;
	_Atomic bool parking; /* new reads wait for the switch to a compacted file */
	_Atomic uint64_t generation;
	_Atomic int closed; /* 0, or ERR_CLOSED: no file is open */

	/* the newest two tables of members, shared by the readers */
	pthread_mutex_t members_lock;
	const struct fsm_members *members[2];
	uint64_t members_generation[2];
};

void fsm_show_state(struct fsm *f); /* fsm.c: f->state to all threads, the applied index last */
/* reader.c */
MUST_CHECK int readers_take_all(struct fsm *f, struct err *e);
void readers_give_back(struct fsm *f);
/* members_read.c */
void members_cache_clear(struct fsm *f);
const struct fsm_members *members_ref(const struct fsm_members *m);

#endif /* FSM_FSM_INTERNAL_H */
