/* Counts over all partitions, for cluster:survey. A replica that is being moved counts at its target.
 *
 * Each topic is reduced to a summary. A view with a cache keeps the summaries, so its next survey reads only the
 * topics that have changed. Up to SURVEY_EXACT_PARTITIONS, the result is the same with and without a cache. Above that,
 * a change of a reported load may take SURVEY_LOAD_MS to show, and with many topics a multiple of that. */
#ifndef CONTROL_VIEW_SURVEY_H
#define CONTROL_VIEW_SURVEY_H

#include "control/view/view.h"

#define SURVEY_SAMPLE_MAX 1000
#define SURVEY_EXACT_PARTITIONS 2000
#define SURVEY_LOAD_MS 10000
#define SURVEY_LOAD_FACTOR_MAX 6
#define SURVEY_NO_SITE 0
#define SURVEY_BARRED_SITES 32 /* sites with a higher number are never reported as barred */

enum survey_kind {
	SURVEY_CROWDED,
	SURVEY_MISPLACED,
	SURVEY_LACKING,
	SURVEY_DISPLACED,
	SURVEY_SKEWED,
	SURVEY_SHARED,
	SURVEY_SKEWED_LEADER,
	SURVEY_KINDS
};

/* What one member holds, of one topic or of all. */
struct survey_holding {
	double load, lightest; /* the sum and the minimum over its reported partitions */
	double bytes;          /* the sum of their reported sizes, whatever the metric */
	uint32_t unreported, replicas;
	uint32_t open_sites; /* bit N-1: some replica could move to site N without reducing site diversity */
	uint32_t member;
};

struct survey_member {
	struct str id, pool_name;
	uint32_t site, pool;  /* numbered from 1 */
	double weight;        /* 0 if the member is not eligible */
	double leader_weight; /* the same for leaderships */
};

struct survey_query {
	struct str metric, label;
	bool with_history;
	bool with_shared;  /* List the partitions with two replicas in a site; they are always counted. */
	bool with_leaders; /* the same for SURVEY_SKEWED_LEADER */
	uint32_t skew;     /* A member is skewed from this many partitions of a topic above its share, */
	double skew_ratio; /* if it also has this multiple of its share. */
	const struct survey_member *members;
	size_t count;
	uint32_t site_count, pool_count;
};

struct survey_finding {
	enum survey_kind kind;
	uint32_t partition;
	uint32_t from, to; /* members, for SURVEY_SKEWED */
};

struct survey_sample {
	struct survey_item {
		struct str topic;
		struct survey_finding finding;
	} * items;
	size_t total;
};

struct survey_result {
	struct survey_holding *members; /* in the order of the query */
	struct survey_sample found[SURVEY_KINDS];
	uint64_t partitions, reported, sized;
	uint64_t partitions_read, loads_read; /* by this survey: from the store, and from the reports alone */
	double reported_sum, sized_sum;       /* of the metric, and of the sizes */
	int64_t moved_at;
};

/* Zeroed when empty, except for the first two fields. It must see the states of one store, in order within each term.
 */
struct survey_cache {
	const struct fsm *fsm; /* whose list of changes it follows; NULL: each survey compares all topics */
	bool is_exact;         /* At any size, the result is the same as without a cache. */
	struct survey_bucket *buckets;
	size_t bucket_count; /* a power of two */
	uint64_t query_hash, weights_hash;
	raft_index index;            /* Changes up to here are included. */
	struct survey_result totals; /* without samples */
	uint64_t topics, changes;    /* summaries; those replaced since the totals were counted afresh */
	int64_t recounted_ms;
	uint64_t checked;       /* modulo bucket_count, the next bucket to check for new load */
	uint64_t first_reports; /* fsm_reports_count_first, when all buckets were last checked */
};

/* The slice of the topics that has this hash of a name. `slices` is below 2^32. */
static inline uint64_t survey_slice_of(uint64_t hash, uint64_t slices)
{
	return (hash >> 32) * slices >> 32;
}

void survey_cache_clear(struct survey_cache *cache);

/* The result lives in the view's scratch arena. */
MUST_CHECK int survey_run(const struct cluster_view *v, const struct survey_query *q, struct survey_result *out);

/* Append the names (struct str, sorted) of the slice's topics in which the member may have a partition. They are valid
 * until the next survey. False: the cache is not at the view's index. */
bool survey_list_topics(const struct cluster_view *v, struct str member, uint64_t slice, uint64_t slices,
                        struct buf *names);

#endif /* CONTROL_VIEW_SURVEY_H */
