/* The `workers` scenario: model workers follow docs/reference/workers.md, and use all the time that it allows them. */
#ifndef SIM_WORKERS_WORKERS_H
#define SIM_WORKERS_WORKERS_H

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "model/workers.h"
#include "store/store.h"
#include "tests/sim/sim.h"

#define MS UINT64_C(1000)
#define SECOND (1000 * MS)
#define WORKERS_MAX 200 /* registrations in one run */
#define TOPICS 2
#define SHARDS_MAX 6
#define LATE_MAX_US (3 * SECOND)

struct held_shard {
	uint64_t token;
	uint64_t count;                      /* of the topic's shards, as the last response listed it */
	uint64_t deadline_us;                /* of its lease */
	uint64_t stops_us;                   /* When its work will have stopped, or 0 if it was not asked to. */
	uint64_t runs_us;                    /* When its start will have ended. */
	enum shard_state state, shown_state; /* as it is, and as the last response showed it */
	bool is_listed, is_released, has_failed;
};

struct warmup {
	uint64_t move_id, ends_us;
	bool is_listed, is_known; /* to veena, as the last response showed */
	bool fails, has_ended;
};

/* One registration. Once it has ended its leases still count, because veena cannot tell it from a frozen process. */
struct worker {
	char id[64], session[100];
	int topics; /* It serves the first so many. */
	int name;
	bool has_ended, is_leaving, is_ready;
	bool reports_states, accepts_states, accepts_warming;
	unsigned warm_limit;       /* 0 if it has no warm-up */
	raft_index declared_index; /* veena has known of its warm-up since this entry, or else it is 0. */
	struct warmup warmups[TOPICS][SHARDS_MAX];
	int heartbeats_in_servers;
	raft_index heard_index;    /* What had been applied when a server last finished one of its heartbeats. */
	uint64_t version, request; /* It waits for the response to this request, or for none if that is 0. */
	uint64_t next_us, frozen_until_us, cut_until_us;
	struct held_shard shards[TOPICS][SHARDS_MAX];
};

extern struct crew {
	struct worker workers[WORKERS_MAX];
	int count;
	uint64_t late_one_in, loss_one_in, timeline;
	bool releases_with_errors;
	raft_index applied;                  /* the highest on any server */
	uint64_t tokens[TOPICS][SHARDS_MAX]; /* the highest that was held under a valid lease */
	uint64_t counts[TOPICS][SHARDS_MAX]; /* the number of shards under that token */
	const struct worker *owners[TOPICS][SHARDS_MAX];
	struct arena arena;
} crew;

extern const char *const worker_topics[TOPICS];

void worker_start(int topics);
bool worker_holds(const struct worker *k, int topic, int shard);
/* warmups.c. The first takes the list of a response. The second appends the fields of a heartbeat, and returns true if
 * a warm-up has just ended. The third is for a shard that its owner must release for a move to this worker. */
void warmups_take(struct worker *k, struct str body);
bool warmups_report(struct worker *k, struct buf *body);
void warmups_check_release(struct store_txn *txn, const struct worker *target, struct str item, raft_index move_id);
/* growth.c. Call it before a worker takes a shard under a valid lease. */
void growth_check_grant(const struct worker *k, int topic, int shard, uint64_t token, uint64_t count);
void growth_check_routes(struct store_txn *txn);
/* A request of the operator, whose response is only traced. `topic` and `k` may be -1 and NULL. */
void worker_operate(enum svc_op op, int topic, int shard, const struct worker *k, const char *body);

#endif /* SIM_WORKERS_WORKERS_H */
