/* Reduce one topic to what a survey needs of it. Only the files of the survey include this. */
#ifndef CONTROL_VIEW_SUMMARY_H
#define CONTROL_VIEW_SUMMARY_H

#include <math.h>

#include "control/view/survey.h"

#define SUMMARY_FILTER_WORDS 2

/* One allocation: the findings, the holders and the name follow the holdings. */
struct topic_summary {
	struct topic_summary *next; /* in its bucket of the cache */
	uint64_t name_hash;
	uint64_t filter[SUMMARY_FILTER_WORDS]; /* has summary_filter_bit of each member that a partition names */
	struct str name;
	uint64_t stamp; /* a hash of the stored state that it was computed from */
	uint64_t topic_key, reports_version;
	int64_t valid_until_ms; /* when the first of its reports expires */
	int64_t moved_at;
	double reported_sum, sized_sum;
	uint32_t partitions, reported, sized, holding_count, finding_count;
	bool uses_weights; /* A member has enough of its replicas for it to be skewed. */
	bool is_seen;      /* scratch of the cache */
	const struct survey_finding *findings;
	const uint32_t *holders; /* per partition, their number and then their positions in `holdings` */
	struct survey_holding holdings[];
};

static inline unsigned summary_filter_bit(uint64_t member_hash)
{
	return (unsigned)(member_hash >> 32) % (64 * SUMMARY_FILTER_WORDS);
}

static inline struct survey_holding summary_empty_holding(size_t member)
{
	return (struct survey_holding){ .member = (uint32_t)member, .lightest = INFINITY };
}

struct summarizer;

/* Lives in the view's scratch arena, and borrows both arguments. */
struct summarizer *summarizer_new(const struct cluster_view *v, const struct survey_query *q);
void summarizer_fini(struct summarizer *s);
/* A hash of all that summaries take from the query, except the weights. */
uint64_t summarizer_hash(const struct summarizer *s);
/* Reads all partitions of the topic. The caller sets `stamp`, and frees the summary with mem_free. */
MUST_CHECK int summarizer_run(struct summarizer *s, const struct fsm_topic *t, struct topic_summary **out);
/* Takes the load from the current reports. It reads nothing from the store. */
void summarizer_update_load(const struct summarizer *s, struct topic_summary *sum);

#endif /* CONTROL_VIEW_SUMMARY_H */
