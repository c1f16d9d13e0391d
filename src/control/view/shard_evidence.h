/* control/view/shard_evidence.h - what the liveness policy sees of the failures in one group of workers. */
#ifndef CONTROL_VIEW_SHARD_EVIDENCE_H
#define CONTROL_VIEW_SHARD_EVIDENCE_H

#include "control/view/view_scope.h"
#include "fsm/workers/failures.h"

struct shard_case {
	struct fsm_place at;
	struct fsm_shard_history history;
	struct fsm_failure last;
	struct blame_verdict verdict; /* the new one */
	uint32_t excused;             /* as in struct cmd_shard_verdict */
};

struct worker_case {
	struct str id;
	struct fsm_worker_history history;
	struct blame_verdict verdict; /* the new one */
};

struct shard_evidence {
	struct shard_case *shards; /* Those that have failed recently, or have a verdict. */
	size_t shard_count;
	struct worker_case *workers; /* by row of the scope */
	size_t worker_count;
	struct str json; /* A liveness.Group. Empty if there is nothing to decide, or too much for one call. */
};

/* Does this worker alone make its group worth a review? It has a verdict, or a recent error. */
bool shard_evidence_concerns_worker(const struct cluster_view *v, const struct fsm_worker_history *h);
/* Lists the shards of all groups that belong in the evidence, in the arena. */
struct shard_case *shard_evidence_list(const struct cluster_view *v, struct arena *arena, size_t *count);
/* Takes from that list what concerns the scope that the view shows. */
struct shard_evidence shard_evidence_of(const struct cluster_view *v, const struct shard_case *all, size_t count,
                                        struct arena *arena);

#endif /* CONTROL_VIEW_SHARD_EVIDENCE_H */
