/* node/node_internal.h - what the files of node/ share. docs/contributing/architecture.md describes the threads.
 *
 * Everything in struct node belongs to the consensus thread unless it stands in struct node_log_side (log thread),
 * struct node_apply_side (apply thread) or is atomic. What crosses a thread crosses in a queue and changes its owner.
 */
#ifndef NODE_NODE_INTERNAL_H
#define NODE_NODE_INTERNAL_H

#include "base/arena.h"
#include "base/log.h"
#include "base/rand.h"
#include "fsm/formats.h"
#include "fsm/fsm.h"
#include "model/entry.h"
#include "model/rules.h"
#include "node/boot/lineage.h"
#include "node/boot/marker.h"
#include "node/boot/rival.h"
#include "node/clock.h"
#include "node/cluster_internal.h"
#include "node/disk_internal.h"
#include "node/gossip.h"
#include "node/heartbeats.h"
#include "node/integrity/integrity.h"
#include "node/membership/identity.h"
#include "node/node.h"
#include "node/peers_internal.h"
#include "node/reach.h"
#include "node/snapshot/compaction.h"
#include "node/snapshot_internal.h"
#include "node/wire.h"

#define NODE_QUEUE_SLOTS 4096 /* proposals and reads waiting for the consensus thread; one more is refused */
/* Overload waits before the log, where what is urgent overtakes it: with so many entries not yet applied only that is
 * appended. Far more than a sync and a transaction take at once, so that nothing is lost by it. */
#define NODE_IN_HAND_MAX 1024
#define NODE_WINDOW_BYTES (256u << 10) /* The same limit by size: at most two such windows are not yet applied. */
#define NODE_PARTITION_BYTES 64        /* what changing one partition counts toward a window */
#define NODE_TURN_WAIT_MS 2000         /* who waited so long to be appended is refused: the rest comes sooner */
#define NODE_ASK_SLOTS 64              /* transfers; changes of the configuration */
#define NODE_WATCHERS_MAX 72           /* 64 HTTP threads and the control lanes */
#define NODE_LISTENERS_MAX 4
#define NODE_CONTACT_MAX_MS 5000   /* older contact with the leader proves nothing */
#define NODE_REGISTER_RETRY_MS 250 /* until the first success */
#define NODE_NAG_MS 10000          /* between two log lines about a start that waits */
#define NODE_QUIET_MS 60000        /* between two log lines about one kind of bad frame */

/* ---- proposals (propose.c) ---- */

struct node_pending {
	raft_index index;
	uint64_t since_ns;
	struct node_reply_to reply;
	bool is_urgent;
};

/* Proposals in the log and not yet handed to apply, by ascending index. Those that share an entry repeat it. */
struct node_pending_ring {
	struct node_pending *slots;
	size_t cap; /* power of two */
	size_t head, count;
	size_t ordinary; /* how many of them are not urgent */
};

void node_answer(const struct node_reply_to *to, int code, raft_index index, uint64_t detail); /* any thread */
/* Appends an entry ahead of the queues, and takes `slab`. The caller gets no result. */
void node_propose_at_once(struct node *n, struct slab *slab, unsigned type);
uint64_t node_propose_drain(struct node *n);                          /* returns the next deadline */
bool node_propose_has_more(const struct node *n);                     /* that may be taken now */
void node_pending_take(struct node *n, struct node_apply_item *item); /* fills in the replies for its entry */
void node_pending_fail(struct node *n);                               /* all: outcome unknown */
void node_propose_refuse(struct node *n, int code);                   /* all that queued */

/* ---- reads (certain.c) ---- */

#define NODE_READ_ROUNDS_MAX 4 /* read rounds under way; later readers gather for the next */

struct node_read_round {
	uint64_t ctx; /* 0 = free */
	struct node_reply_to *readers;
	size_t count, cap;
};

struct node_reads {
	struct node_read_round rounds[NODE_READ_ROUNDS_MAX];
	struct node_read_round gathering; /* ctx unused */
	uint64_t last_ctx;
};

enum node_start_state { NODE_START_WAITS, NODE_START_LATE, NODE_START_RECONCILED };

struct node_start {
	_Atomic uint32_t state; /* enum node_start_state; only grows */
	uint64_t until_ms;      /* creates wait no longer; 0 = not yet set */
	raft_term term;         /* in which `goal` was seen */
	raft_index goal;        /* applied: reconciled; 0 = no leader was heard yet */
};

uint64_t node_start_turn(struct node *n); /* behind node_status_publish; returns the next deadline */
void node_read_drain(struct node *n);
void node_read_begin(struct node *n); /* the gathered readers become a round, if one is free */
void node_read_done(struct node *n, const struct raft_read_done *d);
void node_read_refuse(struct node *n, int code);
void node_read_fini(struct node *n);

/* ---- status (status.c) ---- */

#define NODE_STATUS_WORDS ((sizeof(struct node_status) + 7) / 8)

/* Two copies; the writer fills the one that is not shown. A reader keeps its copy if the writer has not begun the
 * publication after next meanwhile. Words are atomic, so the race is a defined one. */
struct node_status_board {
	_Atomic uint64_t begun;   /* publication being written */
	_Atomic uint64_t version; /* newest that is whole; its copy is cells[version % 2] */
	_Atomic uint64_t cells[2][NODE_STATUS_WORDS];
	_Atomic bool leader;
	_Atomic raft_term term;
	_Atomic uint64_t contact_ms;
	_Atomic uint64_t fresh_ms; /* the durable log holds all that the leader had committed at this time */
	raft_index fresh_goal;     /* consensus thread: the leader's commit index at fresh_goal_ms */
	uint64_t fresh_goal_ms;
};

void node_status_publish(struct node *n);
/* As node_self_hello, of now: consensus thread. */
void node_fill_hello(const struct node *n, struct net_hello *out);

/* ---- stop (stop.c) ---- */

struct node_stop {
	_Atomic bool asked;
	_Atomic bool drained;
	uint64_t begun_ms;   /* 0 = not begun */
	bool has_waited;     /* for the other voters to link up */
	uint64_t give_up_ms; /* of the handover; 0 = not begun */
	uint64_t next_try_ms;
};

uint64_t node_stop_turn(struct node *n); /* returns the next deadline */

/* ---- handing over (transfer.c) ---- */

struct node_ask {
	char to[RAFT_NAME_MAX + 1];
	bool dry_run;
	struct node_reply_to reply;
};

struct node_transfer {
	bool open; /* one is under way, and `reply` waits for its end */
	struct node_reply_to reply;
	raft_term term;
	uint64_t deadline_ms;
};

uint64_t node_transfer_turn(struct node *n); /* returns the next deadline */

/* ---- the node ---- */

struct node_listener {
	void (*fn)(void *arg, raft_term term);
	void *arg;
};

struct node {
	struct node_options o; /* strings in `memory` */
	struct arena memory;
	struct str_map tags;       /* of the options */
	_Atomic uint64_t policies; /* digest of this server's policy files; 0 = there are none */
	struct {
		struct str_pair items[LABELS_MAX + 1];
		char policies[HEX64_SIZE];
	} own_tags; /* consensus thread: what the record says, with that digest */
	struct node_dir dir;
	struct node_identity self;
	bool opened; /* node_open succeeded */
	struct pool *pool;
	struct net_peers *net; /* NULL before node_attach_net */
	struct wal *wal;
	struct fsm *fsm;
	struct wake wake, log_wake, apply_wake;

	/* consensus thread */
	struct raft *raft;
	struct raft_conf conf; /* in force; count 0 = none */
	struct raft_view view; /* as of the last node_look */
	uint64_t now;          /* of this turn, monotonic ms */
	uint64_t raft_deadline;
	raft_term office; /* term in which this node leads, as the listeners were told; 0 = does not */
	uint64_t office_since;
	bool has_leader;         /* as the hello says */
	raft_index applied_told; /* to raft */
	struct node_apply_overdue apply_overdue;
	struct node_clock clock;
	struct node_log_feed log_feed;
	struct node_pending_ring pending;
	struct node_shared shared;
	struct node_heartbeat_count heartbeats;
	struct node_reads reads;
	struct node_start start;
	struct node_transfer transfer;
	struct node_link links[NODE_LINKS_MAX];
	size_t link_count;
	struct node_inbox inbox;
	struct node_bootstrap boot;
	struct node_lineage lineage;
	struct node_rival rival;
	struct node_registration registration;
	struct node_membership membership;
	struct node_join join;
	struct node_identity_guard guard;
	struct node_reports *reports; /* NULL = none yet */
	struct node_migration migration;
	enum fsm_format gate_format; /* of the state, when the gate last counted */
	uint32_t cluster_min_type;
	struct node_blocker blockers[NODE_BLOCKERS_MAX];
	size_t blocker_count;
	uint64_t types_used[4]; /* since start, a bit for each entry type: their first use was said */
	_Atomic uint64_t held_back_ms[UINT8_MAX + 1]; /* by entry type: when it was last said; any thread */
	struct wire_out wire;
	struct arena scratch; /* of one frame */
	struct entry_builder builder;
	struct node_sync_job sync;
	char stopped[256];                 /* why; "" = it did not */
	struct node_status status;         /* the next publication */
	uint64_t shown[NODE_STATUS_WORDS]; /* the last one */
	struct log_limit image_limit;
	struct node_listener listeners[NODE_LISTENERS_MAX];
	size_t listener_count;
	size_t fetches; /* jobs under way */
	struct node_snapshot_side snap;
	struct node_install install;
	struct node_compaction compaction;
	struct node_room_side room;
	struct node_scrub scrub;
	struct node_integrity integrity;

	/* between threads */
	struct queue *proposals, *urgent;           /* struct node_proposal -> consensus */
	struct queue *readers;                      /* struct node_reply_to -> consensus */
	struct queue *asks;                         /* struct node_ask -> consensus */
	struct queue *changes;                      /* struct node_change * -> consensus */
	struct queue *log_in;                       /* struct node_log_batch * -> log */
	struct queue *log_out;                      /* the same -> consensus */
	struct queue *apply_in;                     /* struct node_apply_batch * -> apply */
	struct queue *fetched;                      /* struct node_fetch * -> consensus */
	struct queue *own_done;                     /* struct node_completion of registrations -> consensus */
	struct queue *snapshot_asks;                /* struct node_reply_to -> consensus */
	struct queue *chunks;                       /* struct node_send * -> consensus */
	_Atomic raft_index compact_upto;            /* the log thread may remove what is at or below */
	_Atomic(struct node_reports *) new_reports; /* apply -> consensus; taken by exchange */
	_Atomic bool ran_without_brokers;           /* See node_vacates_for_brokers. */
	_Atomic uint64_t apply_due_ms;              /* apply wants a turn at this time; 0 = when something comes */
	struct node_stages stages;                  /* queue, replicate: consensus thread; fsync: log; apply: apply */
	_Atomic uint64_t apply_errors;
	_Atomic bool apply_stalled;
	_Atomic uint64_t undecodable; /* entries consumed that do not decode */
	_Atomic bool apply_failed;    /* apply_reason is written and stays */
	char apply_reason[256];
	_Atomic bool log_failed; /* likewise */
	char log_reason[256];
	_Atomic bool is_behind; /* The last ordinary proposal was refused, because it had waited too long. */
	_Atomic bool sync_failed;
	char sync_reason[256];
	struct node_stop stop;
	struct node_gossip gossip;
	struct node_reach reach;
	struct node_status_board board;
	size_t window_bytes;       /* appended since window_ends[1]; consensus thread */
	raft_index window_ends[2]; /* of the last two full windows, the older first */
	struct node_watcher *watchers[NODE_WATCHERS_MAX];
	size_t watcher_count; /* fixed before the threads start */
	struct node_segment_job segment;

	struct node_log_side log;     /* log thread */
	struct node_apply_side apply; /* apply thread */
};

/* A JSON object of strings; what it gives points into `text` and `a`. */
MUST_CHECK int node_tags_parse(struct str text, struct arena *a, struct str_map *out, struct err *e);

void node_look(struct node *n);      /* refreshes n->view and reacts to what changed in it */
void node_announce(struct node *n);  /* tells net what the hello says from now on */
void node_carry_out(struct node *n); /* ready.c: runs raft_ready dry */
void node_mark_stopped(struct node *n, const char *why);
static inline bool node_is_configured(const struct node *n)
{
	return n->conf.count > 0;
}
static inline uint64_t node_sooner(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

#endif /* NODE_NODE_INTERNAL_H */
