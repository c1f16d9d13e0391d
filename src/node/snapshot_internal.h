/* node/snapshot_internal.h - the part of node_internal.h about images: taking, sending, installing.
 */
#ifndef NODE_SNAPSHOT_INTERNAL_H
#define NODE_SNAPSHOT_INTERNAL_H

#include "base/pool.h"
#include "base/slab.h"
#include "node/node.h"
#include "node/snapshot/files.h"
#include "raft/raft.h"

struct node; /* node_internal.h, as the next */
struct node_found;

/* ---- snapshots (snapshot_take.c, snapshot_send.c, snapshot_install.c) ---- */

#define NODE_SNAPSHOT_ASKS 64         /* who waits for one to be taken */
#define NODE_CHUNK_BYTES (128u << 10) /* of an image on its way: a few heartbeats behind it must not wait for long */
#define NODE_SEND_SLOTS 64            /* above one per server */
#define NODE_PRUNE_MAX 16             /* files removed by one job */

struct node_reply_list {
	struct node_reply_to v[NODE_SNAPSHOT_ASKS];
	size_t count;
};

void node_replies_take(struct node_reply_list *l, struct queue *from);
void node_replies_answer(struct node_reply_list *l, int code, raft_index index, uint64_t bytes);

/* Consensus' while not `busy`, the job's while it is. */
struct node_take {
	struct job job;
	struct node *node;
	bool running; /* consensus': begun, and its end not yet taken note of */
	_Atomic bool busy;
	uint64_t begun_ms, ended_ms;
	int status;
	struct err why;
	struct snapfile_info info;
};

struct node_prune {
	struct job job;
	struct node *node;
	_Atomic bool busy;
	size_t count;
	struct snapfile victims[NODE_PRUNE_MAX];
};

/* Consensus thread. */
struct node_snapshot_side {
	struct snapfiles files;
	raft_index counted_from; /* entries behind it make the next one due */
	raft_index trimmed_to;   /* older snapshots are deleted, however many should be kept */
	uint64_t next_look_ms;
	bool look_due;
	bool wanted; /* however few entries there are: no good file is there */
	struct node_take take;
	struct node_prune prune;
	struct node_reply_list asking;  /* for the next one */
	struct node_reply_list waiting; /* for the one being taken */
	struct node_snapshots shown;
	size_t sends;                  /* chunks being read */
	_Atomic uint32_t open_backups; /* any thread; see snapshot/backup.h */
	/* Any thread. The status adds these to `shown`, whose own counters a compaction relies on. */
	_Atomic uint64_t backups_written, backup_failures;
};

/* A chunk on its way to a peer: consensus makes it, the pool reads it, consensus sends and frees it. */
struct node_send {
	struct job job;
	struct node *node;
	node_id peer;
	bool verified; /* every byte of the file was read */
	int status;
	struct slab *slab;
	struct raft_msg msg;
	struct raft_conf conf; /* what msg.conf points to */
};

enum node_install_phase { NODE_INSTALL_IDLE, NODE_INSTALL_WRITING, NODE_INSTALL_SWITCHING, NODE_INSTALL_DONE };

/* Whose it is says the phase: consensus', the pool's, apply's, consensus'. */
struct node_install {
	struct job job;
	struct node *node;
	_Atomic int phase;        /* enum node_install_phase */
	bool incoming;            /* consensus': an image is coming in */
	uint64_t touched_ms;      /* consensus': of the last chunk */
	struct raft_install held; /* consensus': a chunk that waits until an older image is thrown away; owns a count */
	raft_index index;
	raft_term term;
	uint64_t cluster_id;
	uint64_t offset, size; /* bytes */
	const uint8_t *data;
	size_t data_len;
	struct slab *slab; /* one count */
	bool last;
	int fd; /* of fsm.restore; -1 = none */
	int status;
	struct err why;
	bool published; /* it counts as a snapshot, whatever becomes of the switch */
	unsigned tries;
	uint64_t next_try_ms;
	struct snapfile_info info; /* once all of it is there */
};

void node_snapshot_defaults(struct node_options *o);
void node_snapshot_open(struct node *n, const struct node_found *f);
void node_snapshot_drain(struct node *n);
uint64_t node_snapshot_turn(struct node *n); /* after raft's effects: looks at its view; returns the next deadline */
void node_snapshot_want(struct node *n);     /* one now */
void node_snapshot_note(struct node *n, const struct snapfile_info *info); /* a file is there */
void node_snapshot_show(struct node *n);
void node_snapshot_refuse(struct node *n, int code);                        /* all that ask */
void node_snapshot_temp(const struct node *n, char out[SNAPFILE_PATH_MAX]); /* a new name; any thread */
/* Deletes the snapshots and log segments that the newest snapshot replaces, if it is verified. Call it in each turn
 * until it returns true. */
bool node_snapshot_trim(struct node *n);
/* Makes a finished file of the state as it is. The cluster id of `info` is the caller's, the rest is read back from the
 * image. Not synced. Pool, or nobody else uses the node. */
MUST_CHECK int node_snapshot_write(struct node *n, const char *temp, struct snapfile_info *info, struct err *e);

void node_send_start(struct node *n, const struct raft_snapshot_read *ask);
void node_send_drain(struct node *n);
void node_send_discard(struct node *n);

void node_install_chunk(struct node *n, const struct raft_install *chunk);
void node_install_drain(struct node *n);
uint64_t node_install_turn(struct node *n); /* returns the next deadline */
void node_install_discard(struct node *n);
bool node_install_is_busy(const struct node *n);
bool node_install_is_switching(const struct node *n); /* the last chunk is in hand */
bool node_install_may_switch(const struct node *n);   /* apply thread, and the next two */
uint64_t node_install_switch(struct node *n, uint64_t now_ms);
void node_install_refuse(struct node *n);

#endif /* NODE_SNAPSHOT_INTERNAL_H */
