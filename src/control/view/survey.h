/* Counts over all partitions, for cluster:survey. A replica that is being moved counts at its target.
 *
 * Each topic is reduced to a summary. A view with a cache keeps the summaries, so its next survey reads only the
 * partitions of topics that have changed. The result is the same with and without a cache. */
#ifndef CONTROL_VIEW_SURVEY_H
#define CONTROL_VIEW_SURVEY_H

#include "control/view/view.h"

#define SURVEY_SAMPLE_MAX 1000
#define SURVEY_NO_SITE 0
#define SURVEY_BARRED_SITES 32 /* sites with a higher number are never reported as barred */

enum survey_kind { SURVEY_CROWDED, SURVEY_MISPLACED, SURVEY_LACKING, SURVEY_DISPLACED, SURVEY_SKEWED, SURVEY_KINDS };

/* What one member holds, of one topic or of all. */
struct survey_holding {
	double load, lightest; /* the sum and the minimum over its reported partitions */
	uint32_t unreported, replicas;
	uint32_t open_sites; /* bit N-1: some replica could move to site N without reducing site diversity */
	uint32_t member;
};

struct survey_member {
	struct str id, pool_name;
	uint32_t site, pool; /* numbered from 1 */
	double weight;       /* 0 if the member is not eligible */
};

struct survey_query {
	struct str metric, label;
	bool with_history;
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
	uint64_t partitions, partitions_read, reported;
	double reported_sum;
	int64_t moved_at;
};

/* Zeroed when empty. It must see the states of one store, in order within each term. */
struct survey_cache {
	struct topic_summary *first; /* in order of name */
};

void survey_cache_clear(struct survey_cache *cache);

/* The result lives in the view's scratch arena. */
MUST_CHECK int survey_run(const struct cluster_view *v, const struct survey_query *q, struct survey_result *out);

#endif /* CONTROL_VIEW_SURVEY_H */
