/* node/disk_internal.h - the part of node_internal.h about what this node keeps: the data directory, the log, fsm.mdb.
 */
#ifndef NODE_DISK_INTERNAL_H
#define NODE_DISK_INTERNAL_H

#include "base/entry.h"
#include "base/log.h"
#include "base/pool.h"
#include "fsm/fsm.h"
#include "fsm/reader.h"
#include "node/node.h"
#include "node/snapshot/files.h"
#include "store/mark.h"
#include "wal/wal.h"

struct node; /* node_internal.h */

/* ---- the data directory (dir.c) ---- */

#define NODE_DIR_PATH_MAX 4096
#define NODE_BALLAST_FILE "ballast"

struct node_dir {
	char path[NODE_DIR_PATH_MAX];
	int fd;      /* of the directory; -1 = closed */
	int lock_fd; /* holds the flock; -1 = not held */
};

struct node_identity {
	char id[RAFT_NAME_MAX + 1];
	node_id incarnation;
	uint64_t cluster_id; /* 0 = not yet known */
	bool minted;         /* by this node: it began that cluster, or was about to when it died */
	bool admitted;       /* a committed configuration held this incarnation: it is no newcomer */
};

MUST_CHECK int node_dir_open(struct node_dir *d, const char *path, struct err *e); /* makes it if absent; locks it */
void node_dir_close(struct node_dir *d);
/* Writes the pid into LOCK, for the message of whoever finds it locked. */
MUST_CHECK int node_dir_sign_lock(struct node_dir *d, struct err *e);
/* ERR_NOTFOUND: no node file. ERR_CORRUPT, ERR_VERSION. */
MUST_CHECK int node_dir_read_identity(const struct node_dir *d, struct node_identity *out, struct err *e);
/* Whole and durable on return. Log thread once the threads run. */
MUST_CHECK int node_dir_write_identity(const struct node_dir *d, const struct node_identity *id, struct err *e);
/* Writes the file `second-cluster`, with which node_dir_open refuses the directory. */
MUST_CHECK int node_dir_fence(const struct node_dir *d, struct err *e);
MUST_CHECK int node_dir_replace_file(const struct node_dir *d, const char *name, const char *line, size_t len,
                                     struct err *e);
void node_dir_remove_leftovers(const struct node_dir *d);

/* ---- imported.c ---- */

/* A directory that an import made becomes this node's, the only voter of a cluster of its own; any other is left as it
 * is. ERR_INVALID: --bootstrap is missing. */
MUST_CHECK int node_take_import(struct node *n, struct err *e);

/* ---- what a start finds, and makes of it (recover.c) ---- */

struct node_found {
	struct store_verdict fsm;
	raft_index applied; /* trusted, or of what was put in fsm.mdb's place */
	raft_term applied_term;
	raft_index conf_index;
	struct raft_conf conf; /* applied; count 0 = none */
	bool holds;            /* fsm.mdb holds anything */
	struct wal_recovered log;
	bool raft_state;
	struct snapfile_info base; /* what raft takes the log to stand on; index 0 = nothing */
	bool base_is_file;         /* false: fsm.mdb itself, and a file is to be made of it */
	uint64_t time_ms;          /* newest time of any entry that is known of */
	bool is_fsm_damaged;       /* fsm.mdb was trusted, but the start could not read it. */
};

/* Judges what the data directory holds, refuses or makes it ready: identity, fsm.mdb and log are open on return. */
MUST_CHECK int node_recover(struct node *n, struct node_found *f, struct err *e);

/* ---- log (log.c) ---- */

#define NODE_LOG_SLOTS 256 /* log writes handed to the log thread and not yet back */

/* One write for the log thread: consensus makes it, the log thread carries it out, consensus frees it. */
struct node_log_batch {
	struct node_log_batch *next;
	uint64_t ticket;     /* raft's; 0 = the node's own (identity) */
	int status;          /* filled by the log thread */
	uint64_t cluster_id; /* above 0: write it down before anything else */
	bool minted;         /* of cluster_id */
	bool admitted;
	bool fence;                 /* call node_dir_fence */
	bool rejoin;                /* call node_rejoin_write_marker */
	struct node_marker *marker; /* owned: call node_marker_store */
	bool hard_state;
	raft_term term;
	node_id vote;
	raft_index reset_to; /* above 0: the log begins anew behind it, before the entries */
	raft_term reset_term;
	size_t count;
	struct entry entries[]; /* counts owned */
};

/* Consensus' side: what waits for a slot, in order. Raft's own limits bound it. */
struct node_log_feed {
	struct node_log_batch *first, *last;
	size_t in_flight; /* with the log thread: at most NODE_LOG_SLOTS, so no put ever fails */
};

struct node_log_side {
	int failed;                   /* ERR_* of the first failure; final */
	struct node_identity self;    /* as on disk */
	_Atomic raft_index compacted; /* the last request that was carried out */
};

struct node_segment_job {
	struct job job;
	struct node *node;
	_Atomic bool busy;
	_Atomic uint64_t retry_ms; /* after a failure: not before this time */
};

void node_log_put(struct node *n, struct node_log_batch *b); /* takes b */
void node_log_put_persist(struct node *n, const struct raft_persist *p);
void node_log_put_identity(struct node *n); /* the cluster id, before whatever is put after it */
void node_log_flush(struct node *n);
void node_log_drain(struct node *n); /* completions */
void node_log_discard(struct node *n);

/* ---- apply (apply.c) ---- */

#define NODE_APPLY_SLOTS 4096 /* = raft_params.apply_entries_max: a batch holds at least one entry */

struct node_apply_item {
	struct entry entry; /* count owned */
	struct node_reply_to reply;
	struct node_reply_to *others; /* of proposals that share the entry; owned */
	size_t other_count;
	bool is_heartbeat;
};

struct node_apply_batch {
	struct node_apply_batch *next;
	raft_index committed; /* the log is known to go on to here */
	size_t count;
	struct node_apply_item items[];
};

/* What the servers report, made by the apply thread whenever a member changed; the newest replaces an unread one. */
struct node_report {
	char name[RAFT_NAME_MAX + 1];
	char build[NODE_BUILD_MAX + 1];
	uint32_t entry_types;
	enum node_row row;
};
#define NODE_PREDECESSORS_MAX 256
struct node_reports {
	bool own_row;                                 /* this node has a member row */
	bool own_extra_set;                           /* and it says what the options say */
	bool yields;                                  /* node_options.yields_to_brokers applies now */
	bool vacates;                                 /* and it still has partitions to give up */
	bool has_broker;                              /* Some broker has registered. */
	uint64_t policies;                            /* and this of the policies' files: see node_set_policies */
	uint64_t predecessors[NODE_PREDECESSORS_MAX]; /* the clusters that this one descends from */
	size_t predecessor_count;
	size_t count;
	size_t room;               /* of rows */
	size_t broker_count;       /* the last rows, of which only the names count */
	struct node_report rows[]; /* servers, ordered by name; then room; then brokers */
};

struct node_apply_side {
	struct node_apply_batch *first, *last; /* taken from the queue and not yet finished */
	size_t done;                           /* items of `first` that are applied */
	uint64_t failing_since_ms;
	uint64_t retry_delay_ms; /* 0 = nothing fails */
	uint64_t last_commit_ms;
	struct fsm_reader reader;
	uint64_t members_seen; /* version of the reports sent last */
	bool stopped;
	struct entry entries[FSM_BATCH_ENTRIES_MAX]; /* the batch being applied; no counts of its own */
	struct fsm_result results[FSM_BATCH_ENTRIES_MAX];
};

struct node_sync_job {
	struct job job;
	struct node *node;
	_Atomic bool busy;
	raft_index last_applied; /* consensus': what the last sync covers */
	raft_index last_write;   /* the newest entry handed to apply that is not a heartbeat */
	uint64_t writes;         /* how many of those there have been */
	uint64_t next_ms;
};

void node_apply_hand_out(struct node *n, const struct entry *committed, size_t count);
void node_apply_drain(struct node *n);
uint64_t node_apply_timers(struct node *n); /* retries and the sync of fsm.mdb; returns the next deadline */
int node_apply_open(struct node *n, struct err *e);
void node_apply_discard(struct node *n);

/* ---- apply_overdue.c: consensus thread ---- */

struct node_apply_overdue {
	raft_index applied;
	uint64_t since_ms; /* Entries have waited at that index since then; 0 if none waits. */
	uint64_t retry_ms; /* The next transfer starts no earlier. */
	bool is_overdue;
};

void node_apply_overdue_turn(struct node *n);

/* ---- fetch (fetch.c) ---- */

#define NODE_FETCH_SLOTS 64 /* above one per server */

struct node_fetch {
	struct job job;
	struct node *node;
	node_id peer;
	raft_index lo, hi;
	size_t bytes_max;
	int status;
	size_t count, cap;
	struct entry entries[]; /* counts owned */
};

void node_fetch_start(struct node *n, const struct raft_fetch *ask);
void node_fetch_drain(struct node *n);
void node_fetch_discard(struct node *n);

/* ---- room on the disk (room.c) ---- */

#define NODE_ROOM_LAST 9 /* the last ninth of the reserve is not taken for what a leader sends */

/* Consensus' while not `busy`; `status` and `found` are the job's while it is. */
struct node_room_side {
	struct job job;
	struct node *node;
	_Atomic bool busy;
	bool pending; /* the job's end was not yet taken note of */
	int status;   /* errno */
	struct node_room found, shown;
	uint64_t next_ms;
	uint64_t checked_ms;
	raft_index checked_index;
	bool was_copying;        /* when the check began */
	uint64_t handed_over_ms; /* 0 = never */
	struct log_limit unread, ballast_failed;
};

uint64_t node_room_turn(struct node *n); /* returns the next deadline */
bool node_room_drops(const struct node *n, const struct raft_msg *m);
/* These block, so they are for the pool and for startup. */
bool node_has_space(const struct node *n, uint64_t bytes);
MUST_CHECK int node_check_copy_space(const struct node *n, struct err *e); /* ERR_FULL: the live data does not fit */
void node_free_ballast(const struct node *n);                              /* if a start needs its space */
void node_fill_ballast(struct node *n); /* before the log can take the space for a spare segment */

/* ---- scrub (scrub.c) ---- */

/* Consensus' while not `busy`; `reader`, `took_ms` and `advance` are the job's while it is. */
struct node_scrub {
	struct job job;
	struct node *node;
	_Atomic bool busy;
	bool pending;     /* the job's end was not yet taken note of */
	enum store_db db; /* next, or being read */
	struct fsm_reader reader;
	uint64_t took_ms;
	bool advance;
	uint64_t next_ms; /* 0 = not begun */
	uint64_t rounds;
	_Atomic bool taken;  /* somebody writes `reason` */
	_Atomic bool failed; /* it is written and stays */
	char reason[256];
};

uint64_t node_scrub_turn(struct node *n); /* returns the next deadline */
/* Returns `rc`, the result of a step of the start that reads fsm.mdb. After ERR_CORRUPT it is no longer trusted. */
MUST_CHECK int node_distrust_if_corrupt(const struct node *n, struct node_found *f, int rc);
void node_scrub_open(struct node *n);
/* Can a write not yet rely on the records? True without record checksums until the first scrub has finished. */
bool node_scrub_holds_writes(const struct node *n);
void node_found_damage(struct node *n, const char *where, const char *what); /* any thread: stops the node */

#endif /* NODE_DISK_INTERNAL_H */
