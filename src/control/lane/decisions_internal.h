/* How decisions are kept in memory. decisions.c records and lists them, and decision_index.c searches them by topic.
 * Thread: any that holds the lock. */
#ifndef CONTROL_LANE_DECISIONS_INTERNAL_H
#define CONTROL_LANE_DECISIONS_INTERNAL_H

#include <pthread.h>

#include "control/lane/decisions.h"

enum outcome { PENDING, APPLIED, REFUSED, DROPPED };

/* Small, since there are tens of thousands. Texts are given by where they begin in the decision's memory. */
struct kept_intent {
	uint32_t topic, member, from, reason;
	uint32_t rule;                    /* 0 if it has none */
	uint32_t replicas, replica_count; /* where the list of their places begins */
	int64_t partition;
	uint8_t verb, outcome;
	bool by_core;     /* refused before anything was proposed */
	const char *code; /* static */
	raft_index index;
};

struct decision {
	uint64_t number; /* 0 = the place is free */
	uint64_t at_ms;
	raft_index index;
	raft_term term;
	uint64_t version; /* of a pushed policy; else 0 */
	const char *trigger;
	struct kept_intent *items;             /* they begin the memory of all texts */
	void *saw;                             /* JSON, compressed; NULL: not kept */
	uint32_t saw_bytes, bytes;             /* of these two */
	uint32_t topic, reason, summary, logs; /* as those of an intent */
	uint32_t leader;
	uint32_t count, left_out;
	uint32_t duration_us, repeated;
	uint8_t kind, source;
};

struct decisions {
	pthread_mutex_t lock;
	struct decision ring[DECISIONS_MAX]; /* number n at n % DECISIONS_MAX */
	uint64_t oldest, next;               /* numbers */
	size_t bytes;
	uint64_t oldest_saw; /* those before it have nothing of what they saw */
	size_t saw_bytes, saw_max;
	uint64_t newest[POLICY_KIND_COUNT]; /* the newest of each kind, which a repetition updates */
	double tokens;                      /* views that may be written now */
	uint64_t refilled_ms;
};

/* Returns NULL if the decision is not kept. */
static inline struct decision *decision_at(struct decisions *d, uint64_t number)
{
	struct decision *x = &d->ring[number % DECISIONS_MAX];
	return number && x->number == number ? x : NULL;
}

static inline struct str text_at(const struct decision *x, uint32_t at)
{
	return str_of((const char *)x->items + at);
}

#endif /* CONTROL_LANE_DECISIONS_INTERNAL_H */
