/* fsm/fsm_internal.h - the state in memory, the context in which a command runs, and the calls that write.
 *
 * Each subfolder declares its commands and hooks in an internal header of its own, so a file's includes show which
 * parts of the state it can change. Nothing outside fsm/ includes these headers.
 */
#ifndef FSM_FSM_INTERNAL_H
#define FSM_FSM_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>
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
MUST_CHECK int fsm_save_max_entry_type(struct store_txn *txn, uint32_t type);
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
	uint64_t non_worker_changes;        /* see fsm_non_worker_version; a batch that is rolled back counts too */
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

struct changes;     /* changes.c */
struct places_open; /* rows.c */
struct open_topic;  /* slots.c */
struct topic_state; /* topics/topics_internal.h */

struct apply {
	struct store_txn *txn;
	struct arena *arena; /* of the entry; what is read is copied into it, since a write moves what is borrowed */
	raft_index index;    /* of the entry; 0 while judging */
	uint64_t time_ms;    /* the leader's, from the entry: the only clock here */
	unsigned type;       /* of the command that runs */
	struct fsm_hint *hint;
	struct fsm_work *work;
	struct fsm_reports *reports; /* may be NULL; no result or stored byte may depend on it */
	bool describes_workers;      /* as in struct fsm_options */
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

fsm_command_fn fsm_setting_set, fsm_migrate;
fsm_command_fn fsm_fleet_settings_set, fsm_cause;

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
/* The same for a change of one key. That of a worker leaves fsm_non_worker_version as it is. */
void fsm_touch_key(struct apply *a, enum fsm_domain domain, struct str key);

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

/* ---- times.c ---- */

#define FSM_TIMES_MAX 4096
struct fsm_time {
	raft_index index;
	uint64_t time_ms;
};
struct fsm_times {
	_Atomic uint64_t steady_base; /* steady time minus this process's monotonic time */
	pthread_mutex_t lock;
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
	bool ignores_pauses;
	bool describes_workers;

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
