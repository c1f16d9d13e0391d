/* control/lane/decisions.h - what policies decided on this leader, and what became of it.
 *
 * The newest DECISIONS_MAX are kept in memory, as long as they need no more than DECISIONS_BYTES; each leader has its
 * own, and the log has what was carried out. A run that found nothing to do and says the same as the one before it is
 * counted there. What a policy saw is kept of a sample, and of the newest: writing down a whole cluster costs more than
 * most decisions.
 * Thread: any; a draft belongs to its lane.
 */
#ifndef CONTROL_LANE_DECISIONS_H
#define CONTROL_LANE_DECISIONS_H

#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "codec/field.h"
#include "control/policy/policy.h"
#include "control/view/view.h"
#include "control/view/view_outcome.h"
#include "service/hooks.h"

#define DECISIONS_MAX 10000
#define DECISIONS_BYTES (40u << 20)
#define DECISIONS_SAW_BYTES (2u << 20) /* beside these: what they saw, compressed */
#define DECISION_LOG_MAX 4096          /* bytes kept of one */
#define DECISION_INTENTS_MAX 1000      /* shown of one; more are only counted */

/* DECISION_WAIT proposes nothing: it keeps the reason for a partition that placement left out. */
enum decision_verb {
	DECISION_TO,
	DECISION_OWNER, /* the move of an unreplicated partition, whose owner the policy does not name */
	DECISION_ABORT,
	DECISION_LEADER,
	DECISION_DEAD,
	DECISION_REMOVE,
	DECISION_WAIT,
	DECISION_MEASURE
};

/* One intent; of a member alone `topic` is empty. */
struct decision_intent {
	enum decision_verb verb;
	struct str topic;
	int64_t partition;
	struct str member;        /* to whom, who leads, who is dead or goes */
	struct str from;          /* who has a copy less by it; for DECISION_MEASURE, the name of the measure */
	struct str_list replicas; /* all copies, where there are several */
	struct str reason;
	const char *code; /* static: why the core refused it; NULL: it is to be proposed */
	struct str rule;  /* of the liveness policy */
	enum move_cause cause;
};

struct reviews;

/* A decision while it is made. Zero it, fill it, hand it to decisions_add; everything is borrowed for that call. */
struct decision_draft {
	enum policy_kind kind;
	const char *trigger; /* static: "request", "change", "timer" */
	uint64_t began_ns;   /* monotonic */
	struct policy_origin by;
	struct str topic; /* that it is about; "" = the cluster */
	struct str reason;
	struct view_outcome outcome; /* of a rebalance */
	struct str leader;           /* of the partition that a failover's `reason` is about */
	struct str logs;             /* lines that the policy wrote */
	const struct decision_intent *items;
	size_t count;
	const struct cluster_view *view;
	const struct reviews *reviews; /* of the liveness policy; else NULL */
	/* Writes the arguments that the policy was called with as elements of an array: see lua/spec/README.md.
	 */
	void (*put_calls)(const void *arg, struct json_writer *w);
	const void *arg;
};

struct decisions;
struct decisions *decisions_new(size_t saw_bytes);
void decisions_free(struct decisions *d); /* accepts NULL */

/* Its number, for decisions_settle; 0: nothing new was said. */
uint64_t decisions_add(struct decisions *d, const struct decision_draft *f);
/* What became of `count` intents that the core did not refuse, from the `first` of those on. `code` NULL: none. */
void decisions_settle(struct decisions *d, uint64_t number, size_t first, size_t count, enum svc_intent_outcome outcome,
                      const char *code, raft_index index);

/* A term begins: what nobody answered of those before is dropped, since its answer may have come for a lane that had
 * heard of the end already. */
void decisions_begin_term(struct decisions *d, raft_term term);

/* GET /v1/decisions: appends the next elements of the array, and advances the cursor. */
void decisions_list(struct decisions *d, const struct svc_decision_query *q, struct svc_list_cursor *cursor,
                    struct buf *out);
/* One with what it saw. False: it is not kept. */
bool decisions_get(struct decisions *d, struct str id, struct json_writer *w);
/* The newest that says something of a partition (or of the topic, or of the whole cluster); with `applied`, the one
 * that made the change of that index. False: there is none. */
bool decisions_find_latest(struct decisions *d, enum policy_kind kind, struct svc_decision_search *search,
                           uint32_t partition, raft_index applied, struct svc_last_word *out);

#endif /* CONTROL_LANE_DECISIONS_H */
