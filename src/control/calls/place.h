/* control/calls/place.h - asks the placement policy for owners and lets nothing unsafe through.
 *
 * Thread: that of the caller's policy set and view.
 */
#ifndef CONTROL_CALLS_PLACE_H
#define CONTROL_CALLS_PLACE_H

#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "codec/field.h"
#include "control/calls/allowed.h"
#include "control/view/view.h"

struct place_request {
	struct str topic_json;      /* the topic as a GET shows it, stored or to be stored */
	const uint32_t *partitions; /* without an owner, ascending */
	size_t count;
	uint32_t replicas;       /* copies that each shall have; 1 = an owner alone */
	const struct str *avoid; /* members refused a moment ago */
	size_t avoid_count;
};

/* Everything is in the caller's arena. */
struct place_result {
	struct str_list *owners; /* per partition: its owner, or its leader and other replicas; empty if it waits */
	struct str *reasons;     /* per partition, from the policy */
	struct str summary;      /* the policy's reason for all partitions; p NULL if it gave a table */
	size_t placed;           /* partitions with an owner */
	struct allowed_target *refusals; /* members that the policy named and that were refused */
	size_t refused;
	bool over_budget;                          /* `allowed` was */
	char reason[POLICY_RESULT_REASON_MAX + 1]; /* the policy's, or that of the last refusal */
};

/* May a partition be placed on this member? NULL when it may, else why not. */
struct place_refusal {
	const char *code; /* stable word */
	const char *text; /* goes behind the member's id */
};
const struct place_refusal *place_refusal(const struct fsm_members *members, struct str id);

/* Is there a member that may be given partitions and that `seen` does not hold? `seen` becomes those of `m`. */
bool place_receivers_grew(struct buf *seen, const struct fsm_members *m);

/* Lists the partitions that wait for an owner. `out` has space for all partitions of the topic. */
size_t place_list_unplaced(struct store_txn *txn, const struct fsm_topic *t, uint32_t *out);

/* `view` has no sandbox yet; results live in `a`. ERR_INVALID when no policy in force answered. */
MUST_CHECK int place_call(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                          const struct place_request *q, struct arena *a, struct place_result *out,
                          struct sandbox_fault *fault);

#endif /* CONTROL_CALLS_PLACE_H */
